"""Objects and changes that are refused."""

from ..client import Json
from ..session import Session
from .objects import (
    READER,
    autoscaler,
    claim,
    container,
    deployment,
    job,
    make,
    pod,
    rule,
    service,
    template,
    workload,
)

CONTAINERS: dict[str, Json] = {
    "no image": {"image": ""},
    "name": {"name": "Main"},
    "port": {"ports": [{"containerPort": 70000}]},
    "port name": {"ports": [{"containerPort": 80, "name": "much-too-long-for-a-port"}]},
    "protocol": {"ports": [{"containerPort": 80, "protocol": "ICMP"}]},
    "pull policy": {"imagePullPolicy": "Sometimes"},
    "variable without name": {"env": [{"value": "a"}]},
    "variable with two sources": {"env": [{"name": "A", "value": "a", "valueFrom": {"fieldRef": {"fieldPath": "a"}}}]},
    "request above limit": {"resources": {"requests": {"cpu": 2}, "limits": {"cpu": 1}}},
    "negative limit": {"resources": {"limits": {"memory": "-1"}}},
    "quantity": {"resources": {"limits": {"memory": "1 GB"}}},
    "missing volume": {"volumeMounts": [{"name": "none", "mountPath": "/a"}]},
    "probe without handler": {"livenessProbe": {}},
    "probe with two handlers": {"livenessProbe": {"exec": {"command": ["a"]}, "tcpSocket": {"port": 80}}},
    "success threshold": {"livenessProbe": {"tcpSocket": {"port": 80}, "successThreshold": 2}},
    "negative user": {"securityContext": {"runAsUser": -1}},
    "text for a list": {"args": "a"},
}
PODS: dict[str, Json] = {
    "no containers": {"containers": []},
    "duplicate containers": {"containers": [container(), container()]},
    "duplicate volumes": {"volumes": [{"name": "a"}, {"name": "a"}]},
    "volume with two sources": {"volumes": [{"name": "a", "emptyDir": {}, "secret": {"secretName": "a"}}]},
    "file outside its volume": {
        "volumes": [{"name": "a", "configMap": {"name": "a", "items": [{"key": "a", "path": "../a"}]}}]
    },
    "restart policy": {"restartPolicy": "Never"},
    "DNS policy": {"dnsPolicy": "None"},
    "host name": {"hostname": "a.b"},
    "toleration": {"tolerations": [{"operator": "Equal", "value": "a"}]},
}
METADATA: dict[str, Json] = {
    "no name": {"name": ""},
    "upper case": {"name": "A"},
    "long name": {"name": "a" * 254},
    "label key": {"labels": {"a b": "c"}},
    "label value": {"labels": {"a": "b" * 64}},
    "number as label": {"labels": {"a": 1}},
    "large annotations": {"annotations": {"a": "b" * 270_000}},
    "other namespace": {"namespace": "default"},
    "owner": {"ownerReferences": [{"name": "a"}]},
}
ZERO = {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": 0}}
OTHERS: dict[str, Json] = {
    "key": make("ConfigMap", "a", data={"a/b": "1"}),
    "key twice": make("ConfigMap", "a", data={"a": "1"}, binaryData={"a": "MQ=="}),
    "too large": make("ConfigMap", "a", data={"a": "b" * 1_100_000}),
    "base64": make("Secret", "a", data={"a": "?"}),
    "TLS keys": make("Secret", "a", type="kubernetes.io/tls"),
    "name": make("Namespace", "a.b"),
    "negative replicas": deployment("a", replicas=-1),
    "text for replicas": deployment("a", replicas="1"),
    "no selector": make("Deployment", "a", spec={"template": template(pod())}),
    "other selector": deployment("a", selector={"matchLabels": {"app": "db"}}),
    "no progress": deployment("a", strategy=ZERO),
    "management policy": make("StatefulSet", "a", spec=workload(podManagementPolicy="Random")),
    "always restarts": make("Job", "a", spec={"template": {"spec": pod()}}),
    "indexed without completions": make("Job", "a", spec=job(completionMode="Indexed", parallelism=2)),
    "schedule": make("CronJob", "a", spec={"schedule": "* *", "jobTemplate": {"spec": job()}}),
    "no ports": make("Service", "a", spec={}),
    "digit first": make("Service", "1a", spec=service()),
    "unnamed ports": make("Service", "a", spec=service(ports=[{"port": 1}, {"port": 2}])),
    "type": make("Service", "a", spec=service(type="Public")),
    "node port of ClusterIP": make("Service", "a", spec=service(ports=[{"port": 1, "nodePort": 30002}])),
    "no external name": make("Service", "a", spec={"type": "ExternalName"}),
    "no rules": make("Ingress", "a", spec={}),
    "relative path": make("Ingress", "a", spec={"rules": [rule("a.test", "api")]}),
    "no size": make("PersistentVolumeClaim", "a", spec=claim(resources={})),
    "access mode": make("PersistentVolumeClaim", "a", spec=claim(accessModes=["Often"])),
    "bounds": make("HorizontalPodAutoscaler", "a", spec=autoscaler(minReplicas=4)),
    "both bounds": make("PodDisruptionBudget", "a", spec={"minAvailable": 1, "maxUnavailable": 1}),
    "CIDR": make("NetworkPolicy", "a", spec={"ingress": [{"from": [{"ipBlock": {"cidr": "a"}}]}]}),
    "no verbs": make("Role", "a", rules=[READER | {"verbs": []}]),
    "kind of role": make("RoleBinding", "a", roleRef={"kind": "Part", "name": "a"}),
    "system priority": make("PriorityClass", "a", value=2_000_000_000),
}
IMMUTABLE: list[tuple[Json, Json]] = [
    (make("ConfigMap", "b", immutable=True), {"data": {"a": "1"}}),
    (make("Secret", "b"), {"type": "a.test/b"}),
    (deployment("b"), {"spec": {"selector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]}}}),
    (make("StatefulSet", "b", spec=workload()), {"spec": {"serviceName": "other"}}),
    (make("Job", "b", spec=job(suspend=True)), {"spec": {"completionMode": "Indexed"}}),
    (make("Service", "b", spec=service()), {"spec": {"clusterIP": "None"}}),
    (make("RoleBinding", "b", roleRef={"kind": "Role", "name": "a"}), {"roleRef": {"name": "b"}}),
    (make("PriorityClass", "b", value=1), {"value": 2}),
]


def record(session: Session) -> None:
    # A dry run keeps an object that one server accepts out of the next cases.
    def create(case: str, body: Json) -> None:
        session.create(case, body, "?dryRun=All")

    for case, fields in CONTAINERS.items():
        create(f"container: {case}", deployment("a", pod(containers=[container(**fields)])))
    for case, fields in PODS.items():
        create(f"pod: {case}", deployment("a", pod(**fields)))
    for case, fields in METADATA.items():
        create(f"metadata: {case}", make("ConfigMap", "a", fields))
    for case, body in OTHERS.items():
        create(f"{body['kind']}: {case}", body)
    for body, patch in IMMUTABLE:
        session.prepare(body)
        session.patch(f"{body['kind']}: immutable", session.path(body), "merge", patch)
