"""Clients for one daemon: plain HTTP, and the `docker` command."""

import http.client
import json
import os
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, TypeVar

Json = Any
T = TypeVar("T")

DEADLINE = 60.0
STALE = "update out of sequence"


def until(what: str, probe: Callable[[], T | None]) -> T:
    """Polls until `probe` returns a true value."""
    end = time.monotonic() + DEADLINE
    pause = 0.02
    while not (found := probe()):
        if time.monotonic() > end:
            raise TimeoutError(f"not within {DEADLINE:.0f} s: {what}")
        time.sleep(pause)
        pause = min(pause * 1.5, 0.3)
    return found


@dataclass(frozen=True)
class Response:
    status: int
    body: Json

    @property
    def ok(self) -> bool:
        return self.status < 300

    @property
    def message(self) -> str:
        if self.ok:
            return ""
        return str(self.body.get("message", "") if isinstance(self.body, dict) else self.body)

    def require(self) -> Json:
        """Returns the body of a request that a case depends on."""
        if not self.ok:
            raise RuntimeError(f"status {self.status}: {self.message}")
        return self.body


class UnixConnection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost")
        self.path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(DEADLINE)
        self.sock.connect(self.path)


class Client:
    """A daemon, addressed in one API version."""

    def __init__(self, host: str, version: str) -> None:
        self.host = host
        self.version = version
        self.sent: list[str] = []

    def send(self, method: str, path: str, body: Json = None) -> Response:
        """Sends `body` as JSON, or as it is if it is bytes."""
        self.sent.append(path)
        data = body if body is None or isinstance(body, bytes) else json.dumps(body).encode()
        prefix = f"/v{self.version}" if self.version else ""
        connection = UnixConnection(self.host.removeprefix("unix://"))
        try:
            connection.request(method, prefix + path, data, {"Content-Type": "application/json"})
            response = connection.getresponse()
            text = response.read().decode(errors="replace")
        except http.client.RemoteDisconnected:
            # Docker closes the connection when a handler panics.
            return Response(500, {"message": "connection closed"})
        finally:
            connection.close()
        is_json = "json" in response.getheader("Content-Type", "")
        return Response(response.status, json.loads(text) if is_json and text.strip() else text or None)

    def get(self, path: str) -> Json:
        return self.send("GET", path).require()

    def post(self, path: str, body: Json = None) -> Json:
        return self.send("POST", path, body).require()

    def delete(self, path: str) -> None:
        self.send("DELETE", path).require()

    def update(self, path: str, spec: Json, query: str = "") -> Response:
        """Updates an object at its current version, which Swarm's background work may raise at any time."""

        def attempt() -> Response | None:
            version = self.get(path)["Version"]["Index"]
            response = self.send("POST", f"{path}/update?version={version}{query}", spec)
            return None if STALE in response.message else response

        return until(f"update {path}", attempt)

    def docker(self, words: Sequence[str], stdin: str = "") -> subprocess.CompletedProcess[str]:
        environment = {**os.environ, "DOCKER_HOST": self.host, "DOCKER_API_VERSION": self.version}

        def attempt() -> subprocess.CompletedProcess[str] | None:
            done = subprocess.run(
                ["docker", *words], input=stdin, env=environment, capture_output=True, text=True, timeout=DEADLINE
            )
            return None if STALE in done.stderr else done

        return until(f"docker {' '.join(words)}", attempt)
