"""The other `docker` commands for swarms, and the check that no flag is left out."""

import re
import subprocess
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from . import cluster, objects
from .client import until
from .services import stored
from .session import IMAGE, Session, lines

NOUNS = ["service", "network", "secret", "config", "node", "swarm", "stack"]
# They act on containers, not on the objects of a swarm.
UNRELATED = ["network connect", "network disconnect"]
STACK = f"""
version: "3.9"
services:
  app:
    image: {IMAGE}
    networks: [back]
    deploy:
      update_config: {{parallelism: 2, monitor: 1ms}}
      rollback_config: {{delay: 1s}}
      restart_policy: {{max_attempts: 2}}
networks:
  back:
"""
TALKER = f"{IMAGE} /bin/sh -c 'echo one; echo two; exec /bin/idle'"


def last_line(text: str) -> list[str]:
    """Progress output has as many lines as the client has polled."""
    return [re.sub(r"\x1b\[\d*\w", "", line) for line in lines(text)[-1:]]


def sorted_lines(text: str) -> list[str]:
    return sorted(lines(text))


def task_table(session: Session, command: str, subject: str) -> None:
    for flags in ["", "--no-resolve --no-trunc", "--quiet", "--filter desired-state=running --format '{{.Name}}'"]:
        session.docker(command, f"{flags} {subject}".strip())


def services(session: Session) -> None:
    docker = session.docker
    quick = "--update-monitor 1ms --rollback-monitor 1ms --label a=1 --log-driver json-file --log-opt env=A --env A=1"
    docker("service create", f"--detach --name talker {quick} {TALKER}")
    session.await_running("talker")
    until("the task has logged", lambda: "two" in session.api.docker(["service", "logs", "talker"]).stdout)
    for flags in ["", "--details", "--no-resolve", "--no-task-ids", "--no-trunc", "--raw", "--timestamps"]:
        docker("service logs", f"{flags} talker".strip())
    for flags in ["--tail 1", "--tail 0", "--since 1h", "--since 2999-01-01", "--follow=false"]:
        docker("service logs", f"{flags} talker")
    for flags in ["", "--quiet", "--filter label=a=1 --format '{{.Name}} {{.Replicas}}'"]:
        docker("service ls", flags)
    for flags in ["--pretty", "--format '{{json .Spec.Mode}}'"]:
        docker("service inspect", f"{flags} talker")
    task_table(session, "service ps", "talker")
    # Docker Swarm lists the tasks of removed services for a while.
    until("removed tasks are gone", lambda: all(it["DesiredState"] != "remove" for it in session.api.get("/tasks")))
    task_table(session, "node ps", "self")
    docker("service rollback", "--detach talker", when="never updated")
    docker("service update", "--detach --label-add b=2 talker")
    if case := docker("service rollback", "--detach --quiet talker"):
        stored(session, case, "talker")
    docker("service scale", "--detach talker=2")
    session.await_running("talker", 2)
    docker("service scale", "talker=3", output=last_line)
    docker("service rm", "talker")


def stacks(session: Session) -> None:
    docker = session.docker
    docker("stack config", "--compose-file - --skip-interpolation", stdin=STACK)
    flags = "--compose-file - --detach --prune --quiet --with-registry-auth"
    for when in ["new", "unchanged"]:
        if case := docker("stack deploy", f"{flags} --resolve-image never shop", when=when, stdin=STACK):
            stored(session, case, "shop_app")
            session.await_running("shop_app")
            session.note(case, tasks=len(session.tasks("shop_app")))
    docker("stack ls", "--format '{{.Name}} {{.Services}}'")
    for flags in ["", "--quiet", "--filter name=shop_app --format '{{.Name}}'"]:
        docker("stack services", f"{flags} shop".strip())
    task_table(session, "stack ps", "shop")
    docker("stack rm", "--detach=false shop")
    docker("stack ls")


def networks(session: Session) -> None:
    docker = session.docker
    overlay = "--driver overlay"
    docker("network create", "--config-only --subnet 172.28.0.0/24 template")
    for flags in [
        f"{overlay} --attachable --internal --label a=1 --opt com.docker.network.driver.mtu=1400",
        f"{overlay} --subnet 172.27.0.0/24 --gateway 172.27.0.1 --ipam-driver default",
        f"{overlay} --subnet 172.27.0.0/24 --ip-range 172.27.0.128/25",
        f"{overlay} --subnet 172.27.0.0/24 --aux-address router=172.27.0.5",
        f"{overlay} --ipam-opt a=1",
        f"{overlay} --ipv4 --ipv6 --subnet 172.27.0.0/24 --subnet fd00:27::/64",
        f"{overlay} --ingress",
        "--driver bridge --scope swarm --config-from template",
    ]:
        if case := docker("network create", f"{flags} subject"):
            objects.finish_network(session, case, "subject")
    docker("network rm", "--force template unknown")
    for flags in ["", "--no-trunc", "--quiet", "--format '{{.Name}} {{.Labels}}'"]:
        docker("network ls", f"--filter scope=swarm {flags}".strip())
    docker("network inspect", "--verbose --format '{{.Name}} {{.Scope}} {{.Driver}}' net-two")
    docker("network prune", "--force --filter label=unknown")


def files(session: Session) -> None:
    for kind in ["secret", "config"]:
        session.docker(f"{kind} create", "--label a=1 --template-driver golang subject -", stdin="content")
        for flags in ["--pretty", "--format '{{json .Spec}}'"]:
            session.docker(f"{kind} inspect", f"{flags} subject")
        for flags in ["", "--quiet", "--filter label=a --format '{{.Name}} {{.Labels}}'"]:
            session.docker(f"{kind} ls", flags)
        session.docker(f"{kind} rm", "subject")


def nodes(session: Session) -> None:
    docker, api, peer = session.docker, session.api, session.peer
    for flags in ["worker", "--quiet manager", "--rotate --quiet worker"]:
        docker("swarm join-token", flags)
    session.values["<worker-token>"] = api.get("/swarm")["JoinTokens"]["Worker"]
    addresses = "--advertise-addr <peer-address> --data-path-addr <peer-address> --listen-addr 0.0.0.0:2377"
    docker("swarm join", f"{addresses} --availability pause --token <worker-token> <address>:2377", client=peer)
    name = session.values["<peer>"] = peer.get("/info")["Swarm"]["NodeID"]
    cluster.node(session, "docker swarm join: the node", api, name)
    for flags in ["--availability drain --label-add a=1 --label-add b", "--label-rm a --role worker"]:
        if case := docker("node update", f"{flags} <peer>"):
            session.note(case, spec=api.get(f"/nodes/{name}")["Spec"])
    for flags in ["", "--quiet", "--filter role=worker --format '{{.Hostname}} {{.TLSStatus}}'"]:
        docker("node ls", flags)
    docker("node inspect", "--format '{{json .Spec}}' self")
    docker("node inspect", "--pretty <peer>", output=lambda text: lines(text.split("TLS Info")[0]))
    docker("node demote", "<node>")
    for verb, is_manager in [("promote", True), ("demote", False)]:
        docker(f"node {verb}", "<peer>")
        await_role(session, name, is_manager)
    docker("swarm leave", client=peer)
    docker("node rm", "--force <peer>")
    del session.values["<worker-token>"]


def await_role(session: Session, name: str, is_manager: bool) -> None:
    def changed() -> bool:
        response = session.api.send("GET", f"/nodes/{name}")
        info = session.peer.get("/info")["Swarm"]
        roles = [bool(response.ok and response.body.get("ManagerStatus")), info["ControlAvailable"]]
        return response.ok and roles == [is_manager] * 2 and info["LocalNodeState"] == "active"

    until("the peer has changed its role", changed)


def swarms(session: Session) -> None:
    def docker(verb: str, flags: str = "", stdin: str = "") -> str | None:
        case = session.docker(f"swarm {verb}", flags, stdin=stdin, client=session.peer)
        if case and verb in ("init", "update"):
            cluster.swarm(session, case, session.peer)
        return case

    def rotated() -> bool:
        return not session.peer.get("/swarm")["RootRotationInProgress"]

    external = "--external-ca protocol=cfssl,url=https://127.0.0.1:1"
    addresses = "--advertise-addr <peer-address> --data-path-addr <peer-address> --listen-addr 0.0.0.0:2377"
    settings = "--cert-expiry 100h --dispatcher-heartbeat 6s --max-snapshots 2 --snapshot-interval 5000"
    pools = "--data-path-port 4800 --default-addr-pool 172.24.0.0/16 --default-addr-pool-mask-length 26"
    if docker("init", f"{addresses} {external}"):
        session.peer.post("/swarm/leave?force=1")
    docker("init", f"{addresses} {pools} {settings} --task-history-limit 2 --autolock --availability pause")
    for flags in ["", "--quiet", "--rotate --quiet"]:
        docker("unlock-key", flags)
    docker("unlock", stdin="text\n")
    docker("update", "--autolock=false")
    docker("update", f"{settings.replace('00', '50')} --task-history-limit 3")
    docker("ca")
    with tempfile.TemporaryDirectory() as directory:
        session.values["<directory>"] = directory
        key, certificate = Path(directory, "key"), Path(directory, "certificate")
        for command in [
            f"ecparam -name prime256v1 -genkey -noout -out {key}",
            f"req -x509 -key {key} -subj /CN=swarm-ca -days 3650 -out {certificate}",
        ]:
            subprocess.run(["openssl", *command.split()], check=True, capture_output=True, timeout=60)
        docker("ca", f"--rotate --detach --ca-cert <directory>/certificate {external}")
        flags = "--ca-cert <directory>/certificate --ca-key <directory>/key --cert-expiry 200h"
        if case := docker("ca", f"--rotate --detach --quiet {flags}"):
            until("the root is replaced", rotated)
            root = session.peer.get("/swarm")["TLSInfo"]["TrustRoot"]
            session.note(case, replaced=root.split() == certificate.read_text().split())
    docker("init", f"--force-new-cluster {addresses}")
    docker("update", external)
    docker("leave", "--force")


def record(session: Session) -> None:
    files(session)
    # Swarm searches for the plugin for 15 s.
    with ThreadPoolExecutor(1) as pool:
        search = pool.submit(session.docker, "secret create", "--driver plugin external")
        for part in [services, stacks, networks, nodes, swarms]:
            part(session)
        search.result()


def uncovered(session: Session) -> list[str]:
    """Returns the commands and flags in the client's help that no case has used."""
    missing = []
    for noun in NOUNS:
        verbs = session.api.docker([noun, "--help"]).stdout.split("Commands:")[1].split("\n\n")[0]
        for command in (f"{noun} {line.split()[0]}" for line in verbs.strip().splitlines()):
            if command in UNRELATED:
                continue
            text = session.api.docker([*command.split(), "--help"]).stdout
            flags = re.findall(r"(?m)^(?:  -\w, | {6})(--[\w-]+)", text)
            used = session.flags.get(command)
            missing += [command] if used is None else [f"{command} {it}" for it in flags if it not in used]
    return missing
