"""A stand-in for the reference's kubelet and volume provisioner.

It runs nothing. As in swarmr's fake engine, the name of a pod's image decides what becomes of the pod.
"""

import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from ipaddress import IPv4Address
from itertools import count

from .client import Client, Json

NAME = "simulated-node"
HOST_ADDRESS = "127.0.0.1"
POD_NETWORK = IPv4Address("10.244.0.0")
PROVISIONER = "swarmr.io/local"
POLL_SECONDS = 0.3
STRATEGIC = {"Content-Type": "application/strategic-merge-patch+json"}


def register(client: Client) -> None:
    capacity = {"cpu": "16", "memory": "64Gi", "pods": "250"}
    labels = {"kubernetes.io/hostname": NAME, "kubernetes.io/os": "linux"}
    status = {"capacity": capacity, "allocatable": capacity, "conditions": [{"type": "Ready", "status": "True"}]}
    client.send("POST", "/api/v1/nodes", {"metadata": {"name": NAME, "labels": labels}, "status": status})
    # Admission taints a new node as not ready.
    client.send("PATCH", f"/api/v1/nodes/{NAME}", {"spec": {"taints": None}}, STRATEGIC)
    default = {"name": "standard", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
    storage = {"metadata": default, "provisioner": PROVISIONER, "volumeBindingMode": "WaitForFirstConsumer"}
    client.send("POST", "/apis/storage.k8s.io/v1/storageclasses", storage)


def started(pod: Json, address: str) -> Json:
    """Returns the status that a pod has from its start on."""
    image = pod["spec"]["containers"][0]["image"]
    generation = pod["metadata"]["generation"]
    now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
    is_running = pod["spec"]["restartPolicy"] == "Always" or "forever" in image
    is_ready = is_running and "unready" not in image
    exit_code = int("broken" in image)
    exited = {"exitCode": exit_code, "finishedAt": now}
    state = {"running": {"startedAt": now}} if is_running else {"terminated": exited}
    return {
        "phase": "Running" if is_running else "Failed" if exit_code else "Succeeded",
        "observedGeneration": generation,
        "startTime": now,
        "hostIP": HOST_ADDRESS,
        "podIP": address,
        "conditions": [
            {"type": "Ready", "status": str(is_ready), "lastTransitionTime": now},
            {"type": "PodScheduled", "observedGeneration": generation},
        ],
        "containerStatuses": [
            {"name": it["name"], "image": it["image"], "ready": is_ready, "state": state}
            for it in pod["spec"]["containers"]
        ],
    }


def sync_pods(client: Client, addresses: Iterator[str]) -> None:
    for pod in client.send("GET", f"/api/v1/pods?fieldSelector=spec.nodeName={NAME}").body["items"]:
        metadata = pod["metadata"]
        path = f"/api/v1/namespaces/{metadata['namespace']}/pods/{metadata['name']}"
        # A StatefulSet's next pod has the same name, so each write names the UID.
        same = {"uid": metadata["uid"]}
        if "deletionTimestamp" in metadata:
            if pod["status"]["phase"] in ("Pending", "Running"):
                stopped = {"phase": "Failed", "conditions": [{"type": "Ready", "status": "False"}]}
                client.send("PATCH", f"{path}/status", {"metadata": same, "status": stopped}, STRATEGIC)
            client.send("DELETE", path, {"gracePeriodSeconds": 0, "preconditions": same})
        elif pod["status"]["phase"] == "Pending":
            status = started(pod, next(addresses))
            client.send("PATCH", f"{path}/status", {"metadata": same, "status": status}, STRATEGIC)


def provision(client: Client) -> None:
    for claim in client.send("GET", "/api/v1/persistentvolumeclaims").body["items"]:
        metadata, request = claim["metadata"], claim["spec"]
        if "volume.kubernetes.io/selected-node" in metadata.get("annotations", {}) and "volumeName" not in request:
            spec = {
                "capacity": request["resources"]["requests"],
                "accessModes": request["accessModes"],
                "storageClassName": request["storageClassName"],
                "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
                "hostPath": {"path": "/nonexistent"},
            }
            volume = {"metadata": {"name": f"pvc-{metadata['uid']}"}, "spec": spec}
            client.send("POST", "/api/v1/persistentvolumes", volume)


@contextmanager
def running(client: Client) -> Iterator[None]:
    register(client)
    stop = threading.Event()

    def run() -> None:
        addresses = (str(POD_NETWORK + it) for it in count(1))
        while not stop.wait(POLL_SECONDS):
            sync_pods(client, addresses)
            provision(client)

    with ThreadPoolExecutor() as pool:
        done = pool.submit(run)
        try:
            yield
        finally:
            stop.set()
        done.result()
