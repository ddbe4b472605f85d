name: wiki
x-rosterd:
  hosts: [ssh://web1]
  balancers: [ssh://web1]
x-app: &app
  image: wiki
  restart: unless-stopped
services:
  pages:
    <<: *app
    command:
      - /usr/bin/python3.13
      - -c
      - |
        import os, uvicorn
        print("migrated by", os.environ["VERSION"], file=open("/data/journal", "a"), flush=True)
        print("starting version", os.environ["VERSION"], "\N{CHECK MARK}", flush=True)
        uvicorn.run("plain:app", host="0.0.0.0", access_log=False)
    labels: [rosterd.hosts=wiki.example.org]
    volumes: ["data:/data"]
    depends_on: [backend]
    x-rosterd: {kind: site, snapshot: true, hosts: [ssh://web1]}
  backend:
    <<: *app
    x-rosterd: {kind: app, hosts: [ssh://web1]}
  static:
    <<: *app
    labels: [rosterd.hosts=static.example.org]
    x-rosterd: {snapshot: false}
  indexer:
    image: database
    volumes: ["index:/var/log/db"]
    restart: unless-stopped
    x-rosterd: {kind: worker}
  cache:
    <<: *app
    x-rosterd: {kind: data}
  announce:
    image: wiki
    command: [/usr/bin/python3.13, -S, -c, pass]
    x-rosterd: {kind: migration}
volumes:
  data:
  index:
