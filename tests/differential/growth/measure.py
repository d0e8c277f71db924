"""Measures one kind in two clusters at once, so that the host's other load affects both alike."""

import itertools
import os
import statistics
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from .cluster import Cluster, cpu_milliseconds, memory_megabytes, running, sleep, wait_for
from .kind import Kind, Step
from .native import file_spec

FACTOR = 10
READ_LIMIT = 12
WRITE_LIMIT = 2
IDLE_LIMIT = 2
SAMPLES = 9
# Longer than the time for which new tasks are monitored.
SETTLE_SECONDS = 6
# Long enough for the planner, the assignments and the workers' reports that follow a write.
WRITE_SECONDS = 0.3
# The kernel adds a running thread's time to its process's clock only at a tick, or when it sleeps.
READ_SECONDS = 0.002
CHEAP_READ_MILLISECONDS = 1.5
# Marks a list that is requested in the form that `kubectl get` prints.
AS_TABLE = " as a table"
# Filling keeps a core busy. Kinds that are filled must not wait for it, because even idle clusters take CPU.
FILLING = threading.Semaphore(os.cpu_count() or 1)


@dataclass(frozen=True)
class Row:
    name: str
    unit: str
    small: float
    large: float
    limit: float | None = None

    @property
    def ratio(self) -> float:
        return self.large / max(self.small, 1e-6)

    @property
    def is_met(self) -> bool:
        return self.limit is None or self.ratio <= self.limit


class Side:
    """One of the two clusters."""

    def __init__(self, cluster: Cluster, kind: Kind, size: int) -> None:
        self.cluster = cluster
        self.kind = kind
        self.names = [f"o{number}" for number in range(size)]
        self.created = 0
        self.serial = itertools.count()
        if kind.set_up:
            kind.set_up(cluster)
        self.initial = {path: len(cluster.items(path)) for path in kind.lists}

    def fill(self, reserved: int) -> None:
        """Creates all objects but the last ones, which are left for `write`."""
        if self.kind.prepare:
            self.for_each(self.kind.prepare, self.names)
            wait_for(self.obstacle)
        self.created = len(self.names) - reserved
        self.for_each(self.kind.create, self.names[: self.created])

    def for_each(self, step: Step, names: list[str]) -> None:
        with ThreadPoolExecutor(self.kind.clients) as pool:
            list(pool.map(lambda name: step(self.cluster, name), names))

    def obstacle(self) -> str | None:
        return self.kind.obstacle(self.cluster) or (self.incomplete_list() if self.created else None)

    def incomplete_list(self) -> str | None:
        for path, initial in self.initial.items():
            if (listed := len(self.cluster.items(path)) - initial) < self.created:
                return f"{path} has only {listed} of {self.created} objects"
        return None

    def write(self) -> None:
        self.kind.create(self.cluster, self.names[self.created])
        self.created += 1

    def write_unrelated(self) -> None:
        self.cluster.post("/configs/create", file_spec(f"unrelated{next(self.serial)}", "content"))

    def read(self, path: str) -> float:
        """Returns the manager's CPU time for one request."""
        headers = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"} if path.endswith(AS_TABLE) else {}
        before = cpu_milliseconds(self.cluster.manager)
        self.cluster.send("GET", path.removesuffix(AS_TABLE), headers=headers)
        time.sleep(READ_SECONDS)
        return cpu_milliseconds(self.cluster.manager) - before


def settle(sides: list[Side]) -> None:
    for side in sides:
        wait_for(side.obstacle)
    sleep(SETTLE_SECONDS)


def clocks(sides: list[Side]) -> list[float]:
    """Returns the CPU times of the two managers, followed by those of their workers."""
    managers = [cpu_milliseconds(side.cluster.manager) for side in sides]
    return managers + [sum(map(cpu_milliseconds, side.cluster.workers)) for side in sides]


def cpu_since(sides: list[Side], before: list[float]) -> list[float]:
    return [end - start for start, end in zip(before, clocks(sides), strict=True)]


def cpu_rows(name: str, unit: str, values: list[float], limit: float | None) -> list[Row]:
    return [Row(name, unit, values[0], values[1], limit), Row(f"{name}, workers", unit, values[2], values[3])]


def writes(
    sides: list[Side], name: str, write: Callable[[Side], None], count: int, limit: float | None = WRITE_LIMIT
) -> list[Row]:
    samples = []
    for _ in range(count):
        before = clocks(sides)
        for side in sides:
            write(side)
        time.sleep(WRITE_SECONDS)
        samples.append(cpu_since(sides, before))
    return cpu_rows(name, "ms", [statistics.median(column) for column in zip(*samples, strict=True)], limit)


def idle(sides: list[Side], seconds: float) -> list[Row]:
    before = clocks(sides)
    sleep(seconds)
    return cpu_rows("idle", "ms/s", [used / seconds for used in cpu_since(sides, before)], IDLE_LIMIT)


def reads(sides: list[Side], paths: list[str]) -> list[Row]:
    samples: dict[str, list[list[float]]] = {path: [] for path in paths}

    def row(path: str) -> Row:
        small, large = map(statistics.median, zip(*samples[path], strict=True))
        return Row(f"GET {path}", "ms", small, large, READ_LIMIT)

    for number in range(SAMPLES):
        # Otherwise a result that is cached for one version of the state would look free.
        for side in sides:
            side.write_unrelated()
        time.sleep(0.05)
        for path, taken in samples.items():
            # Most lists are empty, and repeating them would be most of a run's requests.
            if taken and row(path).ratio < 2 and row(path).large < CHEAP_READ_MILLISECONDS:
                continue
            # Only a result near the limit is worth all samples.
            if number < 3 or READ_LIMIT * 0.8 < row(path).ratio < READ_LIMIT * 2:
                taken.append([side.read(path) for side in sides])
    return [row(path) for path in samples]


def measure(program: Path, kind: Kind, size: int, paths: list[str], idle_seconds: float) -> Iterator[Row]:
    count = min(SAMPLES, size)
    with ExitStack() as stack:
        with FILLING:
            sides = [
                Side(stack.enter_context(running(program, kind.workers)), kind, objects)
                for objects in (size, size * FACTOR)
            ]
            for side in sides:
                side.fill(reserved=count)
        settle(sides)
        yield from writes(sides, "write", Side.write, count)
        yield from writes(sides, "unrelated write", Side.write_unrelated, SAMPLES)
        yield from writes(sides, "no write", lambda _side: None, SAMPLES, limit=None)
        settle(sides)
        yield from idle(sides, max(idle_seconds, kind.period_seconds))
        yield Row("memory", "MB", *(memory_megabytes(side.cluster.manager) for side in sides))
        tables = [path + AS_TABLE for path in kind.lists if path.startswith("/api")]
        yield from reads(sides, [*paths, *kind.lists, *tables, *kind.reads])
        for side in sides:
            if obstacle := side.obstacle():
                raise RuntimeError(f"after the measurement, {obstacle}")
