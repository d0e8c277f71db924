"""What a service's settings do to its container: the engine's view, and that of a process inside."""

import re

from .client import Json, until
from .fields import Group, Variant, build
from .service_fields import CONTAINER, GROUPS
from .services import base
from .session import Session, each, filters, lines

# Prints sections, each after a line with its name.
PROBE = r"""
echo '# id'; id
echo '# directory'; pwd
echo '# hostname'; hostname
echo '# environment'; env | sort
echo '# hosts'; grep -v ip6- /etc/hosts
echo '# resolver'; grep -v '^#' /etc/resolv.conf
echo '# process'; grep -E '^(Cap(Eff|Bnd)|NoNewPrivs|Seccomp):' /proc/self/status
echo '# limits'; grep -E 'core|open files' /proc/self/limits
echo '# kernel'; cat /proc/1/oom_score_adj /proc/sys/net/core/somaxconn
echo '# mounts'; grep -E ' /(mnt/[^ ]*)? ' /proc/mounts | cut -d' ' -f2,4 | cut -d, -f1 | sort
echo '# files'
for file in /mnt/* /relative/* /run/secrets/*/*; do
    [ -e "$file" ] && echo "$file $(ls -lnd "$file" | tr -s ' ' | cut -d' ' -f1,3,4)"
    [ -f "$file" ] && cat "$file"
done
"""

PORTS = "EndpointSpec.Ports"
NETWORKS = "TaskTemplate.Networks"
# Cases whose task and service are compared as well.
SCENARIOS = [
    Variant("defaults", {}, "valid"),
    Variant("global", {"Mode": {"Global": {}}}, "valid"),
    Variant("mount without a type", {f"{CONTAINER}.Mounts": [{"Source": "/etc/hostname", "Target": "/mnt/a"}]}),
    Variant("host network", {NETWORKS: [{"Target": "host"}]}, "valid"),
    Variant("bridge network", {NETWORKS: [{"Target": "bridge"}]}, "valid"),
    Variant("overlay", {NETWORKS: [{"Target": "net-one", "Aliases": ["alias"]}]}, "valid"),
    Variant("dnsrr", {NETWORKS: [{"Target": "net-one"}], "EndpointSpec.Mode": "dnsrr"}, "valid"),
    Variant("ingress port", {PORTS: [{"TargetPort": 80, "PublishedPort": 8020}, {"TargetPort": 81}]}, "valid"),
    Variant("host port", {PORTS: [{"TargetPort": 80, "PublishedPort": 8021, "PublishMode": "host"}]}, "valid"),
    Variant("free host port", {PORTS: [{"TargetPort": 80, "PublishMode": "host"}]}, "valid"),
    Variant("failure", {f"{CONTAINER}.Command": ["/bin/sh", "-c", "exit 3"]}),
    Variant("replicated job", {"Mode": {"ReplicatedJob": {}}, f"{CONTAINER}.Command": ["/bin/id"]}),
    Variant("global job", {"Mode": {"GlobalJob": {}}, f"{CONTAINER}.Command": ["/bin/id"]}),
]


def running(session: Session, name: str) -> Json:
    """Returns a service's running containers, without the sandbox that holds a volume for a subpath."""
    found = session.engine.get("/containers/json?" + filters({"label": [f"com.docker.swarm.service.name={name}"]}))
    return [it for it in found if "io.swarmr.sandbox" not in it["Labels"]]


def outcome(session: Session, name: str, exits: bool) -> tuple[str, Json] | None:
    """Returns what became of the service's task, once that is certain."""
    for task in session.tasks(name):
        status = task["Status"]
        state = status["State"]
        if state in ("failed", "rejected"):
            return "failed", task
        # A task stays in this state until its first health check, which can take long.
        if state == "starting" and "Healthcheck" in task["Spec"]["ContainerSpec"] and running(session, name):
            return "running", task
        if state == "complete" or (state == "running" and not exits) or (state == "pending" and status.get("Err")):
            return state, task
    return None


def inside(session: Session, container: str) -> dict[str, list[str]]:
    command = {"Cmd": ["/bin/sh", "-c", PROBE], "AttachStdout": True, "AttachStderr": True, "Tty": True}
    started = session.engine.post(f"/containers/{container}/exec", command)["Id"]
    text = session.engine.post(f"/exec/{started}/start", {"Tty": True})
    # Addresses on the default bridge depend on the order in which containers start.
    text = re.sub(r"\b172\.1\d\.0\.\d+", "<bridge>", text)
    sections = (lines(section) for section in re.split(r"(?m)^# ", text)[1:])
    return {section[0]: section[1:] for section in sections}


def observe(session: Session, case: str, name: str) -> None:
    (listed,) = running(session, name)
    container = session.engine.get(f"/containers/{listed['Id']}/json")
    config, host = container["Config"], container["HostConfig"]
    config["Hostname"] = config["Hostname"].replace(listed["Id"][:12], "<container>")
    config["Env"].sort()
    # Spellings that mean the same to the engine.
    host["SecurityOpt"] = sorted(it.removesuffix("=true") for it in host["SecurityOpt"] or [])
    host["Isolation"] = host["Isolation"] or "default"
    host["NetworkMode"] = "bridge" if host["NetworkMode"] == "default" else host["NetworkMode"]
    host["RestartPolicy"]["Name"] = host["RestartPolicy"]["Name"] or "no"
    for binding in (it for bindings in (host["PortBindings"] or {}).values() for it in bindings):
        binding["HostPort"] = binding["HostPort"] or "0"
    volumes = [session.engine.get(f"/volumes/{it['Name']}") for it in container["Mounts"] if it["Type"] == "volume"]
    session.note(
        case,
        container={"Name": container["Name"], "Path": container["Path"], "Config": config, "HostConfig": host},
        volumes=[{key: it[key] for key in ["Name", "Driver", "Labels", "Options"]} for it in volumes],
        inside=inside(session, listed["Id"]),
    )


def run(session: Session, name: str, group: Group | None, variant: Variant) -> None:
    case = f"container: {variant.label}"
    once = {"TaskTemplate.RestartPolicy.Condition": "none"}
    spec = build(base(name, 1), once, group.context if group else {}, variant.changes)
    # The response to this request is compared with the other fields'.
    if not session.api.send("POST", "/services/create", session.fill(spec)).ok:
        session.note(case, expect=variant.expect, outcome="refused")
        return
    exits = not group and f"{CONTAINER}.Command" in variant.changes
    try:
        state, task = until(case, lambda: outcome(session, name, exits))
    except TimeoutError:
        state, (task, *_) = "undecided", session.tasks(name)
    session.note(case, expect=variant.expect, outcome=state, message=task["Status"].get("Err", ""))
    if state == "running":
        observe(session, case, name)
    if not group:
        describe(session, case, name, task)
    session.api.delete(f"/services/{name}")


def describe(session: Session, case: str, name: str, task: Json) -> None:
    (service,) = session.api.get(f"/services?status=true&{filters({'name': [name]})}")
    status = task["Status"]
    status["ContainerStatus"]["PID"] = status["ContainerStatus"]["PID"] > 0
    for port in [*service["Endpoint"].get("Ports", []), *status["PortStatus"].get("Ports", [])]:
        if port.get("PublishedPort", 0) >= 30000:
            port["PublishedPort"] = "<assigned>"
    # Swarm lists a port once for each address family.
    del status["PortStatus"].get("Ports", [])[1:]
    # Whether the orchestrator has seen the end of a task yet is a matter of timing.
    if status["State"] != "running":
        del task["DesiredState"], service["ServiceStatus"]
    session.note(case, task=task, service=service)


def record(session: Session) -> None:
    cases: list[tuple[Group | None, Variant]] = [(None, it) for it in SCENARIOS]
    cases += [(group, it) for group in GROUPS if group.runs for it in group.combined(session.minor)]
    each(enumerate(cases), lambda it: run(session, f"run-{it[0]:03}", *it[1]))
