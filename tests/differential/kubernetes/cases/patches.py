"""JSON patch, merge patch and strategic merge patch."""

from ..client import Json
from ..sequences import Sequence, Step
from .objects import container, deployment, make, pod, variables

META = {"labels": {"a": "1", "b": "2"}, "finalizers": ["a.test/x", "a.test/y", "a.test/z"]}
POD = pod(
    containers=[container(env=variables("A", "B", "C"), args=["a", "b"], ports=[{"containerPort": 80}])],
    volumes=[{"name": "data", "emptyDir": {}}],
    nodeSelector={"a": "1"},
)
DELETE, REPLACE = {"$patch": "delete"}, {"$patch": "replace"}
FIRST = "/spec/template/spec/containers/0"


def in_pod(fields: Json) -> Json:
    return {"spec": {"template": {"spec": fields}}}


def in_main(fields: Json) -> Json:
    return in_pod({"containers": [{"name": "main"} | fields]})


def order(*names: str) -> Json:
    return {"$setElementOrder/env": [{"name": it} for it in names]}


def operation(verb: str, path: str, **fields: Json) -> Json:
    return {"op": verb, "path": path} | {key.removesuffix("_"): it for key, it in fields.items()}


STRATEGIC = [
    {},
    {"metadata": {"labels": {"a": None, "c": "3"}}},
    {"metadata": {"labels": None}},
    {"metadata": {"labels": REPLACE | {"c": "3"}}},
    {"metadata": {"labels": DELETE}},
    {"metadata": {"annotations": {"a": None, "b": "2"}}},
    {"spec": {"template": {"metadata": {"annotations": REPLACE | {"b": "2"}}}}},
    {"metadata": {"finalizers": ["a.test/w", "a.test/y"]}},
    {"metadata": {"$deleteFromPrimitiveList/finalizers": ["a.test/x", "a.test/none"]}},
    {"metadata": {"$setElementOrder/finalizers": ["a.test/z", "a.test/x"]}},
    {
        "metadata": {
            "$setElementOrder/finalizers": ["a.test/z", "a.test/w"],
            "$deleteFromPrimitiveList/finalizers": ["a.test/x"],
            "finalizers": ["a.test/w"],
        }
    },
    {"spec": {"strategy": {"$retainKeys": ["type"], "type": "Recreate"}}},
    in_pod({"volumes": [{"name": "data", "$retainKeys": ["name", "secret"], "secret": {"secretName": "a"}}]}),
    in_pod({"containers": [container("second")]}),
    in_pod({"containers": [REPLACE, container("second")]}),
    in_pod({"initContainers": [container("init"), {"name": "old"} | DELETE]}),
    in_pod({"tolerations": [{"operator": "Exists"}], "nodeSelector": {"b": "2"}}),
    in_main({"image": "web:2", "args": ["c"]}),
    in_main({"ports": [{"containerPort": 80, "name": "http"}, {"containerPort": 81}]}),
    in_main({"env": []}),
    in_main({"env": None}),
    in_main({"env": variables("C", "D", "A", value="2")}),
    in_main({"env": [{"name": "B"} | DELETE, {"name": "none"} | DELETE]}),
    in_main({"env": [{"name": "B", "value": None, "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}]}),
    in_main(order("C", "A")),
    in_main(order("A", "D", "B") | {"env": variables("D")}),
    in_main(order("B", "D") | {"env": [*variables("D"), {"name": "A"} | DELETE]}),
]
MERGE = [
    {"metadata": {"labels": {"a": None, "c": "3"}, "finalizers": ["a.test/w"]}},
    {"spec": {"replicas": None, "strategy": {"type": "Recreate", "rollingUpdate": None}}},
    in_pod({"containers": [container("second")]}),
]
JSON = [
    [],
    [operation("add", "/metadata/labels/a.test~1c", value="3"), operation("remove", "/metadata/labels/a")],
    [operation("test", "/spec/replicas", value=1), operation("replace", "/spec/replicas", value=2)],
    [operation("add", f"{FIRST}/args/-", value="c"), operation("add", f"{FIRST}/args/0", value="d")],
    [operation("copy", "/metadata/annotations", from_="/metadata/labels")],
    [operation("move", f"{FIRST}/command", from_=f"{FIRST}/args")],
    [operation("replace", f"{FIRST}/workingDir", value="/srv")],
    [operation("test", "/spec/paused", value=None), operation("add", "/spec/paused", value=True)],
    [operation("remove", f"{FIRST}/args/-1")],
    [operation("add", f"{FIRST}/args/-1", value="c")],
]
MALFORMED = [
    ("json", {}),
    ("json", [1]),
    ("json", [operation("test", "/spec/replicas", value=2)]),
    ("json", [operation("remove", "/spec/paused")]),
    ("json", [operation("add", "/none/a", value=1)]),
    ("json", [operation("replace", f"{FIRST}/args/2", value="c")]),
    ("json", [operation("rename", "/spec")]),
    ("merge", []),
    ("strategic", []),
    ("strategic", {"spec": {"$patch": "rename"}}),
    ("strategic", {"spec": {"strategy": {"$retainKeys": ["rollingUpdate"], "type": "Recreate"}}}),
    ("strategic", {"spec": {"strategy": {"$retainKeys": "type"}}}),
    ("strategic", in_pod({"containers": [{"image": "web:2"}]})),
    ("strategic", in_main({"env": [DELETE]})),
    ("strategic", in_main({"$setElementOrder/env": "A"})),
    ("strategic", in_main(order("A", "B") | {"env": variables("B", "A")})),
]


def each(name: str, created: Json, patches: list[tuple[str, Json]]) -> Sequence:
    return Sequence(name, [Step("create", created, "creator"), *(Step(*it, dry_run=True) for it in patches)])


BUDGET = make("PodDisruptionBudget", "budget", spec={"minAvailable": 1, "selector": {"matchLabels": {"a": "1"}}})
SEQUENCES = [
    each("strategic", deployment("strategic", POD, META), [("strategic", it) for it in STRATEGIC]),
    each("merge", deployment("merge", POD, META), [("merge", it) for it in MERGE]),
    each("json", deployment("json", POD, META), [("json", it) for it in JSON]),
    each("malformed", deployment("malformed", POD, META), MALFORMED),
    each("replaced selector", BUDGET, [("strategic", {"spec": {"selector": {"matchLabels": {"b": "2"}}}})]),
    each("custom", make("Widget", "patched", spec={"tags": ["a"]}), [("strategic", {}), ("merge", {"spec": None})]),
]
