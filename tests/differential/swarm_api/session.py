"""One side of the comparison: its hosts, and the observations made on them."""

import json
import os
import re
import shlex
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar
from urllib.parse import quote

from .client import Client, Json, Response, until

T = TypeVar("T")

# A closed loopback port. Every attempt to pull fails at once, and the local image is used.
REGISTRY = "127.0.0.1:1"
IMAGE = f"{REGISTRY}/tools:latest"
UNPLACEABLE = "node.labels.absent==yes"

# What differs between any two runs.
VOLATILE = [
    (re.compile(pattern), replacement)
    for pattern, replacement in [
        (r"SWMTKN-1-[\w-]+", "<token>"),
        (r"SWMKEY-1-[\w+/=-]+", "<key>"),
        (r"-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----\s*", "<certificate>"),
        (r"\b[0-9a-f]{64}\b", "<hash>"),
        (r"(?<![0-9a-z])[0-9a-z]{25}(?![0-9a-z])", "<id>"),
        (r"\d{4}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z| \+0000 (UTC|utc))", "<time>"),
        (r"([Ll]ess than a|About a|\d+) (second|minute)s?( ago)?", "<age>"),
        (r"\b10\.\d+\.\d+\.\d+(/\d+)?", "<allocated>"),
    ]
]


class Session:
    def __init__(self) -> None:
        version = Client("unix:///run/docker.sock", "").get("/version")["ApiVersion"]
        self.minor = int(version.split(".")[1])
        self.api = Client(os.environ["DOCKER_HOST"], version)
        self.peer = Client(os.environ["PEER_DOCKER_HOST"], version)
        self.engine = Client("unix:///run/docker.sock", version)
        self.address = os.environ["HOST_ADDRESS"]
        self.peer_address = os.environ["PEER_ADDRESS"]
        self.cases: dict[str, dict[str, Json]] = {}
        self.flags: dict[str, set[str]] = {}
        # Values of this run, by the placeholder that stands for them in requests and in recordings.
        self.values = {"<address>": self.address, "<peer-address>": self.peer_address}

    def start(self) -> None:
        """Creates the cluster, and the objects that cases refer to."""
        self.engine.post(f"/images/tools:latest/tag?repo={REGISTRY}/tools&tag=latest")
        init = {"ListenAddr": "0.0.0.0:2377", "AdvertiseAddr": self.address}
        self.values["<node>"] = self.api.post("/swarm/init", init)
        until("the node is ready", lambda: self.api.get("/nodes")[0]["Status"]["State"] == "ready")
        for name in ["one", "two"]:
            for kind in ["secret", "config"]:
                spec = {"Name": f"{kind}-{name}", "Data": "Y29udGVudAo=", "Labels": {"rank": name}}
                self.values[f"<{kind}-{name}>"] = self.api.post(f"/{kind}s/create", spec)["ID"]
            spec = {"Name": f"net-{name}", "Driver": "overlay", "Labels": {"rank": name}}
            self.values[f"<net-{name}>"] = self.api.post("/networks/create", spec)["Id"]

    def fill(self, value: Json) -> Json:
        """Replaces placeholders with this run's values."""
        text = json.dumps(value)
        for placeholder, actual in list(self.values.items()):
            text = text.replace(placeholder, actual)
        return json.loads(text)

    def scrub(self, value: Json) -> Json:
        """Replaces this run's values with placeholders."""
        if isinstance(value, dict):
            return {self.scrub(key): "<version>" if key == "Index" else self.scrub(it) for key, it in value.items()}
        if isinstance(value, list):
            return [self.scrub(it) for it in value]
        if not isinstance(value, str):
            return value
        for placeholder, actual in list(self.values.items()):
            if actual in value:
                value = re.sub(re.escape(actual) + r"(?!\d)", placeholder, value)
        for pattern, replacement in VOLATILE:
            value = pattern.sub(replacement, value)
        return value

    def note(self, case: str, **observed: Json) -> None:
        known = self.cases.setdefault(case, {})
        if repeated := known.keys() & observed.keys():
            raise ValueError(f"case {case!r} records {repeated} twice")
        known.update(self.scrub(observed))

    def answer(self, case: str, response: Response) -> bool:
        """Records a response, and returns whether it is a success."""
        if not response.ok:
            self.note(case, status=response.status, message=response.message)
            return False
        body, warnings = response.body, []
        if isinstance(body, dict):
            body = dict(body)
            warnings = [it for it in [*(body.pop("Warnings", None) or []), body.pop("Warning", "")] if it]
        self.note(case, status=response.status, body=body, warnings=warnings)
        return True

    def request(self, case: str, method: str, path: str, body: Json = None, client: Client | None = None) -> bool:
        body = body if isinstance(body, bytes) else self.fill(body)
        return self.answer(case, (client or self.api).send(method, self.fill(path), body))

    def docker(
        self,
        command: str,
        arguments: str = "",
        *,
        when: str = "",
        stdin: str = "",
        client: Client | None = None,
        output: Callable[[str], Json] | None = None,
    ) -> str | None:
        """Records a `docker` command. Returns the name of its case if it succeeded."""
        case = f"docker {command} {arguments}".strip() + (f" ({when})" if when else "")
        words = self.fill(shlex.split(arguments))
        self.flags.setdefault(command, set()).update(it.split("=")[0] for it in words if it.startswith("--"))
        done = (client or self.api).docker([*command.split(), *words], stdin)
        self.note(case, exit=done.returncode)
        if done.returncode != 0:
            self.note(case, message=done.stderr)
            return None
        self.note(case, output=(output or lines)(self.scrub(done.stdout)))
        return case

    def tasks(self, service: str) -> list[Json]:
        found: list[Json] = self.api.get("/tasks?" + filters({"service": [service]}))
        return found

    def await_running(self, service: str, count: int = 1) -> None:
        def running() -> bool:
            tasks = [it for it in self.tasks(service) if it["DesiredState"] == "running"]
            return [it["Status"]["State"] for it in tasks] == ["running"] * count

        until(f"{count} tasks of {service} run", running)


def lines(text: str) -> list[str]:
    """Splits a command's output, without the padding of columns and with short IDs replaced."""
    text = re.sub(r"(?<![\w-])[0-9a-z]{12}(?![\w-])", "<short-id>", text)
    return [" ".join(line.split()) for line in text.splitlines() if line.strip()]


def filters(value: Json) -> str:
    return "filters=" + quote(json.dumps(value))


def each(items: Iterable[T], work: Callable[[T], object]) -> None:
    """Works on independent cases in parallel, because most of their time is spent waiting."""
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(work, items))
