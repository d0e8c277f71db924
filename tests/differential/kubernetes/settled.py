"""Waits until the controllers of a cluster have settled, and keeps what they wrote."""

import json
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor

from .cases.objects import make
from .client import Client, Json
from .normalise import normalise
from .session import CONTENT_TYPES, Session

POLL_SECONDS = 0.5
# The objects must stay the same for this long. The Job controller batches its work for a second.
QUIET_SECONDS = 2
# A CronJob may have to wait for a minute.
SETTLE_SECONDS = 90
CONCURRENT_SCENARIOS = 12
REVISION = "deployment.kubernetes.io/revision"
# A pod that a quota has refused is named only in a message.
REFUSED_POD = re.compile(r'-\w+(?=\\" is forbidden)')
TOKEN_VOLUME = re.compile(r"kube-api-access(-\w{5})?")
# The kubelet writes the rest, and the reference has only a stand-in for it.
POD_STATUS = ("phase", "qosClass", "observedGeneration")


def includes(actual: Json, expected: Json) -> bool:
    """Returns whether `actual` has all that `expected` has. None stands for a missing field."""
    if isinstance(actual, dict) and isinstance(expected, dict):
        return all(includes(actual.get(key), it) for key, it in expected.items())
    if isinstance(actual, list) and isinstance(expected, list):
        return all(any(includes(one, it) for one in actual) for it in expected)
    return bool(actual == expected)


def essentials(kind: str, item: Json) -> Json:
    """Returns an object without what other sections compare, and with its conditions by type."""
    metadata = {key: it for key, it in item["metadata"].items() if key != "managedFields"}
    result: Json = {key: it for key, it in item.items() if key not in ("apiVersion", "kind")} | {"metadata": metadata}
    status = item.get("status", {})
    conditions = {it["type"]: it for it in status.get("conditions") or []}
    if kind == "Pod":
        status = {key: status[key] for key in POD_STATUS if key in status}
        conditions = {key: it for key, it in conditions.items() if key == "PodScheduled"}
    # Their order follows the addresses, or is random.
    for addresses in [result.get("endpoints"), *(it.get("addresses") for it in result.get("subsets", []))]:
        (addresses or []).sort(key=lambda it: (it.get("targetRef", {}).get("name", ""), it.get("addresses")))
    if "status" in item:
        result["status"] = status | ({"conditions": conditions} if conditions else {})
    return {key: normalise(it, key) for key, it in result.items()}


def is_changing(pod: Json) -> bool:
    """Returns whether a pod waits for the scheduler or its node, which on a busy machine can take a while."""
    is_unschedulable = includes(pod["status"], {"conditions": [{"type": "PodScheduled", "status": "False"}]})
    return "deletionTimestamp" in pod["metadata"] or (pod["status"]["phase"] == "Pending" and not is_unschedulable)


def revision(item: Json) -> int:
    return int(item.get("revision") or item["metadata"].get("annotations", {}).get(REVISION, 0))


def by_name(items: Iterable[Json]) -> dict[str, Json]:
    """Numbers the objects that have the same name, in the order of their phases."""
    found: dict[str, Json] = {}
    seen: Counter[str] = Counter()
    for item in sorted(items, key=lambda it: it.get("status", {}).get("phase", "")):
        name = item["metadata"]["name"]
        seen[name] += 1
        found[name if seen[name] == 1 else f"{name}#{seen[name]}"] = item
    return found


class Scenario:
    """A series of writes in a namespace of its own."""

    def __init__(self, client: Client, name: str) -> None:
        self.session = Session(client)
        self.session.enter(f"status-{name}")
        self.session.section = f"status: {name}"
        # The reference's controllers add these later, and a new quota can miss what appears at the same time.
        for default in make("ServiceAccount", "default"), make("ConfigMap", "kube-root-ca.crt"):
            self.session.eventually(self.session.path(default), lambda it: it.status == 200)
        # What stands for each name that a server chose.
        self.aliases = {client.send("GET", "/api/v1/nodes").body["items"][0]["metadata"]["name"]: "NODE"}
        self.hashes: list[str] = []

    def create(self, *bodies: Json) -> None:
        for body in bodies:
            self.session.prepare(body)

    def change(self, body: Json, **spec: Json) -> None:
        self.write("PATCH", body, {"spec": spec}, {"Content-Type": CONTENT_TYPES["merge"]})

    def delete(self, body: Json) -> None:
        self.write("DELETE", body, None, {})

    def write(self, method: str, body: Json, content: Json, headers: dict[str, str]) -> None:
        response = self.session.client.send(method, self.session.path(body), content, headers)
        if response.status != 200:
            raise RuntimeError(f"cannot {method} {self.session.path(body)}: {response.body}")

    def wait(self, body: Json, **status: Json) -> None:
        """Waits until an object's status includes `status`. If it never does, the next comparison shows why."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while time.monotonic() < deadline:
            item = self.session.client.send("GET", self.session.path(body)).body
            generation, actual = item["metadata"].get("generation"), normalise(item["status"])
            if includes(actual, status) and actual.get("observedGeneration", generation) == generation:
                return
            time.sleep(POLL_SECONDS)
        self.session.note(f"timeout {len(self.session.cases)}", {"status": f"never {json.dumps(status)}"})

    def compare(self, case: str, *subjects: Json) -> None:
        """Compares, once they no longer change, single objects and all objects of the kinds that are named."""
        deadline = time.monotonic() + SETTLE_SECONDS
        last, since = self.read(subjects), time.monotonic()
        while time.monotonic() < min(since + QUIET_SECONDS, deadline):
            time.sleep(POLL_SECONDS)
            pods = self.session.client.send("GET", self.session.collection(make("Pod", ""))).body["items"]
            latest = self.read(subjects)
            if latest != last or any(map(is_changing, pods)):
                last, since = latest, time.monotonic()
        for kind, items in last.items():
            for item in sorted(items, key=revision):
                self.learn_names(kind, item["metadata"])
        for kind, items in last.items():
            self.session.note(f"{case}: {kind}", {"status": 200, "body": by_name(map(self.anonymous, items))})

    def read(self, subjects: tuple[Json, ...]) -> dict[str, list[Json]]:
        found: dict[str, list[Json]] = {}
        for subject in subjects:
            body = make(subject, "") if isinstance(subject, str) else subject
            answer = self.session.client.send("GET", self.session.path(body).rstrip("/")).body
            items = answer.get("items", [answer])
            found.setdefault(body["kind"], []).extend(essentials(body["kind"], it) for it in items)
        return found

    def learn_names(self, kind: str, metadata: Json) -> None:
        name = metadata["name"]
        if kind in ("ReplicaSet", "ControllerRevision") and (suffix := name.rpartition("-")[2]) not in self.hashes:
            self.hashes.append(suffix)
            self.aliases[suffix] = f"HASH{len(self.hashes)}"
        is_run = kind == "Job" and "ownerReferences" in metadata
        has_ordinal = "apps.kubernetes.io/pod-index" in metadata.get("labels", {})
        if is_run or (kind in ("Pod", "EndpointSlice") and "ownerReferences" in metadata and not has_ordinal):
            self.aliases[name] = f"{name.rpartition('-')[0]}-{'RUN' if is_run else 'SUFFIX'}"

    def anonymous(self, item: Json) -> Json:
        """Replaces the names that the server chose."""
        text = REFUSED_POD.sub("-SUFFIX", TOKEN_VOLUME.sub("TOKEN", json.dumps(item)))
        # A longer name can contain a shorter one.
        for name in sorted(self.aliases, key=len, reverse=True):
            text = re.sub(rf"\b{re.escape(name)}\b", self.aliases[name], text)
        return json.loads(text)


def run(client: Client, scenarios: list[Callable[[Scenario], None]]) -> dict[str, Json]:
    def play(steps: Callable[[Scenario], None]) -> dict[str, Json]:
        scenario = Scenario(client.clone(), steps.__name__.replace("_", "-"))
        steps(scenario)
        return scenario.session.cases

    with ThreadPoolExecutor(CONCURRENT_SCENARIOS) as pool:
        return {name: it for cases in pool.map(play, scenarios) for name, it in cases.items()}
