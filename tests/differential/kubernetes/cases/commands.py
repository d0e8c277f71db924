"""kubectl, whose typed commands send protobuf, and whose `apply` computes patches from OpenAPI."""

import json
import shlex

from ..session import Session
from .objects import RICH_POD, container, deployment, pod, variables

WRITES = [
    "create namespace commands-other",
    "create configmap values --from-literal=a=1 --from-literal=empty=",
    "create secret generic values --from-literal=a=é",
    "create secret docker-registry registry --docker-username=a --docker-password=b",
    "create serviceaccount robot",
    "create deployment web --image=web:1 --port=80 --replicas=0",
    "create job once --image=web:1",
    "create cronjob yearly --image=web:1 '--schedule=0 0 1 1 *'",
    "create service clusterip plain --tcp=80:8080",
    "create service clusterip headless --clusterip=None",
    "create service nodeport published --tcp=80:http --node-port=30003",
    "create service externalname alias --external-name=a.test",
    "create ingress web --class=swarmr '--rule=commands.test/api*=plain:80,tls=certificate'",
    "create poddisruptionbudget web --selector=app=web --min-available=0",
    "create priorityclass commands --value=0",
    "create role reader --verb=get,list --resource=pods,deployments",
    "create rolebinding reader --role=reader --serviceaccount=commands:robot",
    "create clusterrole commands --verb=get --non-resource-url=/metrics",
    "create clusterrolebinding commands --clusterrole=view --group=team",
    "run single --image=web:1 --restart=Never --env=A=1",
    "expose deployment web --port=80",
    "set image deployment/web web=web:2",
    "set env deployment/web A=1",
    "set resources deployment/web --requests=cpu=100m",
    "label deployment web tier=front",
    "annotate deployment web note=a",
    "rollout pause deployment/web",
    "rollout resume deployment/web",
    "autoscale deployment web --min=1 --max=1 --cpu=50%",
    "create quota limits --hard=pods=100,secrets=100",
]
OTHERS = [
    "create configmap values",
    "get deployment none",
    "auth can-i create deployments",
    "get configmaps values --output=name",
    "delete configmap values",
    "delete configmap values --ignore-not-found",
]
VERSIONS = [
    deployment("applied", RICH_POD, replicas=0),
    deployment("applied", pod(containers=[container(env=variables("B", "PORT", "A"))]), replicas=0),
    deployment("applied", replicas=0, strategy={"type": "Recreate"}),
]


def record(session: Session) -> None:
    shown = ["--output=json", "--show-managed-fields"]
    for command in WRITES:
        session.kubectl(command, *shlex.split(command), *shown)
    for command in OTHERS:
        session.kubectl(command, *shlex.split(command))
    for number, body in enumerate(VERSIONS):
        session.kubectl(f"apply {number}", "apply", "--filename=-", *shown, stdin=json.dumps(body))
    for case, body, flags in [
        ("apply without a change", VERSIONS[-1], []),
        ("diff without a change", VERSIONS[-1], []),
        ("apply with an unknown field", deployment("applied", size=1), []),
        ("apply on the server", deployment("applied", replicas=1), ["--server-side", *shown]),
    ]:
        session.kubectl(case, case.split()[0], "--filename=-", *flags, stdin=json.dumps(body))
