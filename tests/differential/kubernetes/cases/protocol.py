"""The parts of the protocol that all kinds share."""

import json
from urllib.parse import quote

from ..client import Json
from ..sequences import MERGE
from ..session import Session
from .objects import deployment, make, service

LABELS = {"a": {"tier": "web", "zone": "1"}, "b": {"tier": "db"}, "c": {"tier": ""}, "d": {}}
LABEL_SELECTORS = [
    *["tier=web", "tier==web", "tier!=web", "tier=", "tier", "!tier", "tier,zone=1", "zone>0", " tier = db "],
    *["tier in (web,db)", "tier notin (web)", "tier in web", "=web", "tier=a b"],
]
FIELD_SELECTORS = ["metadata.name=a", "metadata.name!=a,type=Opaque", "type==other", "data.a=1", "type"]


def names(listed: Json) -> Json:
    return [it["metadata"]["name"] for it in listed["items"]]


def selectors(session: Session) -> None:
    for name, labels in LABELS.items():
        session.prepare(make("Secret", name, {"labels": labels}))
    secrets = session.collection(make("Secret", ""))
    for parameter, selectors in [("labelSelector", LABEL_SELECTORS), ("fieldSelector", FIELD_SELECTORS)]:
        for selector in selectors:
            session.send(f"{parameter} {selector}", "GET", f"{secrets}?{parameter}={quote(selector)}", view=names)
    session.send("list", "GET", f"{secrets}?labelSelector=zone")
    session.send("empty list", "GET", f"{secrets}?labelSelector=none")
    session.send("all namespaces", "GET", "/api/v1/secrets?labelSelector=zone", view=names)
    partial = {"Accept": "application/json;as=PartialObjectMetadata;v=v1;g=meta.k8s.io"}
    session.send("metadata only", "GET", f"{secrets}/a", headers=partial)
    session.send("delete collection", "DELETE", f"{secrets}?labelSelector=tier", view=names)
    session.send("after deleting the collection", "GET", secrets, view=names)


def bodies(session: Session) -> None:
    values = session.collection(make("ConfigMap", ""))
    unknown = json.dumps(make("ConfigMap", "a", {"colour": "red"}, size=1)).encode()
    duplicate = b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"},"data":{"a":"1","a":"2"}}'
    for level in ["", "Ignore", "Warn", "Strict", "Lax"]:
        for case, body in [("unknown", unknown), ("duplicate", duplicate)]:
            session.send(f"{case} field, {level}", "POST", f"{values}?dryRun=All&fieldValidation={level}", body)
    for case, content_type, body in [
        ("YAML", "application/yaml", b"apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\ndata:\n  a: |\n    b\n"),
        ("without a type", "application/json", b'{"metadata":{"name":"a"}}'),
        ("another kind", "application/json", json.dumps(make("Secret", "a")).encode()),
        ("malformed JSON", "application/json", b'{"metadata":'),
        ("malformed list", "application/json", b"[]"),
        ("malformed protobuf", "application/vnd.kubernetes.protobuf", b"k8s\0\xff"),
        ("plain text", "text/plain", b"a"),
    ]:
        session.send(case, "POST", f"{values}?dryRun=All", body, {"Content-Type": content_type})
    session.create("generated name", make("ConfigMap", "", {"generateName": "generated-"}))
    session.create("unknown dry run", make("ConfigMap", "a"), "?dryRun=Some")
    session.send("missing namespace", "POST", "/api/v1/namespaces/none/configmaps", make("ConfigMap", "a"))
    session.send("unknown resource", "GET", "/api/v1/namespaces/default/things")
    session.send("unknown method", "PUT", values, make("ConfigMap", "a"))
    session.send("unacceptable", "GET", values, headers={"Accept": "text/plain"})


def versions(session: Session) -> None:
    body = make("ConfigMap", "versions", data={"a": "1"})
    path, first = session.path(body), session.create("first version", body)

    def is_first(stored: Json) -> Json:
        return {"unchanged": stored["metadata"]["resourceVersion"] == first["metadata"]["resourceVersion"]}

    session.send("update without a change", "PUT", path, first, view=is_first)
    session.send("patch without a change", "PATCH", path, {"data": {"a": "1"}}, MERGE, is_first)
    session.send("dry run of a patch", "PATCH", f"{path}?dryRun=All", {"data": {"a": "2"}}, MERGE, is_first)
    session.send("patch with a change", "PATCH", path, {"data": {"a": "3"}}, MERGE, is_first)
    session.send("stale update", "PUT", path, first)
    session.patch("stale patch", path, "merge", {"metadata": first["metadata"]})
    session.send("update of another name", "PUT", path, make("ConfigMap", "other"))
    session.send("update of a missing object", "PUT", f"{path}2", make("ConfigMap", "versions2"))
    session.patch("patch of a missing object", f"{path}2", "merge", {})
    session.patch("patch of the name", path, "merge", {"metadata": {"name": "other"}})
    session.patch("patch with an unknown field", f"{path}?fieldValidation=Strict", "merge", {"size": 1})
    unknown = make("ConfigMap", "versions", size=1)
    session.patch("apply without a manager", path, "apply", body)
    session.patch("apply with an unknown field", f"{path}?fieldManager=a&dryRun=All", "apply", unknown)
    ignored = f"{path}?fieldManager=a&dryRun=All&fieldValidation=Ignore"
    session.patch("apply with an unknown field, Ignore", ignored, "apply", unknown)
    session.patch("force without apply", f"{path}?force=true", "merge", {})
    session.send("patch as JSON", "PATCH", path, {})
    other = {"preconditions": {"uid": "00000000-0000-0000-0000-000000000000"}}
    session.send("delete with another UID", "DELETE", path, other)
    session.send("dry run of a delete", "DELETE", f"{path}?dryRun=All")
    session.send("after the dry run", "GET", path)


def finalizers(session: Session) -> None:
    body = make("ConfigMap", "held", {"finalizers": ["a.test/x"]})
    path = session.path(body)
    session.prepare(body)
    session.send("delete with a finalizer", "DELETE", path)
    session.send("delete again", "DELETE", path)
    session.create("create while deleting", body)
    session.patch("new finalizer", path, "merge", {"metadata": {"finalizers": ["a.test/x", "a.test/y"]}})
    session.patch("undelete", path, "merge", {"metadata": {"deletionTimestamp": None}})
    session.patch("last finalizer", path, "merge", {"metadata": {"finalizers": None}})
    session.send("after the last finalizer", "GET", path)


def workloads(session: Session) -> None:
    body = deployment("web")
    path = session.path(body)
    session.prepare(body)
    for case, patch in [
        ("label", {"metadata": {"labels": {"a": "1"}}}),
        ("annotation", {"metadata": {"annotations": {"a": "1"}}}),
        ("spec", {"spec": {"minReadySeconds": 1}}),
        ("status", {"status": {"replicas": 9}}),
    ]:
        session.send(f"generation after {case}", "PATCH", path, patch, MERGE, lambda it: it["metadata"]["generation"])
    session.send("scale", "GET", f"{path}/scale")
    session.patch("scaled", f"{path}/scale", "merge", {"spec": {"replicas": 2}})
    for field, value in [("kind", "Deployment"), ("apiVersion", "apps/v1")]:
        session.patch(f"scaled with its {field}", f"{path}/scale", "strategic", {field: value, "spec": {"replicas": 3}})
    apps = f"/apis/apps/v1/namespaces/{session.namespace}"
    api_services = "/apis/apiregistration.k8s.io/v1/apiservices"
    for collection in [f"{apps}/replicasets", f"{apps}/controllerrevisions", api_services]:
        session.send(f"absent from {collection}", "DELETE", f"{collection}/absent")
    session.patch("scaled below zero", f"{path}/scale", "merge", {"spec": {"replicas": -1}})
    session.send("after scaling", "GET", path)
    body = make("Service", "web", spec=service())
    session.prepare(body)
    for kind in ["NodePort", "LoadBalancer", "ClusterIP"]:
        session.patch(f"Service becomes {kind}", session.path(body), "merge", {"spec": {"type": kind}})
    session.send("Service keeps its address", "PUT", session.path(body), body)
    session.create("headless Service", make("Service", "headless", spec=service(clusterIP="None")))
    session.create("alias", make("Service", "alias", spec={"type": "ExternalName", "externalName": "a.test"}))


def reviews(session: Session) -> None:
    session.prepare(make("Role", "reader", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]))
    subjects = [{"kind": "ServiceAccount", "name": "robot"}]
    session.prepare(make("RoleBinding", "reader", roleRef={"kind": "Role", "name": "reader"}, subjects=subjects))
    for case, attributes in [
        ("granted", {}),
        ("other verb", {"verb": "list"}),
        ("subresource", {"subresource": "log"}),
        ("other namespace", {"namespace": "default"}),
    ]:
        request = {"namespace": session.namespace, "verb": "get", "resource": "pods"} | attributes
        spec = {"user": f"system:serviceaccount:{session.namespace}:robot", "resourceAttributes": request}
        review = make("SubjectAccessReview", "", spec=spec)
        if case == "granted":
            # The reference authorizes from a cache, which learns of the new binding with a delay.
            session.eventually(session.collection(review), lambda it: is_allowed(it.body), review)
        session.send(f"review: {case}", "POST", session.collection(review), review, view=is_allowed)


def is_allowed(review: Json) -> Json:
    return review["status"]["allowed"]


def record(session: Session) -> None:
    for part in (selectors, bodies, versions, finalizers, workloads, reviews):
        part(session)
