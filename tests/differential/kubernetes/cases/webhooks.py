"""Admission and conversion webhooks: what they are sent, and what clients get."""

import base64
import json
import time
from collections.abc import Iterator
from contextlib import contextmanager

from ..client import Json
from ..normalise import CUSTOM_GROUP, normalise
from ..session import Session
from ..webhook_server import WebhookServer, serving
from .definitions import OPEN, definition, version

ADMISSION = "admissionregistration.k8s.io/v1"
URL = {"url": "https://hook.test/admit"}
# The reference notices a new configuration a moment after it is written.
PROPAGATION_SECONDS = 1.5
DENIALS: dict[str, Json] = {
    "silent": {},
    "explained": {"code": 403, "message": "not today"},
    "reason": {"code": 200, "reason": "Closed"},
}


def hook(path: str, config: Json, resource: str = "configmaps", **fields: Json) -> Json:
    rule = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resource]}
    required = {"sideEffects": "None", "admissionReviewVersions": ["v1"], "clientConfig": config}
    return {"name": f"{path}.hooks.test", "rules": [rule]} | required | fields


INVALID: dict[str, Json] = {
    "defaults": hook("a", {"service": {"namespace": "a", "name": "b"}}),
    "short name": hook("a", URL, name="a.test"),
    "no address": hook("a", {}),
    "plain HTTP": hook("a", {"url": "http://hook.test/?a=1"}),
    "relative path": hook("a", {"service": {"namespace": "a", "name": "b", "path": "/a//b"}}),
    "side effects": hook("a", URL, sideEffects="Some"),
    "timeout": hook("a", URL, timeoutSeconds=31),
    "review version": hook("a", URL, admissionReviewVersions=["v9"]),
    "empty rule": hook("a", URL, rules=[{}]),
}


def answer(path: str, request: Json) -> Json:
    if path == "convert":
        spec = "replicas" if request["desiredAPIVersion"].endswith("v2") else "size"
        changes = [{"spec": {spec: next(iter(it["spec"].values()))}} for it in request["objects"]]
        objects = [
            a | b | {"apiVersion": request["desiredAPIVersion"]}
            for a, b in zip(request["objects"], changes, strict=True)
        ]
        return {"result": {"status": "Success"}, "convertedObjects": objects}
    if path in DENIALS:
        return {"allowed": False, "status": DENIALS[path]}
    if path.startswith("set-") and request["object"]:
        patch = [{"op": "add", "path": "/metadata/annotations", "value": {path: "1"}}]
        return {
            "allowed": True,
            "patchType": "JSONPatch",
            "patch": base64.b64encode(json.dumps(patch).encode()).decode(),
        }
    return {"allowed": True}


def configuration(kind: str, *webhooks: Json) -> Json:
    metadata = {"name": "hooks"}
    return {
        "apiVersion": ADMISSION,
        "kind": f"{kind}WebhookConfiguration",
        "metadata": metadata,
        "webhooks": list(webhooks),
    }


@contextmanager
def registered(session: Session, kind: str, *webhooks: Json) -> Iterator[None]:
    here = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": session.namespace}}}
    body = configuration(kind, *(here | it for it in webhooks))
    session.prepare(body)
    time.sleep(PROPAGATION_SECONDS)
    yield
    session.client.send("DELETE", session.path(body))
    time.sleep(PROPAGATION_SECONDS)


def config_map(name: str, **labels: str) -> Json:
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, "labels": labels}, "data": {"a": "1"}}


def note_calls(session: Session, case: str, server: WebhookServer) -> None:
    calls = server.take_calls()
    for call in calls:
        call["request"].pop("userInfo", None)
    session.note(f"calls for {case}", {"status": 200, "body": normalise(calls), "warnings": []})


def record_requests(session: Session, server: WebhookServer) -> None:
    first = hook("set-a", server.client_config("set-a"), reinvocationPolicy="IfNeeded")
    second = hook("set-b", server.client_config("set-b"), objectSelector={"matchLabels": {"both": "yes"}})
    path = session.path(config_map("a"))
    with (
        registered(session, "Mutating", first, second),
        registered(session, "Validating", hook("allow", server.client_config("allow"))),
    ):
        session.create("dry run", config_map("a", both="yes"), "?dryRun=All&fieldManager=ann")
        note_calls(session, "a dry run", server)
        session.create("create", config_map("a"))
        note_calls(session, "a creation", server)
        session.patch("patch", path, "merge", {"data": {"a": "2"}})
        note_calls(session, "a patch", server)
        session.send("delete", "DELETE", path, {"propagationPolicy": "Background"})
        note_calls(session, "a deletion", server)


def record_denials(session: Session, server: WebhookServer) -> None:
    hooks = [hook(it, server.client_config(it), objectSelector={"matchLabels": {"deny": it}}) for it in DENIALS]
    with registered(session, "Validating", *hooks):
        for name in [*DENIALS, "other"]:
            session.create(f"denial: {name}", config_map(name, deny=name))
    server.take_calls()


def record_conversion(session: Session, server: WebhookServer) -> None:
    body = definition("Crate", [version("v1", OPEN), version("v2", OPEN)])
    webhook = {"clientConfig": server.client_config("convert"), "conversionReviewVersions": ["v1"]}
    body["spec"]["conversion"] = {"strategy": "Webhook", "webhook": webhook}
    session.prepare(body)
    crate = {"apiVersion": f"{CUSTOM_GROUP}/v2", "kind": "Crate", "metadata": {"name": "a"}, "spec": {"replicas": 1}}
    session.create("converted", crate)
    session.send("stored version", "GET", session.path(crate).replace("/v2/", "/v1/"), view=lambda it: it["spec"])
    only_old = hook("set-a", server.client_config("set-a"), "crates")
    only_old["rules"][0]["apiVersions"] = ["v1"]
    with registered(session, "Mutating", only_old):
        server.take_calls()
        session.patch("equivalent version", session.path(crate), "merge", {"spec": {"replicas": 2}})
        reviews = [it["request"] for it in server.take_calls() if it["path"] == "set-a"]
        seen = [[it["kind"], it["requestKind"], it["object"]["spec"]] for it in reviews]
        session.note("calls for an equivalent version", {"status": 200, "body": seen, "warnings": []})
    session.client.send("DELETE", session.path(body))


def record(session: Session) -> None:
    for case, webhook in INVALID.items():
        session.create(f"configuration: {case}", configuration("Mutating", webhook), "?dryRun=All")
    with serving(answer) as server:
        record_requests(session, server)
        record_denials(session, server)
        record_conversion(session, server)
