"""The life of a minimal and of a rich object of every kind."""

from ..client import Json
from ..session import Session
from .objects import EXAMPLES, make

TABLE = {"Accept": "application/json;as=Table;v=v1;g=meta.k8s.io"}
META = {"labels": {"a.test/tier": "web"}, "annotations": {"a.test/note": "<é>\n"}}


def columns(table: Json) -> Json:
    return [[it["name"], it["type"], it["priority"]] for it in table["columnDefinitions"]]


def record(session: Session) -> None:
    for kind, (minimal, rich) in EXAMPLES.items():
        body = make(kind, "minimal", **minimal)
        path = session.path(body)
        session.create(f"{kind} minimal", body)
        session.create(f"{kind} again", body)
        applied = make(kind, "rich", META, **rich)
        session.create(f"{kind} rich, dry run", applied, "?dryRun=All")
        session.patch(f"{kind} rich, applied", f"{session.path(applied)}?fieldManager=ann", "apply", applied)
        session.patch(f"{kind} labelled", path, "strategic", {"metadata": META})
        stored = session.send(f"{kind} read", "GET", path)
        if "metadata" in stored:
            stored["metadata"]["labels"] = stored["metadata"].get("labels", {}) | {"a.test/tier": "db"}
        session.send(f"{kind} updated", "PUT", path, stored)
        session.send(f"{kind} columns", "GET", path, headers=TABLE, view=columns)
        session.send(f"{kind} missing", "GET", f"{session.collection(body)}/none")
        # The answer is the object for some kinds, and a Status for the others.
        session.send(f"{kind} deleted", "DELETE", path, view=lambda it: it if it["kind"] == "Status" else it["kind"])
