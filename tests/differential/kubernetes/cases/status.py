"""The settled states of built-in kinds. The image names are those that swarmr's fake engine acts on."""

from collections.abc import Callable

from ..client import Json
from ..settled import Scenario
from .definitions import OPEN, definition, version
from .objects import claim, container, deployment, job, make, pod, service, template, workload

DEPLOYMENTS = ("Deployment", "ReplicaSet", "Pod")
STATEFUL_SETS = ("StatefulSet", "ControllerRevision", "Pod")
DAEMON_SETS = ("DaemonSet", "ControllerRevision", "Pod")
SERVICES = ("Pod", "Service", "Endpoints", "EndpointSlice")
NOWHERE = {"a.test/zone": "none"}
NO_DEADLINE = 2**31 - 1


def running(image: str, **fields: Json) -> Json:
    """Returns the spec of a pod. Its probe fails if the image is `unready`."""
    probe = {"exec": {"command": ["true"]}, "periodSeconds": 1}
    return pod(containers=[container(image=image, readinessProbe=probe)], **fields)


def task(image: str, **fields: Json) -> Json:
    return job(template={"spec": pod(containers=[container(image=image)], restartPolicy="Never")}, **fields)


def condition(kind: str, **fields: str) -> list[Json]:
    return [{"type": kind} | fields]


def rolled_out(it: Scenario, body: Json, replicas: int | None) -> None:
    it.wait(body, replicas=replicas, updatedReplicas=replicas, availableReplicas=replicas)


def deployment_rollout(it: Scenario) -> None:
    body = deployment("web", running("web:1"), {"annotations": {"a.test/note": "1"}}, replicas=2)
    it.create(body)
    rolled_out(it, body, 2)
    it.compare("new", *DEPLOYMENTS)
    steps: list[tuple[str, Json, int | None]] = [
        ("scaled", {"replicas": 3}, 3),
        ("updated", {"template": template(running("web:2"))}, 3),
        ("rolled back", {"template": template(running("web:1"))}, 3),
        ("scaled to zero", {"replicas": 0}, None),
        ("updated at zero", {"template": template(running("web:3"))}, None),
    ]
    for case, spec, replicas in steps:
        it.change(body, **spec)
        rolled_out(it, body, replicas)
        it.compare(case, *DEPLOYMENTS)


def deployment_pause(it: Scenario) -> None:
    body = deployment("web", running("web:1"))
    it.create(body)
    rolled_out(it, body, 1)
    it.change(body, paused=True)
    it.wait(body, conditions=condition("Progressing", reason="DeploymentPaused"))
    it.compare("paused", *DEPLOYMENTS)
    it.change(body, template=template(running("web:2")), replicas=2)
    it.wait(body, availableReplicas=2)
    it.compare("changed", *DEPLOYMENTS)
    it.change(body, paused=False)
    rolled_out(it, body, 2)
    it.compare("resumed", *DEPLOYMENTS)


def deployment_created_paused(it: Scenario) -> None:
    body = deployment("web", paused=True)
    it.create(body)
    it.wait(body, observedGeneration=1)
    it.compare("new", *DEPLOYMENTS)


def deployment_recreate(it: Scenario) -> None:
    spec = {"strategy": {"type": "Recreate"}, "revisionHistoryLimit": 1, "progressDeadlineSeconds": NO_DEADLINE}
    body = deployment("web", running("web:1"), replicas=2, **spec)
    it.create(body)
    for number in (1, 2, 3):
        it.change(body, template=template(running(f"web:{number}")))
        rolled_out(it, body, 2)
        it.compare(f"revision {number}", *DEPLOYMENTS)


def deployment_stuck(it: Scenario) -> None:
    body = deployment("web", running("web:1"), replicas=4)
    it.create(body)
    rolled_out(it, body, 4)
    it.compare("new", *DEPLOYMENTS)
    it.change(body, template=template(running("unready:1")))
    it.wait(body, replicas=5, updatedReplicas=2)
    it.compare("updated", *DEPLOYMENTS)
    it.change(body, progressDeadlineSeconds=3)
    it.wait(body, conditions=condition("Progressing", status="False"))
    it.compare("deadline exceeded", *DEPLOYMENTS)
    it.change(body, template=template(running("web:1")), progressDeadlineSeconds=600)
    rolled_out(it, body, 4)
    it.compare("rolled back", *DEPLOYMENTS)


def deployment_never_ready(it: Scenario) -> None:
    body = deployment("web", running("unready:1"), progressDeadlineSeconds=3)
    it.create(body)
    it.wait(body, conditions=condition("Progressing", status="False"))
    it.compare("deadline exceeded", *DEPLOYMENTS)


def deployment_not_yet_available(it: Scenario) -> None:
    body = deployment("web", minReadySeconds=500)
    it.create(body)
    it.wait(body, readyReplicas=1)
    it.compare("new", *DEPLOYMENTS)


def deployment_unschedulable(it: Scenario) -> None:
    body = deployment("web", pod(nodeSelector=NOWHERE), replicas=2)
    it.create(body)
    it.wait(body, replicas=2)
    it.compare("new", *DEPLOYMENTS)


def deployment_outgrows_nodes(it: Scenario) -> None:
    term = {"labelSelector": {"matchLabels": {"app": "web"}}, "topologyKey": "kubernetes.io/hostname"}
    apart = {"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [term]}}
    body = deployment("web", pod(affinity=apart))
    it.create(body)
    rolled_out(it, body, 1)
    it.compare("new", *DEPLOYMENTS)
    it.change(body, replicas=2)
    it.wait(body, replicas=2)
    it.compare("scaled", *DEPLOYMENTS)


def deployment_over_quota(it: Scenario) -> None:
    quota = make("ResourceQuota", "few", spec={"hard": {"pods": "1"}})
    it.create(quota)
    it.wait(quota, used={"pods": "0"})
    body = deployment("web", replicas=2)
    it.create(body)
    it.wait(body, availableReplicas=1, conditions=condition("ReplicaFailure"))
    it.compare("new", *DEPLOYMENTS, "ResourceQuota")


def stateful_set_rollout(it: Scenario) -> None:
    body = make("StatefulSet", "db", spec=workload(running("db:1"), serviceName="db", replicas=2))
    it.create(body)
    rolled_out(it, body, 2)
    it.compare("new", *STATEFUL_SETS)
    it.change(body, replicas=3)
    rolled_out(it, body, 3)
    it.compare("scaled", *STATEFUL_SETS)
    it.change(body, template=template(running("db:2")), updateStrategy={"rollingUpdate": {"partition": 2}})
    it.wait(body, updatedReplicas=1, availableReplicas=3)
    it.compare("partitioned", *STATEFUL_SETS)
    it.change(body, updateStrategy={"rollingUpdate": {"partition": 0}})
    it.wait(body, currentReplicas=3, updatedReplicas=3, availableReplicas=3)
    it.compare("updated", *STATEFUL_SETS)
    it.change(body, replicas=0)
    it.wait(body, replicas=0)
    it.compare("scaled to zero", *STATEFUL_SETS)


def stateful_set_adoption(it: Scenario) -> None:
    body = make("StatefulSet", "db", spec=workload(running("db:1"), serviceName="db", replicas=2))
    it.create(body)
    rolled_out(it, body, 2)
    it.compare("new", *STATEFUL_SETS)
    it.write("DELETE", body, {"propagationPolicy": "Orphan"}, {})
    it.session.eventually(it.session.path(body), lambda response: response.status == 404)
    it.compare("orphaned", "Pod")
    it.delete(make("Pod", "db-0"))
    it.compare("not replaced", "Pod")
    body["spec"]["serviceName"] = "other"
    it.create(body)
    rolled_out(it, body, 2)
    it.compare("adopted", *STATEFUL_SETS)


def stateful_set_on_delete(it: Scenario) -> None:
    body = make("StatefulSet", "db", spec=workload(running("db:1"), replicas=2, updateStrategy={"type": "OnDelete"}))
    it.create(body)
    rolled_out(it, body, 2)
    it.change(body, template=template(running("db:2")))
    it.wait(body, updatedReplicas=None)
    it.compare("changed", *STATEFUL_SETS)
    it.delete(make("Pod", "db-0"))
    it.wait(body, updatedReplicas=1, availableReplicas=2)
    it.compare("one deleted", *STATEFUL_SETS)


def stateful_set_stuck(it: Scenario) -> None:
    ordered = make("StatefulSet", "ordered", spec=workload(running("unready:1"), replicas=2))
    it.create(ordered)
    it.wait(ordered, replicas=1)
    it.compare("new", *STATEFUL_SETS)


def stateful_set_stuck_update(it: Scenario) -> None:
    body = make("StatefulSet", "db", spec=workload(running("db:1")))
    it.create(body)
    rolled_out(it, body, 1)
    it.change(body, template=template(running("unready:1")))
    it.wait(body, updatedReplicas=1)
    it.compare("updated", *STATEFUL_SETS)


def daemon_set_rollout(it: Scenario) -> None:
    body = make("DaemonSet", "agent", spec=workload(running("agent:1")))
    it.create(body)
    it.wait(body, numberAvailable=1)
    it.compare("new", *DAEMON_SETS)
    it.change(body, template=template(running("agent:2")))
    it.wait(body, updatedNumberScheduled=1, numberAvailable=1)
    it.compare("updated", *DAEMON_SETS)
    it.change(body, template=template(running("unready:1")))
    it.wait(body, updatedNumberScheduled=1, numberReady=0)
    it.compare("not ready", *DAEMON_SETS)
    it.change(body, template=template(running("agent:2", nodeSelector=NOWHERE)))
    it.wait(body, currentNumberScheduled=0)
    it.compare("no node", *DAEMON_SETS)


def jobs(it: Scenario) -> None:
    complete, failed = condition("Complete"), condition("Failed")
    expected: list[tuple[str, Json, Json]] = [
        ("complete", task("work:1"), {"conditions": complete}),
        ("parallel", task("work:1", completions=3, parallelism=2), {"conditions": complete}),
        ("indexed", task("work:1", completions=3, parallelism=3, completionMode="Indexed"), {"conditions": complete}),
        ("active", task("forever:1"), {"ready": 1}),
        ("failed", task("broken:1", backoffLimit=0), {"conditions": failed}),
        ("retried", task("broken:1", backoffLimit=1), {"conditions": failed}),
        ("overdue", task("forever:1", activeDeadlineSeconds=8), {"conditions": failed}),
    ]
    it.create(*(make("Job", name, spec=spec) for name, spec, _ in expected))
    for name, _, status in expected:
        it.wait(make("Job", name), **status)
    it.compare("settled", "Job", "Pod")


def job_policies(it: Scenario) -> None:
    indexed = {"completions": 2, "parallelism": 2, "completionMode": "Indexed"}
    fatal = {"rules": [{"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}}]}
    first_is_enough = {"parallelism": 1, "successPolicy": {"rules": [{"succeededIndexes": "0"}]}}
    expected = [
        ("fatal", task("broken:1", podFailurePolicy=fatal), "Failed"),
        ("per-index", task("broken:1", backoffLimitPerIndex=0, **indexed), "Failed"),
        ("enough", task("work:1", **indexed | first_is_enough), "Complete"),
    ]
    it.create(*(make("Job", name, spec=spec) for name, spec, _ in expected))
    for name, _, outcome in expected:
        it.wait(make("Job", name), conditions=condition(outcome))
    it.compare("settled", "Job", "Pod")


def job_suspension(it: Scenario) -> None:
    body = make("Job", "work", spec=task("forever:1", suspend=True))
    it.create(body)
    it.wait(body, conditions=condition("Suspended"))
    it.compare("new", "Job", "Pod")
    it.change(body, suspend=False)
    it.wait(body, ready=1)
    it.compare("resumed", "Job", "Pod")
    it.change(body, suspend=True)
    it.wait(body, active=None, terminating=0)
    it.compare("suspended", "Job", "Pod")


def cron_jobs(it: Scenario) -> None:
    def cron_job(name: str, image: str, **fields: Json) -> Json:
        spec = {"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": task(image)}}
        return make("CronJob", name, spec=spec | fields)

    done, active = cron_job("done", "work:1"), cron_job("active", "forever:1")
    it.create(active, done, cron_job("suspended", "work:1", suspend=True))
    it.wait(done, lastSuccessfulTime="TIME")
    it.change(done, suspend=True)
    it.wait(active, active=[{"kind": "Job"}])
    it.compare("after a run", "CronJob", "Job", "Pod")


def budgets(it: Scenario) -> None:
    def budget(name: str, app: str, **spec: Json) -> Json:
        return make("PodDisruptionBudget", name, spec={"selector": {"matchLabels": {"app": app}}} | spec)

    body = deployment("web", running("web:1"), replicas=3)
    bare = make("Pod", "bare", {"labels": {"app": "bare"}}, spec=pod())
    it.create(body, bare)
    rolled_out(it, body, 3)
    it.wait(bare, conditions=condition("Ready", status="True"))
    every = [
        budget("count", "web", minAvailable=2),
        budget("all", "web", minAvailable=3),
        budget("share", "web", minAvailable="50%"),
        budget("unavailable", "web", maxUnavailable=1),
        budget("unavailable-share", "web", maxUnavailable="50%"),
        budget("no-bound", "web"),
        budget("no-pods", "none", minAvailable=1),
        budget("bare-count", "bare", minAvailable=0),
        budget("bare-unavailable", "bare", maxUnavailable=1),
        make("PodDisruptionBudget", "no-selector", spec={"minAvailable": 1}),
    ]

    def compare(case: str) -> None:
        # The reference updates only one of a changed pod's budgets, so they are new for each case.
        it.compare(case, "ReplicaSet", "Pod")
        it.create(*every)
        it.wait(every[-1], observedGeneration=1)
        it.compare(case, "PodDisruptionBudget")
        for one in every:
            it.delete(one)

    compare("healthy")
    it.change(body, template=template(running("unready:1")), strategy={"rollingUpdate": {"maxUnavailable": 1}})
    it.wait(body, replicas=4, updatedReplicas=2)
    compare("during an update")


def quotas(it: Scenario) -> None:
    counts = "pods configmaps secrets services services.nodeports services.loadbalancers persistentvolumeclaims"
    hard = dict.fromkeys([*counts.split(), "count/deployments.apps", "count/jobs.batch", "count/pods"], "10")
    hard |= {"requests.cpu": "1", "limits.cpu": "2", "memory": "1Gi", "limits.memory": "2G", "requests.storage": "5Gi"}
    quota = make("ResourceQuota", "all", spec={"hard": hard})
    it.create(quota)
    it.wait(quota, used=dict.fromkeys(["pods", "count/jobs.batch", "count/deployments.apps"], "0"))
    it.compare("unused", "ResourceQuota")
    resources = {"requests": {"cpu": "10m", "memory": "16Mi"}, "limits": {"cpu": "500m", "memory": "100M"}}
    body = deployment("web", pod(containers=[container(resources=resources)]), replicas=2)
    finished = make("Pod", "finished", spec=pod(containers=[container(resources=resources)], restartPolicy="Never"))
    it.create(body, finished, make("Secret", "key"), make("PersistentVolumeClaim", "data", spec=claim()))
    it.create(make("Service", "web", spec=service(type="NodePort")))
    rolled_out(it, body, 2)
    it.wait(finished, phase="Succeeded")
    it.wait(quota, used={"pods": "2"})
    it.compare("used", "ResourceQuota")


def claims(it: Scenario) -> None:
    data = make("PersistentVolumeClaim", "data", spec=claim())
    it.create(data)
    it.compare("unused", "PersistentVolumeClaim")
    mount = {"name": "data", "mountPath": "/data"}
    volume = {"name": "data", "persistentVolumeClaim": {"claimName": "data"}}
    user = make("Pod", "user", spec=pod(containers=[container(volumeMounts=[mount])], volumes=[volume]))
    templates = [{"metadata": {"name": "data"}, "spec": claim()}]
    spec = workload(pod(containers=[container(volumeMounts=[mount])]), volumeClaimTemplates=templates)
    owner = make("StatefulSet", "db", spec=spec)
    it.create(user, owner)
    it.wait(user, phase="Running")
    rolled_out(it, owner, 1)
    it.compare("bound", "PersistentVolumeClaim", *STATEFUL_SETS)
    it.delete(data)
    it.compare("deleted while in use", data)


def static_volumes(it: Scenario) -> None:
    spec = {"capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"], "hostPath": {"path": "/nonexistent"}}
    volume = make("PersistentVolume", "static", spec=spec | {"storageClassName": "manual"})
    data = make("PersistentVolumeClaim", "data", spec=claim(storageClassName="manual"))
    it.create(volume)
    it.wait(volume, phase="Available")
    it.compare("available", volume)
    it.create(data)
    it.wait(data, phase="Bound")
    it.compare("bound", volume, data)
    it.delete(data)
    it.wait(volume, phase="Released")
    it.compare("released", volume)


def namespaces(it: Scenario) -> None:
    namespace = make("Namespace", it.session.namespace)
    it.compare("active", namespace, "ServiceAccount")
    it.create(make("ConfigMap", "held", {"finalizers": ["a.test/x"]}))
    it.delete(namespace)
    it.wait(namespace, phase="Terminating", conditions=condition("NamespaceFinalizersRemaining", status="True"))
    it.compare("terminating", namespace)


def services(it: Scenario) -> None:
    def labelled(name: str, image: str, **fields: Json) -> Json:
        spec = running(image, **fields)
        spec["containers"][0]["ports"] = [{"name": "http", "containerPort": 8080}]
        return make("Pod", name, {"labels": {"app": "web"}}, spec=spec)

    ready, unready = labelled("ready", "web:1", hostname="one", subdomain="headless"), labelled("unready", "unready:1")
    it.create(ready, unready, labelled("pending", "web:1", nodeSelector=NOWHERE))
    it.wait(ready, conditions=condition("Ready", status="True"))
    it.wait(unready, phase="Running")
    ports = [{"name": "web", "port": 80, "targetPort": "http"}, {"name": "dns", "port": 53, "protocol": "UDP"}]
    it.create(
        make("Service", "plain", {"labels": {"tier": "front"}}, spec=service()),
        make("Service", "headless", spec=service(clusterIP="None")),
        make("Service", "ports", spec=service(ports=ports)),
        make("Service", "eager", spec=service(publishNotReadyAddresses=True)),
        make("Service", "empty", spec=service(selector={"app": "none"})),
        make("Service", "manual", spec={"ports": [{"port": 80}]}),
        make("Service", "alias", spec={"type": "ExternalName", "externalName": "a.test"}),
    )
    it.compare("settled", *SERVICES)


def manual_endpoints(it: Scenario) -> None:
    subset = {"addresses": [{"ip": "192.0.2.1"}], "notReadyAddresses": [{"ip": "192.0.2.2"}], "ports": [{"port": 80}]}
    it.create(make("Service", "outside", spec={"ports": [{"port": 80}]}))
    it.create(make("Endpoints", "outside", subsets=[subset]))
    it.compare("mirrored", "Endpoints", "EndpointSlice")


def definitions(it: Scenario) -> None:
    body = definition("Gadget", [version("v1", OPEN)])
    it.create(body)
    it.compare("new", body)
    it.change(body, versions=[version("v1", OPEN, storage=False), version("v2", OPEN, storage=True)])
    it.compare("new storage version", body)
    it.create(make("Gadget", "held", {"finalizers": ["a.test/x"]}))
    it.delete(body)
    it.compare("terminating", body)


def pods(it: Scenario) -> None:
    def sized(**resources: Json) -> Json:
        return pod(containers=[container(resources=resources)])

    small = {"cpu": "10m", "memory": "16Mi"}
    scheduled, waiting = {"phase": "Running"}, {"conditions": condition("PodScheduled", status="False")}
    expected: list[tuple[str, Json, Json]] = [
        ("best-effort", pod(), scheduled),
        ("burstable", sized(requests=small), scheduled),
        ("guaranteed", sized(limits=small), scheduled),
        ("succeeded", pod(restartPolicy="Never"), {"phase": "Succeeded"}),
        ("failed", pod(containers=[container(image="broken:1")], restartPolicy="Never"), {"phase": "Failed"}),
        ("no-node", pod(nodeSelector=NOWHERE), waiting),
        ("too-large", sized(requests={"cpu": "4000"}), waiting),
    ]
    it.create(*(make("Pod", name, spec=spec) for name, spec, _ in expected))
    for name, _, status in expected:
        it.wait(make("Pod", name), **status)
    it.compare("settled", "Pod")


def account_change(it: Scenario) -> None:
    body = make("StatefulSet", "db", spec=workload(running("web:1"), serviceName="db", replicas=1))
    it.create(body)
    rolled_out(it, body, 1)
    settings = {"automountServiceAccountToken": False, "imagePullSecrets": [{"name": "login"}]}
    it.write("PATCH", make("ServiceAccount", "default"), settings, {"Content-Type": "application/merge-patch+json"})
    it.compare("changed", *STATEFUL_SETS)
    it.change(body, replicas=2)
    it.create(make("Pod", "bare", spec=pod()))
    rolled_out(it, body, 2)
    it.wait(make("Pod", "bare"), phase="Running")
    it.compare("new pods", *STATEFUL_SETS)


# The slowest come first.
SCENARIOS: list[Callable[[Scenario], None]] = [
    *[cron_jobs, deployment_rollout, stateful_set_rollout, deployment_stuck, jobs, daemon_set_rollout],
    *[deployment_pause, deployment_recreate, job_suspension, claims, budgets, quotas, namespaces, definitions],
    *[stateful_set_on_delete, stateful_set_stuck_update, stateful_set_stuck, deployment_outgrows_nodes],
    *[deployment_never_ready, deployment_over_quota, deployment_unschedulable, deployment_not_yet_available],
    *[deployment_created_paused, static_volumes, job_policies, services, manual_endpoints, pods, account_change],
    stateful_set_adoption,
]
