# Agents on every node, their configuration from files, defaults in variables.
version: "3.8"
services:
  cadvisor:
    image: google/cadvisor
    command: -logtostderr -docker_only
    volumes:
      - /:/rootfs:ro
      - /sys:/sys:ro
    deploy: &everywhere
      mode: global
      resources:
        limits: {memory: 128M}
        reservations: {memory: 64M}
  node-exporter:
    image: prom/node-exporter:${VERSION:-v1.8.0}
    environment:
      - NODE_ID={{.Node.ID}}
      - HOST
    command: ["--path.procfs=/host/proc", "--collector.ignored=^/(sys|proc)($$|/)"]
    deploy: *everywhere
  prometheus:
    image: prom/prometheus
    configs:
      - source: settings
        target: /etc/prometheus/prometheus.yml
    depends_on: [node-exporter, cadvisor]
    ports: ["9090:9090"]
    deploy:
      mode: replicated
      placement:
        constraints: [node.role == manager]
configs:
  settings:
    file: ./settings.ini
networks:
  default:
    driver: overlay
    attachable: true
