"""The kinds of objects in swarmr's own API."""

import base64

from kubernetes.client import Json

from .cluster import V1, Cluster, wait_for
from .kind import SERVICES, Kind, Step, starting_service

DAY = 86400 * 10**9
PASSWORD = "a-password-for-the-benchmark"
VOLUMES = f"{V1}/volumes"
ROUTES = f"{V1}/routes"
OPERATIONS = f"{V1}/volume-operations"


def service_spec(name: str, container: Json = None, task: Json = None, replicas: int = 1, **fields: Json) -> Json:
    template = {"ContainerSpec": {"Image": "web:1", "Labels": {"app": name}} | (container or {})} | (task or {})
    return {"Name": name, "TaskTemplate": template, "Mode": {"Replicated": {"Replicas": replicas}}} | fields


def service(cluster: Cluster, name: str, **fields: Json) -> None:
    cluster.post("/services/create", service_spec(name, **fields))


def service_with(**fields: Json) -> Step:
    return lambda cluster, name: service(cluster, name, **fields)


def post(path: str, **fields: Json) -> Step:
    return lambda cluster, name: cluster.post(path, {"Name": name} | fields)


def attached(network: str) -> Json:
    return {"Networks": [{"Target": network}]}


def overlay(cluster: Cluster, name: str = "shared") -> None:
    cluster.post("/networks/create", {"Name": name, "Driver": "overlay"})


def used_network(driver: str) -> Step:
    def create(cluster: Cluster, name: str) -> None:
        cluster.post("/networks/create", {"Name": name, "Driver": driver, "Scope": "swarm"})
        service(cluster, name, task=attached(name))

    return create


def file_spec(name: str, content: str) -> Json:
    return {"Name": name, "Data": base64.b64encode(content.encode()).decode()}


def file_reference(kind: str, name: str) -> Json:
    return {f"{kind}Name": name, "File": {"Name": name, "UID": "0", "GID": "0", "Mode": 0o444}}


def used_file(kind: str) -> Step:
    def create(cluster: Cluster, name: str) -> None:
        created = cluster.post(f"/{kind.lower()}s/create", file_spec(name, name))
        service(cluster, name, container={f"{kind}s": [file_reference(kind, name) | {f"{kind}ID": created["ID"]}]})

    return create


def task(cluster: Cluster, _name: str) -> None:
    current = cluster.get("/services/shared")
    current["Spec"]["Mode"]["Replicated"]["Replicas"] += 1
    cluster.post(f"/services/shared/update?version={current['Version']['Index']}", current["Spec"])


def routed(name: str) -> Json:
    """The cluster's own CA issues the certificate of such a host."""
    return {"Routes": [{"Host": f"{name}.localhost", "Port": 80, "Tls": "cluster"}]}


def missing_certificate(cluster: Cluster) -> str | None:
    waiting = (route for route in cluster.items(ROUTES) if not route.get("Certificate", {}).get("NotAfter"))
    return next((f"{route['Host']} has no certificate" for route in waiting), None) or starting_service(cluster)


def stack_labels(name: str) -> Json:
    return {"com.docker.stack.namespace": name}


def stack(cluster: Cluster, name: str, **fields: Json) -> None:
    labels = stack_labels(name)
    desired = {
        "Networks": [{"Name": f"{name}_default", "Driver": "overlay", "Labels": labels}],
        "Services": [service_spec(f"{name}_web", task=attached(f"{name}_default"), Labels=labels, **fields)],
    }
    cluster.post(f"{V1}/stacks/{name}/apply", {"Stack": desired})


def namespace(cluster: Cluster, name: str) -> None:
    cluster.post(f"{V1}/namespaces/create", {"Name": name, "Quota": {"Tasks": 50, "Services": 10, "Volumes": 10}})
    service(cluster, f"{name}_web")


def selector_service(cluster: Cluster, name: str) -> None:
    spec = {"Network": "shared", "Selector": {"MatchLabels": {"app": name}}, "Ports": [{"Port": 80}]}
    cluster.post(f"{V1}/selector-services/create", {"Name": f"{name}-front"} | spec)


def network_policy(cluster: Cluster, name: str) -> None:
    selected = {"Selector": {"MatchLabels": {"app": name}}}
    cluster.post(f"{V1}/network-policies/create", {"Name": name, "Ingress": [{"Peers": [selected]}]} | selected)


def mounted(name: str) -> Json:
    return {"Mounts": [{"Type": "volume", "Source": name, "Target": "/data"}]}


def volume(cluster: Cluster, name: str) -> None:
    service(cluster, name, container=mounted(name))


def write_file(cluster: Cluster, name: str) -> None:
    for directory in cluster.directory.glob(f"*/state/fake-volumes/{name}/_data"):
        (directory / "file").write_text(name)


def protect(**policies: str) -> Step:
    def update(cluster: Cluster, name: str) -> None:
        # An empty volume is never replicated.
        write_file(cluster, name)
        cluster.post(f"{VOLUMES}/{name}/update", policies)

    return update


def missing_replica(cluster: Cluster) -> str | None:
    for entry in cluster.items(VOLUMES):
        replication = entry.get("Replication")
        if replication and not any(replica.get("SnapshotAt") for replica in replication["Replicas"]):
            return f"volume {entry['Name']} has no replica: {replication}"
    return starting_service(cluster)


def destination(cluster: Cluster, name: str) -> None:
    location = cluster.directory / name
    location.mkdir()
    body = {"Name": name, "Location": str(location), "Credentials": {"Password": PASSWORD}}
    cluster.post(f"{V1}/backup-destinations", body)


def missing_backup(cluster: Cluster) -> str | None:
    for entry in cluster.items(f"{V1}/backup-destinations"):
        if not (entry.get("ClusterBackup") or {}).get("LastSuccess"):
            return f"the first backup has not ended: {entry}"
    return None


def drill(cluster: Cluster, name: str) -> None:
    """The stack has no backup, so its drill only leaves a result."""
    path = f"{V1}/stacks/{name}/drill"
    cluster.post(path)
    wait_for(lambda: None if cluster.get(path).get("Last") else f"the drill of {name} has not ended", pause=0.05)


def stack_with_volume(cluster: Cluster, name: str) -> None:
    stack(cluster, name, container=mounted(name))


def snapshot(cluster: Cluster, name: str) -> None:
    write_file(cluster, name)
    cluster.post(f"{V1}/stacks/{name}/snapshots")


def restore(cluster: Cluster, name: str) -> None:
    snapshot(cluster, name)
    cluster.post(f"{V1}/stacks/{name}/restore", {"Options": {"Restore": {"Code": "current"}}})


def unlisted_volume(cluster: Cluster) -> str | None:
    listed = len(cluster.items(VOLUMES))
    return f"only {listed} volumes are listed" if listed < len(cluster.items(SERVICES)) else starting_service(cluster)


def unfinished_operation(cluster: Cluster) -> str | None:
    pending = (entry for entry in cluster.items(OPERATIONS) if entry["Phase"] != "ended" or entry.get("Error"))
    return next((f"an operation has not succeeded: {entry}" for entry in pending), None) or unlisted_volume(cluster)


def missing_alert(cluster: Cluster) -> str | None:
    alerts = len(cluster.get(f"{V1}/status").get("alerts", []))
    return f"only {alerts} alerts have fired" if alerts < len(cluster.items(SERVICES)) else None


user = post(f"{V1}/users/create", Role="viewer", Password=PASSWORD)
member = service_with(task=attached("shared"))
JOB: Json = {"container": {"Image": "once:1"}, "Mode": {"ReplicatedJob": {}}}

# Those that take longest come first.
KINDS = [
    Kind(
        "replicated-volume",
        protect(Replicate="every=1m"),
        [VOLUMES],
        ["protections"],
        prepare=volume,
        obstacle=missing_replica,
        period_seconds=60,
    ),
    Kind(
        "alert",
        service_with(container={"Image": "broken:1"}, task={"RestartPolicy": {"Condition": "none"}}),
        [SERVICES],
        ["alerts"],
        obstacle=missing_alert,
        max_size=50,
    ),
    # Each destination, user and session derives a key from a password, and each node is a process.
    Kind(
        "destination",
        destination,
        [f"{V1}/backup-destinations"],
        ["destinations"],
        obstacle=missing_backup,
        max_size=1,
        clients=1,
    ),
    Kind("user", user, [f"{V1}/users"], ["users"], max_size=10),
    Kind(
        "session",
        lambda cluster, _name: cluster.sign_in(f"name=shared&password={PASSWORD}"),
        [],
        ["sessions"],
        set_up=lambda cluster: user(cluster, "shared"),
        max_size=10,
        clients=1,
    ),
    Kind(
        "node",
        Cluster.add_worker,
        ["/nodes", "/api/v1/nodes", "/apis/metrics.k8s.io/v1beta1/nodes"],
        ["nodes"],
        max_size=3,
        workers=0,
    ),
    Kind("service", member, [SERVICES, "/tasks"], ["services"], set_up=overlay, reads=["/page/networks/shared"]),
    Kind(
        "task",
        task,
        ["/tasks"],
        ["tasks"],
        set_up=lambda cluster: service(cluster, "shared", replicas=0),
        reads=["/page/services/shared"],
        clients=1,
    ),
    Kind(
        "waiting-service",
        service_with(task={"Placement": {"Constraints": ["node.labels.pool==none"]}}),
        [SERVICES, "/tasks"],
        obstacle=lambda _cluster: None,
        reads=["/page/waiting"],
    ),
    Kind("published-port", service_with(EndpointSpec={"Ports": [{"TargetPort": 80}]}), [SERVICES]),
    Kind("job", service_with(**JOB), [SERVICES, "/tasks"]),
    Kind("scheduled-job", service_with(**JOB, Swarmr={"Schedule": {"Cron": "@yearly"}}), [SERVICES]),
    Kind(
        "route",
        lambda cluster, name: service(cluster, name, Swarmr=routed(name)),
        [ROUTES],
        ["certificates"],
        obstacle=missing_certificate,
    ),
    Kind("stack", stack, [SERVICES, "/networks"], ["releases"], reads=[f"{V1}/stacks/o0/releases"]),
    Kind(
        "drill",
        drill,
        [],
        ["drills"],
        prepare=stack_with_volume,
        # The cluster runs at most one drill per second.
        max_size=1,
    ),
    Kind(
        "snapshot",
        snapshot,
        [],
        ["stack_snapshots"],
        prepare=stack_with_volume,
        obstacle=unlisted_volume,
        reads=[f"{V1}/stacks/o0/snapshots"],
        max_size=20,
        clients=1,
    ),
    Kind(
        "operation",
        restore,
        [OPERATIONS],
        ["operations", "ended_operations"],
        prepare=stack_with_volume,
        obstacle=unfinished_operation,
        # The cluster keeps the last 200.
        max_size=20,
        clients=1,
    ),
    Kind(
        "maintenance",
        lambda cluster, name: cluster.post(f"{V1}/stacks/{name}/maintenance"),
        [],
        ["maintenance"],
        prepare=lambda cluster, name: stack(cluster, name, Swarmr=routed(name)),
        obstacle=missing_certificate,
    ),
    Kind("network", used_network("overlay"), ["/networks"], ["networks"]),
    Kind("local-network", used_network("bridge"), ["/networks"], ["local_networks"]),
    Kind("secret", used_file("Secret"), ["/secrets"], ["secrets"]),
    Kind("config", used_file("Config"), ["/configs"], ["configs"]),
    Kind("volume", volume, [VOLUMES, f"{V1}/coverage"], ["volumes"]),
    Kind("namespace", namespace, [f"{V1}/namespaces"], ["namespaces"], max_size=99),
    Kind(
        "selector-service",
        selector_service,
        [f"{V1}/selector-services"],
        ["selector_services"],
        set_up=overlay,
        prepare=member,
    ),
    Kind(
        "network-policy",
        network_policy,
        [f"{V1}/network-policies"],
        ["network_policies"],
        set_up=overlay,
        prepare=member,
    ),
    Kind("client", post(f"{V1}/clients", Role="viewer", Lifetime=365 * DAY), [f"{V1}/clients"], ["clients", "trail"]),
    Kind(
        "registry",
        lambda cluster, name: cluster.post(
            f"{V1}/registries", {"Name": f"{name}.localhost", "Username": name, "Password": PASSWORD}
        ),
        [f"{V1}/registries"],
        ["registries"],
    ),
    Kind(
        "token",
        lambda cluster, name: cluster.post(f"{V1}/tokens", {"Label": name, "Role": "worker", "Lifetime": DAY}),
        [f"{V1}/tokens"],
        ["cluster"],
    ),
    Kind(
        "webhook",
        # Nothing is built, so nothing is sent.
        lambda cluster, name: cluster.post(
            f"{V1}/webhooks", {"Name": name, "URL": f"http://{cluster.address}", "Events": ["build"]}
        ),
        [f"{V1}/webhooks"],
        ["webhooks"],
        max_size=10,
    ),
]
