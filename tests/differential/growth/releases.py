"""Follows memory and the state on disk over many releases of one stack."""

import sys
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from kubernetes.client import Json
from kubernetes.servers import Daemon

from .cluster import V1, Cluster, cpu_milliseconds, memory_megabytes, running, wait_for
from .native import attached, file_reference, file_spec, routed, service_spec, stack_labels

STACK = f"{V1}/stacks/shop"
PARTS = 10
# For the peak of memory in the last three parts, divided by that in the three before them.
LIMIT = 1.1


def desired(number: int) -> Json:
    """Returns a stack whose image, secret, config and source differ from those of all other releases."""
    labels = {"Labels": stack_labels("shop")}
    container = {
        "Image": f"web:{number}",
        "Secrets": [file_reference("Secret", "shop_key")],
        "Configs": [file_reference("Config", "shop_settings")],
    }
    update = {"Monitor": 10**6, "Parallelism": 0, "Order": "start-first"}
    web = service_spec("shop_web", container, attached("shop_default"), 2, UpdateConfig=update, Swarmr=routed("shop"))
    content = f"# {number:8}\n" * 100
    return {
        "Networks": [{"Name": "shop_default", "Driver": "overlay"} | labels],
        "Secrets": [file_spec("shop_key", content) | labels],
        "Configs": [file_spec("shop_settings", content) | labels],
        "Services": [web | labels],
        "Source": {"Files": [{"Path": "compose.yaml", "Content": content}]},
    }


def release(cluster: Cluster, number: int) -> None:
    def obstacle() -> str | None:
        newest = cluster.get(STACK)["Newest"]
        if newest["InProgress"]:
            return f"release {number} has not ended: {newest}"
        if newest["Release"] != number or newest["Status"] != "succeeded":
            raise RuntimeError(f"release {number} has not succeeded: {newest}")
        return None

    cluster.post(f"{STACK}/apply", {"Stack": desired(number)})
    wait_for(obstacle, pause=0.005)


def disk_megabytes(daemon: Daemon, directory: str = "") -> float:
    blocks = 0
    for path in (daemon.directory / "state" / directory).rglob("*"):
        with suppress(FileNotFoundError):
            blocks += path.stat().st_blocks
    return blocks * 512 / 1e6


def part(cluster: Cluster, numbers: range) -> dict[str, float]:
    """Deploys releases. Returns the peaks of memory among them, and the sizes on disk after them."""
    before = cpu_milliseconds(cluster.manager)
    manager = worker = 0.0
    for number in numbers:
        release(cluster, number)
        manager = max(manager, memory_megabytes(cluster.manager))
        worker = max(worker, *map(memory_megabytes, cluster.workers))
    print(f"{numbers[-1]} releases", file=sys.stderr)
    return {
        "releases": numbers[-1],
        "cpu_ms_each": (cpu_milliseconds(cluster.manager) - before) / len(numbers),
        "manager_mb": manager,
        "worker_mb": worker,
        "manager_disk_mb": disk_megabytes(cluster.manager),
        "of_it_audit_mb": disk_megabytes(cluster.manager, "audit"),
        "worker_disk_mb": max(map(disk_megabytes, cluster.workers)),
    }


def measure(program: Path, count: int) -> Json:
    with running(program) as cluster:
        ends = [1 + count * number // PARTS for number in range(PARTS + 1)]
        parts = [part(cluster, range(*pair)) for pair in pairwise(ends)]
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
