---
- name: Prepare the balancers, while an old HAProxy still serves
  hosts: balancers
  serial: 1
  become: true
  roles:
    - role: rosterd_balancer
      rosterd_balancer_swap: false

- name: Join the machines
  hosts: web
  any_errors_fatal: true
  become: true
  roles:
    - rosterd_node

- name: Swap the old HAProxy
  hosts: balancers
  serial: 1
  become: true
  roles:
    - rosterd_balancer
