name: shop
x-rosterd:
  hosts: [ssh://web1, ssh://web2]
x-app: &app
  image: shop
  environment: {DB_HOST: db, DB_PASSWORD: "s3$$crét"}
  restart: unless-stopped
  depends_on:
    migrate: {condition: service_completed_successfully}
services:
  web:
    <<: *app
    labels: [rosterd.hosts=shop.example.org, rosterd.try=/orders]
    volumes: ["./site.conf:/etc/site.conf:ro"]
    secrets: [key]
  worker:
    <<: *app
    volumes: ["./uploads:/uploads", "./state.ini:/state.ini", /cache]
  migrate:
    <<: *app
    command: [/usr/bin/python3.13, -S, -c, pass]
    restart: "no"
    depends_on: [db]
  db:
    image: database
    volumes: ["db:/var/lib/db"]
    ports: ["5432:5432"]
    restart: unless-stopped
volumes:
  db:
secrets:
  key: {file: ./key.txt}
