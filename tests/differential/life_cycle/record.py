"""Takes projects through their steps on a test host, with one of the two tools, and records each step's outcome.

Both tools are observed in the same way: by the engine's containers, the published port and the stand-ins' journal.
"""

import http.client
import json
import os
import signal
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

from swarm_api.client import Client, Json

from .outcome import Observation, Outcome, Recording
from .projects import BROKEN, IMAGE, IMAGE_WITH_VOLUME, Project, Service, Step

ENGINE = Client("unix:///run/docker.sock", "")
COMMAND_LIMIT = 180
SETTLE_LIMIT = 90
# Only time shows that nothing more will start. swarmr restarts a task after 5 s.
QUIET = 8
# More would starve each other on two cores.
PROJECTS_AT_ONCE = 3


class Fault(Exception):
    """Ends a project's steps, because the later ones would have nothing to work on."""


class Event(NamedTuple):
    """A line of the journal."""

    name: str
    version: str
    kind: str
    found: str
    mark: str


@dataclass(frozen=True)
class Run:
    project: Project
    # Docker Compose's program, or None for swarmr.
    compose: Path | None
    outcomes: dict[Step, Outcome]

    @property
    def host_directory(self) -> Path:
        return Path.home() / "host" / self.project.name

    def take(self, step: Step) -> None:
        start = time.monotonic()
        succeeded, output = True, ""
        if step == Step.CRASH:
            self.crash()
        elif step != Step.REBOOT:
            succeeded, output = self.deploy(step)
        if not succeeded and step != Step.BREAK:
            raise Fault(f"{step} failed:\n{output}")
        # What starts between two steps counts for the later one.
        first = max((it.events for it in self.outcomes.values()), default=0)
        self.settle(step, first)
        events, states = self.journal(), self.states()
        services = {it.name: observe(it, states.get(it.name, ""), events, first) for it in self.project.services}
        self.outcomes[step] = Outcome(succeeded, output, len(events), services)
        print(f"{self.project.name}: {step}: {time.monotonic() - start:.0f} s", flush=True)

    def deploy(self, step: Step) -> tuple[bool, str]:
        directory = Path.home() / self.project.name
        directory.mkdir(exist_ok=True)
        for name in ("journal", *(it.name for it in self.project.services if it.store == "absolute")):
            (self.host_directory / name).mkdir(parents=True, exist_ok=True)
        (directory / "compose.yaml").write_text(json.dumps(self.project.file(step, self.host_directory), indent=2))
        if self.compose:
            # `--wait` would fail on every one-shot that nothing awaits.
            command = [str(self.compose), "--progress=plain", "up", "--detach"]
        else:
            command = ["swarmr", *(["rollback", "--to=1"] if step == Step.ROLL_BACK else ["deploy"])]
        # A command that hangs is a fault even in the step in which it must fail.
        try:
            done = subprocess.run(
                command, cwd=directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=COMMAND_LIMIT
            )
        except subprocess.TimeoutExpired as error:
            output = (error.output or b"").decode(errors="replace")
            raise Fault(f"{step} did not end within {COMMAND_LIMIT} s:\n{output}") from error
        return done.returncode == 0, done.stdout.decode(errors="replace")

    def crash(self) -> None:
        """Signals the servers' processes, because the engine does not restart what `docker kill` has stopped."""
        for container in self.containers():
            service = self.project.service(container["Labels"]["stand-in.name"])
            pid = ENGINE.get(f"/containers/{container['Id']}/json")["State"]["Pid"]
            if service.is_server and pid:
                os.kill(pid, signal.SIGKILL if service.is_killed else signal.SIGTERM)

    def settle(self, step: Step, first: int) -> None:
        """Waits until what must come back has started, all that runs serves, and nothing has changed for a while.

        After the limit the project is observed as it is, which the comparison then reports.
        """
        returning = {it.name for it in self.project.services if it.comes_back(step, bool(self.compose))}
        last, changed = None, time.monotonic()
        deadline = changed + SETTLE_LIMIT
        while time.monotonic() < deadline:
            starts = [it.name for it in self.journal()[first:] if it.kind == "start" and it.version != BROKEN]
            states = self.states()
            if (starts, states) != last:
                last, changed = (starts, states), time.monotonic()
            is_ready = all(self.project.service(name).is_server and it.isdigit() for name, it in states.items())
            if is_ready and returning <= set(starts) and time.monotonic() - changed >= QUIET:
                return
            time.sleep(1)

    def journal(self) -> list[Event]:
        path = self.host_directory / "journal" / "events"
        return [Event(*line.split()) for line in path.read_text().splitlines()] if path.exists() else []

    def containers(self) -> list[Json]:
        filters = {"label": [f"stand-in.project={self.project.name}"], "status": ["running"]}
        return list(ENGINE.get(f"/containers/json?filters={quote(json.dumps(filters))}"))

    def states(self) -> dict[str, str]:
        """Returns the version that each service runs, and what keeps it from serving. A broken one never counts."""
        states: dict[str, list[str]] = {}
        for container in self.containers():
            name, state = (container["Labels"][f"stand-in.{key}"] for key in ("name", "version"))
            if state == BROKEN:
                continue
            service = self.project.service(name)
            if service.check and "(healthy)" not in container["Status"]:
                state += " (not healthy)"
            elif service.port and fetch(service.port) != state:
                state += " (not on its port)"
            states.setdefault(name, []).append(state)
        return {name: " and ".join(sorted(found)) for name, found in states.items()}


def fetch(port: int) -> str:
    connection = http.client.HTTPConnection(os.environ["HOST_ADDRESS"], port, timeout=5)
    with suppress(OSError, http.client.HTTPException), closing(connection):
        connection.request("GET", "/")
        return connection.getresponse().read().decode().strip()
    return ""


def observe(service: Service, state: str, events: list[Event], first: int) -> Observation:
    starts, lost_data, is_early, mark = 0, False, False, "-"
    for number, event in enumerate(events):
        if event.name != service.name or event.kind != "start":
            continue
        if number >= first:
            # How often a broken server is restarted depends only on timing.
            starts += not (service.is_server and event.version == BROKEN)
            lost_data |= event.found != mark
            is_early |= any(it.kind == "end" and it.name in service.awaits() for it in events[number:])
        mark = event.mark
    return Observation(state, starts, lost_data, is_early)


def prepare(compose: Path | None) -> None:
    def docker(*words: str) -> None:
        subprocess.run(["docker", *words], check=True, stdout=subprocess.DEVNULL, timeout=COMMAND_LIMIT)

    engine = f"--host={ENGINE.host}"
    docker(engine, "create", "--name=template", "tools:latest", "/bin/stand-in")
    docker(engine, "cp", str(Path(__file__).with_name("stand-in")), "template:/bin/")
    docker(engine, "commit", "template", IMAGE)
    docker(engine, "commit", "--change=VOLUME /data", "template", IMAGE_WITH_VOLUME)
    docker(engine, "rm", "template")
    if not compose:
        docker("swarm", "init", "--advertise-addr", os.environ["HOST_ADDRESS"])


def record(projects: list[Project], compose: Path | None, file: Path) -> None:
    """Takes the steps before the reboot, or the one after it if the host has been rebooted."""
    if "HOST_REBOOTED" in os.environ:
        recording, steps = Recording.read(file), [Step.REBOOT]
    else:
        prepare(compose)
        recording, steps = Recording({it.name: {} for it in projects}, {}), [it for it in Step if it != Step.REBOOT]

    def take_steps(project: Project) -> None:
        run = Run(project, compose, recording.outcomes[project.name])
        for step in steps:
            if project.name in recording.faults:
                return
            try:
                run.take(step)
            except Fault as fault:
                recording.faults[project.name] = str(fault)

    with ThreadPoolExecutor(PROJECTS_AT_ONCE) as pool:
        list(pool.map(take_steps, projects))
    file.write_text(json.dumps(asdict(recording), indent=1))
