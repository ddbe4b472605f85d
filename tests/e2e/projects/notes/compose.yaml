name: notes
x-rosterd:
  hosts: [ssh://web2, ssh://web1]
services:
  app:
    build: .
    container_name: notes
    labels: [rosterd.hosts=notes.example.org]
    volumes: ["./data:/data", "./title:/etc/title:ro"]
    restart: always
