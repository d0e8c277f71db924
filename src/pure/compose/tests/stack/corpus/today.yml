# Today's specification: no version, includes, inheritance, profiles, conditions, and our own settings.
name: anything
include:
  - path: sub/store.yml
    env_file: sub/store.env
services:
  base:
    image: example/app:${TAG:-latest}
    env_file:
      - path: web.env
      - {path: nowhere.env, required: false}
    healthcheck: {test: "curl -f localhost", interval: 5s, start_interval: 1s}
    profiles: [never]
  web:
    extends: base
    profiles: !reset []
    depends_on:
      store: {condition: service_healthy}
      migrate: {condition: service_completed_successfully, restart: false}
    environment: {WHO: "${WHO}"}
    ports:
      - {name: web, target: 80, published: "8080", app_protocol: http}
    group_add: ["44"]
    x-swarmr:
      strategy: binpack
      connections: {sticky: true}
      update: {steps: [10%, 50%:5m], progress_deadline: 2m}
      anti_affinities: [{labels: {app: web}, topology: node.labels.zone}]
      rebalance: auto
  worker:
    extends: {file: sub/common.yml, service: worker}
    gpus: all
    devices: ["/dev/ttyUSB0:/dev/modem:rw"]
  trainer:
    image: example/trainer
    platform: linux/amd64
    tmpfs: /tmp:size=64m,mode=1777
    deploy:
      resources:
        reservations:
          devices:
            - {driver: nvidia, count: 1, capabilities: [gpu, utility]}
  migrate:
    image: example/app
    command: migrate
    deploy: {mode: replicated-job}
    configs: [{source: inline, target: /etc/inline, mode: 440}]
    secrets: [from-environment]
  nightly:
    image: example/backup
    deploy: {mode: replicated-job}
    x-swarmr: {schedule: {cron: "30 2 * * *", time_zone: Europe/Rome, missed_window: 1h}}
  shell:
    image: example/shell
    profiles: [debug]
  other:
    image: example/other
    profiles: [other]
configs:
  inline:
    content: |
      who = ${WHO}
secrets:
  from-environment: {environment: TOKEN}
