# Everything that Docker's own client takes to a cluster, for the schema 3.13.
version: "3.13"

x-health: &health
  interval: 10s
  timeout: 2s
  retries: 3

services:
  web:
    image: example/web:1.2
    entrypoint: /entry --flag
    command: ["serve", "--port", "80"]
    hostname: "{{.Node.Hostname}}-web"
    working_dir: /srv
    user: "1000:1000"
    environment:
      PLAIN: text
      EMPTY: ""
      NUMBER: 42
      TEMPLATE: "{{.Task.Slot}}"
      DOLLAR: a$$b
    env_file: ./web.env
    labels:
      container: "yes"
    ports:
      - "8080:80"
      - target: 443
        published: 8443
        protocol: tcp
        mode: host
      - "5000-5001:5000-5001/udp"
    networks:
      front:
        aliases: [www]
      back: {}
    volumes:
      - data:/data
      - ./site:/srv/site:ro
      - nfs:/nfs
      - shared:/shared:nocopy
      - type: tmpfs
        target: /scratch
        tmpfs:
          size: 1048576
      - type: bind
        source: /var/log
        target: /logs
        bind:
          propagation: rslave
      - /anonymous
    secrets:
      - password
      - source: token
        target: app_token
        uid: "103"
        gid: "103"
        mode: 0440
    configs:
      - settings
      - source: motd
        target: /etc/motd
        mode: 0444
    healthcheck:
      <<: *health
      test: ["CMD", "curl", "-f", "http://localhost"]
      start_period: 30s
    deploy:
      mode: replicated
      replicas: 3
      endpoint_mode: vip
      labels:
        tier: front
      update_config:
        parallelism: 2
        delay: 5s
        failure_action: rollback
        monitor: 10s
        max_failure_ratio: 0.25
        order: start-first
      rollback_config:
        parallelism: 0
        order: stop-first
      resources:
        limits:
          cpus: "0.50"
          memory: 50M
          pids: 100
        reservations:
          cpus: "0.25"
          memory: 20M
          generic_resources:
            - discrete_resource_spec:
                kind: ssd
                value: 2
      restart_policy:
        condition: on-failure
        delay: 5s
        max_attempts: 3
        window: 120s
      placement:
        constraints: [node.role == worker, "node.labels.zone != c"]
        preferences:
          - spread: node.labels.zone
        max_replicas_per_node: 2
  agent:
    image: example/agent
    init: true
    tty: true
    stdin_open: true
    read_only: true
    stop_grace_period: 1m30s
    stop_signal: SIGUSR1
    cap_add: [net_admin, SYS_TIME]
    cap_drop: [ALL]
    dns: [10.0.0.53, 10.0.0.54]
    dns_search: example.com
    extra_hosts:
      - "db:10.0.0.5"
    sysctls:
      net.core.somaxconn: 1024
    ulimits:
      nproc: 65535
      nofile:
        soft: 20000
        hard: 40000
    logging:
      driver: json-file
      options:
        max-size: 10m
    healthcheck:
      disable: true
    deploy:
      mode: global
      endpoint_mode: dnsrr
  once:
    image: example/once
    healthcheck:
      test: "true"
    deploy:
      mode: replicated-job
      replicas: 2

networks:
  front:
    driver: overlay
    attachable: true
    driver_opts:
      encrypted: "false"
    ipam:
      driver: default
      config:
        - subnet: 10.77.0.0/24
    labels:
      which: front
  back:
    name: backbone
    internal: true

volumes:
  data:
  nfs:
    driver: local
    driver_opts:
      type: nfs
      o: addr=10.0.0.9,rw
    labels:
      kind: remote
  shared:
    external: true
    name: shared-data

secrets:
  password:
    file: ./password.txt
  token:
    external: true
    name: shared-token

configs:
  settings:
    file: ./settings.ini
    labels:
      a: b
  motd:
    file: ./motd
    template_driver: golang
    name: motd-v1
