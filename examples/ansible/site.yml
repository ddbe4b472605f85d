---
# With `serial: 1`, a balancer that fails or is not reached ends the run.
- name: Validate the edit
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  serial: 1
  become: true
  tasks:
    - name: Validate it on one balancer
      ansible.builtin.import_role:
        name: rosterd_balancer
        tasks_from: validate

- name: Join new machines and add tags, which a new route may need
  hosts: "{{ rosterd_node_group | default('web') }}"
  become: true
  tasks:
    - name: Prepare the machines
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: before_edit

    - name: Require that no machine has failed
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: all_or_none

- name: Apply the edit, or prepare the balancers while an old HAProxy still serves
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  serial: 1
  become: true
  roles:
    - role: rosterd_balancer
      rosterd_balancer_swap: false

- name: Join the other machines, and change or remove tags
  hosts: "{{ rosterd_node_group | default('web') }}"
  become: true
  roles:
    - rosterd_node
  tasks:
    - name: Require that no machine has failed
      ansible.builtin.import_role:
        name: rosterd_node
        tasks_from: all_or_none

- name: Swap the old HAProxy
  hosts: "{{ rosterd_balancer_group | default('balancers') }}"
  serial: 1
  become: true
  tasks:
    - name: Run rosterd init
      ansible.builtin.import_role:
        name: rosterd_balancer
        tasks_from: init

- name: Name the services that are down
  ansible.builtin.import_playbook: down.yml
