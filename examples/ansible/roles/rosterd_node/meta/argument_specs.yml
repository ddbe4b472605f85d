---
argument_specs:
  main:
    short_description: Install rosterd-node, and join the cluster
    options:
      rosterd_node_role:
        description: The tag role, which the match of a service selects.
        type: str
        required: true
      rosterd_node_port:
        description: The application's port, or a range such as 3001-3004.
        type: raw
        required: true
      rosterd_node_tags:
        description: Further tags. The role removes a tag that it has set once this lacks it, and any tag whose value is null.
        type: dict
        default: {}
      rosterd_node_name:
        description: The machine's name in the cluster; by default, its name in the inventory.
        type: str
      rosterd_node_options:
        description: Further options of rosterd-node join.
        type: list
        default: [--exact-name]
      rosterd_node_balancer:
        description: The balancer that issues the token; by default, any.
        type: str
      rosterd_balancer_group:
        description: The inventory's group of balancers.
        type: str
        default: balancers
      rosterd_balancer_allow_down:
        description: The services that a change of tags may take down.
        type: list
        elements: str
      rosterd_skip_balancers:
        description: The balancers to go on without.
        type: list
        elements: str
        default: []
      rosterd_packages:
        description: The folder of the Debian packages; by default, packages/ beside the playbook.
        type: str
