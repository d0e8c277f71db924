"""Finds the state's tables and the APIs' lists, so that a new kind cannot be forgotten."""

import re

from table import ROOT

from .cluster import V1, Cluster
from .kind import SERVICES, Kind

# The stored fields of `State` and the Kubernetes lists that no kind fills.
EXEMPT = {
    "index": "one value",
    "clock": "one value",
    "backed_up_at": "one value",
    "recovered_at": "one value",
    "history": "one value, with 256 terms at most",
    "oidc_provider": "one value",
    "oidc_sessions": "each needs a sign-in at a provider, 2,000 at most",
    "hidden_namespaces": "exists only during a request",
    "staged_commits": "exists only during a request",
    "departed": "exists only while tasks stop",
    "volume_moves": "exists only during a move, 64 at most",
    "unprepared_copies": "one for each stack, and only until its copied data is prepared",
    "attachments": "standalone containers need a real engine",
    "/api/v1/componentstatuses": "constant",
    "/apis/apiregistration.k8s.io/v1/apiservices": "one for each API group",
}
DOCKER_READS = [SERVICES, "/tasks", "/nodes", "/networks", "/secrets", "/configs", "/info", "/metrics"]
NOT_LISTS = {f"{V1}/logs", f"{V1}/oidc", f"{V1}/openapi.json"}


def state_tables() -> list[str]:
    source = (ROOT / "src/pure/state/lib.rs").read_text()
    stored = source[source.index("pub struct State {") : source.index("the following ones are indexes")]
    return re.findall(r"^    (\w+): ", stored, re.MULTILINE)


def kubernetes_lists(cluster: Cluster) -> list[str]:
    groups = [f"/apis/{group['preferredVersion']['groupVersion']}" for group in cluster.get("/apis")["groups"]]
    return [
        f"{group}/{resource['name']}"
        for group in ["/api/v1", *groups]
        for resource in cluster.get(group)["resources"]
        if "list" in resource["verbs"]
    ]


def forgotten(cluster: Cluster, kinds: list[Kind]) -> list[str]:
    filled = {name for kind in kinds for name in (*kind.tables, *kind.lists)}
    return sorted({*state_tables(), *kubernetes_lists(cluster)} - filled - EXEMPT.keys())


def reads(cluster: Cluster) -> list[str]:
    """Returns the paths of all lists, of `status`, and of the pages in the web UI's navigation."""
    paths = cluster.get(f"{V1}/openapi.json")["paths"]
    native = {path for path, methods in paths.items() if "get" in methods and path.rpartition("/")[0] == V1}
    home = cluster.send("GET", "/page").decode()
    pages = re.findall(r'href="(/page[^"]*)"', home[home.index("<nav") : home.index("</nav>")])
    return [*DOCKER_READS, *sorted(native - NOT_LISTS), *pages, *kubernetes_lists(cluster)]
