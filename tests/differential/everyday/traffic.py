"""Sends requests to a project during an operation, and derives what its visitors have seen."""

import json
import re
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from socket import SHUT_RDWR
from threading import Event, Thread
from typing import NamedTuple
from urllib.parse import quote

from swarm_api.client import UnixConnection

from .host import ADDRESS, ENGINE, wait
from .project import Project

# Seconds between two requests. The web services take turns.
INTERVAL = 0.02
TIMEOUT = 5

# Returns the version that a web service answers with, or None if the request is lost.
Fetch = Callable[[str], str | None]


def get(address: str, host: str, connect_timeout: float = TIMEOUT) -> str | None:
    with suppress(OSError, HTTPException), closing(HTTPConnection(address, timeout=connect_timeout)) as connection:
        connection.connect()
        connection.sock.settimeout(TIMEOUT)
        connection.request("GET", "/", headers={"Host": host})
        if found := re.match(r"version=(\S+)", connection.getresponse().read().decode()):
            return found[1]
    return None


def through_routes(project: Project) -> Fetch:
    return lambda web: get(ADDRESS, project.host(web))


@contextmanager
def through_ideal_proxy(project: Project) -> Iterator[Fetch]:
    """Compose has no routes. This follows the engine's events, and loses a request only if no container answers."""
    backends: dict[str, dict[str, str]] = {web: {} for web in project.names("web")}
    filters = {"label": [f"com.docker.compose.project={project.name}"], "event": ["start", "die"]}
    connection = UnixConnection(ENGINE.host.removeprefix("unix://"))
    connection.request("GET", f"/events?filters={quote(json.dumps(filters))}")
    events = connection.getresponse()
    connection.sock.settimeout(None)

    def follow() -> None:
        with suppress(HTTPException):
            for event in map(json.loads, events):
                container = event["Actor"]["ID"]
                addresses = backends.get(event["Actor"]["Attributes"]["com.docker.compose.service"])
                if addresses is None:
                    continue
                addresses.pop(container, None)
                if event["Action"] == "start" and (found := ENGINE.send("GET", f"/containers/{container}/json")).ok:
                    (network,) = found.body["NetworkSettings"]["Networks"].values()
                    if network["IPAddress"]:
                        addresses[container] = network["IPAddress"]

    turns = dict.fromkeys(backends, 0)

    def fetch(web: str) -> str | None:
        addresses = list(backends[web].values())
        turns[web] += 1
        first = turns[web] % max(len(addresses), 1)
        # A container that has just stopped does not refuse connections.
        versions = (get(it, web, connect_timeout=INTERVAL) for it in addresses[first:] + addresses[:first])
        return next(filter(None, versions), None)

    follower = Thread(target=follow)
    follower.start()
    try:
        yield fetch
    finally:
        connection.sock.shutdown(SHUT_RDWR)
        follower.join()
        connection.close()


class Answer(NamedTuple):
    at: float
    version: str | None


class Traffic:
    def __init__(self, project: Project, fetch: Fetch) -> None:
        self.project = project
        self.fetch = fetch
        self.answers: dict[str, list[Answer]] = {web: [] for web in project.names("web")}
        self.done = Event()
        self.sender = Thread(target=self.send)

    def __enter__(self) -> "Traffic":
        self.sender.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.done.set()
        self.sender.join()

    def send(self) -> None:
        while True:
            for web, answers in self.answers.items():
                version = self.fetch(web)
                answers.append(Answer(time.monotonic(), version))
                if self.done.wait(INTERVAL):
                    return

    def settle(self) -> None:
        """Waits until as many new requests in a row as there are replicas have got the project's version."""
        since, count = time.monotonic(), self.project.replicas

        def is_settled(answers: list[Answer]) -> bool:
            last = [it for it in answers[-count:] if it.at > since and it.version == self.project.version]
            return len(last) == count

        wait("the project serves", lambda: all(map(is_settled, self.answers.values())))

    def first_served(self) -> float:
        """Returns when every web service had answered with the project's version."""
        return max(next(at for at, it in answers if it == self.project.version) for answers in self.answers.values())

    def only_served(self) -> float:
        """Returns since when every request has got the project's version."""

        def since(answers: list[Answer]) -> float:
            others = [number for number, it in enumerate(answers) if it.version != self.project.version]
            return answers[max(others, default=-1) + 1].at

        return max(map(since, self.answers.values()))

    def lost(self) -> int:
        return sum(it.version is None for answers in self.answers.values() for it in answers)
