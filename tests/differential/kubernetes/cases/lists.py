"""Lists in pages, and aggregated discovery."""

from ..client import Json
from ..session import Session
from .protocol import names

AGGREGATED = {"Accept": "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"}


def page(body: Json) -> Json:
    metadata = body["metadata"]
    return [names(body), bool(metadata.get("continue")), metadata.get("remainingItemCount")]


def deployments(body: Json) -> Json:
    apps = next(it for it in body["items"] if it["metadata"]["name"] == "apps")["versions"][0]
    entry = next(it for it in apps["resources"] if it["resource"] == "deployments")
    kinds = {it["subresource"]: it["responseKind"]["kind"] for it in entry["subresources"]}
    return [apps["freshness"], entry | {"responseKind": entry["responseKind"]["kind"], "subresources": kinds}]


def record(session: Session) -> None:
    secrets: list[Json] = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": it, "labels": {"a": "1"}}} for it in "abc"
    ]
    for secret in secrets:
        session.prepare(secret)
    collection = session.collection(secrets[0])
    for case, query in [("all", "limit=2"), ("selected", "limit=2&labelSelector=a")]:
        token = session.send(f"{case}: first page", "GET", f"{collection}?{query}", view=page)["metadata"]["continue"]
        session.send(f"{case}: last page", "GET", f"{collection}?{query}&continue={token}", view=page)
    session.send("one full page", "GET", f"{collection}?limit=3", view=page)
    session.send("unknown subresource", "GET", f"{collection}/a/none")
    session.send("proxy of an absent node", "GET", "/api/v1/nodes/absent/proxy/metrics")
    session.send("metrics", "GET", "/metrics", view=lambda page: "kubernetes_build_info{" in page)
    session.send("controllers", "GET", collection.replace("secrets", "replicationcontrollers"), view=page)
    session.send("aggregated discovery", "GET", "/apis", headers=AGGREGATED, view=deployments)
