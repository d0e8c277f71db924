"""Translates the model that Compose prints into the API objects that mean the same.

Every function removes the keys that it translates. What remains in the model has no effect in a cluster.
"""

import base64
import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from .case import FILES
from .programs import STACK, Json

NAMESPACE = {"com.docker.stack.namespace": STACK}
NANOSECONDS = {"ns": 1, "us": 10**3, "µs": 10**3, "ms": 10**6, "s": 10**9, "m": 60 * 10**9, "h": 3600 * 10**9}
CONDITIONS = {"no": "none", "always": "any", "unless-stopped": "any"}


def objects(model: Json, variables: Mapping[str, str]) -> Json:
    """Returns what a deployment must create, by kind and name."""
    model.pop("name")
    defined = {kind: model.get(kind, {}) for kind in ("networks", "volumes", "secrets", "configs")}
    services = model.get("services", {})
    used = {name for keys in services.values() for name in keys.get("networks", {})}
    if any(keys.get("network_mode", "host") not in ("host", "none") for keys in services.values()):
        defined["networks"].setdefault("default", {"name": f"{STACK}_default"})
        used.add("default")
    builds = [build(name, keys, defined) for name, keys in services.items() if "build" in keys]
    owners = {name: owner for name, keys in services.items() if (owner := take_task_owner(keys))}
    specs = {name: service(name, keys, defined, set(services)) for name, keys in services.items()}
    for keys in services.values():
        # The key remains, because the start order that it implies needs a warning.
        for target, alias in (link.split(":") for link in keys.get("links", []) if ":" in link):
            for attachment in specs[target]["TaskTemplate"]["Networks"]:
                attachment["Aliases"].append(alias)
    for name, owner in owners.items():
        add_peer(specs[owner], name, specs.pop(name))
    for name, keys in services.items():
        add_container_name(specs[owners.get(name, name)], keys, defined["networks"])
    jobs = [job for name in specs for job in pre_start_jobs(specs[name], services[name].get("pre_start", []))]
    created: Json = {"services": [*specs.values(), *jobs], "builds": builds}
    model.pop("volumes", None)
    for kind in ("networks", "secrets", "configs"):
        created[kind] = []
        for name, keys in list(defined[kind].items()):
            if keys.pop("external", False) or kind == "networks" and name not in used:
                del defined[kind][name]
            else:
                created[kind].append(network(keys) if kind == "networks" else payload(keys, variables))
    return {kind: {body["Name"]: body for body in bodies} for kind, bodies in created.items()}


def build(name: str, service: Json, defined: Json) -> Json:
    """Returns a build as the recording server describes it."""
    keys = service["build"]
    image = service.setdefault("image", f"{STACK}-{name}:latest")
    context, dockerfile = keys.pop("context"), keys.pop("dockerfile", "Dockerfile")
    if context.startswith("/"):
        dockerfile = keys.pop("dockerfile_inline", None) or Path(context, dockerfile).read_text()
        context = Path(context, "marker").read_text()
    secrets = {}
    for secret in keys.pop("secrets", []):
        content = Path(defined["secrets"][secret["source"]]["file"]).read_bytes()
        secrets[secret.get("target", secret["source"])] = base64.b64encode(content).decode()
    # The service is limited to the platform of its build.
    for platform in keys.pop("platforms", []):
        service.setdefault("platform", platform)
    return {
        "Name": image if ":" in image else f"{image}:latest",
        "Namespace": STACK,
        "Context": context,
        "Dockerfile": dockerfile,
        "BuildArgs": {name: value for name, value in keys.pop("args", {}).items() if value is not None},
        "BuildSecrets": secrets,
        "Contexts": {name: named_context(source) for name, source in keys.pop("additional_contexts", {}).items()},
        "SSH": keys.pop("ssh", []),
        "Platform": service.get("platform"),
        **take(keys, Target="target", Labels="labels", NoCache="no_cache", Pull="pull"),
    }


def named_context(source: str) -> Json:
    if source.startswith("/"):
        return {"Directory": Path(source, "marker").read_text()}
    if source.startswith("service:"):
        return {"Built": f"{STACK}-{source.removeprefix('service:')}:latest"}
    if source.startswith("docker-image://"):
        return {"Image": source.removeprefix("docker-image://")}
    return {"URL": source}


def take_task_owner(keys: Json) -> str | None:
    """Returns the service whose tasks this one joins."""
    kind, _, owner = keys.get("network_mode", "").partition(":")
    if kind != "service":
        return None
    del keys["network_mode"]
    # Compose derives this dependency from the key. Within a task it has no meaning.
    keys.get("depends_on", {}).pop(owner, None)
    return str(owner)


def add_peer(owner: Json, name: str, peer: Json) -> None:
    container = {"Name": name, "Role": "peer", "ContainerSpec": peer["TaskTemplate"]["ContainerSpec"]}
    owner["Swarmr"].setdefault("Containers", []).append(container)
    for attachment in owner["TaskTemplate"]["Networks"]:
        attachment["Aliases"] += [name, peer["Name"]]


def add_container_name(spec: Json, keys: Json, networks: Json) -> None:
    name = keys.pop("container_name", None)
    external = {network["name"] for network in networks.values() if network.get("external")}
    for attachment in spec["TaskTemplate"]["Networks"]:
        if not name or "Aliases" not in attachment or name in attachment["Aliases"]:
            continue
        if attachment["Target"] in external:
            # A key that remains needs a warning.
            keys["container_name"] = name
        else:
            attachment["Aliases"].append(name)


def pre_start_jobs(spec: Json, steps: list[Json]) -> list[Json]:
    """Returns a job for each step, and makes the service await the last one."""
    jobs: list[Json] = []
    main, awaited = spec["TaskTemplate"]["ContainerSpec"], spec["Swarmr"]["DependsOn"]
    for number, step in enumerate(steps, 1):
        image = step.pop("image")
        environment = dict(pair.split("=", 1) for pair in main["Env"]) | step.pop("environment", {})
        container = {
            **{key: main[key] for key in ("Mounts", "Secrets", "Configs")},
            "Image": image,
            "Args": step.pop("command"),
            "Labels": NAMESPACE,
            "Env": [f"{name}={value}" for name, value in environment.items()],
            "Dir": step.pop("working_dir", main["Dir"]),
            "User": step.pop("user", main["User"] if image == main["Image"] else None),
        }
        networks = [{"Target": it["Target"]} for it in spec["TaskTemplate"]["Networks"]]
        template = {"ContainerSpec": container, "RestartPolicy": {"Condition": "none"}, "Networks": networks}
        jobs.append(
            {
                "Name": f"{spec['Name']}-pre-start-{number}",
                "Labels": NAMESPACE | {"com.docker.stack.image": image},
                "Mode": {"Replicated": {"Replicas": 1}},
                "TaskTemplate": template,
                "Swarmr": {"DependsOn": awaited},
            }
        )
        awaited = [{"Service": jobs[-1]["Name"], "Condition": "completed", "OnUpdate": True}]
    if jobs:
        spec["Swarmr"]["DependsOn"] = spec["Swarmr"]["DependsOn"] + awaited
    return jobs


def hooks(entries: list[Json]) -> list[Json]:
    return [
        take(it, Command="command", User="user", Dir="working_dir")
        | {"Env": [f"{name}={value}" for name, value in it.pop("environment", {}).items()]}
        for it in entries
    ]


def take(source: Json, **names: str) -> Json:
    """Moves values to the API's field names."""
    return {field: source.pop(key, None) for field, key in names.items()}


def durations(source: Json, **names: str) -> Json:
    return {field: None if text is None else nanoseconds(text) for field, text in take(source, **names).items()}


def nanoseconds(text: str) -> int:
    return round(sum(float(number) * NANOSECONDS[unit] for number, unit in re.findall(r"([\d.]+)([^\d.]+)", text)))


def size(text: str) -> int:
    number, unit = re.findall(r"(\d+)(.?)", text.lower())[0]
    return int(number) << 10 * "bkmg".index(unit or "b")


def network(keys: Json) -> Json:
    ipam = keys.get("ipam", {})
    if keys.get("enable_ipv4"):
        del keys["enable_ipv4"]
    return {
        **take(keys, Name="name", Internal="internal", Attachable="attachable", EnableIPv6="enable_ipv6"),
        "Driver": keys.pop("driver", "overlay"),
        "Options": keys.pop("driver_opts", None),
        "Labels": keys.pop("labels", {}) | NAMESPACE,
        "Scope": "swarm",
        "CheckDuplicate": True,
        "IPAM": {
            "Driver": ipam.pop("driver", None),
            "Config": [
                take(it, Subnet="subnet", Gateway="gateway", IPRange="ip_range") for it in ipam.get("config", [])
            ],
        },
    }


def payload(keys: Json, variables: Mapping[str, str]) -> Json:
    data = keys.pop("content", "").encode()
    if "file" in keys:
        data = Path(keys.pop("file")).read_bytes()
    if "environment" in keys:
        data = variables.get(keys.pop("environment"), "").encode()
    return {
        "Name": keys.pop("name"),
        "Labels": keys.pop("labels", {}) | NAMESPACE,
        "Data": base64.b64encode(data).decode(),
        "Driver": take(keys, Name="driver", Options="driver_opts"),
        "Templating": take(keys, Name="template_driver"),
    }


def service(name: str, keys: Json, defined: Json, enabled: set[str]) -> Json:
    deploy = keys.get("deploy", {})
    # These mean nothing to a container, and get no warning.
    take(keys, profiles="profiles", attach="attach", develop="develop")
    # `--resolve-image` overrides these.
    take(keys, policy="pull_policy", period="pull_refresh_after")
    labels = deploy.pop("labels", {}) | NAMESPACE | {"com.docker.stack.image": keys.get("image", "")}
    ports, addresses = published_ports(keys)
    requests, devices, cdi = device_requests(keys, deploy)
    mounted, tmpfs = mounts(keys, defined["volumes"])
    return {
        "Name": f"{STACK}_{name}",
        "Labels": labels,
        "Mode": mode(keys, deploy),
        "TaskTemplate": {
            "ContainerSpec": container(keys, defined) | {"Mounts": mounted},
            "Resources": resources(keys, deploy.get("resources", {})),
            "RestartPolicy": restart_policy(keys, deploy),
            "Placement": placement(keys, deploy.get("placement", {})),
            "Networks": attachments(name, keys, defined["networks"]),
            "LogDriver": take(keys.get("logging", {}), Name="driver", Options="options"),
        },
        "UpdateConfig": update_config(deploy.get("update_config")),
        "RollbackConfig": update_config(deploy.get("rollback_config")),
        "EndpointSpec": {"Mode": deploy.pop("endpoint_mode", None), "Ports": ports},
        "Swarmr": {
            "DependsOn": dependencies(keys, enabled),
            "Container": {"PostStart": hooks(keys.get("post_start", [])), "PreStop": hooks(keys.get("pre_stop", []))},
            "Ports": addresses,
            "Devices": devices,
            "DeviceRequests": requests,
            "HostConfig": host_config(keys) | {"Tmpfs": tmpfs, "DeviceRequests": cdi},
        },
    }


def container(keys: Json, defined: Json) -> Json:
    image, entrypoint = keys.pop("image", ""), keys.pop("entrypoint", None)
    added, dropped = capabilities(keys.pop("cap_add", [])), capabilities(keys.pop("cap_drop", []))
    environment = keys.pop("environment", {})
    # Their contents are in `environment` and `labels` already.
    take(keys, env="env_file", labels="label_file")
    health = keys.get("healthcheck", {})
    check = take(health, Test="test", Retries="retries") | durations(
        health, Interval="interval", Timeout="timeout", StartPeriod="start_period", StartInterval="start_interval"
    )
    return {
        **take(keys, Args="command", Hostname="hostname", Dir="working_dir", User="user", Groups="group_add"),
        **take(keys, StopSignal="stop_signal", TTY="tty", OpenStdin="stdin_open", ReadOnly="read_only", Init="init"),
        **take(keys, Isolation="isolation", Sysctls="sysctls", OomScoreAdj="oom_score_adj"),
        **durations(keys, StopGracePeriod="stop_grace_period"),
        "Image": image if re.search(r"[:@][^/]*$", image) else f"{image}:latest",
        "Command": [""] if entrypoint == [] else entrypoint,
        "Env": [f"{name}={value}" for name, value in environment.items() if value is not None],
        "Labels": keys.pop("labels", {}) | NAMESPACE,
        "Healthcheck": {"Test": ["NONE"]} if health.pop("disable", False) else check,
        "Hosts": [" ".join(reversed(host.split("=", 1))) for host in keys.pop("extra_hosts", [])],
        "DNSConfig": take(keys, Nameservers="dns", Search="dns_search", Options="dns_opt"),
        "Secrets": [reference(it, "Secret", defined["secrets"]) for it in keys.get("secrets", [])],
        "Configs": [reference(it, "Config", defined["configs"]) for it in keys.get("configs", [])],
        "CapabilityAdd": sorted(added),
        "CapabilityDrop": sorted(dropped - added),
        "Ulimits": [ulimit(name, value) for name, value in keys.pop("ulimits", {}).items()],
    }


def capabilities(names: list[str]) -> set[str]:
    return {name if name == "ALL" else "CAP_" + name.removeprefix("CAP_") for name in map(str.upper, names)}


def ulimit(name: str, value: int | Json) -> Json:
    soft, hard = (value, value) if isinstance(value, int) else (value.get("soft"), value.get("hard"))
    return {"Name": name, "Soft": soft, "Hard": hard}


def reference(keys: Json, kind: str, defined: Json) -> Json:
    source = keys.pop("source")
    name = defined[source]["name"]
    file = {"Name": keys.pop("target", source), "UID": keys.pop("uid", "0"), "GID": keys.pop("gid", "0")}
    return {f"{kind}Name": name, "File": file | {"Mode": int(keys.pop("mode", "444"), 8)}}


def mounts(keys: Json, volumes: Json) -> tuple[list[Json], Json]:
    """Returns the mounts, and the tmpfs mounts whose options only `HostConfig` can express."""
    result, engine_tmpfs = [mount(it, volumes) for it in keys.get("volumes", [])], {}
    for text in keys.pop("tmpfs", []):
        target, _, written = text.partition(":")
        options = dict(option.partition("=")[::2] for option in written.split(",") if option)
        if set(options) - {"size", "mode", "ro", "rw", "noexec", "nosuid", "nodev"} or "%" in written:
            engine_tmpfs[target] = written
        else:
            limits = {"SizeBytes": size(options.get("size", "0")), "Mode": int(options.get("mode", "0"), 8) or None}
            result.append({"Type": "tmpfs", "Target": target, "ReadOnly": "ro" in options, "TmpfsOptions": limits})
    return result, engine_tmpfs


def mount(keys: Json, volumes: Json) -> Json:
    result = take(keys, Type="type", Source="source", Target="target", ReadOnly="read_only", Consistency="consistency")
    bind, volume, tmpfs = (keys.get(kind, {}) for kind in ("bind", "volume", "tmpfs"))
    recursion = {"disabled": "NonRecursive", "writable": "ReadOnlyNonRecursive", "readonly": "ReadOnlyForceRecursive"}
    result["BindOptions"] = take(bind, Propagation="propagation")
    if option := recursion.get(bind.pop("recursive", "")):
        result["BindOptions"][option] = True
    # Compose omits this key when it is true.
    result["BindOptions"]["CreateMountpoint"] = bind.pop(
        "create_host_path", "bind" in keys and result["Type"] == "bind"
    )
    result["TmpfsOptions"] = {"SizeBytes": int(tmpfs.pop("size", 0)), "Mode": tmpfs.pop("mode", None)}
    result["ImageOptions"] = take(keys.get("image", {}), Subpath="subpath")
    options = result["VolumeOptions"] = take(volume, NoCopy="nocopy", Subpath="subpath", Labels="labels")
    if result["Type"] == "volume" and result["Source"]:
        definition = volumes[result["Source"]]
        result["Source"] = definition["name"]
        if not definition.get("external"):
            options["Labels"] = definition.get("labels", {}) | NAMESPACE | (options["Labels"] or {})
            options["DriverConfig"] = {"Name": definition.get("driver"), "Options": definition.get("driver_opts")}
    return result


def published_ports(keys: Json) -> tuple[list[Json], list[Json]]:
    """Returns the ports, and the addresses of those that are not published on all of them."""
    ports: dict[tuple[Any, ...], Json] = {}
    addresses: dict[tuple[Any, ...], list[str | None]] = {}
    for entry in keys.get("ports", []):
        entry.pop("app_protocol", None)
        port = take(entry, TargetPort="target", PublishMode="mode", Name="name")
        port |= {
            "Protocol": entry.pop("protocol").lower(),
            "PublishedPort": int(entry.pop("published", "0").split("-")[0]),
        }
        key = (port["PublishedPort"], port["TargetPort"], port["Protocol"], port["PublishMode"])
        ports[key] = port
        addresses.setdefault(key, []).append(entry.pop("host_ip", None))
    bound = [ports[key] | {"Name": None, "HostIPs": ips} for key, ips in addresses.items() if None not in ips]
    return list(ports.values()), bound


def mode(keys: Json, deploy: Json) -> Json:
    replicas = deploy.pop("replicas", keys.pop("scale", None))
    modes: Json = {
        "replicated": {"Replicated": {"Replicas": replicas}},
        "replicated-job": {"ReplicatedJob": {"MaxConcurrent": replicas, "TotalCompletions": replicas}},
        "global": {"Global": {}},
        "global-job": {"GlobalJob": {}},
    }
    return dict(modes[deploy.pop("mode", "replicated")])


def resources(keys: Json, asked: Json) -> Json:
    limits, reservations = asked.get("limits", {}), asked.get("reservations", {})
    memory = int(limits.pop("memory", keys.pop("mem_limit", 0)))
    swap = int(keys.pop("memswap_limit", 0))
    generic = [it["discrete_resource_spec"] for it in reservations.get("generic_resources", [])]
    return {
        "Limits": {
            "NanoCPUs": round(float(limits.pop("cpus", keys.pop("cpus", 0))) * 1e9),
            "MemoryBytes": max(memory, 0),
            "Pids": max(limits.pop("pids", keys.pop("pids_limit", 0)), 0),
        },
        "Reservations": {
            "NanoCPUs": round(float(reservations.pop("cpus", 0)) * 1e9),
            "MemoryBytes": int(reservations.pop("memory", keys.pop("mem_reservation", 0))),
            "GenericResources": [{"DiscreteResourceSpec": take(it, Kind="kind", Value="value")} for it in generic],
        },
        "SwapBytes": swap - memory if swap > 0 else swap or None,
        "MemorySwappiness": int(keys.pop("mem_swappiness", 0)),
    }


def restart_policy(keys: Json, deploy: Json) -> Json:
    condition, _, attempts = keys.pop("restart", "").partition(":")
    result: Json = {"Condition": condition, "MaxAttempts": int(attempts or 0)}
    if (policy := deploy.get("restart_policy")) is not None:
        result = take(policy, Condition="condition", MaxAttempts="max_attempts")
        result |= durations(policy, Delay="delay", Window="window")
    return result | {"Condition": CONDITIONS.get(result["Condition"], result["Condition"])}


def placement(keys: Json, asked: Json) -> Json:
    platform = keys.pop("platform", "").split("/")
    return {
        "Constraints": list(dict.fromkeys(asked.pop("constraints", []))),
        "MaxReplicas": asked.pop("max_replicas_per_node", None),
        "Preferences": [{"Spread": take(it, SpreadDescriptor="spread")} for it in asked.get("preferences", [])],
        "Platforms": [dict(zip(("OS", "Architecture"), platform, strict=False))],
    }


def update_config(asked: Json | None) -> Json:
    if asked is None:
        return {}
    return {
        **take(asked, FailureAction="failure_action", MaxFailureRatio="max_failure_ratio", Order="order"),
        **durations(asked, Delay="delay", Monitor="monitor"),
        "Parallelism": asked.pop("parallelism", 1),
    }


def attachments(name: str, keys: Json, defined: Json) -> list[Json]:
    if keys.get("network_mode") in ("host", "none"):
        return [{"Target": keys.pop("network_mode")}]
    return [
        {
            "Target": defined[network]["name"],
            "Aliases": [*(options or {}).pop("aliases", []), name],
            "DriverOpts": (options or {}).pop("driver_opts", None),
        }
        for network, options in keys.get("networks", {"default": None}).items()
    ]


def dependencies(keys: Json, enabled: set[str]) -> list[Json]:
    result = []
    for name, dependency in keys.get("depends_on", {}).items():
        optional = {} if dependency.pop("required", True) else {"Optional": True}
        # Compose also derives a dependency with `restart` from other keys, which the warning names.
        is_derived = "links" in keys or f"service:{name}" in keys.values()
        restart = {"Restart": True} if dependency.pop("restart", False) and not is_derived else {}
        condition = dependency.pop("condition").split("_")[1]
        if name in enabled:
            gates_updates = {"OnUpdate": True} if restart or condition != "started" else {}
            settings = gates_updates | optional | restart
            result.append({"Service": f"{STACK}_{name}", "Condition": condition, **settings})
    return result


def device_requests(keys: Json, deploy: Json) -> tuple[list[Json], list[Json], list[Json]]:
    """Returns the scheduled requests, the device nodes, and the requests by CDI name."""
    requests, devices, names = [], [], []
    for device in keys.get("devices", []):
        path, target, permissions = take(device, path="source", target="target", permissions="permissions").values()
        if path.startswith("/"):
            devices.append(
                {"PathOnHost": path, "PathInContainer": target or path, "CgroupPermissions": permissions or "rwm"}
            )
        else:
            names.append(path)
    for gpu in keys.get("gpus", []):
        gpu["capabilities"] = sorted({"gpu", *gpu.get("capabilities", [])})
    for request in keys.get("gpus", []) + deploy.get("resources", {}).get("reservations", {}).get("devices", []):
        fields = take(request, Driver="driver", Count="count", DeviceIDs="device_ids", Options="options")
        fields["Capabilities"] = [request.pop("capabilities")]
        if fields["Driver"] == "cdi":
            names += fields["DeviceIDs"]
        else:
            requests.append(fields)
    return requests, devices, [{"Driver": "cdi", "DeviceIDs": names}] if names else []


def host_config(keys: Json) -> Json:
    blkio = keys.get("blkio_config", {})
    result = {
        **take(keys, Privileged="privileged", UsernsMode="userns_mode", UTSMode="uts", CgroupnsMode="cgroup"),
        **take(keys, CgroupParent="cgroup_parent", Runtime="runtime", StorageOpt="storage_opt"),
        **take(keys, Annotations="annotations", DeviceCgroupRules="device_cgroup_rules", CpusetCpus="cpuset"),
        **take(keys, OomKillDisable="oom_kill_disable", CpuShares="cpu_shares", CpuPeriod="cpu_period"),
        **take(keys, CpuQuota="cpu_quota", CpuRealtimePeriod="cpu_rt_period", CpuRealtimeRuntime="cpu_rt_runtime"),
        "ShmSize": int(keys.pop("shm_size", 0)),
        "SecurityOpt": [security_option(option) for option in keys.pop("security_opt", [])],
        "BlkioWeight": blkio.pop("weight", None),
        "BlkioWeightDevice": blkio.pop("weight_device", None),
    }
    for field, key in (("IpcMode", "ipc"), ("PidMode", "pid")):
        if ":" not in keys.get(key, ""):
            result[field] = keys.pop(key, None)
    for direction in ("Read", "Write"):
        for unit in ("Bps", "IOps"):
            rates = blkio.pop(f"device_{direction}_{unit}".lower(), [])
            result[f"BlkioDevice{direction}{unit}"] = [{"Path": it["Path"], "Rate": int(it["Rate"])} for it in rates]
    return result


def security_option(option: str) -> str:
    """Compose reads a seccomp profile only when it creates the container."""
    if re.fullmatch(r"seccomp[=:].*\.json", option):
        return f"seccomp={FILES[Path(option[8:]).name]!s}"
    return option
