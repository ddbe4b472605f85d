name: vault
x-rosterd:
  hosts: [ssh://web1]
services:
  signer:
    image: wiki
    user: "0:0"
    restart: unless-stopped
    volumes: ["./signer.conf:/etc/signer.conf:ro", "./keys:/keys:ro", "./counter.txt:/counter.txt"]
    secrets: [{source: token, mode: 0400}]
    x-rosterd: {kind: worker, accept: [shared-data, /cache]}
secrets:
  token: {file: ./token.txt}
