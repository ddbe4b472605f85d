---
rosterd_balancer_files: "{{ playbook_dir }}/rosterd"
rosterd_balancer_swap: true
rosterd_balancer_options: []
rosterd_balancer_hosts: "{{ groups.balancers }}"
