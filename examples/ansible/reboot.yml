---
# This comes first, since the next machine may be the last one that serves.
- name: End the drain of a run that has failed
  hosts: "{{ rosterd_node_group | default('web') }}"
  become: true
  tasks:
    - name: Ask the balancers about the machine
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: status
      ignore_unreachable: true

    - name: Wait for a health check, and return to service
      ansible.builtin.command:
        argv: "{{ ['rosterd-node', 'ready'] + rosterd_node_skip }}"
      when: rosterd_node_status.tags.drained_by | default('') == 'reboot.yml'
      changed_when: true

    - name: Require that no machine has failed
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: all_or_none

- name: Reboot one machine at a time
  hosts: "{{ rosterd_node_group | default('web') }}"
  serial: 1
  become: true
  tasks:
    - name: Ask the balancers about the machine
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: status

    - name: Leave out a machine that an operator has taken out
      ansible.builtin.debug:
        msg: "{{ inventory_hostname }} is not rebooted, since {{ rosterd_node_status.taken_out }}"
      when: rosterd_node_status.taken_out | default('') != ''

    - name: Reboot the machine while it has no requests
      when: rosterd_node_status.taken_out | default('') == ''
      block:
        - name: Drain the machine, and wait for its requests
          ansible.builtin.command:
            argv: "{{ ['rosterd-node', 'drain', '--wait', '--by=reboot.yml'] + rosterd_node_skip }}"
          changed_when: true

        - name: Reboot, and wait for the agent, which starts last
          ansible.builtin.reboot:
            test_command: rosterd-node tag

        - name: Wait for a health check, and return to service
          ansible.builtin.command:
            argv: "{{ ['rosterd-node', 'ready'] + rosterd_node_skip }}"
          changed_when: true
      rescue:
        - name: Say which machine is left out
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} may be left out of the traffic: correct the error above, and run reboot.yml again"

- name: Name the services that are down
  ansible.builtin.import_playbook: down.yml
