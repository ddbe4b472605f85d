---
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
