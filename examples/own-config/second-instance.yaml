# For a further balancer in the same host's network: it needs a name and three ports of its own.
services:
  balancer:
    environment:
      NODE: ${COMPOSE_PROJECT_NAME}
      SERF_GOSSIP_PORT: "7947"
      SERF_RPC_ADDRESS: 127.0.0.1:7374
      ROSTERD_SERF__RPC_ADDRESS: 127.0.0.1:7374
      ROSTERD_ADMIN__LISTEN: 127.0.0.1:9781
    healthcheck:
      test: [CMD, python3, -S, -m, rosterd_node.healthy, "http://127.0.0.1:9781/readyz"]
