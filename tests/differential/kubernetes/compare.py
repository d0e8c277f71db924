"""The differences between two servers' answers."""

import json
from collections.abc import Iterator
from dataclasses import dataclass

from .client import Json

MISSING = "(missing)"


@dataclass(frozen=True)
class Difference:
    case: str
    # `PATH: REFERENCE -> SWARMR`
    change: str


def changes(path: str, first: Json, second: Json) -> Iterator[str]:
    if isinstance(first, dict) and isinstance(second, dict):
        for key in sorted(first.keys() | second.keys()):
            yield from changes(f"{path}.{key}", first.get(key, MISSING), second.get(key, MISSING))
    elif isinstance(first, list) and isinstance(second, list) and len(first) == len(second):
        for index, (one, other) in enumerate(zip(first, second, strict=True)):
            yield from changes(f"{path}[{index}]", one, other)
    elif first != second or isinstance(first, bool) != isinstance(second, bool):
        shown = [it if it is MISSING else json.dumps(it, separators=(",", ":")) for it in (first, second)]
        yield f"{path.removeprefix('.')}: {shown[0]} -> {shown[1]}"


def outcome(answer: Json) -> str:
    body = answer.get("body")
    message = body.get("message") if isinstance(body, dict) else None
    return f"{answer.get('status')} {message or ' '.join(answer.get('errors', []))}".strip()


def compare(reference: dict[str, Json], swarmr: dict[str, Json]) -> Iterator[Difference]:
    for case in reference | swarmr:
        first, second = reference.get(case, {}), swarmr.get(case, {})
        if first.get("status") != second.get("status"):
            yield Difference(case, f"status: {outcome(first)} -> {outcome(second)}")
            continue
        found = list(changes("", first, second))
        # The message of a Status repeats its causes.
        if any(it.startswith("body.message: ") for it in found):
            found = [it for it in found if not it.startswith("body.details.causes")]
        yield from (Difference(case, it) for it in found)
