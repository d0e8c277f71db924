"""CustomResourceDefinitions and their resources."""

from ..client import Json
from ..normalise import CUSTOM_GROUP
from ..session import Session
from .definitions import OPEN, REGION, definition, struct, version
from .kinds import TABLE, columns
from .objects import make
from .protocol import names

SPECS: dict[str, Json] = {
    "defaults": {"parts": [{"name": "a"}]},
    "nulls": {"note": None, "code": None, "colour": None},
    "unknown fields": {"size": 1, "limits": {"middle": 1}, "free": {"any": {"thing": [1, None]}}},
    "number or text": {"port": "http"},
    "wrong type": {"replicas": "1"},
    "maximum": {"replicas": 11},
    "enumeration": {"colour": "blue"},
    "pattern": {"code": "A"},
    "length": {"code": "abcdef"},
    "required": {"parts": [{"size": 1}]},
    "duplicate key": {"parts": [{"name": "a"}, {"name": "a", "slot": 1}]},
    "duplicate in a set": {"tags": ["a", "a"]},
}
VALID = definition("Gadget", [version("v1", OPEN)])
DEFINITIONS: dict[str, Json] = {
    "valid": VALID,
    "other name": VALID | {"metadata": {"name": f"other.{CUSTOM_GROUP}"}},
    "no storage version": definition("Gadget", [version("v2", OPEN)]),
    "no type": definition("Gadget", [version("v1", struct(spec={}))]),
    "scope": definition("Gadget", [version("v1", OPEN)], "Node"),
}


def record(session: Session) -> None:
    for case, body in DEFINITIONS.items():
        session.create(f"definition: {case}", body, "?dryRun=All")
    for case, spec in SPECS.items():
        session.create(case, make("Widget", "a", spec=spec), "?dryRun=All")
    session.create("strict", make("Widget", "a", spec={"size": 1}), "?fieldValidation=Strict")
    body = make("Widget", "a", spec={"replicas": 1}, status={"phase": "ignored"})
    path = session.path(body)
    session.create("create", body)
    session.send("update without a version", "PUT", path, body)
    session.patch("spec", path, "merge", {"spec": {"colour": "green"}, "status": {"phase": "ignored"}})
    session.patch("status", f"{path}/status", "merge", {"spec": {"colour": "red"}, "status": {"replicas": 1}})
    session.patch("scale", f"{path}/scale", "merge", {"spec": {"replicas": 2}})
    session.send("list", "GET", session.collection(body))
    session.send("columns", "GET", path, headers=TABLE, view=columns)
    session.send("cells", "GET", path, headers=TABLE, view=lambda it: it["rows"][0]["cells"])
    for selector in ["spec.colour=green", "spec.colour=red", "spec.code=a"]:
        session.send(selector, "GET", f"{session.collection(body)}?fieldSelector={selector}", view=names)
    session.send("delete", "DELETE", path)

    session.prepare(REGION)
    region = make("Region", "north", anything={"a": 1}, status={"a": 1})
    session.create("cluster-scoped", region)
    session.send("other version", "GET", f"/apis/{CUSTOM_GROUP}/v1beta1/regions/north")
    session.send("versions", "GET", f"/apis/{CUSTOM_GROUP}")
    session.client.send("DELETE", session.path(REGION))
    session.eventually(session.path(REGION), lambda it: it.status == 404)
    session.prepare(REGION)
    session.send("after the definition was deleted", "GET", session.collection(region), view=names)
