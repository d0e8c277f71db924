"""Measures what large projects cost the client and the manager, on the fake engine at two sizes."""

import argparse
import json
import os
import socket
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, dataclass, field
from pathlib import Path

from .programs import Json

# The larger project has this many times the services of the smaller one.
FACTOR = 4
DEADLINE_SECONDS = 1800
COMMANDS = {"deploy": ["deploy"], "stack": ["stack", "deploy", "bench"]}
# Each step with the version of the services' settings, and its flags.
STEPS = {
    "plan": (1, ["--dry-run"]),
    "create": (1, []),
    "repeat": (1, []),
    "replan": (2, ["--dry-run"]),
    "update": (2, []),
}
STARTED = "service_started"
HEALTHY = "service_healthy"
COMPLETED = "service_completed_successfully"
LAYER_WIDTH = 10
# A fake container of this image exits with 0 at once.
JOB: Json = {"image": "once", "restart": "no"}


@dataclass(frozen=True)
class Project:
    services: dict[str, Json]
    files: dict[str, str] = field(default_factory=dict)
    top_level: Json = field(default_factory=dict)


@dataclass(frozen=True)
class Cost:
    client_cpu_seconds: float
    client_peak_mib: float
    manager_cpu_seconds: float
    wall_seconds: float


def graph(count: int, needs: Callable[[int], Sequence[int]], condition: str) -> Project:
    """Returns services that each depend on those that `needs` returns for their number."""
    services = {f"s{it}": {"depends_on": {f"s{n}": {"condition": condition} for n in needs(it)}} for it in range(count)}
    settings = {STARTED: {}, HEALTHY: {"healthcheck": {"test": "true"}}, COMPLETED: JOB}[condition]
    return Project({name: settings | service for name, service in services.items()})


def previous(number: int) -> range:
    return range(max(number - 1, 0), number)


def previous_layer(number: int) -> range:
    start = number - number % LAYER_WIDTH
    return range(max(start - LAYER_WIDTH, 0), start)


def many_jobs(count: int) -> Project:
    jobs = {f"s{number}": JOB for number in range(count - 1)}
    return Project(jobs | {"web": {"depends_on": {name: {"condition": COMPLETED} for name in jobs}}})


def sharing(count: int, service: Json, files: dict[str, str], top_level: Json | None = None) -> Project:
    return Project({f"s{number}": service for number in range(count)}, files, top_level or {})


def directory_files() -> dict[str, str]:
    """Returns 6.6 MB."""
    return {f"conf/{number}.conf": "x" * 330_000 for number in range(20)}


def shared_objects(count: int, section: str) -> Project:
    files = directory_files()
    objects = {f"f{number}": {"file": path} for number, path in enumerate(files)}
    return sharing(count, {section: list(objects)}, files, {section: objects})


def own_files(count: int) -> Project:
    services: dict[str, Json] = {f"s{it}": {"volumes": [f"./{it}.conf:/etc/app.conf:ro"]} for it in range(count)}
    return Project(services, {f"{number}.conf": "text" for number in range(count)})


ENV_FILE = "".join(f"V{number}=value\n" for number in range(100))
CONTEXT = directory_files() | {"Dockerfile": "FROM scratch\nCOPY conf /conf\n"}
# Each shape by name, with the number of services of its smaller size.
SHAPES: dict[str, tuple[int, Callable[[int], Project]]] = {
    "independent": (100, lambda n: graph(n, lambda _: [], STARTED)),
    "chain": (100, lambda n: graph(n, previous, STARTED)),
    "healthy-chain": (100, lambda n: graph(n, previous, HEALTHY)),
    "job-chain": (100, lambda n: graph(n, previous, COMPLETED)),
    "star": (100, lambda n: graph(n, lambda number: [0] if number else [], HEALTHY)),
    "layers": (100, lambda n: graph(n, previous_layer, HEALTHY)),
    "jobs": (100, many_jobs),
    "directory": (25, lambda n: sharing(n, {"volumes": ["./conf:/etc/app:ro"]}, directory_files())),
    "own-files": (100, own_files),
    "env-file": (25, lambda n: sharing(n, {"env_file": "app.env"}, {"app.env": ENV_FILE})),
    "secrets": (25, lambda n: shared_objects(n, "secrets")),
    "configs": (25, lambda n: shared_objects(n, "configs")),
    "context": (25, lambda n: sharing(n, {"build": "."}, CONTEXT)),
}


def write_project(project: Project, version: int, replicas: int, directory: Path) -> None:
    services = {}
    for name, service in project.services.items():
        image = {} if "build" in service else {"image": "app"}
        # Without this, most of the time would be that for which new tasks are monitored.
        deploy = {"replicas": replicas, "update_config": {"monitor": "100ms"}}
        services[name] = image | {"environment": {"VERSION": str(version)}, "deploy": deploy} | service
    # A default network would not have enough addresses.
    networks = {"default": {"ipam": {"config": [{"subnet": "10.128.0.0/16"}]}}}
    compose = {"name": "bench", "services": services, "networks": networks} | project.top_level
    for name, content in (project.files | {"compose.yaml": json.dumps(compose)}).items():
        path = directory / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(content)


@dataclass(frozen=True)
class Cluster:
    swarmr: Path
    environment: dict[str, str]
    manager_pid: int

    def manager_cpu_seconds(self) -> float:
        # The ID of a process's CPU clock, as clock_getcpuclockid(3) makes it.
        return time.clock_gettime((~self.manager_pid << 3) | 2)

    def measure(self, arguments: Sequence[str], directory: Path) -> Cost:
        manager_before = self.manager_cpu_seconds()
        start = time.perf_counter()
        with tempfile.TemporaryFile() as output:
            command = [str(self.swarmr), *arguments]
            client = subprocess.Popen(command, cwd=directory, env=self.environment, stdout=output, stderr=output)
            deadline = threading.Timer(DEADLINE_SECONDS, client.kill)
            deadline.daemon = True
            deadline.start()
            _, client.returncode, usage = os.wait4(client.pid, 0)
            deadline.cancel()
            if client.returncode != 0:
                output.seek(0)
                sys.exit(f"bench-compose: {' '.join(arguments)}: {output.read().decode()[-2000:]}")
        return Cost(
            client_cpu_seconds=usage.ru_utime + usage.ru_stime,
            client_peak_mib=usage.ru_maxrss / 1024,
            manager_cpu_seconds=self.manager_cpu_seconds() - manager_before,
            wall_seconds=time.perf_counter() - start,
        )


def free_address() -> str:
    with socket.socket(type=socket.SOCK_DGRAM) as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


@contextmanager
def start_cluster(swarmr: Path, directory: Path) -> Iterator[Cluster]:
    environment = {
        "HOME": str(directory),
        "SWARMR_ENGINE": "fake",
        "SWARMR_STATE_DIR": str(directory / "state"),
        "SWARMR_SOCKET": str(directory / "socket"),
    }
    with subprocess.Popen([swarmr, "daemon"], env=environment, stderr=subprocess.DEVNULL) as daemon:
        try:
            for _ in range(600):
                if (directory / "socket").exists():
                    break
                time.sleep(0.05)
            cluster = Cluster(swarmr, environment, daemon.pid)
            address = free_address()
            cluster.measure(["init", "--advertise-addr", address, "--listen-addr", address], directory)
            yield cluster
        finally:
            daemon.kill()


def measure(options: argparse.Namespace, project: Project) -> dict[str, Cost]:
    has_builds = any("build" in service for service in project.services.values())
    # The fake engine cannot build.
    steps = list(STEPS)[: 1 if options.dry_run or has_builds else None]
    command = [*COMMANDS[options.command], "--resolve-image=never", *(["--build"] if has_builds else [])]
    costs = {}
    with tempfile.TemporaryDirectory(prefix="compose-") as name, start_cluster(options.swarmr, Path(name)) as cluster:
        directory = Path(name) / "bench"
        for step in steps:
            version, flags = STEPS[step]
            write_project(project, version, options.replicas, directory)
            costs[step] = cluster.measure([*command, *flags], directory)
    return costs


def print_rows(name: str, sizes: Sequence[int], small: dict[str, Cost], large: dict[str, Cost]) -> None:
    for step in small:
        cells = ""
        for key, first in asdict(small[step]).items():
            second = asdict(large[step])[key]
            digits = 0 if key.endswith("mib") else 2
            cells += f"{first:9.{digits}f}{second:8.{digits}f}{second / first:6.1f}"
        print(f"{name:14}{step:7}{sizes[0]:6}{sizes[1]:6}{cells}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench-compose --deploy", description=__doc__)
    parser.add_argument("--swarmr", type=lambda path: Path(path).resolve(), required=True)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--command", choices=COMMANDS, default="deploy")
    parser.add_argument("--dry-run", action="store_true", help="only plan the first deployment")
    parser.add_argument("--replicas", type=int, default=0, help="0 measures the releases without any task")
    parser.add_argument("--scale", type=float, default=1, help="multiply both sizes")
    parser.add_argument("--only", choices=SHAPES, action="append")
    options = parser.parse_args()
    if not options.json:
        columns = "".join(f"{it:>23}" for it in ("client CPU s", "client peak MiB", "manager CPU s", "wall s"))
        print(f"{'shape':14}{'step':7}{'services':>12}{columns}")
    rows = {}
    for name in options.only or SHAPES:
        count, make = SHAPES[name]
        sizes = [round(count * options.scale) * factor for factor in (1, FACTOR)]
        small, large = (measure(options, make(size)) for size in sizes)
        rows[name] = {
            label: {"services": size, "steps": {step: asdict(cost) for step, cost in costs.items()}}
            for label, size, costs in (("small", sizes[0], small), ("large", sizes[1], large))
        }
        if not options.json:
            print_rows(name, sizes, small, large)
    if options.json:
        print(json.dumps({"factor": FACTOR, "command": options.command, "shapes": rows}, indent=2))


if __name__ == "__main__":
    main()
