"""The fields of a service's spec."""

import base64

from .client import Json
from .fields import Field, Group
from .session import IMAGE, REGISTRY, UNPLACEABLE

SECOND = 10**9
MIB = 1 << 20
TASK = "TaskTemplate"
CONTAINER = f"{TASK}.ContainerSpec"
MOUNT = f"{CONTAINER}.Mounts.0"
PRIVILEGES = f"{CONTAINER}.Privileges"
RESERVATIONS = f"{TASK}.Resources.Reservations"
NOWHERE = {f"{TASK}.Placement.Constraints": [UNPLACEABLE]}
PROFILE = base64.b64encode(b'{"defaultAction":"SCMP_ACT_ALLOW"}').decode()
LABELS = Field("Labels", [{"a": "1", "Name": "", "with space": "ü"}], other=[{"": "x"}, {"a": None}, {"a": 1}])


def mount(kind: str, source: str) -> dict[str, Json]:
    return {f"{MOUNT}.Type": kind, f"{MOUNT}.Source": source, f"{MOUNT}.Target": "/mnt/a"}


def reference(kind: str, name: str = "one", target: str = "file") -> Json:
    file = {"Name": target, "UID": "0", "GID": "0", "Mode": 0o444}
    return {f"{kind.title()}ID": f"<{kind}-{name}>", f"{kind.title()}Name": f"{kind}-{name}", "File": file}


def references(kind: str) -> list[Group]:
    title = kind.title()
    path = f"{CONTAINER}.{title}s"
    context = {path: [reference(kind)], f"{path}.0.File.Name": "/mnt/file"}
    own = [
        Field(f"{title}ID", [f"<{kind}-one>"], other=["unknown", f"<{kind}-two>", f"{kind}-one"]),
        Field(f"{title}Name", [f"{kind}-one"], other=["unknown"]),
        Field("File", [reference(kind)["File"]]),
    ]
    file = [
        Field("Name", ["/mnt/file", "relative/file"], other=["../file", "/mnt/directory/"]),
        Field("UID", ["33"], doubtful=["www-data"]),
        Field("GID", ["33"], doubtful=["www-data"]),
        Field("Mode", [0o640], other=[-1]),
    ]
    runtime = [Field("Runtime", [], other=[{}])] if kind == "config" else []
    return [Group(f"{path}.0", own + runtime, context), Group(f"{path}.0.File", file, context, runs=True)]


def rollout(path: str) -> Group:
    return Group(
        path,
        [
            Field("Parallelism", [2], other=[-1]),
            Field("Delay", [SECOND], other=[-1]),
            Field("FailureAction", ["continue", "pause"], other=["rollback", "PAUSE", "unknown"]),
            Field("Monitor", [2 * SECOND], other=[-1]),
            Field("MaxFailureRatio", [0.25, 1], other=[-0.5, 2]),
            Field("Order", ["start-first", "stop-first"], other=["START-FIRST", "unknown"]),
        ],
    )


def amounts() -> list[Field]:
    return [
        Field("NanoCPUs", [SECOND // 10], doubtful=[10_000 * SECOND], other=[1, -1]),
        Field("MemoryBytes", [64 * MIB], other=[1, -1]),
    ]


GROUPS = [
    Group(
        "",
        [
            Field("Name", ["a_B-1", "n" * 63], other=["n" * 64, "-a", "a_", "a.b", "a b"]),
            LABELS,
            Field("TaskTemplate", [{"ContainerSpec": {"Image": IMAGE}}]),
            Field("UpdateConfig", [{"Parallelism": 1}]),
            Field("RollbackConfig", [{"Parallelism": 1}]),
            Field("Networks", [], other=[[{"Target": "net-one"}]]),
            Field("EndpointSpec", [{"Mode": "dnsrr"}]),
        ],
    ),
    Group("", [Field("Mode", [{"Replicated": {"Replicas": 2}}], other=[{"Global": {"Replicas": 2}}])], NOWHERE),
    Group(
        "Mode",
        [
            Field("Replicated", [{"Replicas": 2}]),
            Field("Global", [], other=[{}]),
            Field("ReplicatedJob", [], other=[{"MaxConcurrent": 2}]),
            Field("GlobalJob", [], other=[{}]),
        ],
        {**NOWHERE, "Mode": {}},
    ),
    Group("Mode", [Field("Global", [], other=[{}])], NOWHERE, kind="second mode"),
    Group("Mode.Replicated", [Field("Replicas", [2], other=[-1, 1.5, "2"])], NOWHERE),
    Group(
        "Mode.ReplicatedJob",
        [Field("MaxConcurrent", [2], other=[-1]), Field("TotalCompletions", [3], other=[-1])],
        {**NOWHERE, "Mode": {"ReplicatedJob": {"TotalCompletions": 2}}},
    ),
    Group(
        "",
        [Field("UpdateConfig", [], other=[{"Parallelism": 1}]), Field("RollbackConfig", [], [{"Parallelism": 1}])],
        {**NOWHERE, "Mode": {"GlobalJob": {}}},
        kind="job",
    ),
    rollout("UpdateConfig"),
    rollout("RollbackConfig"),
    Group(
        "EndpointSpec",
        [
            Field("Mode", ["vip", "dnsrr"], other=["DNSRR", "unknown"]),
            Field(
                "Ports",
                [[{"TargetPort": 80}, {"TargetPort": 80, "Protocol": "udp"}]],
                other=[[{"TargetPort": 80, "PublishedPort": 8001}, {"TargetPort": 81, "PublishedPort": 8001}]],
            ),
        ],
    ),
    Group(
        "EndpointSpec.Ports.0",
        [
            Field("Name", ["http"]),
            Field("Protocol", ["udp", "sctp", "TCP", "Udp"], other=["unknown"]),
            Field("TargetPort", [80], other=[65536, -1]),
            Field("PublishedPort", [8002], other=[65536, -1]),
            Field("PublishMode", ["host", "ingress", "HOST"], other=["unknown"]),
        ],
        {"EndpointSpec.Ports.0.TargetPort": 80},
    ),
    Group(
        "EndpointSpec.Ports.0",
        [Field("PublishMode", ["host"], other=["ingress"])],
        {"EndpointSpec.Ports.0.TargetPort": 80, "EndpointSpec.Mode": "dnsrr"},
        kind="dnsrr",
    ),
    Group(
        TASK,
        [
            Field("ContainerSpec", [{"Image": IMAGE}]),
            Field("PluginSpec", [], other=[{"Name": "plugin", "Remote": f"{REGISTRY}/plugin"}]),
            Field("NetworkAttachmentSpec", [], other=[{"ContainerID": "container"}]),
            Field("Resources", [{"Limits": {"Pids": 10}, "Reservations": {"MemoryBytes": 8 * MIB}}]),
            Field("RestartPolicy", [{"Condition": "any"}]),
            Field("Placement", [{"MaxReplicas": 1}]),
            Field(
                "Networks",
                [[{"Target": "net-one"}, {"Target": "net-two"}]],
                doubtful=[[{"Target": "net-one"}, {"Target": "net-one"}], [{"Target": "host"}, {"Target": "net-one"}]],
            ),
            Field("LogDriver", [{"Name": "local"}]),
            Field("ForceUpdate", [3], other=[-1]),
            Field("Runtime", ["container"], other=["plugin", "attachment", "unknown"]),
            Field("Unknown", [], doubtful=["value"]),
        ],
    ),
    Group(
        f"{TASK}.Networks.0",
        [
            Field("Target", ["net-one", "<net-two>"], other=["unknown", "ingress"]),
            Field("Aliases", [["alias", "other.example"]]),
            Field("DriverOpts", [], doubtful=[{"a": "1"}]),
        ],
        {f"{TASK}.Networks.0.Target": "net-one"},
    ),
    Group(
        f"{TASK}.LogDriver",
        [Field("Name", ["json-file", "none"]), Field("Options", [{"max-size": "1m"}])],
        runs=True,
    ),
    Group(f"{TASK}.Resources", [Field("Limits", [{"Pids": 10}]), Field("Reservations", [{"NanoCPUs": SECOND}])]),
    Group(f"{TASK}.Resources.Limits", [*amounts(), Field("Pids", [100, -1])], runs=True),
    Group(RESERVATIONS, amounts(), runs=True),
    Group(RESERVATIONS, [Field("MemoryBytes", [4 * MIB])], runs=True, kind="least"),
    Group(
        RESERVATIONS,
        [Field("NanoCPUs", [], doubtful=[SECOND // 5]), Field("MemoryBytes", [], doubtful=[128 * MIB])],
        {f"{TASK}.Resources.Limits": {"NanoCPUs": SECOND // 10, "MemoryBytes": 64 * MIB}},
        runs=True,
        kind="above the limit",
    ),
    Group(RESERVATIONS, [Field("GenericResources", [[{"DiscreteResourceSpec": {"Kind": "ssd", "Value": 1}}]])]),
    Group(
        f"{RESERVATIONS}.GenericResources.0.DiscreteResourceSpec",
        [Field("Kind", ["ssd"]), Field("Value", [2], other=[-1])],
        {f"{RESERVATIONS}.GenericResources.0.DiscreteResourceSpec": {"Kind": "ssd", "Value": 1}},
    ),
    Group(
        f"{RESERVATIONS}.GenericResources.0.NamedResourceSpec",
        [Field("Kind", ["gpu"]), Field("Value", ["first"])],
        {f"{RESERVATIONS}.GenericResources.0.NamedResourceSpec": {"Kind": "gpu", "Value": "first"}},
    ),
    Group(
        f"{TASK}.RestartPolicy",
        [
            Field("Condition", ["on-failure", "none", "any"], other=["on_failure", "ANY", "unknown"]),
            Field("Delay", [SECOND], other=[-1, "1s"]),
            Field("MaxAttempts", [3], other=[-1]),
            Field("Window", [SECOND], other=[-1]),
        ],
    ),
    Group(
        f"{TASK}.Placement",
        [
            Field(
                "Constraints",
                [["node.role == manager", "NODE.LABELS.zone!=a"], ["engine.labels.a!=b"], ["node.ip!=127.0.0.0/8"]],
                doubtful=[["node.colour!=red"], ["node.labels.!=a"]],
                other=[["node.role"], ["node.role=manager"], ["node.role=="], ["node.role==a,b"], ["a b==c"]],
            ),
            Field("MaxReplicas", [2], other=[-1]),
        ],
        runs=True,
    ),
    Group(
        f"{TASK}.Placement",
        [
            Field("Preferences", [[{"Spread": {"SpreadDescriptor": "node.labels.zone"}}]]),
            Field("Platforms", [[{"OS": "linux"}, {"Architecture": "arm64"}]]),
        ],
        kind="lists",
    ),
    Group(f"{TASK}.Placement.Preferences.0", [Field("Spread", [{"SpreadDescriptor": "engine.labels.zone"}])]),
    Group(f"{TASK}.Placement.Preferences.0.Spread", [Field("SpreadDescriptor", ["node.labels.a"], ["zone"])]),
    Group(f"{TASK}.Placement.Platforms.0", [Field("Architecture", ["amd64"]), Field("OS", ["linux"])]),
    Group(
        CONTAINER,
        [
            Field(
                "Image",
                [IMAGE, f"{REGISTRY}/tools", f"{IMAGE}@sha256:{'a' * 64}"],
                other=[f"{REGISTRY}/UPPER", f"{REGISTRY}/a b", f"{REGISTRY}/tools:", f"{IMAGE}@sha256:a"],
            ),
            Field("Privileges", [{"SELinuxContext": {"Disable": True}}]),
            Field(
                "Mounts",
                [[{"Type": "tmpfs", "Target": "/a"}]],
                doubtful=[[{"Type": "tmpfs", "Target": "/a"}, {"Type": "tmpfs", "Target": "/a/"}]],
                other=[[{"Type": "tmpfs", "Target": "/a"}, {"Type": "tmpfs", "Target": "/a"}]],
            ),
            Field("Healthcheck", [{"Test": ["NONE"]}]),
            Field("DNSConfig", [{"Search": ["example"]}]),
            *[
                Field(
                    f"{kind.title()}s",
                    [[reference(kind), reference(kind, target="again")]],
                    other=[[reference(kind), reference(kind, "two")]],
                )
                for kind in ["secret", "config"]
            ],
            Field("Ulimits", [[{"Name": "nofile", "Soft": 100, "Hard": 200}]]),
            Field("Unknown", [], doubtful=["value"]),
        ],
    ),
    Group(
        CONTAINER,
        [
            LABELS,
            Field("Command", [["/bin/sh", "/bin/idle"]]),
            Field("Args", [["/bin/idle", "two words", ""]]),
            Field("Hostname", ["fixed", "{{.Service.Name}}-{{.Task.Slot}}"], other=["{{.Unknown}}", "{{"]),
            Field(
                "Env",
                [
                    ["A=1", "EMPTY=", "UNSET", "EQUALS=a=b", "A=2"],
                    ["A={{.Node.Platform.OS}} {{.Task.Name}}", "{{.Service.Name}}=1"],
                ],
                doubtful=[["=1"]],
                other=[["A={{.Unknown}}"], ["A={{.Service.Labels.unset}}"]],
            ),
            Field("Dir", ["/tmp", "/new/directory"], doubtful=["relative"]),
            Field("User", ["33:33", "www-data"], other=["unknown"]),
            Field("Groups", [["44", "www-data"]]),
            Field("StopSignal", ["SIGINT", "3"], other=["UNKNOWN"]),
            Field("StopGracePeriod", [2 * SECOND], other=[-1]),
            Field("TTY", [True]),
            Field("OpenStdin", [True]),
            Field("ReadOnly", [True]),
            Field("Hosts", [["127.0.0.2 a", "::1 b"], ["127.0.0.2 a alias"]], doubtful=[["a:127.0.0.2"]]),
            Field("Isolation", ["default"], doubtful=["process", "hyperv", "unknown"]),
            Field("Init", [], other=[True]),
            Field("Sysctls", [{"net.core.somaxconn": "77"}]),
            Field("CapabilityAdd", [["CAP_NET_ADMIN", "sys_time"]], other=[["UNKNOWN"]]),
            Field("CapabilityDrop", [["CAP_CHOWN"], ["ALL"]]),
            Field("OomScoreAdj", [100], doubtful=[2000], since=46),
        ],
        runs=True,
    ),
    Group(
        f"{CONTAINER}.Healthcheck",
        [
            Field("Test", [["CMD", "/bin/id"], ["CMD-SHELL", "exit 0"], ["NONE"]], doubtful=[["/bin/id"]]),
            Field("Interval", [SECOND], other=[1, -1]),
            Field("Timeout", [30 * SECOND], other=[1, -1]),
            Field("StartPeriod", [SECOND], other=[1, -1]),
            Field("StartInterval", [SECOND], other=[1, -1], since=44),
            Field("Retries", [2], other=[-1]),
        ],
        runs=True,
    ),
    Group(
        f"{CONTAINER}.DNSConfig",
        [
            Field("Nameservers", [["127.0.0.2"]]),
            Field("Search", [["a.example", "b.example"]]),
            Field("Options", [["ndots:2"]]),
        ],
        runs=True,
    ),
    Group(
        f"{CONTAINER}.Ulimits.0",
        [Field("Name", ["core"], other=["unknown"]), Field("Soft", [100]), Field("Hard", [200])],
        {f"{CONTAINER}.Ulimits.0.Name": "core"},
        runs=True,
    ),
    Group(
        PRIVILEGES,
        [
            Field("CredentialSpec", [], other=[{"File": "file"}]),
            Field("SELinuxContext", [{"Level": "s0"}]),
            Field("Seccomp", [{"Mode": "default"}], since=44),
            Field("AppArmor", [{"Mode": "default"}], since=44),
            Field("NoNewPrivileges", [True], since=44),
        ],
        runs=True,
    ),
    Group(f"{PRIVILEGES}.CredentialSpec", [Field(it, [], other=["name"]) for it in ["Config", "File", "Registry"]]),
    Group(
        f"{PRIVILEGES}.SELinuxContext",
        [
            Field("Disable", [], other=[True]),
            Field("User", ["system_u"]),
            Field("Role", ["system_r"]),
            Field("Type", ["container_t"]),
            Field("Level", ["s0:c1"]),
        ],
        runs=True,
    ),
    Group(
        f"{PRIVILEGES}.Seccomp",
        [Field("Mode", ["custom"], ["unknown"], ["unconfined"]), Field("Profile", [PROFILE], other=["?"])],
        {f"{PRIVILEGES}.Seccomp": {"Mode": "custom", "Profile": PROFILE}},
        runs=True,
        since=44,
    ),
    Group(f"{PRIVILEGES}.AppArmor", [Field("Mode", ["disabled"], doubtful=["unknown"])], runs=True, since=44),
    *references("secret"),
    *references("config"),
    Group(
        MOUNT,
        [
            Field("Type", ["bind", "BIND"], doubtful=["volume", "tmpfs"], other=["npipe", "unknown"]),
            Field("Source", ["/etc/hostname"], doubtful=["relative", "/absent"], other=["{{.Unknown}}"]),
            Field("Target", ["/mnt/a", "/mnt/{{.Task.Slot}}"], doubtful=["relative", "/"]),
            Field("ReadOnly", [True]),
            Field("Consistency", ["cached"]),
            Field("BindOptions", [{"Propagation": "rprivate"}]),
            Field("VolumeOptions", [], doubtful=[{"NoCopy": True}]),
            Field("TmpfsOptions", [], doubtful=[{"SizeBytes": MIB}]),
        ],
        mount("bind", "/etc/hostname"),
        runs=True,
        kind="bind",
    ),
    Group(
        f"{MOUNT}.BindOptions",
        [
            Field("Propagation", ["private", "RPRIVATE"], other=["unknown"]),
            Field("NonRecursive", [True]),
            Field("CreateMountpoint", [True], since=42),
            Field("ReadOnlyNonRecursive", [], doubtful=[True], since=44),
            Field("ReadOnlyForceRecursive", [], doubtful=[True], since=44),
        ],
        mount("bind", "/etc/hostname"),
        runs=True,
    ),
    Group(
        MOUNT,
        [Field("Source", ["{{.Service.Name}}-{{.Task.Slot}}"], doubtful=["a/b"]), Field("ReadOnly", [True])],
        mount("volume", ""),
        runs=True,
        kind="volume",
    ),
    Group(MOUNT, [Field("Type", ["volume"])], mount("volume", "named"), kind="named source"),
    Group(
        f"{MOUNT}.VolumeOptions",
        [
            Field("NoCopy", [True]),
            Field("Labels", [{"a": "1"}]),
            Field("DriverConfig", [{"Name": "local"}]),
            Field("Subpath", [], other=["absent"], since=45),
        ],
        mount("volume", "{{.Service.Name}}"),
        runs=True,
    ),
    Group(
        f"{MOUNT}.VolumeOptions.DriverConfig",
        [Field("Name", ["local"]), Field("Options", [{"type": "tmpfs", "device": "tmpfs"}])],
        mount("volume", "{{.Service.Name}}"),
        runs=True,
    ),
    Group(
        f"{MOUNT}.TmpfsOptions",
        [
            Field("SizeBytes", [MIB], other=[-1]),
            Field("Mode", [0o770]),
            Field("Options", [[["exec"]]], since=46),
        ],
        mount("tmpfs", ""),
        runs=True,
    ),
]
