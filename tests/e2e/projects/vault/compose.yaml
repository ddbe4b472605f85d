name: vault
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
services:
  web:
    build: {context: ., args: {BUILD_TOKEN: "${BUILD_TOKEN}"}}
    init: true
    environment: {DATABASE_URL: "postgres://app:${PASSWORD}@db/app"}
    healthcheck: {test: [CMD, "true", planted-check], interval: 1s}
    labels: [rosterd.hosts=vault.example.org]
    volumes: ["data:/data", "./key:/run/key:ro"]
    restart: unless-stopped
    x-rosterd: {hosts: [ssh://web1], snapshot: true}
volumes:
  data:
