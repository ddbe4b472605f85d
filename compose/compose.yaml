# The cluster in containers: a balancer, any number of web nodes, and the collector of their logs.
#
#   docker compose -f compose/compose.yaml up -d --build              (or docker-compose, 1.29 and newer)
#   docker compose -f compose/compose.yaml up -d --scale webapp=8     more or fewer web nodes, at any time
#   docker compose -f compose/compose.yaml up -d ha2                  a second balancer
#
# Containers start in any order: all share the name `cluster` on the network `nodes`, by which a later one finds the
# others. The service `keys` creates the keys at the first start, on a volume that all other containers can only read.
# Each container has its own volumes, which no other one can write. .env.example has the variables.

x-locked: &locked
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  # Docker's default log grows for ever. Remove this line to use the driver and the limit of your daemon.json.
  logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}

x-node: &node
  <<: *locked
  restart: unless-stopped
  depends_on: [keys]
  # Several times the needs of a node in the demo. A process that grows or forks without end fails in its own container.
  mem_limit: ${NODE_MEMORY:-384m}
  pids_limit: 512
  tmpfs:
    - /run/node:uid=900,gid=900,mode=0750,size=128m
    - /tmp:size=16m
  stop_grace_period: 30s

x-build: &build
  context: ..
  dockerfile: compose/Dockerfile
  args: {VERSION: "${ROSTERD_VERSION:-dev}", REVISION: "${ROSTERD_REVISION:-}"}

x-balancer: &balancer
  <<: *node
  image: rosterd-balancer:${ROSTERD_VERSION:-dev}
  build:
    <<: *build
    target: balancer
  # HAProxy has a thread for each processor, in each worker that finishes its connections, too.
  mem_limit: ${BALANCER_MEMORY:-1g}
  pids_limit: 2048
  # HAProxy finishes the running requests within hard-stop-after, 30 s.
  stop_grace_period: 60s
  sysctls:
    net.ipv4.ip_unprivileged_port_start: 80
    # HAProxy never waits for the reader of its access log; the kernel's 10 lines are few in a burst.
    net.unix.max_dgram_qlen: 4096

services:
  keys:
    <<: *locked
    image: rosterd-keys:${ROSTERD_VERSION:-dev}
    build:
      <<: *build
      target: keys
    restart: on-failure
    network_mode: none
    mem_limit: 64m
    pids_limit: 32
    volumes:
      - keys:/var/lib/cluster

  ha:
    <<: *balancer
    hostname: ha
    environment:
      CLIENTS_HOST: ha.clients
      NODE_HOST: ha.nodes
      # The names under which containers, such as Prometheus, may ask the admin port.
      ROSTERD_ADMIN__HOSTS: '${ADMIN_HOSTS:-["ha","ha.clients"]}'
      # The engine cannot publish a port of the container's loopback.
      ROSTERD_PROXY__STATS_BIND: ":1936"
      NODE_PARTS: /opt/rosterd/haproxy/node/container.conf /opt/rosterd/haproxy/container.conf
    networks:
      clients: {aliases: [ha.clients]}
      nodes: {aliases: [cluster, ha.nodes]}
    ports:
      - "${HTTP_PORT:-80}:80"
      - "127.0.0.1:${STATS_PORT:-1936}:1936"
      - "127.0.0.1:${ADMIN_PORT:-9780}:9780"
    volumes:
      - ${ROSTERD_ETC:-../haproxy}:/etc/rosterd:ro
      - keys:/var/lib/cluster:ro
      - ha-state:/var/lib/rosterd
      - ha-spool:/var/spool/node

  ha2:
    <<: *balancer
    hostname: ha2
    profiles: [ha2]
    environment:
      CLIENTS_HOST: ha2.clients
      NODE_HOST: ha2.nodes
      # The names under which containers, such as Prometheus, may ask the admin port.
      ROSTERD_ADMIN__HOSTS: '${ADMIN_HOSTS_2:-["ha2","ha2.clients"]}'
      # The engine cannot publish a port of the container's loopback.
      ROSTERD_PROXY__STATS_BIND: ":1936"
      NODE_PARTS: /opt/rosterd/haproxy/node/container.conf /opt/rosterd/haproxy/container.conf
    networks:
      clients: {aliases: [ha2.clients]}
      nodes: {aliases: [cluster, ha2.nodes]}
    ports:
      - "${HTTP_PORT_2:-81}:80"
      - "127.0.0.1:${STATS_PORT_2:-1937}:1936"
      - "127.0.0.1:${ADMIN_PORT_2:-9781}:9780"
    volumes:
      - ${ROSTERD_ETC:-../haproxy}:/etc/rosterd:ro
      - keys:/var/lib/cluster:ro
      - ha2-state:/var/lib/rosterd
      - ha2-spool:/var/spool/node

  webapp:
    <<: *node
    image: rosterd-webapp:${ROSTERD_VERSION:-dev}
    build:
      <<: *build
      target: webapp
    environment:
      # A request from this machine reaches the balancer from an address of the engine's networks, which are here by default.
      WEBAPP_DELAY_FROM: ${DELAY_FROM:-own,172.16.0.0/12}
    networks:
      nodes: {aliases: [cluster]}
    volumes:
      - keys:/var/lib/cluster:ro
      # A volume without a name belongs to one container.
      - /var/spool/node

  logs:
    <<: *node
    hostname: logs
    image: rosterd-logs:${ROSTERD_VERSION:-dev}
    build:
      <<: *build
      target: logs
    networks:
      nodes: {aliases: [cluster, logs]}
    volumes:
      - keys:/var/lib/cluster:ro
      - logs:/var/log/cluster
      - logs-spool:/var/spool/node

networks:
  # In alphabetical order the first network is the one that ports are published on.
  clients: {}
  nodes: {}

volumes:
  keys: {}
  ha-state: {}
  ha2-state: {}
  logs: {}
  # Lines that the node has not yet sent to the collector, which it finds again after a restart.
  ha-spool: {}
  ha2-spool: {}
  logs-spool: {}
