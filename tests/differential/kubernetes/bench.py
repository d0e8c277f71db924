"""Measures swarmr's Kubernetes API beside Kubernetes' own control plane, one after the other."""

import argparse
import asyncio
import json
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from dataclasses import replace
from pathlib import Path

from . import servers
from .client import Client, Json
from .servers import Server

CLIENTS = 64
PODS = 5000
LISTS = 5
CONFIG_MAPS = "/api/v1/namespaces/default/configmaps"
POD_LIST = "/api/v1/namespaces/default/pods"
# The unit of each row, and the goal for swarmr's median divided by the reference's.
ROWS = {
    "kube_idle_rss": ("MB", "at most", 0.15),
    "kube_start": ("s", "at most", 0.1),
    "kube_writes_64": ("1/s", "at least", 3.0),
    "kube_list_5k": ("s", "at most", 0.5),
}
LABELS = {"app": "shop", "tier": "web"}
# No node matches, so the pods are pending on both sides.
POD_SPEC = {
    "nodeSelector": {"pool": "none"},
    "containers": [
        {
            "name": "web",
            "image": "web:1",
            "ports": [{"name": "http", "containerPort": 80}],
            "env": [{"name": "MODE", "value": "production"}],
            "resources": {"requests": {"cpu": "10m", "memory": "16Mi"}},
            "readinessProbe": {"httpGet": {"path": "/ready", "port": "http"}},
        }
    ],
}


@contextmanager
def control_plane(directory: Path) -> Iterator[Server]:
    """Runs the reference with its controllers and its scheduler, neither of which listens on a port."""
    with servers.reference(directory) as server, ExitStack() as stack:
        flags = [f"--kubeconfig={server.client.kubeconfig}", "--secure-port=0", "--leader-elect=false"]
        # The default rate of 20 requests per second would take minutes to create the pods.
        faster = ["--kube-api-qps=2000", "--kube-api-burst=2000"]
        programs = ("kube-controller-manager", "kube-scheduler")
        others = [stack.enter_context(servers.running([it, *flags, *faster], directory)) for it in programs]
        account = "/api/v1/namespaces/default/serviceaccounts/default"
        servers.wait_until(lambda: server.client.send("GET", account).status == 200, others, directory)
        yield replace(server, pids=server.pids + [it.pid for it in others])


def resident_megabytes(pid: int) -> float:
    """Returns the resident memory of a process and its descendants."""
    process = Path("/proc", str(pid))
    own = next(line for line in (process / "status").read_text().splitlines() if line.startswith("VmRSS:"))
    children = [int(it) for file in process.glob("task/*/children") for it in file.read_text().split()]
    return int(own.split()[1]) * 1024 / 1e6 + sum(map(resident_megabytes, children))


async def write_rate(client: Client, seconds: float) -> float:
    """Creates ConfigMaps on separate connections, and returns how many per second were acknowledged."""
    host, port = client.address.rsplit(":", 1)
    headers = client.headers | {"Host": client.address, "Content-Type": "application/json"}
    head = f"POST {CONFIG_MAPS} HTTP/1.1\r\n" + "".join(f"{key}: {value}\r\n" for key, value in headers.items())
    template = json.dumps(
        {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "%s"}, "data": {"a": "x" * 256}}
    )
    connections = [await asyncio.open_connection(host, int(port), ssl=client.tls) for _ in range(CLIENTS)]
    start = time.monotonic()

    async def write(number: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> int:
        count = 0
        while time.monotonic() - start < seconds:
            body = template % f"bench-{number}-{count}"
            writer.write(f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode())
            response = (await reader.readuntil(b"\r\n\r\n")).lower()
            if not response.startswith(b"http/1.1 201"):
                raise RuntimeError(f"a write failed: {response!r}")
            await reader.readexactly(int(response.split(b"content-length:")[1].split(b"\r")[0]))
            count += 1
        writer.close()
        return count

    writers = asyncio.gather(*(write(number, *it) for number, it in enumerate(connections)))
    counts = await asyncio.wait_for(writers, seconds + 60)
    return sum(counts) / (time.monotonic() - start)


def list_seconds(client: Client, directory: Path) -> float:
    """Returns the median time to receive all pods of one Deployment as JSON."""
    template = {"metadata": {"labels": LABELS}, "spec": POD_SPEC}
    spec = {"replicas": PODS, "selector": {"matchLabels": LABELS}, "template": template}
    path = "/apis/apps/v1/namespaces/default/deployments"
    created = client.send("POST", path, {"metadata": {"name": "shop"}, "spec": spec})
    if created.status != 201:
        raise RuntimeError(f"cannot create the Deployment: {created.body}")

    def is_settled() -> bool:
        time.sleep(2)
        pods = client.send("GET", POD_LIST).body["items"]
        return len(pods) == PODS and all(pod["status"].get("conditions") for pod in pods)

    servers.wait_until(is_settled, [], directory)
    # The reference goes on writing events for a while.
    time.sleep(10)
    times = []
    for _ in range(LISTS):
        start = time.perf_counter()
        client.connection.request("GET", POD_LIST, headers=client.headers)
        body = client.connection.getresponse().read()
        times.append(time.perf_counter() - start)
        if len(json.loads(body)["items"]) != PODS:
            raise RuntimeError("the list is incomplete")
    return statistics.median(times)


def measure(start: Callable[[Path], AbstractContextManager[Server]], idle: float, write: float) -> dict[str, float]:
    with tempfile.TemporaryDirectory(prefix="bench-kubernetes-") as name, start(Path(name, "server")) as server:
        time.sleep(idle)
        return {
            "kube_start": server.start_seconds,
            "kube_idle_rss": sum(map(resident_megabytes, server.pids)),
            "kube_writes_64": asyncio.run(write_rate(server.client, write)),
            "kube_list_5k": list_seconds(server.client, Path(name, "server")),
        }


def summarise(row: str, ours: list[float], theirs: list[float]) -> Json:
    unit, bound, goal = ROWS[row]
    ratio = statistics.median(ours) / statistics.median(theirs)
    is_met = ratio <= goal if bound == "at most" else ratio >= goal
    return {"unit": unit, "swarmr": ours, "reference": theirs, "ratio": ratio, "goal": f"{bound} {goal}", "met": is_met}


def main() -> None:
    parser = argparse.ArgumentParser(prog="bench-kubernetes", description=__doc__)
    parser.add_argument("--swarmr", type=Path, required=True)
    parser.add_argument("--json", action="store_true")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--idle-seconds", type=float, default=20)
    parser.add_argument("--write-seconds", type=float, default=5)
    options = parser.parse_args()
    ours, theirs = [], []
    for _ in range(options.rounds):
        lengths = (options.idle_seconds, options.write_seconds)
        ours.append(measure(lambda directory: servers.swarmr(options.swarmr, directory), *lengths))
        theirs.append(measure(control_plane, *lengths))
    rows = {row: summarise(row, [it[row] for it in ours], [it[row] for it in theirs]) for row in ROWS}
    if options.json:
        print(json.dumps({"rounds": options.rounds, "rows": rows}, indent=2))
        return
    print(f"{'row':16}{'swarmr':>10}{'reference':>11}{'':5}{'ratio':>7}  goal")
    for name, row in rows.items():
        medians = "".join(f"{statistics.median(row[side]):10.4g} " for side in ("swarmr", "reference"))
        print(
            f"{name:16}{medians}{row['unit']:4}{row['ratio']:7.3f}  {row['goal']}: {'met' if row['met'] else 'missed'}"
        )


if __name__ == "__main__":
    main()
