"""The swarm's spec, nodes, and creating, joining and leaving a cluster."""

from .client import Client, Json, until
from .fields import Field, Group, Variant, build
from .service_fields import LABELS, SECOND
from .session import Session

HOUR = 3600 * SECOND
EXTERNAL_CA = {"Protocol": "cfssl", "URL": "https://127.0.0.1:1"}
SWARM_GROUPS = [
    Group(
        "",
        [
            Field("Name", ["default"], other=["other"]),
            LABELS,
            Field("Orchestration", [{"TaskHistoryRetentionLimit": 3}]),
            Field("Raft", [{"SnapshotInterval": 5000}]),
            Field("Dispatcher", [{"HeartbeatPeriod": 6 * SECOND}]),
            Field("CAConfig", [{"NodeCertExpiry": 100 * HOUR}]),
            Field("TaskDefaults", [{"LogDriver": {"Name": "local"}}]),
            Field("EncryptionConfig", [{"AutoLockManagers": False}]),
        ],
    ),
    Group("Orchestration", [Field("TaskHistoryRetentionLimit", [3, -1])]),
    Group(
        "Raft",
        [
            Field("SnapshotInterval", [5000], other=[-1]),
            Field("KeepOldSnapshots", [2]),
            Field("LogEntriesForSlowFollowers", [100]),
            Field("ElectionTick", [20]),
            Field("HeartbeatTick", [2]),
        ],
    ),
    Group("Dispatcher", [Field("HeartbeatPeriod", [6 * SECOND], other=[-1])]),
    Group(
        "CAConfig",
        [
            Field("NodeCertExpiry", [100 * HOUR], other=[SECOND, -1]),
            Field("ExternalCAs", [], other=[[EXTERNAL_CA], [{**EXTERNAL_CA, "Protocol": "unknown"}]]),
            Field("SigningCACert", [], other=["text"]),
            Field("SigningCAKey", [], other=["text"]),
            # A new value starts a rotation, which `docker swarm ca --rotate` covers.
            Field("ForceRotate", [], other=[-1]),
        ],
    ),
    Group("TaskDefaults.LogDriver", [Field("Name", ["local"]), Field("Options", [{"max-size": "1m"}])]),
    Group("EncryptionConfig", [Field("AutoLockManagers", [True])]),
]
NODE = Group(
    "",
    [
        Field("Name", ["renamed"], other=["a b"]),
        LABELS,
        Field("Role", ["worker", "WORKER"], other=["unknown"]),
        Field("Availability", ["pause", "drain", "active", "PAUSE"], other=["unknown"]),
    ],
)
INIT = Group(
    "",
    [
        Field("ListenAddr", ["0.0.0.0:2400"], other=["0.0.0.0:x"]),
        Field("AdvertiseAddr", ["<peer-address>:2400"], other=["0.0.0.0"]),
        Field("DataPathAddr", ["<peer-address>"], other=["0.0.0.0"]),
        Field("DataPathPort", [4800], other=[1, 65536]),
        Field("DefaultAddrPool", [["172.24.0.0/16"]], other=[["text"]]),
        Field("SubnetSize", [26], other=[-1]),
        Field("ForceNewCluster", [False]),
        Field("AutoLockManagers", [True]),
        Field("Availability", ["drain"], other=["unknown"]),
        Field("Spec", [{"Labels": {"a": "1"}}], other=[{"Name": "other"}]),
    ],
    {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": "<peer-address>"},
)
JOIN = Group(
    "",
    [
        Field("ListenAddr", ["0.0.0.0:2400"], other=["0.0.0.0:x"]),
        Field("AdvertiseAddr", ["<peer-address>:2400"], other=["0.0.0.0"]),
        Field("DataPathAddr", ["<peer-address>"], other=["0.0.0.0"]),
        Field("RemoteAddrs", [["<address>"]], other=[[], None]),
        Field("JoinToken", ["<worker-token>"], other=["text"]),
        Field("Availability", ["pause"], other=["unknown"]),
    ],
    {"ListenAddr": "0.0.0.0:2377", "RemoteAddrs": ["<address>:2377"], "JoinToken": "<worker-token>"},
)


def without_keys(found: Json) -> Json:
    """Replaces what is derived from a cluster's random key."""
    holder = found.get("Description", found)
    holder["TLSInfo"] = {key: bool(value) for key, value in holder["TLSInfo"].items()}
    return found


def swarm(session: Session, case: str, client: Client) -> None:
    session.note(case, swarm=without_keys(client.get("/swarm")))


def node(session: Session, case: str, client: Client, name: str) -> None:
    def ready() -> Json:
        found = client.get(f"/nodes/{name}")
        described = found["Description"].get("TLSInfo") and found["Description"]["Engine"].get("Plugins")
        return found if found["Status"]["State"] == "ready" and described else None

    found = without_keys(until(f"{case}: the node is ready", ready))
    engine = found["Description"]["Engine"]
    engine["Plugins"] = " ".join(sorted(f"{it['Type']}/{it['Name']}" for it in engine["Plugins"]))
    session.note(case, node=found)


def update_swarm(session: Session) -> None:
    api = session.api
    swarm(session, "swarm: inspect", api)
    original = api.get("/swarm")["Spec"]
    for group in SWARM_GROUPS:
        for variant in group.variants(session.minor):
            case = f"swarm update: {variant.label}"
            session.note(case, expect=variant.expect)
            if session.answer(case, api.update("/swarm", build(original, variant.changes))):
                session.note(case, spec=api.get("/swarm")["Spec"])
                api.update("/swarm", original).require()
    for query in ["", "?version=x", "?version=1"]:
        session.request(f"swarm: update{query}", "POST", f"/swarm/update{query}", original)
    for key in ["rotateWorkerToken", "rotateManagerToken", "rotateManagerUnlockKey"]:
        for value in ["", "0", "true", "x"]:
            case = f"swarm: update with {key}={value}"
            before = api.get("/swarm")["JoinTokens"]
            session.answer(case, api.update("/swarm", original, f"&{key}={value}"))
            session.note(
                case, rotated={role: it != before[role] for role, it in api.get("/swarm")["JoinTokens"].items()}
            )
    session.request("swarm: unlock key", "GET", "/swarm/unlockkey")
    session.request("swarm: unlock", "POST", "/swarm/unlock", {"UnlockKey": "text"})
    session.request("swarm: init twice", "POST", "/swarm/init", {"ListenAddr": "0.0.0.0:2377"})
    session.request("swarm: the last manager leaves", "POST", "/swarm/leave")
    own = session.fill("/nodes/<node>")
    node(session, "node: inspect a manager", api, session.values["<node>"])
    session.answer("node: demote the last manager", api.update(own, {"Role": "worker", "Availability": "active"}))
    session.request("node: remove a manager", "DELETE", own)
    session.request("node: remove a manager by force", "DELETE", f"{own}?force=1")


def unavailable(session: Session, state: str) -> None:
    for path in ["swarm", "swarm/unlockkey", "services", "tasks", "nodes", "secrets", "configs"]:
        session.request(f"{state}: GET /{path}", "GET", f"/{path}", client=session.peer)
    overlay = {"Name": "subject", "Driver": "overlay"}
    session.request(f"{state}: create an overlay", "POST", "/networks/create", overlay, session.peer)
    session.note(f"{state}: info", info=session.peer.get("/info")["Swarm"])


def init(session: Session, variant: Variant) -> None:
    case = f"swarm init: {variant.label}"
    response = session.peer.send("POST", "/swarm/init", session.fill(build({}, INIT.context, variant.changes)))
    if session.answer(case, response):
        swarm(session, case, session.peer)
        node(session, case, session.peer, response.body)
        session.peer.post("/swarm/leave?force=1")


def remove_peer(session: Session, name: str) -> None:
    session.peer.post("/swarm/leave")
    session.api.delete(f"/nodes/{name}?force=1")


def join(session: Session, variant: Variant) -> None:
    case = f"swarm join: {variant.label}"
    if session.request(case, "POST", "/swarm/join", build({}, JOIN.context, variant.changes), session.peer):
        name = session.peer.get("/info")["Swarm"]["NodeID"]
        node(session, case, session.api, name)
        remove_peer(session, name)


def update_worker(session: Session) -> None:
    api = session.api
    session.peer.post("/swarm/join", session.fill(JOIN.context))
    name = session.peer.get("/info")["Swarm"]["NodeID"]
    path = f"/nodes/{name}"
    node(session, "node: inspect a worker", api, name)
    unavailable(session, "worker")
    spec = {"Role": "worker", "Availability": "active"}
    for variant in NODE.variants(session.minor):
        case = f"node update: {variant.label}"
        api.update(path, {**spec, "Name": "old", "Labels": {"old": "1"}}).require()
        session.note(case, expect=variant.expect)
        if session.answer(case, api.update(path, build(spec, variant.changes))):
            session.note(case, spec=api.get(path)["Spec"])
    for query in ["", "?version=x", "?version=1"]:
        session.request(f"node: update{query}", "POST", f"{path}/update{query}", spec)
    session.request("node: remove a running worker", "DELETE", path)
    session.request("swarm: join twice", "POST", "/swarm/join", JOIN.context, session.peer)
    remove_peer(session, name)


def record(session: Session) -> None:
    update_swarm(session)
    unavailable(session, "no cluster")
    session.request("no cluster: leave", "POST", "/swarm/leave", client=session.peer)
    for variant in INIT.combined(session.minor):
        init(session, variant)
    session.values["<worker-token>"] = session.api.get("/swarm")["JoinTokens"]["Worker"]
    for variant in JOIN.combined(session.minor):
        join(session, variant)
    update_worker(session)
    del session.values["<worker-token>"]
