---
rosterd_balancer_files: "{{ rosterd_default_folder | default(playbook_dir) }}/rosterd"
rosterd_balancer_private_files: ""
rosterd_balancer_allow_down: []
rosterd_balancer_expect: []
rosterd_balancer_accept: []
rosterd_balancer_swap: true
rosterd_balancer_options: []
rosterd_balancer_hosts: "{{ groups[rosterd_balancer_group | default('balancers')] }}"
rosterd_skip_balancers: [] # noqa: var-naming[no-role-prefix]
