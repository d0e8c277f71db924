"""Sequences of writes to one object. kube-model's tests replay the reference's answers to them."""

import json
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from .client import Json
from .session import CONTENT_TYPES, Session

MERGE = {"Content-Type": CONTENT_TYPES["merge"]}
SERVER_METADATA = {"creationTimestamp", "generation", "namespace", "resourceVersion", "uid"}


@dataclass(frozen=True)
class Step:
    # create, update, or a type of patch.
    verb: str
    body: Json
    manager: str = "editor"
    force: bool = False
    subresource: str = ""
    # A dry run lets many patches start from the same object.
    dry_run: bool = False


@dataclass(frozen=True)
class Sequence:
    name: str
    # The first step has the whole object.
    steps: list[Step]


def run(session: Session, sequences: Iterable[Sequence]) -> None:
    for sequence in sequences:
        target = sequence.steps[0].body
        for number, step in enumerate(sequence.steps):
            case = f"{sequence.name} {number}"
            query = f"?fieldManager={step.manager}" + "&force=true" * step.force + "&dryRun=All" * step.dry_run
            path = f"{session.path(target)}/{step.subresource}".rstrip("/") + query
            if step.verb == "create":
                session.create(case, step.body, query)
            elif step.verb == "update":
                session.send(case, "PUT", path, step.body)
            else:
                session.patch(case, path, step.verb, step.body)
        session.client.send("PATCH", session.path(target), {"metadata": {"finalizers": None}}, MERGE)
        session.client.send("DELETE", session.path(target))


def merge_patch(old: Json, new: Json) -> Json:
    """Returns the JSON merge patch from `old` to `new`. A null in `new` is lost."""
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return new
    changed = {key: merge_patch(old.get(key), it) for key, it in new.items() if old.get(key) != it}
    return {key: None for key in old if key not in new} | changed


def record(session: Session, sequences: list[Sequence], definitions: list[Json], file: Path) -> None:
    """Writes one line for each step. Its object is a merge patch of the last one that was stored."""
    run(session, sequences)
    lines: list[Json] = [{"definitions": definitions}]
    for sequence in sequences:
        stored: Json = {}
        for number, step in enumerate(sequence.steps):
            answer = session.cases[f"{session.section}: {sequence.name} {number}"]
            line = {"case": sequence.name, "step": number} | {key: it for key, it in vars(step).items() if it}
            line |= {"body": step.body, "status": answer["status"]}
            body = answer["body"]
            if answer["status"] >= 400:
                line["error"] = {key: body[key] for key in ("message", "details") if key in body}
            elif step.subresource != "scale":
                metadata = {key: it for key, it in body["metadata"].items() if key not in SERVER_METADATA}
                line["changes"] = merge_patch(stored, body | {"metadata": metadata})
                stored = stored if step.dry_run else body | {"metadata": metadata}
            lines.append(line)
    file.write_text("".join(json.dumps(it, separators=(",", ":")) + "\n" for it in lines))
