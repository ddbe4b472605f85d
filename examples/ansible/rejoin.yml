---
- name: Join one machine at a time again, with its new name, role or port
  hosts: web
  serial: 1
  become: true
  tasks:
    - name: Drain the machine, and leave
      ansible.builtin.command: rosterd-node leave
      changed_when: true

    # If the application moves to another port, restart it here.

    - name: Join
      ansible.builtin.import_role:
        name: rosterd_node
      when: not ansible_check_mode

    - name: Require that every balancer serves the machine
      ansible.builtin.command: rosterd-node status
      changed_when: false
