services:
  balancer:
    image: rosterd-balancer
    ports: ["${HTTP_PORT:-80}:80"]
    environment:
      ROSTERD_OVERRIDES: /etc/rosterd/local/rosterd.toml
      ROSTERD_PROXY__TEMPLATE_FILE: /etc/rosterd/local/haproxy.cfg.j2
      SERF_ENCRYPT_KEY_FILE: /run/secrets/gossip_key  # "" in a cluster that has no key
      SERF_STORED_KEYRING_FILE: /var/lib/rosterd/keyring  # keeps a rotated key
      SERF_JOIN: ${SEEDS:-}  # members of a cluster that exists, with commas
      DEFAULT_ROSTERD_SERF__SEEDS: ${SEEDS:-[]}
      LOGS_FORMAT: json
      HAPROXY_CLOSE_IDLE: "true"
    volumes: ["./rosterd:/etc/rosterd/local:ro", "state:/var/lib/rosterd"]
    secrets: [gossip_key]
    restart: always  # with unless-stopped, a reload by signal would keep it down after a reboot
    stop_grace_period: 60s
    logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}  # Docker's default log grows for ever
  web:
    build: web
    environment:
      GOSSIP_KEY: ${GOSSIP_KEY:-}
    restart: unless-stopped
secrets:
  gossip_key: {environment: GOSSIP_KEY}
volumes:
  state:
