"""A Docker host as one member of the cluster.

docs/guide/hosts.md is the manual, and docs/project/design.md has the reasons.

The registrar has the Docker socket and listens on nothing. It reports the labelled containers to the host's `agent`,
which has no Docker socket. The agent runs Serf, gives each container a port of the host (`inventory`, `firewall`), and
serves the list of them to the balancers (`listing`, `tls`).

compose/rosterd-host starts `lifecycle`, which has the `runner` run the `containers`. `setup` has the steps that need no
Docker, and `config` is what they store.

`twins` says which of two hosts with one name serves: `admit` numbers them, and `namesakes` is the agent's view.
`address` is what the agent does without its address, and `balancer_address` has the balancer follow it.
"""
