---
# Before an upgrade restarts the daemon. This also ends the run at a balancer that is down.
- name: Ask which services the balancer has
  ansible.builtin.command: rosterd status --json --unhealthy
  register: rosterd_balancer_asked
  when: inventory_hostname not in rosterd_balancer_skipped
  check_mode: false
  changed_when: false
  failed_when: false

# On one balancer, so that the others keep their packages until that one has proven the new ones.
- name: Validate the files
  when: inventory_hostname in (ansible_play_hosts_all | reject('in', rosterd_balancer_skipped) | list)[:1]
  block:
    - name: Install rosterd
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: packages
      vars:
        rosterd_node_packages: [rosterd-node, rosterd]

    - name: Check the edit
      ansible.builtin.import_tasks: files.yml
      vars:
        rosterd_balancer_only_validates: true

- name: Note the services
  ansible.builtin.import_tasks: services.yml
