---
- name: Retire the machines of --limit, one at a time
  hosts: "{{ rosterd_node_group | default('web') }}"
  serial: 1
  become: true
  tasks:
    - name: Refuse to retire every machine
      ansible.builtin.assert:
        that: groups[rosterd_node_group | default('web')] is not subset(ansible_play_hosts_all)
        fail_msg: This would retire every machine. Name those to retire, as in `leave.yml --limit web3`
        quiet: true

    - name: Ask the balancers about the machine
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: status

    - name: Leave the cluster
      block:
        - name: Drain the machine, and leave
          ansible.builtin.command:
            argv: "{{ ['rosterd-node', 'leave'] + rosterd_node_skip }}"
            removes: /etc/rosterd-node/agent.env
      rescue:
        - name: Say which machine is left out
          ansible.builtin.fail:
            msg: "{{ inventory_hostname }} has not left, and may be drained: correct the error above, and run leave.yml again"

- name: Name the services that are down
  ansible.builtin.import_playbook: down.yml
