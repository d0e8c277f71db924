"""Several files, the tags `!reset` and `!override`, `extends` and `include`."""

from ..case import FILES, LENIENT, MAIN, SCALARS, SHELL, STRICTER, Case, lines, project, service

# Each line has the same keys in two or three layers.
LAYERS = lines("""
    user: a => user: b
    user: a => user: !reset => user: c
    user: a => user: !reset null
    command: [a, b] => command: c
    command: [a, b] => command:
    entrypoint: a b => entrypoint: []
    healthcheck: {test: [CMD, a], retries: 2} => healthcheck: {test: b}
    healthcheck: {test: [CMD, a], retries: 2} => healthcheck: {disable: true}
    environment: [A=1, B=1] => environment: {B: 2, C: 2}
    environment: {A: 1, SET: 1} => environment: [A, SET]
    environment: {A: 1, B: 1} => environment: {A: !reset null}
    environment: {A: 1} => environment: !override [B=2] => environment: [C=3]
    environment: {A: 1} => environment: !reset {} => environment: [C=3]
    environment: {command: a} ;; labels: {a.test: a} => environment: {command: b} ;; labels: [a.test]
    env_file: a.env => env_file: [b.env, a.env]
    label_file: [a.env, b.env] => label_file: a.env
    ports: ["80:80"] => ports: ["81:80", "80:80/udp", "80:80"]
    ports: ["127.0.0.1:80:80"] => ports: ["127.0.0.2:80:80"]
    ports: ["80:80"] => ports: ["0.0.0.0:80:80"]
    ports: ["80:80"] => ports: [{target: 80, published: "80", mode: host}]
    ports: ["80:80"] => ports: !override ["80:81"]
    ports: ["80:80"] => ports: !reset [] => ports: ["81:81"]
    ports: ["80:80"] => ports: []
    volumes: ["/a:/x:ro", "/b:/y"] => volumes: ["data:/x", "/c:/z"]
    secrets: [key] => secrets: [{source: token, target: /run/secrets/key}]
    secrets: [{source: key, target: a}] => secrets: [key, {source: token, target: a}]
    configs: [site] => configs: [{source: motd, target: /site}]
    devices: ["/dev/a:/dev/x"] => devices: ["/dev/b:/dev/x", /dev/c]
    dns: 192.0.2.1 ;; cap_add: [CHOWN] => dns: [192.0.2.2, 192.0.2.1] ;; cap_add: [KILL, CHOWN]
    tmpfs: /a => tmpfs: [/b, /a]
    tmpfs: "/a:size=1m" => tmpfs: "/a:size=2m"
    extra_hosts: {a: 192.0.2.1} => extra_hosts: [a=192.0.2.2, a=192.0.2.1]
    ulimits: {nofile: {soft: 1, hard: 2}, nproc: 1} => ulimits: {nofile: 3, nproc: {soft: 4, hard: 5}}
    logging: {driver: a, options: {x: "1"}} => logging: {driver: b, options: {y: "2"}}
    logging: {driver: a, options: {x: "1"}} => logging: {driver: a, options: {y: "2"}}
    logging: {options: {x: "1"}} => logging: {driver: b}
    logging: {driver: a, options: {x: "1"}} => logging: {options: {y: "2"}} => logging: {driver: b}
    networks: {front: {aliases: [a]}} => networks: [front, back]
    networks: [front] => networks: !override [back]
    depends_on: {db: {condition: service_healthy}} => depends_on: [db, cache]
    depends_on: {db: {condition: service_healthy}} => depends_on: {db: !reset null}
    deploy: {replicas: 2, labels: [a=1]} => deploy: {labels: {b: 2}, resources: {limits: {cpus: 1}}}
    deploy: {placement: {constraints: [node.role==worker]}} => deploy: {placement: {constraints: [node.id!=a]}}
    deploy: {replicas: 2} => deploy: {mode: global, replicas: !reset null}
    deploy: {replicas: 2} => deploy:
""")


def over_files(layers: list[str], name: str) -> Case:
    files = {MAIN: project(layers[0])}
    files |= {f"{number}.yml": f"services:\n{service(keys)}" for number, keys in enumerate(layers[1:])}
    return Case(f"files {name}", FILES | files, tuple(files), shell=SHELL)


def over_extends(layers: list[str], name: str) -> Case:
    text, base = project(layers[0]), "app"
    for number, keys in enumerate(layers[1:]):
        text += service(f"extends: {base}\n{keys}", f"child{number}")
        base = f"child{number}"
    return Case(f"extends {name}", FILES | {MAIN: text}, shell=SHELL)


def over_include(layers: list[str], name: str) -> Case:
    files = {f"{len(layers) - 1}.yml": project(layers[0])}
    for number, keys in enumerate(reversed(layers[1:])):
        files[f"{number}.yml"] = f"include: [{number + 1}.yml]\nservices:\n{service(keys)}"
    return Case(f"include {name}", FILES | files, ("0.yml",), shell=SHELL)


def two_files(first: str, second: str) -> Case:
    app = "services: {app: {image: app, networks: [it], volumes: ['it:/data'], configs: [it]}}"
    defaults = {"networks": "{it: }", "volumes": "{it: }", "configs": "{it: {content: a}}"}
    rest = "".join(f"{key}: {value}\n" for key, value in defaults.items() if not first.startswith(key))
    return Case(f"{first} => {second}", {MAIN: f"{first}\n{rest}{app}", "b.yml": second}, (MAIN, "b.yml"))


def top_level() -> list[Case]:
    subnet = "networks: {it: {ipam: {config: [{subnet: 10.1.0.0/24%s}]}}}"
    return [
        two_files("networks: {it: {labels: [a=1], internal: true}}", "networks: {it: {labels: {b: 2}}}"),
        two_files("networks: {it: {internal: true}}", "networks: {it: }"),
        two_files("networks: {it: {internal: true}}", "networks: {it: !override {attachable: true}}"),
        two_files(subnet % ", gateway: 10.1.0.9", subnet % ", ip_range: 10.1.0.0/25"),
        two_files("volumes: {it: {driver_opts: {a: b}}}", "volumes: {it: {driver_opts: {c: d}, name: own}}"),
        two_files("configs: {it: {content: a}}", "configs: {it: {content: b}}"),
        two_files("x-a: 1", "services: {other: {image: b}, app: !reset null}"),
        two_files("x-a: 1", "services: {app: !override {image: b}}"),
        two_files("x-a: 1", "services: {app: {}}"),
        two_files("x-a: 1", "services: {app: {profiles: [off]}, other: {image: b}}"),
        two_files("x-a: 1", "services: {other: {extends: app}}").differs(LENIENT, "accepted"),
    ]


BASE = """\
services:
  base: {image: "base:${TAG:-none}", volumes: ["./data:/data"], env_file: base.env, environment: [TAG]}
  middle: {extends: base, user: middle}
  outer: {extends: {file: deeper/c.yml, service: c}}
"""
TREE = {
    "sub/b.yml": BASE,
    "sub/.env": "TAG=sub",
    "sub/base.env": "FROM=sub-${TAG:-none}",
    "sub/deeper/c.yml": "services: {c: {image: c, volumes: ['./c:/c']}}",
    "sub/over.yml": "services: {base: {user: over, volumes: ['./over:/over']}}",
    "sub/objects.yml": "services: {o: {image: o, configs: [c], networks: [n]}}\n"
    "configs: {c: {file: .env}}\nnetworks: {n: }",
    "other/base.env": "FROM=other",
    "tag.env": "TAG=named",
}


def tree(text: str) -> Case:
    return Case(text.replace("\n", " ;; "), TREE | {MAIN: text})


def extends() -> list[Case]:
    return [
        *(
            tree(f"services: {{app: {{extends: {{file: sub/b.yml, service: {it}}}}}}}")
            for it in ("base", "middle", "outer")
        ),
        tree("services: {app: {extends: {service: later}}, later: {image: a, user: b}}"),
        tree("services: {base: {extends: {file: sub/b.yml, service: base}, volumes: ['./own:/own']}}"),
        tree("services: {a: {image: a, profiles: [off]}, b: {extends: a}, c: {extends: a, profiles: !reset []}}"),
        tree(f"services: {{a: {{image: a}}, b: {{extends: {{file: {MAIN}, service: a}}}}}}"),
        tree("services: {app: {extends: app}}").invalid(),
        tree("services: {a: {extends: b}, b: {extends: a}}").invalid(),
        tree("services: {app: {extends: missing}}").invalid(),
        tree("services: {app: {extends: {file: sub/b.yml, service: missing}}}").invalid(),
        tree("services: {app: {extends: {file: missing.yml, service: a}}}").invalid(),
        tree("services: {app: {extends: {file: sub/b.yml}}}").invalid(),
        tree("services: {a: {image: a}, b: {extends: {service: a, fiel: sub/b.yml}}}").differs(STRICTER, "warning"),
    ]


def include() -> list[Case]:
    return [
        tree("include: [sub/b.yml]"),
        tree("include: [sub/b.yml, sub/objects.yml]\nservices: {app: {image: a, depends_on: [base], networks: [n]}}"),
        tree("include: [{path: sub/b.yml, env_file: tag.env}]"),
        tree("include: [{path: [sub/b.yml, sub/over.yml], env_file: [sub/.env, tag.env]}]"),
        tree("include: [{path: sub/deeper/c.yml, project_directory: other}]"),
        tree("include: [sub/deeper/c.yml, sub/deeper/c.yml]"),
        tree("include: ['${UNSET:-sub}/b.yml']\nservices: {app: {extends: base}}"),
        tree("include: []\nservices: {app: {image: a}}"),
        Case("the parent's .env overrides the included one", TREE | {MAIN: "include: [sub/b.yml]", ".env": "TAG=top"}),
        Case(
            "two included files define one service",
            {
                MAIN: "include: [a.yml, b.yml]",
                "a.yml": "services: {s: {image: a}}",
                "b.yml": "services: {s: {image: b, user: b}}",
            },
        ).differs(STRICTER, "warning"),
        tree("include: [missing.yml]").invalid(),
        tree(f"include: [{MAIN}]").invalid(),
        tree("include: [{path: sub/b.yml, env_file: missing.env}]").invalid(),
        tree("include: [{path: sub/b.yml, envfile: tag.env}]").differs(STRICTER, "warning"),
    ]


def cases() -> list[Case]:
    result = top_level() + extends() + include()
    narrowed = over_files(["ports: ['80:80']", "ports: ['127.0.0.1:80:80']"], "that narrow a port's address")
    result.append(narrowed.differs(STRICTER, "Ports", "warning"))
    spelled = over_files(["env_file: ./b.env", "env_file: [a.env, b.env]"], "that spell a path in two ways")
    restored = over_extends([f"environment: [A={it}]" for it in (1, 2, 1)], "that restores a value")
    result += [case.differs(SCALARS, "Env", "printed") for case in (spelled, restored)]
    for line in LAYERS:
        layers, name = line.split(" => "), line.replace("\n", " ;; ")
        result.append(over_files(layers, name))
        # The merge rules are shared. Only the tags take another path.
        if "!reset" in line or "!override" in line:
            result += [over_extends(layers, name), over_include(layers, name)]
    return result
