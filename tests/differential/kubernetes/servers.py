"""Starts and stops the two control planes on loopback. etcd and Kubernetes' programs must be in PATH."""

import http.client
import json
import os
import secrets
import socket
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from . import node
from .client import Client

START_SECONDS = 180
POLL_SECONDS = 0.01
CONTROLLERS = """cronjob daemonset deployment disruption endpoints endpointslice endpointslice-mirroring
    garbage-collector job namespace persistentvolume-binder persistentvolume-protection
    persistentvolumeclaim-protection replicaset resourcequota
    root-ca-certificate-publisher serviceaccount statefulset"""

Process = subprocess.Popen[bytes]


@dataclass(frozen=True)
class Server:
    client: Client
    # All processes of the control plane that were started directly.
    pids: list[int]
    # From the start of the first process until the API served the namespace `default`.
    start_seconds: float


def free_ports(count: int) -> list[int]:
    with ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [it.getsockname()[1] for it in listeners]


@contextmanager
def running(command: list[str], directory: Path, environment: dict[str, str] | None = None) -> Iterator[Process]:
    with (directory / f"{Path(command[0]).name}.log").open("wb") as log:
        process = subprocess.Popen(command, cwd=directory, env=environment, stdout=log, stderr=log)
    try:
        yield process
    finally:
        process.terminate()
        with suppress(subprocess.TimeoutExpired):
            process.wait(5)
        process.kill()
        process.wait()


def wait_until(is_ready: Callable[[], bool], processes: list[Process], directory: Path) -> None:
    deadline = time.monotonic() + START_SECONDS
    while time.monotonic() < deadline and all(it.poll() is None for it in processes):
        with suppress(OSError, http.client.HTTPException):
            if is_ready():
                return
        time.sleep(POLL_SECONDS)
    logs = "".join(f"\n{it.name}:\n{it.read_text(errors='replace')[-2000:]}" for it in directory.glob("*.log"))
    raise RuntimeError(f"the server did not start{logs}")


def serves(client: Client) -> bool:
    return all(client.send("GET", path).status == 200 for path in ("/readyz", "/api/v1/namespaces/default"))


@contextmanager
def reference(directory: Path, *, admits_accounts: bool = False) -> Iterator[Server]:
    """Runs etcd and kube-apiserver, without controllers and nodes. `directory` is created."""
    directory.mkdir(mode=0o700, parents=True)
    port, etcd_port, peer_port = free_ports(3)
    token = secrets.token_hex(16)
    (directory / "tokens.csv").write_text(f"{token},admin,admin,system:masters\n")
    generate = ["openssl", "ecparam", "-name", "prime256v1", "-genkey", "-noout", "-out", "accounts.key"]
    subprocess.run(generate, cwd=directory, check=True)
    cluster = {"server": f"https://127.0.0.1:{port}", "insecure-skip-tls-verify": True}
    config = {
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": "reference",
        "clusters": [{"name": "reference", "cluster": cluster}],
        "users": [{"name": "admin", "user": {"token": token}}],
        "contexts": [{"name": "reference", "context": {"cluster": "reference", "user": "admin"}}],
    }
    (directory / "kubeconfig").write_text(json.dumps(config))
    client = Client(directory / "kubeconfig")
    store, peer = f"http://127.0.0.1:{etcd_port}", f"http://127.0.0.1:{peer_port}"
    etcd = f"""etcd --data-dir etcd --listen-client-urls {store} --advertise-client-urls {store}
        --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} --initial-cluster default={peer}"""
    api = f"""kube-apiserver --etcd-servers {store} --bind-address 127.0.0.1 --advertise-address 127.0.0.1
        --secure-port {port} --cert-dir certs --token-auth-file tokens.csv --authorization-mode RBAC
        --service-account-key-file accounts.key --service-account-signing-key-file accounts.key
        --service-account-issuer https://kubernetes.default.svc.cluster.local --endpoint-reconciler-type none
        --service-cluster-ip-range 10.96.0.0/16 --allow-privileged"""
    if not admits_accounts:
        # Without controllers no namespace has a service account, which this plugin would require.
        api += " --disable-admission-plugins ServiceAccount"
    start = time.monotonic()
    with running(etcd.split(), directory) as first, running(api.split(), directory) as second:
        wait_until(lambda: serves(client), [first, second], directory)
        yield Server(client, [first.pid, second.pid], time.monotonic() - start)


@contextmanager
def reference_cluster(directory: Path) -> Iterator[Server]:
    """Runs the reference with its controllers, its scheduler and one simulated node. `directory` is created."""
    # Neither opens a port.
    options = "--kubeconfig kubeconfig --secure-port 0 --leader-elect=false --kube-api-qps 200 --kube-api-burst 400"
    manager = f"""kube-controller-manager {options} --flex-volume-plugin-dir plugins
        --controllers {",".join(f"{it}-controller" for it in CONTROLLERS.split())}"""
    with (
        reference(directory, admits_accounts=True) as server,
        running(manager.split(), directory) as first,
        running(f"kube-scheduler {options}".split(), directory) as second,
        node.running(server.client.clone()),
    ):
        account = "/api/v1/namespaces/default/serviceaccounts/default"
        wait_until(lambda: server.client.send("GET", account).status == 200, [first, second], directory)
        yield replace(server, pids=[*server.pids, first.pid, second.pid])


@dataclass(frozen=True)
class Daemon:
    program: Path
    directory: Path
    environment: dict[str, str]
    process: Process

    def run(self, *arguments: str) -> str:
        command = [str(self.program), *arguments]
        done = subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=60)
        if done.returncode != 0:
            raise RuntimeError(f"swarmr {arguments[0]} failed: {done.stderr}")
        return done.stdout


@contextmanager
def daemon(program: Path, directory: Path) -> Iterator[Daemon]:
    """Runs swarmr with the fake engine, outside any cluster. `directory` is created."""
    directory.mkdir(mode=0o700, parents=True)
    environment = {key: value for key, value in os.environ.items() if not key.startswith(("SWARMR_", "DOCKER_"))}
    environment |= {
        "HOME": str(directory),
        "KUBECONFIG": str(directory / "kubeconfig"),
        "SWARMR_ENGINE": "fake",
        "SWARMR_STATE_DIR": str(directory / "state"),
        "SWARMR_SOCKET": str(directory / "socket"),
    }
    with running([str(program.resolve()), "daemon"], directory, environment) as process:
        wait_until((directory / "socket").exists, [process], directory)
        yield Daemon(program.resolve(), directory, environment, process)


@contextmanager
def swarmr(program: Path, directory: Path) -> Iterator[Server]:
    """Runs one manager with the fake engine, and turns its Kubernetes API on. `directory` is created."""
    port, node_port = free_ports(2)
    start = time.monotonic()
    with daemon(program, directory) as manager:
        manager.run("init", f"--advertise-addr=127.0.0.1:{node_port}", f"--listen-addr=127.0.0.1:{node_port}")
        manager.run("kubeconfig", f"--port={port}")
        # Reading the kubeconfig runs kubectl, which is not part of the server's start.
        paused = time.monotonic()
        client = Client(directory / "kubeconfig")
        start += time.monotonic() - paused
        wait_until(lambda: serves(client), [manager.process], directory)
        yield Server(client, [manager.process.pid], time.monotonic() - start)
