"""Networks, secrets and configs."""

import base64

from .client import Json, until
from .fields import Field, Group, Variant, build
from .service_fields import LABELS
from .session import Session, each

POOL = "IPAM.Config.0"
VNI = "com.docker.network.driver.overlay.vxlanid_list"
NETWORK_GROUPS = [
    Group(
        "",
        [
            Field("Name", ["a_B-1"], other=["a.b", "n" * 64, "-a", "a b", "host", "ingress", "net-one"]),
            Field("CheckDuplicate", [True]),
            Field("Scope", ["swarm"], other=["local", "global", "unknown"]),
            Field("EnableIPv4", [True], since=48),
            Field("EnableIPv6", [True]),
            Field("IPAM", [{"Driver": "default"}]),
            Field("Internal", [True]),
            Field("Attachable", [True]),
            Field("Ingress", [], other=[True]),
            Field("ConfigOnly", [], other=[True]),
            Field("ConfigFrom", [], other=[{"Network": "unknown"}]),
            Field(
                "Options",
                [{"com.docker.network.driver.mtu": "1400"}, {"encrypted": ""}],
                doubtful=[{"unknown": "1"}, {"encrypted": "yes"}, {VNI: "5000"}],
                other=[{"com.docker.network.driver.mtu": "x"}],
            ),
            LABELS,
        ],
    ),
    Group("", [Field("Driver", ["overlay", "bridge", "macvlan"], other=["host"])], {"Scope": "swarm"}),
    Group(
        "IPAM",
        [
            Field("Driver", ["default"]),
            Field("Options", [], doubtful=[{"a": "1"}]),
            Field(
                "Config",
                [[{"Subnet": "172.29.0.0/24"}]],
                other=[[{"Subnet": "172.29.1.0/24"}, {"Subnet": "172.29.2.0/24"}]],
            ),
        ],
    ),
    Group(
        POOL,
        [
            Field("Subnet", ["172.30.0.0/24"], other=["172.30.0.0", "172.30.0.0/30", "fd00:30::/64", "text"]),
            Field("IPRange", [], other=["172.30.0.128/25", "172.31.0.0/25", "text"]),
            Field("Gateway", ["172.30.0.1"], other=["172.30.0.254", "172.31.0.1", "text"]),
            Field("AuxiliaryAddresses", [], other=[{"router": "172.30.0.5"}]),
        ],
        {f"{POOL}.Subnet": "172.30.0.0/24"},
    ),
]


def stored_network(session: Session, case: str, network: str) -> None:
    found = session.api.get(f"/networks/{network}")
    if found["Driver"] == "overlay" and VNI in (found.get("Options") or {}):
        found["Options"][VNI] = "<vni>"
    session.note(case, network=found)


def await_allocation(session: Session) -> None:
    """Waits until Swarm's allocator, which works in order, has dealt with all earlier networks."""
    path = "/networks/" + session.api.post("/networks/create", {"Name": "marker", "Driver": "overlay"})["Id"]
    until("a network is allocated", lambda: session.api.get(path)["Driver"])
    session.api.delete(path)


def create_network(session: Session, group: Group, variant: Variant) -> None:
    case = f"network create: {variant.label}"
    spec = build({"Name": "subject", "Driver": "overlay"}, group.context, variant.changes)
    response = session.api.send("POST", "/networks/create", spec)
    session.note(case, expect=variant.expect)
    if session.answer(case, response):
        finish_network(session, case, response.body["Id"])


def finish_network(session: Session, case: str, network: str) -> None:
    await_allocation(session)
    if session.api.get(f"/networks/{network}")["Driver"]:
        stored_network(session, case, network)
    else:
        # Swarm has stored a network that it cannot allocate, and that no task can ever use.
        session.note(case, network="unusable")
    session.api.delete(f"/networks/{network}")


def encoded(data: bytes) -> str:
    return base64.b64encode(data).decode()


def file_groups(kind: str) -> list[Group]:
    limit = 500 << 10 if kind == "secret" else 1000 << 10
    fields = [
        Field("Name", [f"a_B-1.{kind}", "n" * 64], other=["n" * 65, "-a", "a.", "a b", f"{kind}-one"]),
        LABELS,
        Field("Data", [encoded(b"\0\xff other")], other=["?", "YQ", "YWJj\nYWJj", encoded(bytes(limit + 1))]),
        Field("Templating", [{"Name": "golang"}]),
    ]
    driver = [Field("Name", ["golang"], other=["unknown"]), Field("Options", [], doubtful=[{"a": "1"}])]
    template = Field("Data", [encoded(b"{{.Service.Name}}")], [encoded(b"{{"), encoded(b"{{.Unknown}}")])
    golang = {"Templating.Name": "golang"}
    groups = [Group("", fields), Group("Templating", driver, golang), Group("", [template], golang, kind="template")]
    if kind == "secret":
        # `docker secret create --driver` covers a driver with a name, for which Swarm searches for 15 s.
        groups.append(Group("", [Field("Driver", [], other=[{"Options": {"a": "1"}}])]))
    return groups


def vary_file(session: Session, kind: str) -> None:
    api = session.api
    spec: Json = {"Name": "subject", "Data": encoded(b"content")}
    for group in file_groups(kind):
        for variant in group.variants(session.minor):
            changed = build(spec, group.context, variant.changes)
            case = f"{kind} create: {variant.label}"
            response = api.send("POST", f"/{kind}s/create", changed)
            session.note(case, expect=variant.expect)
            if session.answer(case, response):
                path = f"/{kind}s/{response.body['ID']}"
                session.note(case, stored=api.get(path))
                api.delete(path)
            case = f"{kind} update: {variant.label}"
            before = build(spec, group.context, {"Labels": {"old": "1"}})
            path = f"/{kind}s/{api.post(f'/{kind}s/create', before)['ID']}"
            if session.answer(case, api.update(path, changed)):
                session.note(case, stored=api.get(path))
            api.delete(path)
    path = f"/{kind}s/{api.post(f'/{kind}s/create', spec)['ID']}"
    for query in ["", "?version=x", "?version=1"]:
        session.request(f"{kind}: update{query}", "POST", f"{path}/update{query}", spec)
    session.request(f"{kind}: remove", "DELETE", path)


def record(session: Session) -> None:
    each(["secret", "config"], lambda kind: vary_file(session, kind))
    for group in NETWORK_GROUPS:
        for variant in group.variants(session.minor):
            create_network(session, group, variant)
