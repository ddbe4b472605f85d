---
- name: Validate the edit
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  any_errors_fatal: true
  become: true
  tasks:
    - name: Validate it on one balancer
      ansible.builtin.import_role:
        name: rosterd_balancer
        tasks_from: validate

- name: Give the members their new tags, which a new route may need
  hosts: "{{ rosterd_node_group | default('web') }}"
  become: true
  tasks:
    - name: Add the tags
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: new_tags

- name: Apply the edit, or prepare the balancers while an old HAProxy still serves
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  serial: 1
  become: true
  roles:
    - role: rosterd_balancer
      rosterd_balancer_swap: false

- name: Join the machines
  hosts: "{{ rosterd_node_group | default('web') }}"
  any_errors_fatal: true
  become: true
  roles:
    - rosterd_node

- name: Swap the old HAProxy
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  serial: 1
  become: true
  tasks:
    - name: Run rosterd init
      ansible.builtin.import_role:
        name: rosterd_balancer
        tasks_from: init
