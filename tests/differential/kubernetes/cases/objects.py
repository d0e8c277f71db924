"""Builders of objects, and a minimal and a rich example of every kind."""

from ..client import Json
from ..normalise import CUSTOM_GROUP

RBAC = "rbac.authorization.k8s.io"
VERSIONS = {
    "apps/v1": "ControllerRevision DaemonSet Deployment ReplicaSet StatefulSet",
    "apiextensions.k8s.io/v1": "CustomResourceDefinition",
    "authentication.k8s.io/v1": "TokenReview",
    "authorization.k8s.io/v1": "SelfSubjectAccessReview SubjectAccessReview",
    "autoscaling/v2": "HorizontalPodAutoscaler",
    "batch/v1": "CronJob Job",
    "coordination.k8s.io/v1": "Lease",
    "discovery.k8s.io/v1": "EndpointSlice",
    "networking.k8s.io/v1": "Ingress IngressClass NetworkPolicy",
    "policy/v1": "PodDisruptionBudget",
    "scheduling.k8s.io/v1": "PriorityClass",
    "storage.k8s.io/v1": "StorageClass",
    f"{RBAC}/v1": "ClusterRole ClusterRoleBinding Role RoleBinding",
    f"{CUSTOM_GROUP}/v1": "Gadget Region Widget",
}


def make(kind: str, name: str, meta: Json = None, /, **fields: Json) -> Json:
    version = next((key for key, kinds in VERSIONS.items() if kind in kinds.split()), "v1")
    return {"apiVersion": version, "kind": kind, "metadata": {"name": name} | (meta or {})} | fields


def container(name: str = "main", /, **fields: Json) -> Json:
    return {"name": name, "image": "web:1"} | fields


def pod(**fields: Json) -> Json:
    return {"containers": [container()]} | fields


def template(spec: Json) -> Json:
    return {"metadata": {"labels": {"app": "web"}}, "spec": spec}


def workload(spec: Json = None, /, **fields: Json) -> Json:
    return {"selector": {"matchLabels": {"app": "web"}}, "template": template(spec or pod())} | fields


def deployment(name: str, spec: Json = None, meta: Json = None, /, **fields: Json) -> Json:
    return make("Deployment", name, meta, spec=workload(spec, **fields))


def job(**fields: Json) -> Json:
    return {"template": {"spec": pod(restartPolicy="Never")}} | fields


def service(**fields: Json) -> Json:
    return {"selector": {"app": "web"}, "ports": [{"port": 80}]} | fields


def claim(**fields: Json) -> Json:
    return {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1024Mi"}}} | fields


def variables(*names: str, value: str = "1") -> list[Json]:
    return [{"name": name, "value": value} for name in names]


def rule(host: str, path: str = "/", kind: str = "Prefix") -> Json:
    backend = {"service": {"name": "minimal", "port": {"number": 80}}}
    return {"host": host, "http": {"paths": [{"path": path, "pathType": kind, "backend": backend}]}}


def autoscaler(**fields: Json) -> Json:
    return {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "none"},
        "maxReplicas": 3,
    } | fields


FIELD = {"fieldRef": {"fieldPath": "metadata.name"}}
RICH_CONTAINER = container(
    image="registry.test/web:latest",
    command=["web"],
    args=["--port", "$(PORT)"],
    workingDir="/srv",
    ports=[{"name": "http", "containerPort": 8080}, {"containerPort": 53, "protocol": "UDP"}],
    env=[
        {"name": "PORT", "value": "8080"},
        {"name": "EMPTY", "value": ""},
        {"name": "POD", "valueFrom": FIELD},
        {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
        {"name": "KEY", "valueFrom": {"secretKeyRef": {"name": "rich", "key": "a", "optional": True}}},
    ],
    envFrom=[{"prefix": "C_", "configMapRef": {"name": "rich", "optional": False}}],
    resources={"requests": {"cpu": "0.01", "memory": "1024Ki"}, "limits": {"cpu": 1, "memory": "0.5Gi"}},
    readinessProbe={"httpGet": {"port": "http", "httpHeaders": [{"name": "A", "value": "b"}]}},
    livenessProbe={"tcpSocket": {"port": 8080}, "initialDelaySeconds": 0, "periodSeconds": 5},
    startupProbe={"exec": {"command": ["true"]}, "failureThreshold": 30},
    lifecycle={"preStop": {"sleep": {"seconds": 0}}, "postStart": {"httpGet": {"port": 8080}}},
    securityContext={"runAsUser": 0, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
    volumeMounts=[{"name": "scratch", "mountPath": "/tmp", "subPath": "a", "readOnly": False}],
    stdin=False,
)
TERM = {"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "kubernetes.io/hostname"}
LINUX = {"matchExpressions": [{"key": "kubernetes.io/os", "operator": "In", "values": ["linux"]}]}
RICH_POD = pod(
    containers=[RICH_CONTAINER, container("second", image="second", resources={"limits": {"memory": "1e8"}})],
    initContainers=[container("init"), container("sidecar", restartPolicy="Always")],
    serviceAccountName="rich",
    terminationGracePeriodSeconds=0,
    securityContext={"fsGroup": 1000, "runAsNonRoot": False, "seccompProfile": {"type": "RuntimeDefault"}},
    nodeSelector={"kubernetes.io/os": "linux"},
    tolerations=[{"key": "dedicated", "operator": "Exists", "effect": "NoSchedule"}],
    hostAliases=[{"ip": "192.0.2.1", "hostnames": ["a.test"]}],
    dnsConfig={"options": [{"name": "ndots", "value": "2"}]},
    imagePullSecrets=[{"name": "registry"}],
    affinity={
        "podAntiAffinity": {
            "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 1, "podAffinityTerm": TERM}]
        },
        "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [LINUX]}},
    },
    volumes=[
        {"name": "scratch"},
        {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1024Mi"}},
        {"name": "config", "configMap": {"name": "rich", "items": [{"key": "a", "path": "a", "mode": 256}]}},
        {"name": "secret", "secret": {"secretName": "rich"}},
        {"name": "fields", "downwardAPI": {"items": [{"path": "name"} | FIELD]}},
        {"name": "both", "projected": {"sources": [{"secret": {"name": "rich"}}, {"configMap": {"name": "rich"}}]}},
        {"name": "data", "persistentVolumeClaim": {"claimName": "rich"}},
        {"name": "host", "hostPath": {"path": "/srv"}},
    ],
)
READER = {"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}
ACCOUNT = {"kind": "ServiceAccount", "name": "rich", "namespace": "kinds"}
SUBJECTS = [ACCOUNT, {"kind": "User", "name": "ann"}, {"kind": "Group", "name": "team"}]
UTILIZATION = {"type": "Utilization", "averageUtilization": 70}
PEERS = [{"podSelector": {}}, {"namespaceSelector": {"matchLabels": {"a": "b"}}}, {"ipBlock": {"cidr": "192.0.2.0/24"}}]
INVOLVED = {"kind": "Pod", "namespace": "kinds", "name": "none"}
MICROSECONDS = "2001-01-01T00:00:00.000001Z"


def specs(minimal: Json, rich: Json) -> tuple[Json, Json]:
    return {"spec": minimal}, {"spec": rich}


def binding(kind: str) -> tuple[Json, Json]:
    role = {"roleRef": {"kind": kind, "name": "minimal"}}
    return role, role | {"subjects": SUBJECTS}


# The fields of the minimal and of the rich object. Those that restrict other objects come last.
EXAMPLES: dict[str, tuple[Json, Json]] = {
    "Namespace": ({}, {"spec": {}}),
    "ConfigMap": ({}, {"data": {"a": "1", "b.c": ""}, "binaryData": {"d": "AAE="}, "immutable": False}),
    "Secret": ({}, {"type": "a.test/b", "data": {"a": "MQ==", "b": "Mg=="}, "stringData": {"b": "3", "c": "4"}}),
    "ServiceAccount": ({}, {"automountServiceAccountToken": False, "imagePullSecrets": [{"name": "registry"}]}),
    "PersistentVolumeClaim": specs(claim(storageClassName=""), claim(storageClassName="rich", volumeMode="Filesystem")),
    "Pod": specs(pod(), RICH_POD),
    "Deployment": specs(
        workload(),
        workload(RICH_POD, replicas=0, minReadySeconds=5, strategy={"rollingUpdate": {"maxUnavailable": 0}}),
    ),
    "StatefulSet": specs(
        workload(),
        workload(
            serviceName="rich",
            replicas=2,
            podManagementPolicy="Parallel",
            updateStrategy={"type": "RollingUpdate", "rollingUpdate": {"partition": 1}},
            persistentVolumeClaimRetentionPolicy={"whenDeleted": "Delete"},
            volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": claim()}],
        ),
    ),
    "DaemonSet": specs(
        workload(), workload(pod(hostNetwork=True), updateStrategy={"type": "OnDelete"}, revisionHistoryLimit=0)
    ),
    "Job": specs(job(), job(completions=3, parallelism=2, completionMode="Indexed", backoffLimit=0, suspend=True)),
    "CronJob": specs(
        {"schedule": "0 0 1 1 *", "jobTemplate": {"spec": job()}},
        {"schedule": "@yearly", "timeZone": "Etc/UTC", "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": job()}},
    ),
    "Service": specs(
        service(),
        service(
            type="NodePort",
            sessionAffinity="ClientIP",
            publishNotReadyAddresses=True,
            ports=[
                {"name": "http", "port": 80, "targetPort": "http", "nodePort": 30001, "appProtocol": "http"},
                {"name": "dns", "port": 53, "protocol": "UDP"},
            ],
        ),
    ),
    "EndpointSlice": (
        {"addressType": "IPv4"},
        {"addressType": "IPv4", "endpoints": [{"addresses": ["192.0.2.1"]}], "ports": [{"port": 80}]},
    ),
    "Ingress": specs(
        {"ingressClassName": "swarmr", "rules": [rule("minimal.test")]},
        {
            "ingressClassName": "swarmr",
            "tls": [{"hosts": ["rich.test"], "secretName": "tls"}],
            "rules": [rule("rich.test", "/api", "Exact"), rule("*.rich.test", "/", "ImplementationSpecific")],
        },
    ),
    "IngressClass": specs(
        {"controller": "a.test/b"}, {"controller": "a.test/b", "parameters": {"kind": "A", "name": "b"}}
    ),
    "NetworkPolicy": specs(
        {"podSelector": {}},
        {
            "podSelector": {"matchExpressions": [{"key": "app", "operator": "Exists"}]},
            "ingress": [{"from": PEERS, "ports": [{"port": "http"}, {"port": 8000, "endPort": 8010}]}],
            "egress": [{}],
        },
    ),
    "HorizontalPodAutoscaler": specs(
        autoscaler(),
        autoscaler(
            minReplicas=2,
            metrics=[{"type": "Resource", "resource": {"name": "memory", "target": UTILIZATION}}],
            behavior={"scaleDown": {"stabilizationWindowSeconds": 60}},
        ),
    ),
    "PodDisruptionBudget": specs({}, {"maxUnavailable": "50%", "selector": {"matchLabels": {"app": "other"}}}),
    "Lease": ({}, {"spec": {"holderIdentity": "a", "leaseDurationSeconds": 15, "renewTime": MICROSECONDS}}),
    "Event": (
        {"involvedObject": INVOLVED},
        {"involvedObject": INVOLVED, "reason": "Test", "message": "a", "type": "Normal", "count": 2},
    ),
    "Role": ({}, {"rules": [READER | {"resourceNames": ["a"]}]}),
    "ClusterRole": ({}, {"rules": [READER, {"nonResourceURLs": ["/metrics"], "verbs": ["get"]}]}),
    "RoleBinding": binding("Role"),
    "ClusterRoleBinding": binding("ClusterRole"),
    "PriorityClass": ({"value": 0}, {"value": 1000, "preemptionPolicy": "Never", "description": "a"}),
    "StorageClass": (
        {"provisioner": "a.test/b"},
        {"provisioner": "a.test/b", "reclaimPolicy": "Retain", "volumeBindingMode": "WaitForFirstConsumer"},
    ),
    "LimitRange": specs(
        {"limits": []}, {"limits": [{"type": "Container", "default": {"cpu": "0.5", "memory": "64Mi"}}]}
    ),
    "ResourceQuota": specs({}, {"hard": {"pods": "1000", "requests.memory": "1024Gi", "secrets": 100}}),
}
