"""A kopf operator whose admission webhooks mutate and refuse objects. kopf registers them itself.

It reads tls.crt and tls.key from TLS_DIRECTORY. With SERVICE_NAMESPACE, it is registered by the Service `webhook` of
that namespace, and otherwise by a loopback URL.
"""

import os
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import kopf

SELECTED = {"checked": "yes"}


@kopf.on.startup()
def configure(settings: kopf.OperatorSettings, **_: Any) -> None:
    tls = Path(os.environ["TLS_DIRECTORY"])
    namespace = os.environ.get("SERVICE_NAMESPACE")
    server = kopf.WebhookServer(
        addr=None if namespace else "127.0.0.1",
        port=9443 if namespace else None,
        cafile=tls / "tls.crt",
        certfile=tls / "tls.crt",
        pkeyfile=tls / "tls.key",
    )

    async def serve(fn: kopf.WebhookFn) -> AsyncIterator[kopf.WebhookClientConfig]:
        async for config in server(fn):
            if namespace:
                service: kopf.WebhookClientConfigService = {"namespace": namespace, "name": "webhook", "port": 443}
                yield {"service": service, "caBundle": config["caBundle"]}
            else:
                yield config

    settings.admission.server = serve
    settings.admission.managed = "widgets.example.com"


@kopf.on.mutate("widgets", operations=["CREATE", "UPDATE"], persistent=True)
def fill(spec: kopf.Spec, patch: kopf.Patch, dryrun: bool, **more: Any) -> None:
    patch.metadata.annotations["example.com/last"] = f"{more['operation']} dryrun={dryrun} shape={spec.get('shape')}"
    if "size" not in spec:
        patch.spec["size"] = 3
    if "legacy" in spec:
        patch.spec["legacy"] = None
    if spec.get("color") == "unknown":
        patch.spec["undeclared"] = True
    if spec.get("color") == "broken":
        patch.spec["size"] = "large"


@kopf.on.validate("widgets", operations=["CREATE", "UPDATE"], persistent=True)
def limit(spec: kopf.Spec, warnings: list[str], **more: Any) -> None:
    old = more["old"]
    if spec["size"] > 5:
        warnings.append(f'the size "{spec["size"]}" is large')
    if spec["size"] > 10:
        raise kopf.AdmissionError("the size is at most 10", code=422)
    if old and spec["size"] < old["spec"]["size"]:
        raise kopf.AdmissionError("a widget cannot shrink", code=403)
    if spec.get("color") == "crash":
        raise RuntimeError("the handler crashed")


@kopf.on.validate("widgets", operations=["DELETE"], labels={"protected": "yes"})
def protect(name: str | None, **_: Any) -> None:
    raise kopf.AdmissionError(f"{name} is protected", code=409)


@kopf.on.validate("widgets", operations=["UPDATE"], subresource="status")
def phase(status: kopf.Status, **_: Any) -> None:
    if status.get("phase") == "Lost":
        raise kopf.AdmissionError("no widget is ever lost", code=400)


@kopf.on.mutate("apps", "deployments", operations=["CREATE"], labels=SELECTED)
def inject(spec: kopf.Spec, patch: kopf.Patch, **_: Any) -> None:
    containers = [*spec["template"]["spec"]["containers"], {"name": "injected", "image": "web:2"}]
    patch.spec["template"] = {"spec": {"containers": containers}}


@kopf.on.validate("", "v1", "pods", operations=["CREATE"], labels=SELECTED)
def pin(spec: kopf.Spec, **_: Any) -> None:
    for container in spec["containers"]:
        if ":" not in container["image"]:
            raise kopf.AdmissionError(f"{container['name']} has no tag, and is pulled {container['imagePullPolicy']}")


@kopf.on.mutate("", "v1", "secrets", operations=["CREATE"], labels=SELECTED)
def summarize(body: kopf.Body, patch: kopf.Patch, **_: Any) -> None:
    patch.metadata.annotations["example.com/keys"] = ",".join(body.get("data", {}))
