"""Services: every field on create and update, and the requests that are not about one field."""

from .client import Json
from .fields import Group, Variant, build
from .service_fields import CONTAINER, GROUPS, NOWHERE, reference
from .session import IMAGE, Session, each


def base(name: str, replicas: int = 0) -> Json:
    return {
        "Name": name,
        "TaskTemplate": {"ContainerSpec": {"Image": IMAGE}},
        "Mode": {"Replicated": {"Replicas": replicas}},
    }


def stored(session: Session, case: str, service: str) -> None:
    found = session.api.get(f"/services/{service}")
    session.note(case, spec=found["Spec"], previous="PreviousSpec" in found)


def discard(session: Session, service: str, group: Group) -> None:
    # Swarm's daemon can crash if a service is removed while its tasks are being deleted. So
    # services with tasks stay there; no node can run them.
    if session.api.host != session.engine.host or not NOWHERE.keys() <= group.context.keys():
        session.api.delete(f"/services/{service}")


def create(session: Session, name: str, group: Group, variant: Variant) -> None:
    case = f"service create: {variant.label}"
    spec = build(base(name), group.context, variant.changes)
    response = session.api.send("POST", "/services/create", session.fill(spec))
    session.note(case, expect=variant.expect)
    if not session.answer(case, response):
        return
    path = f"/services/{response.body['ID']}"
    for key, query in [("spec", ""), ("defaults", "?insertDefaults=true")]:
        found = session.api.send("GET", path + query)
        if found.ok and not spec.get("Name"):
            found.body["Spec"]["Name"] = found.body["Spec"].get("Name") and "<generated>"
        session.note(case, **{key: found.body["Spec"] if found.ok else found.message})
    discard(session, response.body["ID"], group)


def vary(session: Session, prefix: str, group: Group) -> None:
    variants = list(group.variants(session.minor))
    for number, variant in enumerate(variants):
        create(session, f"{prefix}-create-{number}", group, variant)
    # Each update starts from a spec in which the field is set, so that blank forms must clear it.
    samples = {path: value for path, value in group.all_set(session.minor).items() if path != "Name"}
    for number, variant in enumerate(variants):
        name = f"{prefix}-update-{number}"
        case = f"service update: {variant.label}"
        before = {path: samples[path] for path in variant.changes if path in samples}
        service = session.api.post("/services/create", session.fill(build(base(name), group.context, before)))["ID"]
        spec = session.fill(build(base(name), group.context, variant.changes))
        if session.answer(case, session.api.update(f"/services/{service}", spec)):
            stored(session, case, service)
        discard(session, service, group)


def requests(session: Session) -> None:
    api = session.api
    spec = build(base("subject"), NOWHERE, {"EndpointSpec.Ports": [{"TargetPort": 80, "PublishedPort": 8010}]})
    spec = session.fill(
        build(
            spec,
            {
                f"{CONTAINER}.Secrets": [reference("secret")],
                f"{CONTAINER}.Configs": [reference("config")],
                "TaskTemplate.Networks": [{"Target": "net-one"}],
            },
        )
    )
    session.values["<subject>"] = api.post("/services/create", spec)["ID"]
    path = "/services/subject"
    session.request("service: duplicate name", "POST", "/services/create", base("subject"))
    response = api.send("POST", "/services/create", base("SUBJECT"))
    if session.answer("service: duplicate name in upper case", response):
        api.delete(f"/services/{response.body['ID']}")
    session.request("service: port in use", "POST", "/services/create", {**spec, "Name": "second"})
    for used in ["secrets/secret-one", "configs/config-one", "networks/net-one"]:
        session.request(f"service: remove its {used}", "DELETE", f"/{used}")
    for body in [b"", b"null", b"[]", b"{", b"{}", b'"text"']:
        session.request(f"service: body {body.decode()!r}", "POST", "/services/create", body)
    for query in ["", "?version=", "?version=x", "?version=0", "?version=1", "?version=-1"]:
        session.request(f"service: update{query}", "POST", f"{path}/update{query}", spec)
    for query in ["rollback=previous", "rollback=unknown", "registryAuthFrom=previous-spec", "registryAuthFrom=x"]:
        session.answer(f"service: first update with {query}", api.update(path, spec, f"&{query}"))
    session.answer("service: change the mode", api.update(path, {**spec, "Mode": {"Global": {}}}))
    for query in ["rollback=", "rollback=none", "registryAuthFrom=spec", "registryAuthFrom=previous-spec"]:
        changed = build(spec, {f"{CONTAINER}.Env": [f"QUERY={query}"]})
        session.answer(f"service: update with {query}", api.update(path, changed, f"&{query}"))
    session.answer("service: roll back", api.update(path, spec, "&rollback=previous"))
    stored(session, "service: roll back", "subject")
    for query in ["insertDefaults=", "insertDefaults=0", "insertDefaults=x"]:
        response = api.send("GET", f"{path}?{query}")
        session.note(f"service: inspect with {query}", status=response.status)
    prefix = session.values["<subject>"][:10]
    for label, name in [("an ID prefix", prefix), ("a name prefix", "subj"), ("upper case", "SUBJECT")]:
        session.note(f"service: inspect by {label}", status=api.send("GET", f"/services/{name}").status)
    session.request("service: remove", "DELETE", path)
    for kind in ["services", "secrets", "configs", "nodes", "networks", "tasks"]:
        session.request(f"{kind}: inspect unknown", "GET", f"/{kind}/unknown")
        if kind != "tasks":
            session.request(f"{kind}: remove unknown", "DELETE", f"/{kind}/unknown")
    for kind in ["services", "tasks"]:
        session.request(f"{kind}: logs of unknown", "GET", f"/{kind}/unknown/logs?stdout=1")
    session.request("services: update unknown", "POST", "/services/unknown/update?version=1", spec)

    # Go's decoder ignores the case of keys, at every depth.
    for number, group in enumerate(GROUPS):
        changes = {path.lower(): value for path, value in group.all_set(session.minor).items()}
        if group.path and changes:
            lower = build(lower_keys(build(base(f"lower-{number}"), group.context)), changes)
            case = f"service create: {group.label(group.path, f'in lower case, from {group.fields[0].name}')}"
            if session.request(case, "POST", "/services/create", lower):
                stored(session, case, f"lower-{number}")
                discard(session, f"lower-{number}", group)


def lower_keys(value: Json) -> Json:
    if isinstance(value, dict):
        return {key.lower(): lower_keys(it) for key, it in value.items()}
    return [lower_keys(it) for it in value] if isinstance(value, list) else value


def record(session: Session) -> None:
    each(enumerate(GROUPS), lambda it: vary(session, f"service-{it[0]}", it[1]))
    requests(session)
