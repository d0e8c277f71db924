"""Follows memory and the state on disk over many releases of the same stacks."""

import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from kubernetes.client import Json
from kubernetes.servers import Daemon

from .cluster import V1, Cluster, cpu_milliseconds, memory_megabytes, running, sleep, wait_for
from .native import attached, file_reference, file_spec, routed, service_spec, stack_labels

PROGRESS_EVERY = 100
PARTS = 10
# For the peak of memory in the last three parts, divided by that in the three before them.
LIMIT = 1.1


def desired(stack: str, number: int) -> Json:
    """Returns a stack whose image, secret, config and source differ from those of all other releases."""
    labels = {"Labels": stack_labels(stack)}
    container = {
        "Image": f"web:{number}",
        "Secrets": [file_reference("Secret", f"{stack}_key")],
        "Configs": [file_reference("Config", f"{stack}_settings")],
    }
    update = {"Monitor": 10**6, "Parallelism": 0, "Order": "start-first"}
    networks = attached(f"{stack}_default")
    web = service_spec(f"{stack}_web", container, networks, 2, UpdateConfig=update, Swarmr=routed(stack))
    content = f"# {number:8}\n" * 100
    return {
        "Networks": [{"Name": f"{stack}_default", "Driver": "overlay"} | labels],
        "Secrets": [file_spec(f"{stack}_key", content) | labels],
        "Configs": [file_spec(f"{stack}_settings", content) | labels],
        "Services": [web | labels],
        "Source": {"Files": [{"Path": "compose.yaml", "Content": content}]},
    }


def release(cluster: Cluster, stack: str, number: int) -> None:
    def obstacle() -> str | None:
        newest = cluster.get(f"{V1}/stacks/{stack}")["Newest"]
        if newest["InProgress"]:
            return f"release {number} has not ended: {newest}"
        if newest["Release"] != number or newest["Status"] != "succeeded":
            raise RuntimeError(f"release {number} has not succeeded: {newest}")
        return None

    cluster.post(f"{V1}/stacks/{stack}/apply", {"Stack": desired(stack, number)})
    # No release ends sooner, and each poll costs the manager CPU time.
    sleep(0.15)
    wait_for(obstacle, pause=0.04)


def disk_megabytes(daemon: Daemon, directory: str = "") -> float:
    blocks = 0
    for path in (daemon.directory / "state" / directory).rglob("*"):
        with suppress(FileNotFoundError):
            blocks += path.stat().st_blocks
    return blocks * 512 / 1e6


def part(cluster: Cluster, numbers: range, stacks: int) -> dict[str, float]:
    """Deploys releases. Returns the peaks of memory among them, and the sizes on disk after them."""
    before = cpu_milliseconds(cluster.manager)
    start = time.monotonic()
    samples: list[tuple[float, float]] = []

    def deploy(share: range) -> None:
        for number in share:
            earlier, stack = divmod(number - 1, stacks)
            release(cluster, f"shop{stack}", earlier + 1)
            manager, worker = memory_megabytes(cluster.manager), max(map(memory_megabytes, cluster.workers))
            samples.append((manager, worker))
            if number % PROGRESS_EVERY == 0:
                rate = len(samples) / (time.monotonic() - start)
                memory = f"manager {manager:.1f} MB, worker {worker:.1f} MB"
                print(f"{number} releases, {rate:.1f} a second: {memory}", file=sys.stderr)

    with ThreadPoolExecutor(stacks) as pool:
        list(pool.map(deploy, (numbers[offset::stacks] for offset in range(stacks))))
    manager, worker = map(max, zip(*samples, strict=True))
    return {
        "releases": numbers[-1],
        "cpu_ms_each": (cpu_milliseconds(cluster.manager) - before) / len(numbers),
        "objects": sum(len(cluster.items(path)) for path in ("/tasks", "/secrets", "/configs")),
        "manager_mb": manager,
        "worker_mb": worker,
        "manager_disk_mb": disk_megabytes(cluster.manager),
        "of_it_audit_mb": disk_megabytes(cluster.manager, "audit"),
        "worker_disk_mb": max(map(disk_megabytes, cluster.workers)),
    }


def measure(program: Path, count: int, stacks: int) -> Json:
    with running(program) as cluster:
        ends = [1 + count * number // PARTS for number in range(PARTS + 1)]
        parts = [part(cluster, range(*pair), stacks) for pair in pairwise(ends)]
    ratios = {
        column: max(row[column] for row in parts[-3:]) / max(row[column] for row in parts[-6:-3])
        for column in ("manager_mb", "worker_mb")
    }
    return {"parts": parts, "ratios": ratios, "limit": LIMIT, "met": max(ratios.values()) <= LIMIT}


def show(result: Json) -> None:
    print("".join(f"{column:>17}" for column in result["parts"][0]))
    for row in result["parts"]:
        print("".join(f"{round(value, 2):17}" for value in row.values()))
    ratios = ", ".join(f"{column} {ratio:.2f}" for column, ratio in result["ratios"].items())
    print(f"late growth: {ratios}; at most {LIMIT}: {'met' if result['met'] else 'missed'}")
