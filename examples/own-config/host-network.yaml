# For agents on other machines. A published UDP port would lose their gossip after the container is replaced.
services:
  balancer:
    network_mode: host
    ports: !reset []
    environment:
      NODE_ADDRESS: ${ADDRESS:?set it to this host's address on the network of the agents}
      # These machines keep their addresses, so a server that passes its check stays while gossip is blocked.
      ROSTERD_POLICY__STABLE_ADDRESSES: "true"
    # In the host's network, ports below 1024 need a capability.
    entrypoint: >-
      /usr/local/libexec/setpriv --no-new-privs --inh-caps=+net_bind_service --ambient-caps=+net_bind_service
      /opt/venv/bin/python -m rosterd_node.container
    command: haproxy/supervisord.conf
