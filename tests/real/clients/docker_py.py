"""What people do with a swarm by Docker's own Python library, against the socket in DOCKER_HOST."""

import time

import docker
from docker.types import (
    ConfigReference,
    EndpointSpec,
    RestartPolicy,
    SecretReference,
    ServiceMode,
    UpdateConfig,
)

PATIENCE_S = 60


def eventually(what, look):
    until = time.monotonic() + PATIENCE_S
    while not look():
        assert time.monotonic() < until, f"timed out waiting until: {what}"
        time.sleep(0.1)


def refused(status, call, *arguments, **named):
    try:
        call(*arguments, **named)
    except docker.errors.APIError as error:
        assert error.status_code == status, error
        return str(error)
    raise AssertionError("it was not refused")


client = docker.from_env(version="auto")
began = int(time.time())
assert client.info()["Swarm"]["LocalNodeState"] == "active"
assert client.swarm.attrs["JoinTokens"]["Worker"].startswith("SWMTKN-1-")

client.swarm.update(autolock_managers=True)
assert client.swarm.get_unlock_key()["UnlockKey"].startswith("SWMKEY-1-")
client.swarm.update(autolock_managers=False)
assert client.swarm.get_unlock_key()["UnlockKey"] == ""

[node] = client.nodes.list(filters={"role": "manager"})
node.update({**node.attrs["Spec"], "Labels": {"zone": "a"}})
node.reload()
assert node.attrs["Spec"]["Labels"] == {"zone": "a"}

network = client.networks.create("python", driver="overlay", attachable=True)
assert network.attrs["Scope"] == "swarm" and network.attrs["Attachable"]
config = client.api.create_config("greeting", b"hello", {"from": "python"})
secret = client.api.create_secret("password", b"letmein")
assert client.secrets.list()[0].name == "password"
assert "hello" not in refused(409, client.api.create_config, "greeting", b"hello")

service = client.services.create(
    "tools:latest",
    # Without a handler, the first process ignores SIGTERM, and each stop takes the grace period.
    # Without a server on the published port, each start waits for one.
    ["sh", "-c", "trap 'exit 0' TERM; cat /greeting; echo; busybox httpd -p 80; sleep 1000000 & wait"],
    name="python",
    mode=ServiceMode("replicated", 2),
    networks=["python"],
    env=["A=1"],
    constraints=["node.labels.zone == a"],
    configs=[ConfigReference(config["ID"], "greeting", filename="/greeting")],
    secrets=[SecretReference(secret["ID"], "password")],
    endpoint_spec=EndpointSpec(ports={8091: 80}),
    restart_policy=RestartPolicy("any"),
    update_config=UpdateConfig(parallelism=2, order="start-first"),
)


def runs(count, env="A=1"):
    tasks = service.tasks({"service": "python", "desired-state": "running"})
    found = [(task["Status"]["State"], task["Spec"]["ContainerSpec"]["Env"]) for task in tasks]
    return found == [("running", [env])] * count


eventually("two tasks run", lambda: runs(2))
containers = client.containers.list(filters={"label": "com.docker.swarm.service.name=python"})
assert len(containers) == 2, containers
code, said = containers[0].exec_run(["cat", "/greeting", "/run/secrets/password"])
assert (code, said) == (0, b"helloletmein"), (code, said)
eventually("logs", lambda: b"".join(service.logs(stdout=True)).count(b"hello") == 2)

assert service.scale(3)
eventually("three tasks run", lambda: runs(3))
service.reload()
assert service.update(labels={"updated": "yes"}, env=["A=2"])
service.reload()
assert service.attrs["Spec"]["Labels"] == {"updated": "yes"}
# What the update did not speak of is as it was.
assert service.attrs["Spec"]["Mode"]["Replicated"]["Replicas"] == 3
eventually("the new tasks run", lambda: runs(3, env="A=2"))

past = {"since": began, "until": int(time.time()) + 1, "decode": True}
events = client.events(filters={"type": "service"}, **past)
actions = [event["Action"] for event in events]
assert actions[0] == "create" and "update" in actions, actions

assert "not found" in refused(404, client.services.get, "nobody")
assert "python" in refused(400, client.api.remove_secret, secret["ID"])
# The library inspects each listed container, and some are being removed.
on_network = {"filters": {"network": "python"}, "ignore_removed": True}
assert len(client.containers.list(**on_network)) >= 3
service.remove()
eventually("its containers are gone", lambda: not client.containers.list(**on_network))
client.api.remove_secret(secret["ID"])
client.api.remove_config(config["ID"])
network.remove()
print("all of it was as it should be")
