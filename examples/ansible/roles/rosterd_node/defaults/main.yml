---
# rosterd_node_role and rosterd_node_port have no default.
rosterd_node_name: "{{ inventory_hostname }}"
rosterd_node_tags: {}
rosterd_node_options: [--exact-name]
rosterd_node_balancer: ""
rosterd_skip_balancers: [] # noqa: var-naming[no-role-prefix]
