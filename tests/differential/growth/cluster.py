"""A manager that runs no tasks, and its workers, with fake engines on loopback."""

import json
import random
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection
from pathlib import Path
from queue import Empty, LifoQueue
from urllib.parse import urlsplit

from kubernetes import servers
from kubernetes.client import Client, Json
from kubernetes.servers import Daemon
from swarm_api.client import UnixConnection

V1 = "/swarmr/v1"
WORKERS = 2
# On a busy host, fake engines take many minutes to start 1,000 pods.
WAIT_SECONDS = 1200
# Below the ephemeral range, in which another cluster's connection could take a port before its daemon does.
PORTS = iter(random.sample(range(15000, 30000), 15000))
# Set by a signal, to end all threads.
INTERRUPTED = threading.Event()


def check_interrupted() -> None:
    if INTERRUPTED.is_set():
        raise KeyboardInterrupt


def sleep(seconds: float) -> None:
    INTERRUPTED.wait(seconds)
    check_interrupted()


def free_port() -> int:
    for port in PORTS:
        with suppress(OSError), socket.create_server(("127.0.0.1", port)), socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.bind(("127.0.0.1", port))
            return port
    raise RuntimeError("no port is free")


def cpu_milliseconds(daemon: Daemon) -> float:
    """Reads the clock that `clock_getcpuclockid` would return."""
    return time.clock_gettime(~daemon.process.pid << 3 | 2) * 1e3


def memory_megabytes(daemon: Daemon) -> float:
    """Returns the resident memory without the program's file, whose share depends on the page cache."""
    status = Path(f"/proc/{daemon.process.pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) * 1024 / 1e6


def wait_for(obstacle: Callable[[], str | None], pause: float = 0.2) -> None:
    """Polls until there is no obstacle."""
    deadline = time.monotonic() + WAIT_SECONDS
    while reason := obstacle():
        if time.monotonic() > deadline:
            raise RuntimeError(f"after {WAIT_SECONDS} s, {reason}")
        sleep(pause)
        pause = min(pause * 1.3, 3)


class Endpoint:
    """Persistent connections to one server, for any number of threads."""

    def __init__(self, connect: Callable[[], HTTPConnection], headers: dict[str, str]) -> None:
        self.connect = connect
        self.headers = headers | {"Content-Type": "application/json"}
        self.idle: LifoQueue[tuple[HTTPConnection, float]] = LifoQueue()

    def send(self, method: str, path: str, body: Json, headers: dict[str, str]) -> bytes:
        try:
            connection, used_at = self.idle.get_nowait()
            if time.monotonic() - used_at > 4:
                # The server may have closed it. It opens again on use.
                connection.close()
        except Empty:
            connection = self.connect()
        connection.request(method, path, None if body is None else json.dumps(body).encode(), self.headers | headers)
        response = connection.getresponse()
        content = response.read()
        self.idle.put((connection, time.monotonic()))
        if response.status >= 300:
            raise RuntimeError(f"{method} {path}: status {response.status}: {content[:500].decode(errors='replace')}")
        return content


class Cluster:
    def __init__(self, program: Path, stack: ExitStack) -> None:
        self.stack = stack
        self.directory = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="bench-growth-")))
        self.manager = stack.enter_context(servers.daemon(program, self.directory / "manager"))
        self.address = f"127.0.0.1:{free_port()}"
        self.manager.run(
            "init", f"--advertise-addr={self.address}", f"--listen-addr={self.address}", "--availability=drain"
        )
        self.manager.run("kubeconfig", f"--port={free_port()}")
        self.native = Endpoint(lambda: UnixConnection(str(self.manager.directory / "socket")), {})
        client = Client(self.manager.directory / "kubeconfig")
        servers.wait_until(lambda: servers.serves(client), [self.manager.process], self.manager.directory)
        self.kubernetes = Endpoint(client.connect, client.headers)
        link = urlsplit(next(word for word in self.manager.run("ui").split() if "code=" in word))
        self.ui = Endpoint(lambda: HTTPConnection(link.netloc, timeout=60), {})
        self.ui.headers["Cookie"] = self.sign_in(link.query)
        self.workers: list[Daemon] = []

    def add_worker(self, name: str) -> None:
        worker = self.stack.enter_context(servers.daemon(self.manager.program, self.directory / name))
        address = f"127.0.0.1:{free_port()}"
        token = self.get("/swarm")["JoinTokens"]["Worker"]
        worker.run("join", f"--token={token}", f"--advertise-addr={address}", f"--listen-addr={address}", self.address)
        self.workers.append(worker)

    def sign_in(self, form: str) -> str:
        """Returns the cookie of a new session of the web UI."""
        with closing(self.ui.connect()) as connection:
            connection.request("POST", "/page/login", form, {"Content-Type": "application/x-www-form-urlencoded"})
            response = connection.getresponse()
            if response.status >= 400:
                raise RuntimeError(f"cannot sign in: status {response.status}")
            return response.headers["Set-Cookie"].split(";")[0]

    def send(self, method: str, path: str, body: Json = None, headers: dict[str, str] | None = None) -> bytes:
        """Sends a request to the server that has `path`. Raises an error unless it succeeds."""
        check_interrupted()
        endpoints = {"api": self.kubernetes, "apis": self.kubernetes, "page": self.ui}
        return endpoints.get(path.split("/")[1], self.native).send(method, path, body, headers or {})

    def get(self, path: str) -> Json:
        return json.loads(self.send("GET", path))

    def post(self, path: str, body: Json = None) -> Json:
        return json.loads(self.send("POST", path, body) or "null")

    def items(self, path: str) -> list[Json]:
        """Returns the objects of a list in either API."""
        body = self.get(path)
        return list(body if isinstance(body, list) else body.get("items", body.get("Volumes")))


@contextmanager
def running(program: Path, workers: int = WORKERS) -> Iterator[Cluster]:
    check_interrupted()
    with ExitStack() as stack:
        cluster = Cluster(program, stack)
        for number in range(workers):
            cluster.add_worker(f"worker{number}")
        yield cluster
