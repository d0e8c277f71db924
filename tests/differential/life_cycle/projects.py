"""Generates projects from the patterns of real Compose files.

Every project has the same eight roles, and the seed chooses how each is written and what happens to it. The weights
follow the counts in popular applications, with the rare patterns raised so that a few projects have them all.
"""

import random
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from pathlib import Path
from typing import Any, TypeVar

T = TypeVar("T")

# A deployment asks the registry of its images, which must not be one outside the test host.
IMAGE = "localhost/stand-in:plain"
IMAGE_WITH_VOLUME = "localhost/stand-in:volume"
BROKEN = "broken"
STARTED, HEALTHY, COMPLETED = "service_started", "service_healthy", "service_completed_successfully"
FIRST_PORT = 18000
# Each project is the one of this many that adds the most patterns to its predecessors.
CANDIDATES = 2000

SERVER_POLICIES = {"unless-stopped": 4, "always": 2, "": 3, "on-failure": 2}
STORES = {"named": 4, "anonymous": 2, "image": 2, "absolute": 2, "relative": 2}


class Step(StrEnum):
    DEPLOY = "deploy"
    REPEAT = "repeat"
    CHANGE = "change"
    BREAK = "break"
    # To the first deployment, so that it undoes the change too.
    ROLL_BACK = "roll back"
    CRASH = "crash"
    # Deploys the first file again, which starts what the crash has left stopped.
    RECOVER = "recover"
    REBOOT = "reboot"


@dataclass(frozen=True)
class Dependency:
    on: str
    condition: str
    restart: bool = False
    required: bool = True


@dataclass(frozen=True)
class Service:
    name: str
    # Empty if the file has no `restart`.
    restart: str
    # The exit code of a one-shot, or None for a server.
    exit: int | None = None
    dependencies: tuple[Dependency, ...] = ()
    # The host that its health check calls.
    check: str = ""
    store: str = ""
    exposes: bool = False
    port: int = 0
    is_changed: bool = False
    # In the crash, a server is killed, or else exits with 0.
    is_killed: bool = True

    @property
    def is_server(self) -> bool:
        return self.exit is None

    @property
    def has_port(self) -> bool:
        return self.exposes or bool(self.port)

    def comes_back(self, step: Step, under_compose: bool) -> bool:
        """Returns whether its restart policy, or the tool's default, starts it after this step."""
        if step not in (Step.CRASH, Step.REBOOT) or not self.is_server:
            return False
        policy = self.restart or ("no" if under_compose else "always" if self.has_port else "on-failure")
        has_failed = step == Step.REBOOT or self.is_killed
        return policy in ("always", "unless-stopped") or (policy == "on-failure" and has_failed)

    def awaits(self) -> list[str]:
        return [it.on for it in self.dependencies if it.condition == COMPLETED]


@dataclass(frozen=True)
class Project:
    name: str
    services: tuple[Service, ...]
    # The service that fails in the broken release, which also has a new version of `web`.
    victim: str

    def service(self, name: str) -> Service:
        return next(it for it in self.services if it.name == name)

    def is_awaited(self, name: str) -> bool:
        return any(name in it.awaits() for it in self.services)

    def stopped_dependencies(self, service: Service) -> list[Dependency]:
        """Returns those that the crash leaves stopped under both tools, so that the next deployment starts them."""
        servers = (it for it in service.dependencies if self.service(it.on).is_server)
        return [it for it in servers if not self.service(it.on).comes_back(Step.CRASH, under_compose=False)]

    def version(self, service: Service, step: Step) -> str:
        """Returns the version that the file of this step asks for."""
        if step == Step.BREAK and service.name in (self.victim, "web"):
            return BROKEN if service.name == self.victim else "3"
        return "2" if step in (Step.CHANGE, Step.BREAK) and service.is_changed else "1"

    def file(self, step: Step, host_directory: Path) -> dict[str, Any]:
        return {
            "name": self.name,
            "services": {it.name: keys(it, self.version(it, step), host_directory) for it in self.services},
            "volumes": {it.name: {} for it in self.services if it.store in ("named", "host name")},
        }


def keys(service: Service, version: str, host_directory: Path) -> dict[str, Any]:
    name = service.name
    environment = {"NAME": name, "VERSION": version}
    if service.store:
        environment["DATA"] = "/data/host" if service.store == "host name" else "/data"
    if not service.is_server:
        environment["EXIT"] = str(service.exit)
        environment["NEEDS"] = next((it.on for it in service.dependencies), "")
    mounts = {
        "named": [f"{name}:/data"],
        "host name": [f"{name}:/data"],
        "anonymous": ["/data"],
        "absolute": [f"{host_directory}/{name}:/data"],
        "relative": [f"./data/{name}:/data"],
    }
    check = {"test": f"wget -q -O /dev/null http://{service.check}:8000/", "interval": "5s", "retries": 10}
    written = {
        "image": IMAGE_WITH_VOLUME if service.store == "image" else IMAGE,
        "environment": environment,
        "labels": {"stand-in.name": name, "stand-in.version": version, "stand-in.project": host_directory.name},
        "restart": service.restart,
        "volumes": [f"{host_directory}/journal:/journal", *mounts.get(service.store, [])],
        "healthcheck": service.check and check,
        "expose": service.exposes and ["8000"],
        "ports": service.port and [f"{service.port}:8000"],
        "depends_on": {
            it.on: {"condition": it.condition, "restart": it.restart, "required": it.required}
            for it in service.dependencies
        },
    }
    return {key: value for key, value in written.items() if value}


def draw(rng: random.Random, number: int) -> Project:
    def pick(weights: Mapping[T, int]) -> T:
        return rng.choices(list(weights), list(weights.values()))[0]

    def flip() -> bool:
        return rng.random() < 0.5

    def on_database() -> tuple[Dependency, ...]:
        return (Dependency("db", rng.choice([STARTED, HEALTHY])),)

    migrate = Service("migrate", pick({"": 3, "no": 3, "on-failure": 2}), 0, (Dependency("db", HEALTHY),))
    services = [
        Service(
            "db",
            pick(SERVER_POLICIES),
            check=pick({"127.0.0.1": 2, "db": 1}),
            store=pick(STORES),
            exposes=flip(),
        ),
        Service("queue", pick(SERVER_POLICIES), store=pick(STORES | {"host name": 4}), exposes=flip()),
        migrate,
        Service("seed", "no", 0, on_database()),
        Service("setup", pick({"on-failure": 7, "": 3}), 0, on_database()),
        Service("optional", pick({"": 1, "no": 1}), pick({0: 1, 1: 1})),
        Service(
            "web",
            pick(SERVER_POLICIES | {"no": 1}),
            dependencies=(
                *on_database(),
                Dependency("migrate", COMPLETED),
                Dependency("optional", COMPLETED, required=False),
            ),
            check=pick({"": 3, "127.0.0.1": 2, "web": 1}),
            store=pick(STORES | {"": 6}),
            port=FIRST_PORT + number,
        ),
        Service(
            "worker",
            pick(SERVER_POLICIES),
            dependencies=(Dependency("queue", STARTED, restart=flip()),),
            store=pick(STORES | {"": 12}),
        ),
    ]
    # Compose would wait for ever for an awaited job that is restarted after each failure.
    victims = ["seed", "worker", *(["migrate"] if migrate.restart != "on-failure" else [])]
    return Project(
        f"project{number}",
        tuple(replace(it, is_changed=it.name == "web" or flip(), is_killed=flip()) for it in services),
        rng.choice(victims),
    )


def patterns(project: Project) -> Iterator[tuple[str, int]]:
    """Names what a project tries, with a weight. What a row of the table needs outweighs all the rest."""
    needed = 100
    db, queue, migrate, worker = map(project.service, ("db", "queue", "migrate", "worker"))
    yield f"{project.victim} breaks", needed
    for it in project.services:
        if not it.is_server:
            yield f"{it.name}: restart {it.restart}, exit {it.exit}", 1
            yield f"{it.name}: changed {it.is_changed}", 1
            continue
        if it.restart:
            yield f"restart {it.restart}, killed {it.is_killed}", 1
        else:
            yield "no restart, killed" if it.is_killed else f"no restart, exits, port {it.has_port}", needed
        if it.store and it.is_changed:
            yield f"changed with data: {it.store}", needed if it.store == "host name" else 3
        yield f"check by its own name: {it.check == it.name}", 3
    if worker.comes_back(Step.CRASH, under_compose=True) and any(
        it.restart for it in project.stopped_dependencies(worker)
    ):
        yield "a server follows a dependency that has stopped", needed
    if db.is_changed and not migrate.is_changed:
        yield "only a job's dependency changes", 3
    if queue.is_changed and not worker.is_changed:
        yield f"only a server's dependency changes, restart {worker.dependencies[0].restart}", 3


def generate(seed: int, count: int) -> list[Project]:
    rng = random.Random(seed)
    projects: list[Project] = []
    seen: set[str] = set()
    for number in range(1, count + 1):
        candidates = (draw(rng, number) for _ in range(CANDIDATES))
        projects.append(max(candidates, key=lambda it: novelty(it, seen)))
        seen.update(name for name, _ in patterns(projects[-1]))
    return projects


def novelty(project: Project, seen: set[str]) -> int:
    return sum(weight for name, weight in dict(patterns(project)).items() if name not in seen)
