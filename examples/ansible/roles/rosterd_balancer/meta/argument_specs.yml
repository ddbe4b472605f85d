---
argument_specs:
  main:
    short_description: Install rosterd, apply an edit of its files, and make the machine a balancer
    options: &options
      rosterd_balancer_files:
        description: The folder that goes into /etc/rosterd, readable by every user; by default, rosterd/ beside the playbook.
        type: str
      rosterd_balancer_private_files:
        description: A second such folder, for files that only root and the group rosterd may read.
        type: str
      rosterd_balancer_allow_down:
        description: What an edit may take down, by the names that a refusal prints.
        type: list
        elements: str
        default: []
      rosterd_balancer_expect:
        description: URLs that an edit must not break. Each balancer asks its own HAProxy.
        type: list
        elements: str
        default: []
      rosterd_balancer_accept:
        description: The ids of the findings of rosterd check to live with.
        type: list
        elements: str
        default: []
      rosterd_balancer_swap:
        description: Whether to replace an old HAProxy. If false, the balancer is only prepared.
        type: bool
        default: true
      rosterd_balancer_options:
        description: Further options of rosterd init.
        type: list
        default: []
      rosterd_balancer_hosts:
        description: All balancers of the cluster; by default, those of rosterd_balancer_group.
        type: list
        elements: str
      rosterd_balancer_group:
        description: The inventory's group of balancers.
        type: str
        default: balancers
      rosterd_skip_balancers:
        description: The balancers to go on without.
        type: list
        elements: str
        default: []
      rosterd_packages:
        description: The folder of the Debian packages; by default, packages/ beside the playbook.
        type: str
  validate:
    short_description: Install rosterd on the play's first balancer, and only validate the files there
    options: *options
  init:
    short_description: Only run rosterd init, as for the swap of a prepared balancer
    options: *options
