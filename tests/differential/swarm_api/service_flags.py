"""The flags of `docker service create` and `docker service update`."""

import shlex

from .services import stored
from .session import IMAGE, UNPLACEABLE, Session, each

# Both commands have these.
SHARED = [
    "--cap-add NET_ADMIN --cap-drop CHOWN",
    "--endpoint-mode dnsrr",
    "--entrypoint '/bin/sh -c'",
    "--entrypoint ''",
    "--health-cmd true --health-interval 2s --health-retries 2 --health-start-period 1s --health-timeout 1s",
    "--health-start-interval 1s --health-start-period 2s",
    "--no-healthcheck",
    "--hostname '{{.Node.Hostname}}'",
    "--init",
    "--init=false",
    "--isolation default",
    "--limit-cpu 0.5 --limit-memory 64m --limit-pids 10 --reserve-cpu 0.1 --reserve-memory 32m",
    "--limit-cpu 0 --limit-memory 0 --limit-pids 0 --reserve-cpu 0 --reserve-memory 0",
    "--log-driver local --log-opt max-size=1m",
    "--oom-score-adj 10",
    "--read-only --tty --user 33 --workdir /tmp",
    "--replicas-max-per-node 2",
    "--restart-condition on-failure --restart-delay 1s --restart-max-attempts 2 --restart-window 1m",
    "--restart-delay 0s",
    *[
        flags.replace("--", f"--{kind}-")
        for kind in ["update", "rollback"]
        for flags in [
            "--delay 1s",
            "--failure-action continue --max-failure-ratio 0.1 --monitor 1s --order start-first --parallelism 2",
            "--monitor 0s --parallelism 0",
        ]
    ],
    "--stop-grace-period 1s --stop-signal SIGINT",
    "--with-registry-auth",
]
# `create` has --NAME, and `update` has --NAME-add and --NAME-rm: the name, a value, and what removes it.
LISTS = [
    ("config", "source=config-one,target=/file,uid=1,gid=2,mode=0400", "config-one"),
    ("constraint", "node.role==manager", "node.role==manager"),
    ("container-label", "a=1", "a"),
    ("dns", "127.0.0.2", "127.0.0.2"),
    ("dns-option", "ndots:2", "ndots:2"),
    ("dns-search", "example", "example"),
    ("env", "A=1", "A"),
    ("generic-resource", "ssd=2", "ssd"),
    ("group", "44", "44"),
    ("host", "name:127.0.0.2", "name"),
    ("label", "a=1", "a"),
    ("mount", "type=volume,source=data,target=/data,volume-nocopy,volume-label=a=1", "/data"),
    ("mount", "type=bind,source=/etc,target=/data,readonly,bind-propagation=rslave", "/data"),
    ("mount", "type=tmpfs,target=/data,tmpfs-size=1m,tmpfs-mode=1770", "/data"),
    ("network", "name=net-one,alias=alias", "net-one"),
    ("network", "host", "host"),
    ("placement-pref", "spread=node.labels.zone", "spread=node.labels.zone"),
    ("publish", "8030:80", "80"),
    ("publish", "published=8031,target=80,protocol=udp,mode=host", "target=80,protocol=udp,mode=host"),
    ("secret", "secret-one", "secret-one"),
    ("sysctl", "net.core.somaxconn=77", "net.core.somaxconn"),
    ("ulimit", "nofile=100:200", "nofile"),
]
QUICK = "--detach --quiet --no-resolve-image"
NOWHERE = f"--constraint {UNPLACEABLE}"


def create(session: Session, name: str, flags: str, stdin: str = "") -> bool:
    count = "" if "--mode" in flags else "--replicas 0"
    case = session.docker("service create", f"{flags} {QUICK} {count} --name {name} {IMAGE}", stdin=stdin)
    if case:
        stored(session, case, name)
    return bool(case)


def update(session: Session, name: str, flags: str) -> None:
    if case := session.docker("service update", f"{flags} {QUICK} {name}"):
        stored(session, case, name)


def vary(session: Session, name: str, created: str, updates: list[str]) -> None:
    if not create(session, name, created):
        words = shlex.split(f"service create {QUICK} --replicas 0 --name {name} {IMAGE}")
        session.api.docker(words).check_returncode()
    for flags in updates:
        update(session, name, flags)
    # As in `services.discard`.
    if NOWHERE not in created:
        session.api.delete(f"/services/{name}")


def record(session: Session) -> None:
    # Each service is updated with the flags that the next one is created with.
    cases = [(flags, [SHARED[(index + 1) % len(SHARED)]]) for index, flags in enumerate(SHARED)]
    cases += [(f"--{name} {value}", [f"--{name}-rm {key}", f"--{name}-add {value}"]) for name, value, key in LISTS]
    cases += [
        ("", ["--args 'a b'", f"--image {IMAGE}@sha256:{'a' * 64}", "--force", "--rollback"]),
        ("--credential-spec file://spec", ["--credential-spec file://other"]),
        (NOWHERE, ["--replicas 2"]),
        (f"--mode global {NOWHERE}", ["--replicas 2"]),
        (f"--mode global-job {NOWHERE}", ["--force"]),
        (f"--mode replicated-job --replicas 4 --max-concurrent 2 {NOWHERE}", ["--max-concurrent 1", "--replicas 2"]),
    ]
    each(enumerate(cases), lambda it: vary(session, f"flags-{it[0]}", *it[1]))
    create(session, "env-file", "--env-file /dev/stdin", stdin="A=1\n# comment\nB=two words\n")
