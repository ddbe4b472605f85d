---
- name: Join one machine at a time again, with its new name, role or port
  hosts: "{{ rosterd_node_group | default('web') }}"
  serial: 1
  become: true
  tasks:
    - name: Require a token before the machine leaves
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: token

    - name: Ask the balancers about the machine
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: status

    - name: Leave, and join
      block:
        - name: Drain the machine, and leave
          ansible.builtin.command:
            argv: "{{ ['rosterd-node', 'leave'] + rosterd_node_skip }}"
          changed_when: true

        # If the application moves to another port, restart it here.

        - name: Join
          ansible.builtin.import_role:
            name: rosterd_node
          when: not ansible_check_mode

        - name: Require that every balancer serves the machine
          ansible.builtin.command:
            argv: "{{ ['rosterd-node', 'status'] + rosterd_node_skip }}"
          changed_when: false
      rescue:
        - name: Say which machine is left out
          ansible.builtin.fail:
            msg: >-
              {{ inventory_hostname }} may be left out of the traffic: correct the error above, and run
              rejoin.yml --limit {{ inventory_hostname }} before any other machine leaves

- name: Name the services that are down
  ansible.builtin.import_playbook: down.yml
