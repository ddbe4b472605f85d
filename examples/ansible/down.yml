---
# The end of the other playbooks. It has both groups, so that it runs with any --limit.
- name: Name the services that are down
  hosts: "{{ rosterd_balancer_group | default('balancers') }}:{{ rosterd_node_group | default('web') }}"
  become: true
  tasks:
    - name: Ask the balancers
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: down
