# Every service key of Compose's schema, with values that are easily lost: zero, false, empty, and `$`.
# newer.yaml has the keys that old versions of Compose lack, and refused.yaml those that a release refuses.
name: keys
services:
  most:
    extends: {file: base.yaml, service: base}
    annotations: {note: "a$$b"}
    attach: false
    blkio_config:
      weight: 300
      device_read_bps: [{path: /dev/null, rate: 12mb}]
      device_write_iops: [{path: /dev/null, rate: 30}]
    cap_add: [NET_ADMIN]
    cap_drop: [MKNOD]
    cgroup: private
    cgroup_parent: keys
    command: echo "$$HOME" 'two words' ""
    configs: [{source: file, target: /etc/file}]
    cpu_count: 1
    cpu_percent: 50
    cpu_period: 50000
    cpu_quota: 25000
    cpu_rt_period: 0
    cpu_rt_runtime: 0
    cpu_shares: 512
    cpuset: "0"
    credential_spec: {file: spec.json}
    develop: {watch: [{path: ./conf, action: sync, target: /watched}]}
    device_cgroup_rules: ["c 1:3 mr"]
    devices: ["/dev/null:/dev/nothing:r", /dev/zero]
    dns: 127.0.0.53
    dns_opt: [use-vc]
    dns_search: example.test
    domainname: example.test
    entrypoint: []
    env_file: [variables, {path: absent, required: false}]
    environment: {EMPTY: "", UNSET: null, PRICE: "5$$", NUMBER: 1.5, WORD: "no", LINES: "a\nb\u0085c\u007f 🙂"}
    expose: [81, 90-91/udp]
    external_links: ["elsewhere:there"]
    extra_hosts: ["b.test:127.0.0.2", "a.test:::1", "c.test:127.0.0.3"]
    group_add: [mail, 44]
    healthcheck: {test: "test $$A", interval: 1m30s, timeout: 500ms, retries: 0, start_period: 0s}
    hostname: most
    init: false
    ipc: shareable
    isolation: default
    labels: {empty: "", price: "5$$"}
    logging: {driver: json-file, options: {max-size: 1m, max-file: "2"}}
    mac_address: 02:42:ac:11:00:09
    mem_limit: 1g
    mem_reservation: 64m
    mem_swappiness: 0
    memswap_limit: -1
    networks:
      default:
      back: {aliases: [other], ipv4_address: 10.213.0.9, priority: 5}
    oom_kill_disable: true
    oom_score_adj: 100
    pids_limit: -1
    ports: ["127.0.0.1:8081:81", "127.0.0.1:8090-8091:90-91/udp", "127.0.0.1::82", {target: 83, host_ip: 127.0.0.1}]
    pull_policy: missing
    read_only: true
    restart: on-failure:3
    runtime: runc
    secrets: [file]
    security_opt: ["no-new-privileges:true", "seccomp=./seccomp.json"]
    shm_size: 32m
    stdin_open: true
    stop_grace_period: 0s
    stop_signal: SIGINT
    storage_opt: {}
    sysctls: {net.core.somaxconn: 0}
    tmpfs: ["/run:size=1m"]
    tty: true
    ulimits: {core: 0, nproc: 500, memlock: -1, nofile: {soft: 0, hard: 1024}, rtprio: {soft: 0, hard: 0}}
    user: "1000:1000"
    userns_mode: host
    volumes:
      - named:/named
      - named:/uncopied:ro,nocopy
      - /anonymous
      - ./conf:/conf:ro
      - ./data:/relative
      - /run/keys:/short:z
      - {type: bind, source: /run, target: /long, read_only: true, consistency: cached}
      - {type: bind, source: /run, target: /required, bind: {create_host_path: false}}
      - {type: bind, source: /run, target: /private, bind: {create_host_path: false, propagation: private}}
      - {type: bind, source: /run/keys, target: /created, bind: {create_host_path: true}}
      - {type: volume, source: memory, target: /memory}
    working_dir: /srv
  attached:
    image: with-volume
    cpus: 0.1
    healthcheck: {disable: true}
    ipc: service:most
    network_mode: service:most
    pid: service:most
    privileged: true
    scale: 1
    uts: host
    volumes_from: [most]
  reader:
    image: with-volume
    command: []
    container_name: keys-reader
    depends_on: {most: {condition: service_started, restart: true}}
    deploy:
      resources: {limits: {cpus: "0.30", memory: 64m, pids: 50}, reservations: {memory: 32m}}
      restart_policy: {condition: on-failure, max_attempts: 2, delay: 5s}
      update_config: {order: stop-first}
    links: ["most:linked"]
    platform: linux
    volumes: [{type: tmpfs, target: /scratch, tmpfs: {size: 1m, mode: 0o1770}}]
    volumes_from: ["most:ro"]
  inactive:
    build: .
    profiles: [debug]
networks:
  back: {internal: true, ipam: {config: [{subnet: 10.213.0.0/24}]}}
volumes:
  named: {labels: {kept: "yes"}}
  memory: {driver_opts: {type: tmpfs, device: tmpfs, o: size=1m}}
configs:
  file: {file: ./variables}
secrets:
  file: {file: ./variables}
