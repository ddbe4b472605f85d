name: secure
x-rosterd:
  hosts: [ssh://web1]
services:
  app:
    build: .
    deploy: {replicas: 2}
    labels: [rosterd.hosts=secure.example.org, rosterd.check=/up]
