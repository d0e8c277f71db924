"""Sends requests to one server, and keeps the normalised answers by name."""

import http.client
import json
import time
from collections.abc import Callable

from .client import Client, Json, Response
from .normalise import CUSTOM_GROUP, normalise, text

CONTENT_TYPES = {
    "json": "application/json-patch+json",
    "merge": "application/merge-patch+json",
    "strategic": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
}
CLUSTER_SCOPED = {
    "ClusterRole",
    "ClusterRoleBinding",
    "CustomResourceDefinition",
    "IngressClass",
    "MutatingWebhookConfiguration",
    "Namespace",
    "PersistentVolume",
    "PriorityClass",
    "Region",
    "SelfSubjectAccessReview",
    "StorageClass",
    "SubjectAccessReview",
    "TokenReview",
    "ValidatingWebhookConfiguration",
}


def plural(kind: str) -> str:
    name = kind.lower()
    if name == "endpoints":
        return name
    return name[:-1] + "ies" if name.endswith("y") else name + ("es" if name.endswith("s") else "s")


class Session:
    def __init__(self, client: Client) -> None:
        self.client = client
        self.section = ""
        self.namespace = ""
        self.cases: dict[str, Json] = {}

    def enter(self, section: str) -> None:
        """Starts a section in a new namespace of that name."""
        self.section = self.namespace = section
        self.prepare({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": section}})

    def collection(self, body: Json) -> str:
        version, kind = body["apiVersion"], body["kind"]
        scope = "" if kind in CLUSTER_SCOPED else f"/namespaces/{self.namespace}"
        return f"/{'apis' if '/' in version else 'api'}/{version}{scope}/{plural(kind)}"

    def path(self, body: Json) -> str:
        return f"{self.collection(body)}/{body['metadata']['name']}"

    def prepare(self, body: Json) -> None:
        """Creates an object without comparing the answer, and waits until a definition is served."""
        response = self.client.send("POST", self.collection(body), body)
        if response.status not in (201, 409):
            raise RuntimeError(f"cannot create {self.path(body)}: {response.body}")
        if body["kind"] == "CustomResourceDefinition":
            self.await_definition(body)

    def await_definition(self, definition: Json) -> None:
        spec = definition["spec"]
        path = f"/apis/{CUSTOM_GROUP}/{spec['versions'][0]['name']}"
        self.eventually(path, lambda it: it.status == 200 and f'"{spec["names"]["plural"]}"' in json.dumps(it.body))

    def eventually(self, path: str, holds: Callable[[Response], bool], review: Json = None) -> None:
        """Gets `path`, or posts `review` to it, until a background change shows. If none does, the next case fails."""
        method = "GET" if review is None else "POST"
        deadline = time.monotonic() + 15
        while not holds(self.client.send(method, path, review)) and time.monotonic() < deadline:
            time.sleep(0.05)

    def note(self, case: str, result: Json) -> None:
        name = f"{self.section}: {case}"
        if name in self.cases:
            raise ValueError(f"two cases are called {name!r}")
        self.cases[name] = result

    def send(
        self,
        case: str,
        method: str,
        path: str,
        body: Json = None,
        headers: dict[str, str] | None = None,
        view: Callable[[Json], Json] = lambda it: it,
    ) -> Json:
        """Compares the answer, of which `view` selects a part if it is a success. Returns the whole body."""
        try:
            response = self.client.send(method, path, body, headers)
        except (OSError, http.client.HTTPException) as error:
            response = Response(0, type(error).__name__, [])
        # swarmr also warns about each field that it stores without acting on it.
        warnings = [it for it in response.warnings if "unknown field" in it or "duplicate field" in it]
        shown = view(response.body) if 200 <= response.status < 300 else response.body
        self.note(case, {"status": response.status, "body": normalise(shown), "warnings": sorted(warnings)})
        return response.body

    def create(self, case: str, body: Json, query: str = "") -> Json:
        return self.send(case, "POST", self.collection(body) + query, body)

    def patch(self, case: str, path: str, kind: str, body: Json) -> Json:
        return self.send(case, "PATCH", path, body, {"Content-Type": CONTENT_TYPES[kind]})

    def kubectl(self, case: str, *arguments: str, stdin: str = "") -> None:
        done = self.client.kubectl(f"--namespace={self.namespace}", *arguments, stdin=stdin)
        try:
            output = normalise(json.loads(done.stdout))
        except ValueError:
            output = text(done.stdout)
        errors = [text(it) for it in done.stderr.splitlines() if not it.startswith("Warning:")]
        self.note(case, {"status": done.returncode, "body": output, "errors": errors})
