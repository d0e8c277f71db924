"""Server-side apply, and the ownership of fields after all kinds of writes."""

import json

from ..client import Json
from ..sequences import Sequence, Step
from .objects import container, deployment, make, pod, variables, workload

LAST_APPLIED = "kubectl.kubernetes.io/last-applied-configuration"


def apply(manager: str, body: Json, force: bool = False) -> Step:
    return Step("apply", body, manager, force)


def values(name: str, meta: Json = None, /, **data: str) -> Json:
    return make("ConfigMap", name, meta, **({"data": data} if data else {}))


def main(name: str, /, **fields: Json) -> Json:
    """Returns a part of a Deployment, with some fields of its container."""
    return make("Deployment", name, spec={"template": {"spec": {"containers": [{"name": "main"} | fields]}}})


def web(name: str, /, **fields: Json) -> Json:
    return deployment(name, pod(containers=[container(**fields)]))


def widget(name: str, /, **spec: Json) -> Json:
    return make("Widget", name, spec=spec)


def client_side(body: Json) -> Json:
    return body | {"metadata": body["metadata"] | {"annotations": {LAST_APPLIED: json.dumps(body)}}}


def entry(manager: str, key: str) -> Json:
    fields = {"fieldsType": "FieldsV1", "fieldsV1": {"f:data": {f"f:{key}": {}}}}
    return {"manager": manager, "operation": "Update", "apiVersion": "v1"} | fields


def scale(replicas: int) -> Step:
    return Step("merge", {"spec": {"replicas": replicas}}, "scaler", subresource="scale")


STEPS = {
    "sharing": [
        apply("ann", values("sharing", a="1", b="2", c="3")),
        apply("ann", values("sharing", a="1", b="2", c="3")),
        apply("bob", values("sharing", a="1")),
        apply("bob", values("sharing", a="9")),
        apply("bob", values("sharing", a="9", b="9", d="4")),
        apply("eve", values("sharing", a="8", b="8")),
        apply("ann", values("sharing", b="2")),
        apply("bob", values("sharing", a="1", b="9"), force=True),
        apply("bob", values("sharing")),
    ],
    "updates": [
        Step("create", values("updates", {"labels": {"a": "1"}}, a="1", b="2"), "creator"),
        apply("ann", values("updates", a="9")),
        apply("ann", values("updates", a="1", c="3")),
        Step("merge", {"data": {"c": "4", "b": None}}),
        apply("ann", values("updates", a="1", c="3")),
        Step("update", values("updates", c="4", d="5")),
        Step("merge", {"data": None}, "cleaner"),
    ],
    "rewritten": [
        Step("create", values("rewritten", a="1", b="2"), "creator"),
        Step("merge", {"metadata": {"managedFields": [entry("other", "a")]}}),
        apply("ann", values("rewritten", a="9", b="9")),
        Step("merge", {"metadata": {"managedFields": [{}]}}),
        Step("merge", {"data": {"c": "3"}}),
        apply("ann", values("rewritten", a="9")),
        apply("ann", values("rewritten", d="4")),
    ],
    "lists": [
        apply("ann", web("lists", env=variables("A", "B"), args=["a"], ports=[{"containerPort": 80}])),
        apply("bob", main("lists", env=variables("C", "A"))),
        apply("bob", main("lists", args=["a", "b"], image="web:2")),
        apply("bob", main("lists", ports=[{"containerPort": 80, "protocol": "TCP", "name": "http"}])),
        apply("bob", main("lists", ports=[{"containerPort": 80, "protocol": "UDP"}], env=variables("C"))),
        apply("eve", main("lists", env=variables("C", value="2"))),
        apply("ann", web("lists", env=variables("B", "D", "A"))),
        apply("ann", web("lists")),
        apply("bob", make("Deployment", "lists")),
    ],
    "structs": [
        apply("ann", web("structs", resources={"limits": {"cpu": "0.5"}}, livenessProbe={"tcpSocket": {"port": 80}})),
        apply("bob", main("structs", resources={"limits": {"cpu": "500m"}})),
        apply("ann", web("structs", resources={"limits": {"cpu": "0.5"}})),
        apply("ann", web("structs", resources={}, securityContext=None)),
        apply("bob", make("Deployment", "structs", spec={"selector": {"matchLabels": {"b": "2"}}})),
        apply("ann", deployment("structs", pod(nodeSelector={"a": "1"}), strategy={"rollingUpdate": {"maxSurge": 2}})),
        apply("bob", make("Deployment", "structs", spec={"template": {"spec": {"nodeSelector": {"b": "2"}}}})),
        apply("ann", deployment("structs")),
    ],
    "scale": [
        apply("ann", deployment("scale", replicas=2)),
        scale(3),
        apply("ann", deployment("scale", replicas=2)),
        apply("ann", deployment("scale")),
        apply("ann", deployment("scale", replicas=2), force=True),
        apply("ann", deployment("scale")),
        scale(4),
        apply("ann", deployment("scale", replicas=2)),
    ],
    "sets": [
        apply("ann", values("sets", {"finalizers": ["a.test/x", "a.test/y"]})),
        apply("bob", values("sets", {"finalizers": ["a.test/z", "a.test/x"]})),
        apply("ann", values("sets", {"finalizers": []})),
        apply("bob", values("sets")),
    ],
    "duplicates": [
        Step("create", web("duplicates", env=variables("A", "B", "A")), "creator"),
        apply("ann", main("duplicates", env=variables("C"))),
        apply("ann", main("duplicates", env=variables("A", value="2"))),
        apply("ann", main("duplicates", env=variables("A", value="2")), force=True),
    ],
    "secret": [
        apply("ann", make("Secret", "secret", stringData={"a": "1"}, data={"b": "Mg=="})),
        apply("ann", make("Secret", "secret", stringData={"c": "3"})),
    ],
    "client-side": [
        Step("create", client_side(values("client-side", a="1", b="2", c="3")), "kubectl-client-side-apply"),
        Step("merge", {"data": {"b": "5"}}),
        apply("ann", values("client-side", a="9")),
        apply("kubectl", values("client-side", a="9", b="9")),
        apply("kubectl", values("client-side", a="9", b="5")),
    ],
    "custom": [
        apply("ann", widget("custom", parts=[{"name": "a"}], tags=["a"], steps=["a"], position={"x": 1})),
        apply("bob", widget("custom", parts=[{"name": "a", "slot": 1, "size": 2}, {"name": "a", "slot": 2}])),
        apply("bob", widget("custom", tags=["b"], steps=["b"], position={"y": 1})),
        apply("bob", widget("custom", settings={"k": {"a": "1"}}, free={"a": {"b": 1, "c": [1]}}, limits={"low": 1})),
        apply("eve", widget("custom", settings={"k": {"b": "2"}}, free={"a": {"d": 2}}, limits={"high": 2})),
        apply("eve", widget("custom", free={"a": 1})),
        apply("bob", widget("custom", tags=["b"])),
        Step("merge", {"spec": {"free": {"e": {"f": 1}}, "parts": [{"name": "b"}]}}),
        apply("eve", make("Widget", "custom")),
    ],
    "status": [
        Step("create", widget("status", replicas=1) | {"status": {"phase": "a"}}, "creator"),
        Step("merge", {"status": {"phase": "b"}, "spec": {"replicas": 2}}, subresource="status"),
        Step("apply", make("Widget", "status", status={"phase": "c"}), "ann", subresource="status"),
        Step("apply", make("Widget", "status", status={"replicas": 1}), "ann", subresource="status"),
        apply("ann", widget("status", code="a") | {"status": {"phase": "d"}}),
        scale(3),
        apply("ann", widget("status", replicas=1)),
    ],
    "refused": [
        apply("ann", web("refused")),
        apply("ann", web("refused", env=variables("A", "A"))),
        apply("ann", web("refused", env=[{"value": "1"}])),
        apply("ann", make("Deployment", "refused", {"managedFields": [entry("other", "a")]})),
        apply("ann", make("Deployment", "refused") | {"apiVersion": "apps/v2"}),
        apply("ann", make("StatefulSet", "refused", spec=workload())),
    ],
}
SEQUENCES = [Sequence(name, steps) for name, steps in STEPS.items()]
