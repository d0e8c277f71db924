"""The filters of every list."""

from .client import Json
from .fields import build
from .service_fields import NOWHERE
from .services import base
from .session import Session, filters

COMMON = {"label": ["rank", "rank=one", "rank=", "unknown"], "unknown": ["value"]}
FILTERS = {
    "services": {
        "id": ["<listed>"],
        "name": ["listed", "listed-g", "LISTED", "global"],
        "mode": ["replicated", "global", "replicated-job", "global-job"],
        "runtime": ["container", "plugin"],
    },
    "tasks": {
        "id": ["<task>"],
        "name": ["listed", "listed.1", "LISTED"],
        "service": ["listed", "<listed>", "list"],
        "node": ["<node>", "<hostname>"],
        "desired-state": ["running", "shutdown", "accepted", "RUNNING", "new", "failed"],
        "runtime": ["container", "plugin"],
        "_up-to-date": ["true"],
    },
    "nodes": {
        "id": ["<node>"],
        "name": ["<hostname>"],
        "role": ["manager", "worker", "MANAGER"],
        "membership": ["accepted", "pending", "ACCEPTED"],
        "node.label": ["rank", "rank=one", "rank="],
    },
    "networks": {
        "id": ["<net-one>"],
        "name": ["net-one", "one", "^net", "net-(one|two)", "n.t"],
        "driver": ["overlay", "bridge"],
        "scope": ["swarm", "local", "global"],
        "type": ["custom", "builtin"],
        "dangling": ["true", "false", "1"],
    },
    **{
        f"{kind}s": {"id": [f"<{kind}-one>"], "name": [f"{kind}-one", kind, "one"], "names": [f"{kind}-one", kind]}
        for kind in ["secret", "config"]
    },
}


def names(session: Session, kind: str, listed: Json) -> list[str]:
    if kind == "tasks":
        return sorted(session.scrub(it["ServiceID"]) for it in listed)
    if kind == "nodes":
        return sorted(it["Description"]["Hostname"] for it in listed)
    # Each orchestrator has a bridge of its own for traffic that leaves an overlay.
    return sorted(name for it in listed if (name := it.get("Spec", it)["Name"]) != "docker_gwbridge")


def query(session: Session, kind: str, label: str, text: str) -> None:
    case = f"{kind} list: {label}"
    response = session.api.send("GET", f"/{kind}?{text}")
    session.note(case, status=response.status, message=response.message)
    if response.ok:
        session.note(case, listed=", ".join(names(session, kind, response.body)))


def record(session: Session) -> None:
    api = session.api
    node = api.get(session.fill("/nodes/<node>"))
    session.values["<hostname>"] = node["Description"]["Hostname"]
    api.update(f"/nodes/{node['ID']}", {**node["Spec"], "Labels": {"rank": "one"}}).require()
    labels = {"Labels": {"rank": "one"}}
    session.values["<listed>"] = api.post("/services/create", build(base("listed", 1), labels))["ID"]
    api.post("/services/create", build(base("listed-global"), NOWHERE, {"Mode": {"Global": {}}}))
    api.post("/services/create", build(base("job"), NOWHERE, {"Mode": {"GlobalJob": {}}}))
    session.await_running("listed")
    session.values["<task>"] = session.tasks("listed")[0]["ID"]
    for kind, own in FILTERS.items():
        for text in ["", "filters=", "filters=null", "filters={}", "filters=[]", "filters=0", "filters=text"]:
            query(session, kind, text or "no filters", text)
        for key, samples in (COMMON | own).items():
            blanks: list[Json] = [None, [], [""], {}, 0, ["absent"]]
            # Of two filters on one label, Swarm applies a random one.
            several = [samples[0], "unknown"] if key.endswith("label") else samples[:2] * 2
            for value in [*blanks, {samples[0]: True}, several, *([it] for it in samples)]:
                query(session, kind, f"{key} = {value}", filters(session.fill({key: value})))
    for text in ["status=", "status=0", "status=x"]:
        query(session, "services", text, text)
    for name in ["listed", "listed-global", "job"]:
        api.delete(f"/services/{name}")
    api.update(f"/nodes/{node['ID']}", node["Spec"]).require()
    del session.values["<hostname>"]
