"""Finds the differences between two recordings."""

import json
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cached_property

from .client import Json

# Clients match these in error messages. Where Swarm's message has one, swarmr's must too.
PHRASES = [
    "already exists",
    "already in use",
    "already part of a swarm",
    "attempting to demote the last manager",
    "can't be removed",
    "does not have a previous spec",
    "is a cluster manager",
    "is in use by",
    "name conflicts with an existing object",
    "no such network",
    "not a swarm manager",
    "not part of a swarm",
    "only updates to labels are allowed",
    "renaming services is not supported",
    "service mode change is not allowed",
    "swarm is not locked",
    "update out of sequence",
]
VERDICTS = ["status", "exit", "outcome"]
NOT_COMPARED = {"message", "warnings", "expect"}


@dataclass(frozen=True)
class Difference:
    case: str
    path: str
    swarm: Json
    swarmr: Json

    @cached_property
    def change(self) -> str:
        return f"{self.path}: {json.dumps(self.swarm)} -> {json.dumps(self.swarmr)}"


def is_zero(value: Json) -> bool:
    return all(map(is_zero, value.values())) if isinstance(value, dict) else not value


def walk(case: str, path: str, swarm: Json, swarmr: Json) -> Iterator[Difference]:
    """Null equals absent. swarmr may add its own key, and may show a zero value where Swarm shows none."""
    if swarm is None and is_zero(swarmr):
        return
    # The engine treats a zero value like an absent one.
    if path.startswith(("container", "volumes")) and is_zero(swarm) and is_zero(swarmr):
        return
    if isinstance(swarm, dict) and isinstance(swarmr, dict):
        for key in sorted((swarm.keys() | swarmr.keys()) - {"Swarmr"}):
            yield from walk(case, f"{path}.{key}", swarm.get(key), swarmr.get(key))
    elif isinstance(swarm, list) and isinstance(swarmr, list) and len(swarm) == len(swarmr):
        for index, pair in enumerate(zip(swarm, swarmr, strict=True)):
            yield from walk(case, f"{path}.{index}", *pair)
    elif swarm != swarmr:
        yield Difference(case, path, swarm, swarmr)


def succeeded(observed: Json) -> bool:
    is_running = observed.get("outcome", "running") == "running"
    return bool(observed.get("status", 200) < 300 and observed.get("exit", 0) == 0 and is_running)


def compare_case(case: str, swarm: Json, swarmr: Json) -> Iterator[Difference]:
    if swarm.get("expect") == "valid" and not succeeded(swarm):
        yield Difference(case, "valid sample", swarm.get("message", "refused"), None)
    if "warnings" in swarmr and swarmr.get("expect") == ("valid" if swarmr["warnings"] else "doubtful"):
        yield Difference(case, f"warnings for a {swarmr['expect']} sample", swarm.get("warnings"), swarmr["warnings"])
    if not succeeded(swarm) and not succeeded(swarmr):
        for phrase in PHRASES + (["not found"] if swarm.get("status") == swarmr.get("status") == 404 else []):
            if phrase in swarm.get("message", "").lower() and phrase not in swarmr.get("message", "").lower():
                yield Difference(case, "phrase", phrase, swarmr.get("message"))
    verdicts = [
        Difference(case, it, swarm.get(it), swarmr.get(it)) for it in VERDICTS if swarm.get(it) != swarmr.get(it)
    ]
    yield from verdicts
    if not verdicts:
        for key in sorted((swarm.keys() | swarmr.keys()) - NOT_COMPARED):
            yield from walk(case, key, swarm.get(key), swarmr.get(key))


def in_order(case: str, observed: Json) -> Json:
    """Sorts the subnets of `docker network create`, which the client sends in a random order."""
    network = observed.get("network")
    if not case.startswith("docker network create ") or not isinstance(network, dict) or not network["IPAM"]["Config"]:
        return observed
    pools = sorted(network["IPAM"]["Config"], key=lambda it: it.get("Subnet", ""))
    return observed | {"network": network | {"IPAM": network["IPAM"] | {"Config": pools}}}


def compare(swarm: dict[str, Json], swarmr: dict[str, Json]) -> Iterator[Difference]:
    for case in sorted(swarm.keys() | swarmr.keys()):
        if case in swarm and case in swarmr:
            yield from compare_case(case, in_order(case, swarm[case]), in_order(case, swarmr[case]))
        else:
            yield Difference(case, "recorded", case in swarm, case in swarmr)
