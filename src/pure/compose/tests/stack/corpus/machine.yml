# A file for one machine: what has no effect in a cluster is told, the rest runs.
services:
  web:
    build: .
    image: example/web
    container_name: web
    restart: "no"
    mem_limit: 256m
    mem_reservation: 64m
    cpus: 1.5
    pids_limit: 50
    scale: 2
    memswap_limit: 512m
    mem_swappiness: 10
    privileged: true
    shm_size: 1g
    ipc: host
    pid: host
    userns_mode: host
    uts: host
    cgroup: host
    cgroup_parent: /machines
    runtime: runc
    security_opt: [no-new-privileges, "seccomp:profile.json"]
    storage_opt: {size: 10G}
    annotations: {run.oci.keep: "1"}
    device_cgroup_rules: ["c 13:* rwm"]
    oom_kill_disable: true
    cpu_shares: 512
    cpuset: 0-1
    cpu_rt_period: 100ms
    cpu_rt_runtime: 50000
    blkio_config:
      weight: 300
      weight_device: [{path: /dev/sda, weight: 400}]
      device_read_bps: [{path: /dev/sda, rate: 12mb}]
      device_write_bps: [{path: /dev/sda, rate: 1024k}]
      device_read_iops: [{path: /dev/sda, rate: 120}]
      device_write_iops: [{path: /dev/sda, rate: 30}]
    expose: ["80"]
    links: [db]
    ports: ["127.0.0.1:8080:80"]
    extra_hosts: ["host.docker.internal:host-gateway", "nas=10.0.0.9"]
    volumes: ["./a:/a:z"]
    network_mode: bridge
    networks:
      default: {ipv4_address: 10.0.0.7}
  db:
    image: example/db
    restart: on-failure:3
    network_mode: host
    user: ${NOBODY}
networks:
  default: {driver: bridge}
