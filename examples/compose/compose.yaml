services:
  app:
    image: ${IMAGE:-my-app}
    labels: [rosterd.hosts=localhost]
    restart: unless-stopped
  balancer:
    image: rosterd-balancer
    ports: ["${HTTP_PORT:-80}:80", "${HTTPS_PORT:-443}:443", "127.0.0.1:${ADMIN_PORT:-9780}:9780"]
    environment:
      ROSTERD_OVERRIDES: /etc/rosterd/compose.toml:/etc/rosterd/local/rosterd.toml
      ROSTERD_ADMIN__LISTEN: 0.0.0.0:9780
      ROSTERD_TLS__PUBLIC_PORT: ${HTTPS_PORT:-}
      LOGS_FORMAT: json
      HAPROXY_CLOSE_IDLE: "true"
    volumes: ["./rosterd:/etc/rosterd/local:ro", "keys:/var/lib/cluster", "state:/var/lib/rosterd"]
    networks: {default: {aliases: [cluster]}}
    restart: unless-stopped
    stop_grace_period: 60s
    logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}
  registrar:
    image: rosterd-registrar
    volumes: ["keys:/var/lib/cluster:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    networks: {default: {aliases: [cluster]}}
    restart: unless-stopped
    logging: {driver: json-file, options: {max-size: 20m, max-file: "5"}}
volumes: {keys: {}, state: {}}
