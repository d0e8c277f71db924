"""Every key of the Compose Specification, in every form."""

from dataclasses import replace

from ..case import (
    FILES,
    IGNORED_KEYS,
    LENIENT,
    MAIN,
    RESTART,
    SCALARS,
    SHELL,
    STRICTER,
    SWARM_RULES,
    Case,
    lines,
    with_keys,
)

# These can be combined freely, in one file or in several.
INDEPENDENT = lines(r"""
    annotations: {a: text, b: 1, c: true, d: }
    annotations: [a=1, e]
    blkio_config: {weight: 300, weight_device: [{path: /dev/sda, weight: 400}]}
    blkio_config: {device_read_bps: [{path: /dev/a, rate: 1mb}], device_write_bps: [{path: /dev/a, rate: 2k}]}
    blkio_config: {device_read_bps: [{path: /dev/b, rate: 1024}], device_write_bps: [{path: /dev/b, rate: 20}]}
    blkio_config: {device_read_iops: [{path: /dev/a, rate: 12}], device_write_iops: [{path: /dev/a, rate: "30"}]}
    blkio_config: {device_read_iops: [{path: /dev/b, rate: "12"}], device_write_iops: [{path: /dev/b, rate: 30}]}
    cap_add: [NET_ADMIN, cap_sys_time]
    cap_add: [ALL]
    cap_drop: [ALL]
    cap_drop: [NET_ADMIN, chown]
    cgroup: host
    cgroup: private
    cgroup_parent: apps.slice
    command: serve --port 80
    command: [serve, "two words", ""]
    command: []
    command:
    configs: [site]
    configs: [{source: site, target: /etc/site, uid: "1", gid: "2", mode: 0440}]
    configs: [{source: motd, target: /etc/site, mode: "0400"}]
    configs: [{source: motd, target: /motd}]
    cpu_shares: 512
    cpu_shares: "73"
    cpu_rt_period: 1400 ;; cpu_rt_runtime: 400
    cpuset: 0-1,3
    depends_on: [db, cache]
    depends_on: {db: {condition: service_healthy}}
    depends_on: {db: {condition: service_started, required: false, restart: false}}
    depends_on: {db: {condition: service_started, restart: true}}
    deploy: {replicas: 3}
    deploy: {replicas: 0, mode: replicated}
    deploy: {replicas: "2", endpoint_mode: vip}
    deploy: {labels: {a: text, b: 1, c: true, d: }}
    deploy: {labels: [a=1, b, e=x=y]}
    deploy: {placement: {constraints: [node.role == worker], max_replicas_per_node: 2}}
    deploy: {placement: {constraints: [node.labels.a!=b], max_replicas_per_node: "1"}}
    deploy: {placement: {preferences: [{spread: node.labels.zone}]}}
    deploy: {resources: {limits: {cpus: 0.5, memory: 50M, pids: 10}, reservations: {cpus: 0.25, memory: 20M}}}
    deploy: {resources: {limits: {cpus: "1.5", memory: 1.5gb, pids: "20"}, reservations: {cpus: "0.001"}}}
    deploy: {restart_policy: {condition: on-failure, delay: 5s, max_attempts: 3, window: 2m}}
    deploy: {restart_policy: {condition: none, max_attempts: "1"}}
    deploy: {restart_policy: {condition: any}}
    deploy: {update_config: {parallelism: 2, delay: 1m30s, order: start-first, max_failure_ratio: 0.25}}
    deploy: {update_config: {parallelism: "0", failure_action: rollback, monitor: 1h, max_failure_ratio: "0.5"}}
    deploy: {rollback_config: {parallelism: 0, delay: 1.5s, order: stop-first, max_failure_ratio: 1}}
    deploy: {rollback_config: {parallelism: "3", failure_action: continue, monitor: 500ms, max_failure_ratio: "0"}}
    deploy:
    device_cgroup_rules: ["c 1:3 mr", "a 7:* rmw"]
    devices: [/dev/a, "/dev/b:/dev/c", "/dev/d:/dev/e:rw"]
    devices: [{source: /dev/f, target: /dev/c, permissions: r}]
    devices: [vendor.example/device=one, nvidia.com/gpu=all]
    dns: 192.0.2.1
    dns: [192.0.2.2, 192.0.2.1, "2001:db8::1"]
    dns_opt: [use-vc, "ndots:2"]
    dns_search: a.example
    dns_search: [b.example, a.example]
    entrypoint: /start.sh --now
    entrypoint: [sh, -c]
    entrypoint: []
    entrypoint: ""
    entrypoint:
    env_file: a.env
    env_file: [a.env, b.env]
    env_file: [{path: b.env, format: raw, required: true}, {path: missing.env, required: false}]
    environment: {A: text, B: 1, C: true, D: "", E: 1.5, SET: own}
    environment: {A: , SET: , UNSET: }
    environment: [A=1, B, C=, D=x=y, SET, EMPTY, "F= spaces "]
    extra_hosts: ["a:192.0.2.1", b=192.0.2.2, "c=::1", "d:[::2]", "e:host-gateway", "f:::3"]
    extra_hosts: {a: 192.0.2.9, b: [192.0.2.2, "::1"]}
    group_add: [mail, 1001]
    healthcheck: {test: "curl -f localhost || exit 1", interval: 1m30s, timeout: 10s, retries: 3}
    healthcheck: {test: [CMD, check, now], start_period: 40s, start_interval: 5s, retries: "5"}
    healthcheck: {test: [NONE]}
    healthcheck: {interval: 5s, disable: false}
    healthcheck: {disable: true}
    healthcheck: {disable: "true"}
    hostname: web.example
    image: registry.example:5000/team/app
    image: docker.io/library/app:2
    init: true
    init: "false"
    ipc: shareable
    ipc: host
    isolation: default
    label_file: a.env
    label_file: [b.env]
    labels: {a: text, b: 1, c: true, d: , com.example.e: ""}
    labels: [a=1, b, A=x=y]
    logging: {driver: syslog, options: {tag: app, size: 3, empty: }}
    logging: {driver: json-file}
    logging: {options: {max-size: 1m}}
    mem_swappiness: 60
    mem_swappiness: "1"
    networks: [front, back]
    networks: [default, outside]
    networks: {front: {aliases: [a, b], driver_opts: {a: text, b: 1}}, back: }
    networks: {front: {aliases: [b, c]}}
    oom_kill_disable: true
    oom_kill_disable: "false"
    oom_score_adj: -500
    oom_score_adj: "1000"
    pid: host
    platform: linux/arm64
    platform: linux
    ports: [3000, "3001", 3002-3003, 3004/udp]
    ports: ["8080:80", "8080:80/udp", "9000-9001:90-91", "7000:70/sctp"]
    ports: ["127.0.0.1:8081:81"]
    ports: ["127.0.0.2:8081:81", "[::1]:8081:81"]
    ports: ["127.0.0.1::82", "127.0.0.1:5000-5001:5000-5001/udp"]
    ports: [{target: 83, published: 8083, protocol: udp, mode: host, name: web}]
    ports: [{target: "84", published: "8084", host_ip: 127.0.0.1}, {target: 85}]
    privileged: true
    privileged: "false"
    read_only: true
    read_only: "true"
    restart: "no"
    restart: always
    restart: on-failure
    restart: on-failure:3
    restart: unless-stopped
    runtime: runsc
    secrets: [key, token]
    secrets: [{source: key, target: renamed, uid: "1", gid: "2", mode: 0440}]
    secrets: [{source: token, target: /run/secrets/key, mode: "0400"}]
    security_opt: ["no-new-privileges:true", "label=disable", seccomp=unconfined]
    shm_size: 64m
    shm_size: 1048576
    stdin_open: true
    stdin_open: "true"
    stop_grace_period: 1m30s
    stop_grace_period: 0s
    stop_signal: SIGUSR1
    storage_opt: {size: 1G}
    sysctls: {net.core.somaxconn: 1024, net.ipv4.ip_local_port_range: "1024 65000"}
    sysctls: [net.core.somaxconn=512, net.ipv4.tcp_syncookies=0]
    tmpfs: /run
    tmpfs: [/run, "/tmp:size=64m,mode=1777,noexec", "/var/ro:ro"]
    tmpfs: ["/half:size=50%", "/own:exec,uid=1000,gid=1000,mode=700"]
    tty: true
    tty: "true"
    ulimits: {nproc: 65535, nofile: {soft: 1024, hard: 2048}, memlock: -1}
    ulimits: {nproc: {soft: "1", hard: "2"}, nofile: "512"}
    user: "1000:1000"
    user: nobody
    userns_mode: host
    uts: host
    volumes: [/anonymous, "data:/data", "logs:/logs:ro", "shared:/shared:rw,nocopy"]
    volumes: ["/etc/app/:/data:ro", "./site:/www", "../up:/up:rshared", "~/home:/home", ".:/here/"]
    volumes: [{type: volume, source: data, target: /logs, read_only: true, volume: {nocopy: true, subpath: a}}]
    volumes: [{type: volume, source: data, target: /v, read_only: "true", volume: {nocopy: "true", labels: [a=b]}}]
    volumes: [{type: volume, target: /v, volume: {labels: {a: text, b: 1, c: true, d: }}}]
    volumes: [{type: bind, source: site, target: /www, consistency: cached, bind: {propagation: slave}}]
    volumes: [{type: bind, source: /a, target: /a, bind: {create_host_path: false, recursive: disabled}}]
    volumes: [{type: bind, source: /a, target: /a, read_only: true, bind: {recursive: readonly}}]
    volumes: [{type: bind, source: /a, target: /a, bind: {create_host_path: "false"}}]
    volumes: [{type: tmpfs, target: /t, tmpfs: {size: 10000, mode: 01777}}]
    volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1m}}]
    volumes: [{type: image, source: "files:1", target: /i, image: {subpath: etc}}]
    working_dir: /srv
    x-anything: {a: [b]}
""")

OTHER = lines(r"""
    command: a 'd\e' "f\\g" h\i
    command: sh -c 'echo "a b"' "c \"d\"" e\ f ''
    command: "a\nb\tc"
    command: a#b # comment
    command: ""
    cpu_period: 100000 ;; cpu_quota: 50000
    cpu_period: "100000" ;; cpu_quota: "-1"
    cpu_rt_period: "1400" ;; cpu_rt_runtime: "400"
    cpus: 0.5
    cpus: "2"
    cpus: .5
    cpus: 5e-1
    cpus: 0
    cpus: 1 ;; deploy: {resources: {limits: {cpus: "1"}}}
    depends_on: {db: {condition: service_started, restart: "false"}}
    deploy: {mode: global}
    deploy: {mode: global-job}
    deploy: {mode: replicated-job, replicas: 2}
    deploy: {endpoint_mode: dnsrr}
    deploy: {restart_policy: {condition: always}}
    deploy: {restart_policy: {delay: 0s}} ;; restart: always
    deploy: {update_config: {}, resources: {}, placement: {}}
    deploy: {replicas: 0x10}
    deploy: {replicas: 010}
    deploy: {replicas: 1_000}
    deploy: {replicas: +2}
    deploy: {replicas: 2.0}
    deploy: {resources: {limits: {pids: -1}}}
    deploy: {resources: {limits: {memory: "0", cpus: "0"}}}
    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: ssd, value: 2}}]}}}
    deploy: {resources: {reservations: {generic_resources: [{discrete_resource_spec: {kind: ssd, value: "2"}}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu]}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], driver: nvidia, count: 2, options: [a=b]}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [tpu], count: all}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], options: {a: x, b: 1, c: true, d: }}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], device_ids: ["0", "3"]}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], driver: cdi, device_ids: [a.example/gpu=0]}]}}}
    devices: [{source: vendor.example/device=one, target: vendor.example/device=one}]
    dns: [192.0.2.1, 192.0.2.1]
    env_file: [a.env, b.env, a.env]
    env_file: [{path: missing.env, required: "false"}]
    environment: [A=1, A=2]
    environment: {a.b-c: 1, "with space": 2, é: ü}
    environment: []
    gpus: all
    gpus: [{driver: nvidia, count: 2, options: [a=b]}]
    gpus: [{count: all, options: {a: x, b: 1, c: true, d: }}]
    gpus: [{device_ids: ["0"], capabilities: [utility]}]
    healthcheck: {test: [CMD, check], disable: true}
    healthcheck: {test: []}
    hostname: "{{.Node.Hostname}}"
    image: app@sha256:aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa
    mem_limit: 1g ;; mem_reservation: 512m ;; memswap_limit: 2g
    mem_limit: 10000000 ;; mem_reservation: 8000000 ;; memswap_limit: -1
    mem_limit: 1GiB ;; memswap_limit: 1073741824
    mem_limit: 1.5 GB
    mem_limit: 1_000_000_000
    mem_limit: -1
    mem_limit: 1g ;; memswap_limit: 0
    network_mode: host
    network_mode: none
    network_mode: service:db
    post_start: [{command: a "b c", user: root, working_dir: /a, environment: [A=1]}] ;; pre_stop: [{command: [b]}]
    networks: []
    pids_limit: 100
    pids_limit: "-1"
    platform: linux/arm/v7
    ports: ["80:80", "80:80"]
    ports: ["80:80/TCP", {target: 53, protocol: UDP}]
    ports: ["0.0.0.0:80:80", "[::]:80:80"]
    ports: ["::1:80:80"]
    ports: [":80", "0:81"]
    ports: [":8080:80"]
    ports: [22:22]
    ports: [{target: 80, published: ""}]
    ports: [{target: 80, published: 80, host_ip: "::1"}]
    ports: [{target: 80, app_protocol: http}]
    attach: "true" ;; develop: {watch: [{path: ., action: rebuild}]}
    volumes: ['/a:/a:cached']
    stop_grace_period: 1w2d ;; healthcheck: {interval: 1d, start_period: 1.5d}
    deploy: {update_config: {delay: 1d, monitor: 1w}, restart_policy: {delay: 1d12h, window: 1w}}
    pre_start: [{command: c}]
    pre_start: [{command: a b, environment: [B=2], working_dir: /b}, {image: "db:1"}] ;; user: a ;; environment: [A=1]
    pull_policy: always
    pull_policy: every_1w2d
    pull_policy: refresh ;; pull_refresh_after: 1h
    restart: no
    scale: 2
    scale: "2" ;; deploy: {replicas: 2}
    secrets: [key, key]
    secrets: [{source: key, mode: 288}]
    secrets: [{source: key, mode: 0o440}]
    secrets: [{source: key, mode: "440"}]
    security_opt: ["seccomp:./seccomp.json"]
    sysctls: {a.b: true, a.c: }
    tmpfs: [/run, /run]
    tty: True ;; read_only: FALSE
    volumes: ["/a:/x", "/a:/x"]
    volumes: ["/a:/x:ro,rw"]
    volumes: ["/a:/x:rprivate,shared"]
    volumes: [{type: bind, source: /a, target: /a, bind: {recursive: enabled, create_host_path: false}}]
    volumes: [{type: bind, source: /a, target: /a, read_only: true, bind: {recursive: writable}}]
    volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1023}}]
""")

# swarmr must name each of these in a warning.
IGNORED = lines("""
    attach: false ;; container_name: one ;; expose: [80, 90-91/udp]
    cpu_count: 2 ;; cpu_percent: 50
    cpu_count: "2" ;; cpu_percent: "50" ;; develop:
    credential_spec: {file: spec.json}
    domainname: example.org
    external_links: ["other:alias"]
    ipc: container:other ;; pid: container:other
    mac_address: 02:00:00:00:00:01
    network_mode: bridge
    network_mode: container:other
    networks: {front: {ipv4_address: 192.0.2.5, ipv6_address: "2001:db8::5", link_local_ips: [169.254.0.5]}}
    networks: {front: {mac_address: "02:00:00:00:00:01", interface_name: eth5, priority: 10, gw_priority: 1}}
    provider: {type: cloud}
    use_api_socket: true
    volumes: ["/a:/a:z", "/b:/b:ro,Z"]
    volumes: [{type: bind, source: /a, target: /a, bind: {selinux: z, create_host_path: false}}]
    volumes_from: ["container:other:ro"]
""")

INVALID = lines(r"""
    unknown_key: 1
    cgroup: other
    command: {a: b}
    command: sh -c 'open
    configs: [undefined]
    cpus: many
    depends_on: [undefined]
    depends_on: [app]
    depends_on: {db: {condition: soon}}
    deploy: {replicas: -1}
    deploy: {replicas: many}
    deploy: {unknown: 1}
    deploy: {update_config: {order: random}}
    deploy: {resources: {reservations: {devices: [{count: 1}]}}}
    deploy: {resources: {reservations: {devices: [{capabilities: [gpu], count: 1, device_ids: [a]}]}}}
    devices: ["/dev/a:/dev/b:rw:more"]
    env_file: missing.env
    env_file: [{path: a.env, format: other}]
    environment: A=1
    environment: {A: [1]}
    environment: [{A: 1}]
    extra_hosts: [nothing]
    extra_hosts: [{a: b}]
    healthcheck: {test: [curl]}
    healthcheck: {interval: 5}
    image: ""
    label_file: missing.env
    mem_limit: much
    network_mode: host ;; networks: [front]
    networks: [undefined]
    oom_score_adj: 2000
    ports: ["70000:80"]
    ports: ["80-82:80-81"]
    ports: ["80:80/other"]
    ports: ["localhost:80:80"]
    ports: [{published: 80}]
    ports: 80
    profiles: {a: b}
    pull_policy: sometimes
    profiles: [[a]]
    secrets: [undefined]
    secrets: [{source: key, unknown: 1}]
    stop_grace_period: 5
    tmpfs: [/x] ;; volumes: [/x]
    tty: maybe
    ulimits: {nofile: {soft: 1}}
    ulimits: {nofile: {soft: 1, hard: 2, other: 3}}
    ulimits: [nofile=1]
    volumes: ["undefined:/x"]
    volumes: ["/a:/b:ro:more"]
    volumes: [":/x"]
    volumes: [""]
    volumes: [{type: other, target: /x}]
""")

# Compose reads these, but no engine or cluster could run them as they are written.
REFUSED = lines(r"""
    volumes: ['C:\data:/data']
    volumes: [{type: bind, source: 'C:\data', target: /data}]
    image: App
    deploy: {mode: other}
    deploy: {mode: global, replicas: 2}
    deploy: {placement: {constraints: [nonsense]}}
    deploy: {endpoint_mode: dnsrr} ;; ports: ["80:80"]
    extra_hosts: ["a:not-an-address"]
    mem_limit: 1k
    ports: ["80:80", "80:81"]
    restart: sometimes
    tmpfs: ["/t:sizee=1m"]
    ulimits: {nofile: {soft: 2, hard: 1}}
    volumes: ["/a:/b:readonly"]
    volumes: [{type: npipe, source: a, target: /b}]
    volumes: [{type: cluster, source: a, target: /b}]
    volumes: [{type: bind, source: /a, target: /b, volume: {nocopy: true}}]
""")

# Probably mistakes, which Compose passes over.
WARNED = lines("""
    volumes: ['data:relative']
    devices: ["/dev/a:/dev/x", "/dev/b:/dev/x"]
    configs: [site, {source: motd, target: /site}]
    volumes: ['/a:/x', '/b:/x']
    volumes: [{type: tmpfs, target: /t, tmpfs: {mode: 1777}}]
    secrets: [{source: key, mode: 440}]
""")

# Compose also starts the other service first.
REFER_TO_SERVICES = lines("""
    ipc: service:db
    volumes_from: [db]
    links: [db, "cache:alias"]
""")

# Compose refuses these, although their meaning is clear.
ACCEPTED = lines("""
    pid:
    volumes: [{type: tmpfs, target: /t, tmpfs: {size: 1m, mode: "0700"}}]
    blkio_config: {weight: "200", weight_device: [{path: /dev/sdb, weight: "500"}]}
    user: 1000
    command: [sleep, 10]
    cap_add: [CHOWN, CHOWN] ;; group_add: [a, a]
    labels:
    dns_opt: use-vc
    depends_on: {db: {}}
    deploy: {resources: {limits: {memory: 10000000}}}
    gpus: 2
    restart: false
    secrets: [{source: key, uid: 1000}]
    volumes: [{source: data, target: /x}]
""")

# Compose refuses these. swarmr warns of the setting that has no effect.
CONTRADICTORY = lines("""
    volumes: [{type: bind, target: /x}]
    scale: 2 ;; deploy: {replicas: 3}
    mem_limit: 1g ;; deploy: {resources: {limits: {memory: 2g}}}
    cpus: 1 ;; deploy: {resources: {limits: {cpus: "2"}}}
    volume_driver: local
""")

TOP_LEVEL = lines("""
    name: other
    x-top: {a: 1}
    networks: {it: }
    networks: {it: {name: own, driver: overlay, driver_opts: {a: text, b: 1}, labels: [a=b]}}
    networks: {it: {internal: true, attachable: true, enable_ipv6: true, enable_ipv4: true, external: false}}
    networks: {it: {internal: "true", attachable: "true", enable_ipv6: "true", enable_ipv4: "true"}}
    networks: {it: {labels: {a: text, b: 1, c: true, d: }}}
    networks: {it: {ipam: {driver: default, config: [{subnet: 10.5.0.0/16, ip_range: 10.5.1.0/24, gateway: 10.5.0.1}]}}}
    networks: {it: {ipam: {config: [{subnet: 10.5.0.0/16, aux_addresses: {a: 10.5.0.2}}], options: {a: b}}}}
    networks: {it: {external: "true", name: real-name}}
    networks: {it: {external: {name: real-name}}}
    networks: {it: {external: {name: real-name}, name: real-name}}
    networks: {it: {}, unused: {internal: true}, default: {name: renamed}}
    volumes: {it: }
    volumes: {it: {name: own, driver: local, driver_opts: {type: nfs, port: 1}, labels: [a=b]}}
    volumes: {it: {labels: {a: text, b: 1, c: true, d: }, external: false}}
    volumes: {it: {external: "true"}}
    volumes: {it: {external: {name: real-name}}}
    secrets: {it: {file: ./key.bin, name: own, labels: [a=b], template_driver: golang}}
    secrets: {it: {environment: SET, labels: {a: text, b: 1, c: true, d: }, external: false}}
    secrets: {it: {external: "true", name: real-name}}
    secrets: {it: {external: {name: real-name}}}
    configs: {it: {file: motd.txt, name: own, labels: [a=b], template_driver: golang}}
    configs: {it: {environment: SET, labels: {a: text, b: 1, c: true, d: }, external: false}}
    configs: {it: {content: "a $SET $$SET"}}
    configs: {it: {external: "true", name: real-name}}
    configs: {it: {external: {name: real-name}}}
""")

INVALID_TOP_LEVEL = lines("""
    unknown: 1
    networks: [it]
    networks: {it: {unknown: 1}}
    volumes: {it: {}, "a b": {}}
    secrets: {it: {}}
    secrets: {it: {file: key.bin, environment: SET}}
    configs: {it: {file: motd.txt, content: a}}
""")


def with_top_level(text: str, keys: str = "") -> Case:
    """The service uses the object `it`."""
    section = text.partition(":")[0]
    uses = {"networks": "[it]", "volumes": "['it:/it']", "secrets": "[it]", "configs": "[it]"}
    keys = keys or (f"{section}: {uses[section]}" if section in uses else "")
    return Case(f"{text} {keys}", {**FILES, MAIN: f"{text}\nservices: {{app: {{image: app, {keys}}}}}"}, shell=SHELL)


def cases() -> list[Case]:
    completes = "depends_on: {db: {condition: service_completed_successfully}}"
    creates = "volumes: [{type: bind, source: /a, target: /a, bind: {create_host_path: true}}]"
    driver = "secrets: {it: {file: key.bin, driver: vault, driver_opts: {a: text, b: 1}}}"
    return [
        *(with_keys(keys) for keys in INDEPENDENT + OTHER + IGNORED),
        *(with_keys(keys).invalid() for keys in INVALID),
        *(with_keys(keys).differs(STRICTER, "refused") for keys in REFUSED),
        *(with_keys(keys).differs(LENIENT, "accepted") for keys in ACCEPTED),
        *(with_keys(keys).differs(LENIENT, "accepted with a warning") for keys in CONTRADICTORY),
        *(with_keys(keys).differs(STRICTER, "warning") for keys in WARNED),
        *(with_keys(keys).differs(IGNORED_KEYS, "DependsOn") for keys in REFER_TO_SERVICES),
        with_top_level("networks: {it: {external: {name: a}, name: b}}").differs(LENIENT, "accepted with a warning"),
        with_top_level("volumes: {it: {external: true, driver: local}}").differs(LENIENT, "accepted with a warning"),
        with_top_level(driver).differs(STRICTER, "refused"),
        *(with_top_level(text) for text in TOP_LEVEL),
        *(with_top_level(text).invalid() for text in INVALID_TOP_LEVEL),
        with_top_level("version: '3.8'"),
        with_top_level("version: '3.8'", "depends_on: [other]").differs(LENIENT, "accepted with a warning"),
        with_keys("volumes: ['/a:/x:nocopy']").differs(IGNORED_KEYS, "Mounts", "printed", "warning"),
        # Compose does not print this form.
        with_top_level("models: {it: {model: ai/small}}", "models: [it]").differs(IGNORED_KEYS, "warning"),
        with_top_level("models: {it: {model: ai/small}}", "models: {it: {model_var: M}}"),
        with_top_level("networks: {it: {driver: bridge}}").differs(SWARM_RULES, "Driver"),
        with_top_level("networks: {it: {enable_ipv4: false}}").differs(STRICTER, "refused"),
        with_top_level("secrets: {it: {file: missing}}").differs(STRICTER, "refused"),
        with_top_level("secrets: {it: {environment: UNSET}}").differs(STRICTER, "refused"),
        with_top_level("secrets: {it: {content: text}}").differs(LENIENT, "accepted"),
        with_keys(completes).differs(RESTART, "Condition"),
        with_keys("ports: ['8000-8002:80']").differs(SWARM_RULES, "Ports", "printed"),
        with_keys("ports: [{target: 80, published: 8000-8002}]").differs(SWARM_RULES, "Ports", "printed"),
        with_keys("ports: ['80:80']\nnetwork_mode: host").differs(STRICTER, "Ports", "warning"),
        with_keys("ports: ['80:80', '127.0.0.1:80:80']").differs(STRICTER, "Ports", "warning"),
        with_keys("environment: {A: 010, B: 1.10, C: 0x1F, D: True, E: 1e3}").differs(SCALARS, "Env", "printed"),
        with_keys("labels: {a: 2024-01-02, b: 1_000}").differs(SCALARS, "Labels", "printed"),
        with_keys("environment: {A: yes, B: off, C: 1:30, D: ~, E: Null, F: 'null', G: 1.2.3, H: -1}"),
        with_keys("tty: yes\nread_only: 'on'\ninit: n\nstdin_open: Y"),
        with_keys("command: a && b").differs(SCALARS, "Args", "printed"),
        with_keys("command: a; b > c | d").differs(SCALARS, "Args", "printed"),
        with_keys(r'command: a "b\nc"').differs(SCALARS, "Args", "printed"),
        with_keys("command: a (b) `c`").differs(SCALARS, "accepted"),
        replace(with_keys("volumes: ['/a:/a']"), compares_host_paths=True).differs(SWARM_RULES, "Mounts", "printed"),
        replace(with_keys(creates), compares_host_paths=True),
    ]
