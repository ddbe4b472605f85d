---
- name: Reboot one machine at a time
  hosts: web
  serial: 1
  become: true
  tasks:
    - name: Drain the machine, and wait for its requests
      ansible.builtin.command: rosterd-node drain --wait
      changed_when: true

    - name: Reboot, and wait for the agent, which starts last
      ansible.builtin.reboot:
        test_command: rosterd-node tag

    - name: Wait for a health check, and return to service
      ansible.builtin.command: rosterd-node ready
      changed_when: true
