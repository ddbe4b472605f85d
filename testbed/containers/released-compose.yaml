services:
  app:
    image: ${IMAGE:-my-app}
    labels: [rosterd.role=backend, rosterd.port=8000]
    restart: unless-stopped
  balancer:
    image: rosterd-balancer
    ports: ["${HTTP_PORT:-80}:80", "127.0.0.1:${ADMIN_PORT:-9780}:9780"]
    environment:
      ROSTERD_ADMIN__LISTEN: 0.0.0.0:9780
      ROSTERD_SERVICES: '[{"name": "app", "match": {"role": "backend"}, "wait_for_server_s": 30}]'
    volumes: ["keys:/var/lib/cluster"]
    networks: {default: {aliases: [cluster]}}
    restart: unless-stopped
    stop_grace_period: 60s
  registrar:
    image: rosterd-registrar
    volumes: ["keys:/var/lib/cluster:ro", "/var/run/docker.sock:/var/run/docker.sock"]
    networks: {default: {aliases: [cluster]}}
    restart: unless-stopped
volumes:
  keys:
