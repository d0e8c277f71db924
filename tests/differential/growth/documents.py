"""The kinds of objects in the Kubernetes API."""

import base64
import subprocess
from collections.abc import Callable
from dataclasses import replace
from functools import cache

from kubernetes.cases import definitions
from kubernetes.cases.objects import EXAMPLES, RBAC, claim, container, job, pod
from kubernetes.client import Json
from kubernetes.normalise import CUSTOM_GROUP

from .cluster import V1, Cluster
from .kind import Kind, Step

CORE = "/api/v1"
APPS = "/apis/apps/v1"
BATCH = "/apis/batch/v1"
NETWORKING = "/apis/networking.k8s.io/v1"
ADMISSION = "/apis/admissionregistration.k8s.io/v1"
DISCOVERY = "/apis/discovery.k8s.io/v1"
ROLES = f"/apis/{RBAC}/v1"
PODS = f"{CORE}/pods"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"

# Returns the fields of the object with this name.
Fields = Callable[[str], Json]


def document(
    group: str, kind: str, fields: Fields | None = None, *views: str, namespace: str | None = "default", **options: Json
) -> Kind:
    """Describes a kind, whose objects also appear in the lists `views`. `{}` in `namespace` is the object's name."""
    plural = kind.lower().replace("policy", "policie")
    plural = plural + "es" if plural.endswith("ss") else plural.removesuffix("s") + "s"

    def create(cluster: Cluster, name: str) -> None:
        scope = f"/namespaces/{namespace.format(name)}" if namespace else ""
        head = {"apiVersion": group.split("/", 2)[2], "kind": kind, "metadata": {"name": name}}
        cluster.post(f"{group}{scope}/{plural}", head | (fields(name) if fields else EXAMPLES[kind][1]))

    return Kind(kind, create, [f"{group}/{plural}", *views], ["documents"], **options)


def both(first: Kind, second: Kind) -> Step:
    return lambda cluster, name: (first.create(cluster, name), second.create(cluster, name))


def selector(name: str) -> Json:
    return {"matchLabels": {"app": name}}


def template(name: str, **fields: Json) -> Json:
    spec = pod(containers=[container(resources={"requests": {"cpu": "1m"}}, **fields)])
    return {"metadata": {"labels": {"app": name}}, "spec": spec}


def workload(name: str, **fields: Json) -> Json:
    return {"spec": {"selector": selector(name), "template": template(name)} | fields}


def stateful_set(name: str) -> Json:
    mounting = template(name, volumeMounts=[{"name": "data", "mountPath": "/data"}])
    return workload(name, template=mounting, volumeClaimTemplates=[{"metadata": {"name": "data"}, "spec": claim()}])


def ingress(name: str) -> Json:
    path = {"path": "/", "pathType": "Prefix", "backend": {"service": {"name": name, "port": {"number": 80}}}}
    return {"spec": {"rules": [{"host": f"{name}.localhost", "http": {"paths": [path]}}]}}


def network_policy(name: str) -> Json:
    return {"spec": {"podSelector": selector(name), "ingress": [{"from": [{"podSelector": selector(name)}]}]}}


def autoscaler(name: str) -> Json:
    return {"spec": {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": name}, "maxReplicas": 2}}


def persistent_volume(name: str) -> Json:
    source = {"nfs": {"server": "127.0.0.1", "path": f"/{name}"}}
    return {"spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]} | source}


def binding(role: Kind) -> Fields:
    return lambda name: {"roleRef": {"kind": role.name, "name": name}, "subjects": [{"kind": "User", "name": name}]}


def webhook(name: str) -> Json:
    """Its rule matches no request."""
    rule = {"apiGroups": [f"{name}.test"], "apiVersions": ["*"], "operations": ["*"], "resources": ["*"]}
    target = {"service": {"namespace": "default", "name": name}}
    settings = {"sideEffects": "None", "admissionReviewVersions": ["v1"]}
    return {"webhooks": [{"name": f"{name}.growth.test", "rules": [rule], "clientConfig": target} | settings]}


@cache
def signing_request() -> Json:
    key = subprocess.check_output(["openssl", "genpkey", "-algorithm", "ed25519"])
    pem = subprocess.check_output(["openssl", "req", "-new", "-key", "/dev/stdin", "-subj", "/CN=growth"], input=key)
    request = base64.b64encode(pem).decode()
    return {"spec": {"request": request, "signerName": "growth.test/signer", "usages": ["client auth"]}}


def define(cluster: Cluster, name: str = "widget") -> None:
    cluster.post(DEFINITIONS, definitions.definition(name.title(), [definitions.version("v1", definitions.OPEN)]))


def label_pod(cluster: Cluster, name: str) -> None:
    patch = {"metadata": {"labels": {"role": "primary"}}}
    path = f"{CORE}/namespaces/default/pods/{name}-0"
    cluster.send("PATCH", path, patch, {"Content-Type": "application/merge-patch+json"})


DEPLOYMENT = document(APPS, "Deployment", workload, PODS, f"{APPS}/replicasets", "/apis/metrics.k8s.io/v1beta1/pods")
SERVICE = document(
    CORE,
    "Service",
    lambda name: {"spec": {"selector": {"app": name}, "ports": [{"port": 80}]}},
    f"{CORE}/endpoints",
    f"{DISCOVERY}/endpointslices",
    prepare=DEPLOYMENT.create,
)
MANUAL_SERVICE = document(CORE, "Service", lambda _name: {"spec": {"ports": [{"port": 80}]}})
NAMESPACE = document(CORE, "Namespace", namespace=None, max_size=99)
VOLUME = document(CORE, "PersistentVolume", persistent_volume, namespace=None)
ROLE = document(ROLES, "Role")
CLUSTER_ROLE = document(ROLES, "ClusterRole", namespace=None)

KINDS = [
    DEPLOYMENT,
    SERVICE,
    document(NETWORKING, "Ingress", ingress, f"{V1}/routes", prepare=both(DEPLOYMENT, SERVICE)),
    document(NETWORKING, "NetworkPolicy", network_policy, prepare=DEPLOYMENT.create),
    document("/apis/autoscaling/v2", "HorizontalPodAutoscaler", autoscaler, prepare=DEPLOYMENT.create),
    document(
        "/apis/policy/v1",
        "PodDisruptionBudget",
        lambda name: {"spec": {"selector": selector(name), "maxUnavailable": 1}},
        prepare=DEPLOYMENT.create,
    ),
    document(
        APPS,
        "StatefulSet",
        stateful_set,
        PODS,
        f"{APPS}/controllerrevisions",
        f"{CORE}/persistentvolumeclaims",
        *VOLUME.lists,
    ),
    document(APPS, "DaemonSet", workload, PODS),
    document(CORE, "ReplicationController", lambda name: workload(name, selector={"app": name})),
    document(CORE, "Pod", lambda _name: {"spec": pod()}),
    Kind(
        "PodLabel",
        label_pod,
        [f"{PODS}?labelSelector=role"],
        ["task_metadata"],
        prepare=document(APPS, "StatefulSet", workload).create,
    ),
    document(BATCH, "Job", lambda _name: {"spec": job()}, PODS),
    document(BATCH, "CronJob"),
    NAMESPACE,
    document(CORE, "ResourceQuota", namespace="{}", prepare=NAMESPACE.create, max_size=NAMESPACE.max_size),
    document(CORE, "LimitRange", namespace="{}", prepare=NAMESPACE.create, max_size=NAMESPACE.max_size),
    VOLUME,
    document(
        CORE,
        "PersistentVolumeClaim",
        lambda name: {"spec": claim(storageClassName="", volumeName=name)},
        prepare=VOLUME.create,
    ),
    document(
        CORE,
        "Endpoints",
        lambda _name: {"subsets": [{"addresses": [{"ip": "192.0.2.1"}], "ports": [{"port": 80}]}]},
        prepare=MANUAL_SERVICE.create,
    ),
    document(
        DISCOVERY,
        "EndpointSlice",
        lambda name: (
            EXAMPLES["EndpointSlice"][1] | {"metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}}}
        ),
        prepare=MANUAL_SERVICE.create,
    ),
    document(CORE, "ConfigMap"),
    document(CORE, "Secret"),
    document(CORE, "ServiceAccount"),
    document(CORE, "PodTemplate", lambda name: {"template": template(name)}),
    document(
        CORE,
        "Event",
        lambda name: {"involvedObject": {"kind": "Pod", "namespace": "default", "name": name}},
        "/apis/events.k8s.io/v1/events",
    ),
    document("/apis/coordination.k8s.io/v1", "Lease"),
    ROLE,
    CLUSTER_ROLE,
    document(ROLES, "RoleBinding", binding(ROLE), prepare=ROLE.create),
    document(ROLES, "ClusterRoleBinding", binding(CLUSTER_ROLE), namespace=None, prepare=CLUSTER_ROLE.create),
    document(NETWORKING, "IngressClass", namespace=None),
    document("/apis/scheduling.k8s.io/v1", "PriorityClass", namespace=None),
    document("/apis/storage.k8s.io/v1", "StorageClass", namespace=None),
    document(
        "/apis/certificates.k8s.io/v1", "CertificateSigningRequest", lambda _name: signing_request(), namespace=None
    ),
    document(ADMISSION, "MutatingWebhookConfiguration", webhook, namespace=None),
    document(ADMISSION, "ValidatingWebhookConfiguration", webhook, namespace=None),
    Kind("CustomResourceDefinition", define, [DEFINITIONS], reads=["/apis", f"/apis/{CUSTOM_GROUP}/v1"]),
    replace(
        document(f"/apis/{CUSTOM_GROUP}/v1", "Widget", lambda name: {"spec": {"name": name}}, set_up=define),
        name="CustomResource",
    ),
]
