"""The intended differences, in the notation of `patterns.py`. Each cites a subject of the migration guide's table."""

import json

from .patterns import Intended, intended
from .session import IMAGE

STATUS = "Status of refusals"
INVALID = "Invalid values"
DEFAULTS = "Incomplete requests"
INSPECT = "`inspect`"
FILTERS = "Filters"
CONTAINERS = "Containers"
IMAGES = "Image tags"
NETWORKING = "Networking"
NOT_SUPPORTED = "Not supported"

OLD = range(41, 42)
NEW = range(42, 1000)
# Stands for the status of a success: 201 on create, and 200 on update.
OK = 0

BLANK = "(absent|null|empty)"
SPEC = "(spec|defaults|service.Spec)"
TASK = "(spec.TaskTemplate|defaults.TaskTemplate|service.Spec.TaskTemplate|task.Spec)"
CONTAINER = f"{TASK}.ContainerSpec"
FILE = "Container.(Secrets|Configs).0.File"
CREDENTIALS = "Container.Privileges.CredentialSpec"
ATTACHMENT = "task.NetworksAttachments.0"
OVERLAY = "docker network create --driver overlay"
QUICK = "--detach --quiet --no-resolve-image"
EXTERNAL_CA = "--external-ca protocol=cfssl,url=https://127.0.0.1:1"
NO_SUBNET = ["network create: IPAM.Config zero", f"network create: IPAM.Config.0.Subnet {BLANK}"]
CONFIG_FROM = 'network create: ConfigFrom = {"Network": "unknown"}'
NET_ONE = '{"Target": "<net-one>"}'
POOL = '{"Gateway": "<allocated>", "Subnet": "<allocated>"}'
DUAL_STACK = f'[{POOL}] -> [{POOL}, {{"Gateway": "<ipv6-prefix>::1", "Subnet": "<ipv6-prefix>::/64"}}]'
DUAL_STACK_NETWORK = {
    "Attachable": False,
    "ConfigFrom": {"Network": ""},
    "ConfigOnly": False,
    "Containers": {},
    "Created": "<time>",
    "Driver": "overlay",
    "EnableIPv4": True,
    "EnableIPv6": True,
    "IPAM": {
        "Config": [
            {"Gateway": "172.27.0.1", "Subnet": "172.27.0.0/24"},
            {"Gateway": "fd00:27::1", "Subnet": "fd00:27::/64"},
        ],
        "Driver": "default",
        "Options": None,
    },
    "Id": "<id>",
    "Ingress": False,
    "Internal": False,
    "Labels": None,
    "Name": "subject",
    "Options": {"com.docker.network.driver.overlay.vxlanid_list": "<vni>", "encrypted": "true"},
    "Peers": [],
    "Scope": "swarm",
}
ROLLOUT = (
    '{"FailureAction": "pause", "MaxFailureRatio": 0, "Monitor": 5000000000, "Order": "stop-first", "Parallelism": 1}'
)


def since(minor: int) -> range:
    return range(minor, NEW.stop)


def written(subject: str, kind: str, swarm: int, swarmr: int, *variants: str) -> list[Intended]:
    """Variants of a spec that get another status, both on create and on update."""
    return [
        intended(subject, [f"{kind} {verb}: {it}" for it in variants], f"status: {swarm or ok} -> {swarmr or ok}")
        for verb, ok in [("create", 201), ("update", 200)]
    ]


def local_attachment(name: str) -> str:
    """How Swarm shows a task's attachment to a predefined network."""
    labels = {"com.docker.swarm.predefined": "true"}
    network = {
        "CreatedAt": "<time>",
        "DriverState": {"Name": name},
        "ID": "<id>",
        "IPAMOptions": {"Driver": {}},
        "Spec": {"DriverConfiguration": {"Name": name}, "Labels": labels, "Name": name, "Scope": "swarm"},
        "UpdatedAt": "<time>",
        "Version": {"Index": "<version>"},
    }
    return json.dumps([{"Network": network}])


def file_mount(case: str, target: str) -> Intended:
    mount = {"ReadOnly": True, "Source": "/var/lib/swarmr/memory/<id>/0", "Target": target, "Type": "bind"}
    return intended(CONTAINERS, f"container: {case}", f"container.HostConfig.Mounts: null -> {json.dumps([mount])}")


INTENDED = [
    intended(
        "Version conflicts",
        ["(config|node|secret|service|swarm): update?version=1", "service: update?version=0"],
        "status: 500 -> 409",
    ),
    intended(
        STATUS,
        [
            "(configs|networks|nodes|secrets|tasks) list: filters=(0|[]|text)",
            "(configs|networks|nodes|secrets|tasks) list: (id|label|name|unknown) = 0",
            "(configs|secrets) list: names = 0",
            "networks list: (dangling|driver|scope|type) = 0",
            "nodes list: (membership|node.label|role) = 0",
            "tasks list: (_up-to-date|desired-state|node|runtime|service) = 0",
            'network create: IPAM.Config.0.Subnet = "(172.30.0.0|text)"',
            f"network create: Name {BLANK}",
        ],
        "status: 500 -> 400",
        versions=OLD,
    ),
    intended(
        STATUS,
        [
            "networks list: type = ['(|absent)']",
            "nodes list: (membership|role) = ['absent']",
            "tasks list: desired-state = ['absent']",
            "service: first update with (registryAuthFrom=x|rollback=unknown)",
            'swarm (init|join): Availability = "unknown"',
            "swarm init: DataPathPort = (1|65536)",
            'swarm init: DefaultAddrPool = ["text"]',
            'swarm init: ListenAddr = "0.0.0.0:x"',
            'swarm join: JoinToken = "text"',
        ],
        "status: 500 -> 400",
    ),
    *written(
        STATUS,
        "service",
        500,
        400,
        'Task.Placement.Constraints = ["(a b==c|node.role|node.role==|node.role==a,b|node.role=manager)"]',
        "Task.(Placement.Constraints|Resources.Reservations.GenericResources) zero",
    ),
    *written(STATUS, "service", 500, 404, 'Task.Networks.0.Target = "unknown"'),
    intended(STATUS, "no cluster: create an overlay", "status: 500 -> 403", versions=OLD),
    intended(
        STATUS,
        f"service update: Name {BLANK}",
        "status: 501 -> 400",
        'phrase: "renaming services is not supported" -> "invalid service: Name: got \\"\\": name must be valid as a '
        "DNS name component: 1 to 63 letters, digits, '-' and '_', beginning and ending with a letter or digit; "
        'choose another name"',
    ),
    intended(STATUS, "service: remove its networks/net-one", "status: 400 -> 403"),
    intended(STATUS, 'network create: Name = "host"', "status: 409 -> 400"),
    *written(
        INVALID,
        "service",
        OK,
        400,
        f'{FILE}.(UID|GID) = "www-data"',
        f'{FILE}.Name = "(../file|/mnt/directory/)"',
        "EndpointSpec.Ports zero",
        'EndpointSpec.Ports.0.(Protocol|PublishMode) = "unknown"',
        "EndpointSpec.Ports.0.(PublishedPort|TargetPort) = 65536",
        "EndpointSpec.Ports.0.TargetPort (absent|null|zero)",
        'Task.Networks = [{"Target": "host"}, {"Target": "net-one"}]',
        "Task.Resources.Reservations.GenericResources.0.DiscreteResourceSpec.Value = -1",
    ),
    intended(INVALID, f'container: {FILE}.(UID|GID) = "www-data"', 'outcome: "failed" -> "refused"'),
    intended(INVALID, f'container: {FILE}.Name = "(../file|/mnt/directory/)"', 'outcome: "running" -> "refused"'),
    *written(INVALID, "(secret|config)", OK, 400, 'Templating.Name = "unknown"'),
    intended(
        INVALID,
        [
            'network create: Driver = "host"',
            'network create: IPAM.Config.0.Subnet = "fd00:30::/64"',
            'network create: Options (zero|= {"com.docker.network.driver.mtu": "x"})',
        ],
        "status: 201 -> 400",
    ),
    intended(
        INVALID,
        [
            '(secret|config) update: Templating = {"Name": "golang"}',
            'node update: Labels = {"": "x"}',
            'swarm join: (AdvertiseAddr = "0.0.0.0"|ListenAddr = "0.0.0.0:x")',
            'swarm update: CAConfig.SigningCACert = "text"',
        ],
        "status: 200 -> 400",
    ),
    *written(
        DEFAULTS,
        "service",
        400,
        OK,
        "Container.(Secrets.0.File|Configs.0.File|Mounts.0.TmpfsOptions).Mode empty",
        f"{CREDENTIALS} (empty|zero)",
        f"{CREDENTIALS}.(Config|File|Registry) {BLANK}",
        'Container.Env = ["A={{.Service.Labels.unset}}"]',
    ),
    intended(
        DEFAULTS,
        [f"container: {FILE} all (null|empty or zero)", 'container: Container.Isolation = "(process|hyperv)"'],
        'outcome: "failed" -> "running"',
    ),
    intended(DEFAULTS, 'container: Container.Env = ["A={{.Service.Labels.unset}}"]', 'outcome: "refused" -> "running"'),
    intended(
        DEFAULTS,
        [
            "service (create|update): Container.Mounts zero",
            f"service (create|update): Container.Mounts.0.Type (named source) {BLANK}",
        ],
        f'{CONTAINER}.Mounts.0.Type: "bind" -> null',
    ),
    intended(DEFAULTS, 'service update: Networks = [{"Target": "net-one"}]', "status: 501 -> 200"),
    intended(DEFAULTS, "service: first update with registryAuthFrom=previous-spec", "status: 500 -> 200"),
    intended(DEFAULTS, f"(secret|config) update: Name {BLANK}", "status: 400 -> 200"),
    intended(
        DEFAULTS,
        ["secret create: Driver (empty|zero)", 'network create: Name = "a.b"', f"network create: Driver {BLANK}"],
        "status: 400 -> 201",
    ),
    intended(DEFAULTS, NO_SUBNET, "status: 500 -> 201", versions=OLD),
    intended(DEFAULTS, NO_SUBNET, "status: 400 -> 201", versions=NEW),
    intended(
        DEFAULTS,
        "swarm update: (CAConfig|Dispatcher|Orchestration|Raft)*",
        "spec.CAConfig.NodeCertExpiry: null -> 7776000000000000",
        "spec.Dispatcher.HeartbeatPeriod: null -> 5000000000",
        "spec.Orchestration.TaskHistoryRetentionLimit: 0 -> 5",
        "spec.Raft.ElectionTick: 0 -> 10",
        "spec.Raft.HeartbeatTick: 0 -> 1",
        "spec.Raft.LogEntriesForSlowFollowers: null -> 500",
        "spec.Raft.SnapshotInterval: null -> 10000",
    ),
    intended(DEFAULTS, "swarm init: spec all empty or zero", 'swarm.DefaultAddrPool: null -> ["<allocated>"]'),
    intended(DEFAULTS, "swarm init: spec all set", "swarm.Spec.EncryptionConfig.AutoLockManagers: false -> true"),
    intended(
        INSPECT,
        "*",
        f'{SPEC}.EndpointSpec: null -> {{"Mode": "vip"}}',
        'service.Endpoint.Spec.Mode: null -> "vip"',
        f'{TASK}.RestartPolicy.Condition: "any" -> null',
        f"{TASK}.RestartPolicy.MaxAttempts: 0 -> null",
        f'{CONTAINER}.(Secrets|Configs).0.File.(UID|GID): "" -> null',
        f"{CONTAINER}.(Secrets|Configs).0.File.Mode: 0 -> null",
        f'{CONTAINER}.Privileges.SELinuxContext.(Level|Role|Type|User): "" -> null',
        f"{CONTAINER}.Privileges.SELinuxContext.Disable: false -> null",
    ),
    intended(
        INSPECT,
        'service (create|update): Container.Isolation = "unknown"',
        f'{CONTAINER}.Isolation: "default" -> "unknown"',
    ),
    intended(
        INSPECT,
        "*",
        f"{CONTAINER}.Privileges.NoNewPrivileges: false -> null",
        f'{CONTAINER}.Privileges.(Seccomp|AppArmor).Mode: "default" -> null',
        versions=since(44),
    ),
    intended(
        INSPECT,
        'service (create|update): Container.Privileges.(Seccomp|AppArmor).Mode = "unknown"',
        f'{CONTAINER}.Privileges.(Seccomp|AppArmor).Mode: "default" -> "unknown"',
        versions=since(44),
    ),
    intended(INSPECT, 'service (create|update): Container.Unknown = "value"', f'{CONTAINER}.Unknown: null -> "value"'),
    intended(INSPECT, 'service (create|update): Task.Unknown = "value"', f'{TASK}.Unknown: null -> "value"'),
    intended(
        INSPECT,
        "service (create|update): Container.Mounts.0*",
        f'{CONTAINER}.Mounts.0.Consistency: null -> "cached"',
        f'{CONTAINER}.Mounts.0.BindOptions.Propagation: "rprivate" -> null',
    ),
    intended(
        INSPECT,
        ["service create: Mode.(Global|Replicated)Job*", "service create: (Update|Rollback)Config (job)*"],
        f"defaults.(Update|Rollback)Config: {ROLLOUT} -> null",
        "defaults.RollbackConfig.Monitor: 5000000000 -> null",
    ),
    intended(
        INSPECT,
        'service create: Networks = [{"Target": "net-one"}]',
        f"{SPEC}.Networks: [{NET_ONE}] -> null",
        f"{TASK}.Networks: null -> [{NET_ONE}]",
    ),
    intended(
        INSPECT,
        "docker service (create --network|update --network-add) host *",
        f'{TASK}.Networks.0.Target: "<id>" -> "host"',
    ),
    *(
        intended(
            INSPECT,
            f"container: {name} network",
            f'{TASK}.Networks.0.Target: "<id>" -> "{name}"',
            'service.Endpoint.VirtualIPs: [{"NetworkID": "<id>"}] -> null',
            f"task.NetworksAttachments: {local_attachment(name)} -> null",
        )
        for name in ["host", "bridge"]
    ),
    intended(
        INSPECT,
        "(secret|config) create: Templating*",
        "stored.Spec.Templating: {} -> null",
        'stored.Spec.Templating.Options: {"a": "(1|)"} -> null',
    ),
    intended(
        INSPECT,
        "docker network create --driver bridge --scope swarm --config-from template subject",
        'network.IPAM.Driver: "" -> "default"',
    ),
    intended(
        INSPECT,
        "container: (overlay|dnsrr)",
        f'{ATTACHMENT}.Network.Spec.IPAMOptions: null -> {{"Driver": {{"Name": "default"}}}}',
    ),
    intended(INSPECT, "*", "node.Description.Resources.Devices: null -> [<devices>]", needs="devices"),
    intended(INSPECT, "(docker |)network create*", "network.EnableIPv4: null -> true", versions=range(41, 48)),
    intended(
        INSPECT,
        'service (create|update): Task.Networks = [{"Target": "net-one"}, {"Target": "net-one"}]',
        f"{TASK}.Networks: [{NET_ONE}, {NET_ONE}] -> [{NET_ONE}]",
    ),
    intended(
        INSPECT, "service (create|update): Task.Placement.Preferences*", f"{TASK}.Placement.Preferences: null -> [{{}}]"
    ),
    intended(
        INSPECT,
        [f"{OVERLAY} --ipam-opt a=1 subject", 'network create: IPAM.Options (zero|= {"a": "1"})'],
        'network.IPAM.Options: {"a": "(1|)", "com.docker.network.ipam.serial": "true"} -> null',
    ),
    intended(
        INSPECT,
        'container: Container.Mounts.0.TmpfsOptions (bind) = {"SizeBytes": 1048576}',
        'container.HostConfig.Mounts.0.TmpfsOptions: {"SizeBytes": 1048576} -> null',
    ),
    intended(
        FILTERS,
        [
            "configs list: names = (None|[]|{}|{'config-one': True})",
            "configs list: names = ['(|absent|config|config-one)']",
            "configs list: names = ['config-one', 'config', 'config-one', 'config']",
        ],
        "status: 400 -> 200",
    ),
    intended(
        FILTERS,
        "networks list: name = ['']",
        'listed: "bridge, host, ingress, none" -> "bridge, host, ingress, net-one, net-two, none"',
    ),
    intended(FILTERS, "networks list: name = ['^net']", 'listed: "" -> "net-one, net-two"'),
    intended(FILTERS, "networks list: name = ['one']", 'listed: "none" -> "net-one, none"'),
    intended(FILTERS, "networks list: type = (None|[]|{})", 'listed: "" -> "ingress, net-one, net-two"'),
    intended(
        FILTERS, "nodes list: membership = (['accepted']|['ACCEPTED']|{'accepted': True})", 'listed: "" -> "<hostname>"'
    ),
    intended(FILTERS, "nodes list: membership = ['pending']", 'listed: "<hostname>" -> ""'),
    intended(FILTERS, "services list: runtime = None", "status: 500 -> 200"),
    intended(FILTERS, "tasks list: node = ['']", "status: 200 -> 404"),
    intended(FILTERS, "tasks list: service = ['']", "status: 400 -> 404"),
    intended(
        CONTAINERS,
        "container: *",
        'container.Config.Labels.io.swarmr.cluster: null -> "<id>"',
        "container.Config.StopTimeout: null -> 10",
        'container.Config.Labels.io.swarmr.revision: null -> "1"',
        'container.HostConfig.LogConfig.Config.(max-file: null -> "5"|max-size: null -> "10m")',
        "container.HostConfig.OomScoreAdj: 0 -> (998|999|1000)",
        'inside.kernel.0: "0" -> "(998|999|1000)"',
    ),
    intended(
        CONTAINERS,
        [
            'swarm update: TaskDefaults = {"LogDriver": {"Name": "local"}}',
            'swarm update: TaskDefaults.LogDriver.(Name = "local"|Options = {"max-size": "1m"})',
        ],
        'spec.TaskDefaults.LogDriver: null -> ({"Name": "local"}|{"Options": {"max-size": "1m"}})',
    ),
    intended(
        CONTAINERS,
        "container: ingress port",
        'task.Status.Err: null -> "warning: the application did not listen on its published port 80 within 10 s'
        ' of its start"',
    ),
    intended(CONTAINERS, "container: Task.ContainerSpec all set", "container.Config.StopTimeout: null -> 2"),
    file_mount(f"{FILE} all set", "/mnt/file"),
    file_mount('Container.Configs.0.File.Name = "relative/file"', "/relative/file"),
    file_mount('Container.Secrets.0.File.Name = "relative/file"', "/run/secrets/relative/file"),
    intended(
        CONTAINERS,
        [
            "container: Task.Resources.Reservations all set",
            # The reservation is lowered to the limit.
            "container: Task.Resources.Reservations.MemoryBytes (above the limit) = 134217728",
        ],
        "container.HostConfig.MemoryReservation: 0 -> 67108864",
    ),
    intended(
        CONTAINERS,
        'container: Container.Hosts = ["127.0.0.2 a alias"]',
        'container.HostConfig.ExtraHosts: ["a:127.0.0.2"] -> ["a:127.0.0.2", "alias:127.0.0.2"]',
        'inside.hosts: ["127.0.0.1 localhost", "127.0.0.2 a", "<bridge> <short-id>"]'
        ' -> ["127.0.0.1 localhost", "127.0.0.2 a", "127.0.0.2 alias", "<bridge> <short-id>"]',
    ),
    intended(
        CONTAINERS,
        "container: Container.Mounts.0 (bind) all set",
        'container.HostConfig.Mounts.0.Consistency: null -> "cached"',
    ),
    intended(
        CONTAINERS,
        "service (create|update): Container.Mounts.0.BindOptions*",
        f"{CONTAINER}.Mounts.0.BindOptions"
        '(: null -> {"CreateMountpoint": true}|.CreateMountpoint: null -> true'
        '|: null -> {"ReadOnlyNonRecursive": true}|: null -> {"ReadOnlyForceRecursive": true})',
        versions=NEW,
    ),
    intended(
        CONTAINERS,
        "container: Container.Mounts.0.BindOptions all set",
        "container.HostConfig.Mounts.0.BindOptions.CreateMountpoint: null -> true",
        versions=NEW,
    ),
    intended(
        "Volumes",
        'container: Container.Mounts.0.VolumeOptions.Subpath = "absent"',
        'outcome: "failed" -> "running"',
        versions=since(45),
    ),
    intended(
        IMAGES,
        "docker (node ps --no-resolve --no-trunc self|service ps --no-resolve --no-trunc talker)",
        f'output.1: "<id> <id>.1 {IMAGE} <node> Running Running <age>"'
        f' -> "<id> <id>.1 {IMAGE}@sha256:<hash> <node> Running Running <age>"',
    ),
    intended(
        IMAGES,
        "docker service inspect --pretty talker",
        f'output.20: "Image: {IMAGE}" -> "Image: {IMAGE}@sha256:<hash>"',
    ),
    intended(
        IMAGES,
        "docker service rollback --detach --quiet talker",
        f'{CONTAINER}.Image: "{IMAGE}" -> "{IMAGE}@sha256:<hash>"',
    ),
    intended(
        IMAGES,
        ["docker service rollback --detach --quiet talker", f"docker service update --force {QUICK} flags-49"],
        f'{TASK}.Placement.Platforms: null -> [{{"Architecture": "<architecture>", "OS": "linux"}}]',
    ),
    intended(NETWORKING, "(docker |)network create*", 'network.Options.encrypted: null -> "true"'),
    intended(
        NETWORKING,
        "container: (overlay|dnsrr)",
        f'{ATTACHMENT}.Network.Spec.DriverConfiguration.Options: null -> {{"encrypted": "true"}}',
        'container.HostConfig.Dns: null -> ["<allocated>"]',
        'container.HostConfig.NetworkMode: "bridge" -> "swarmr-net-one-<id-prefix>"',
    ),
    intended(
        NETWORKING,
        "container: ingress port",
        'container.HostConfig.Dns: null -> ["<allocated>"]',
        'container.HostConfig.NetworkMode: "bridge" -> "swarmr-ingress-<id-prefix>"',
        'inside.hosts: ["127.0.0.1 localhost"]'
        ' -> ["127.0.0.1 localhost", "<allocated> <short-id>"(|, "<ipv6-prefix>::<ipv6-host> <short-id>")]',
        f'{ATTACHMENT}.Addresses: ["<allocated>"] -> ["<allocated>", "<ipv6-prefix>::<ipv6-host>/64"]',
        f"{ATTACHMENT}.Network.IPAMOptions.Configs: {DUAL_STACK}",
    ),
    intended(
        NETWORKING,
        "container: (overlay|dnsrr|ingress port)",
        'container.Config.MacAddress: null -> "<mac>"',
        versions=range(44, 52),
    ),
    intended(
        NETWORKING,
        f"{OVERLAY} --ipv4 --ipv6 --subnet 172.27.0.0/24 --subnet fd00:27::/64 subject",
        f'network: "unusable" -> {json.dumps(DUAL_STACK_NETWORK, sort_keys=True)}',
        versions=NEW,
    ),
    intended(NETWORKING, "swarm init: spec all empty or zero", "swarm.SubnetSize: 0 -> 20"),
    intended(NETWORKING, ["swarm init: spec all null", "swarm: inspect"], "swarm.SubnetSize: 24 -> 20"),
    intended(NETWORKING, "network create: EnableIPv6 = true", f"network.IPAM.Config: {DUAL_STACK}"),
    intended(
        NETWORKING,
        f"{OVERLAY} --subnet 172.27.0.0/24 --ip-range 172.27.0.128/25 subject",
        'network.IPAM.Config.0.Gateway: "172.27.0.128" -> "172.27.0.1"',
    ),
    intended(
        NETWORKING,
        'network create: IPAM.Config.0.IPRange = "172.30.0.128/25"',
        'network.IPAM.Config.0.Gateway: "172.30.0.128" -> "172.30.0.1"',
    ),
    *written(
        NOT_SUPPORTED,
        "service",
        OK,
        501,
        f'{CREDENTIALS} = {{"File": "file"}}',
        f'{CREDENTIALS}.(File|Registry) = "name"',
        'Task.NetworkAttachmentSpec = {"ContainerID": "container"}',
        'Task.PluginSpec = {"Name": "plugin", "Remote": "127.0.0.1:1/plugin"}',
    ),
    *written(
        NOT_SUPPORTED,
        "service",
        400,
        501,
        "Container.Configs.0.Runtime (= {}|empty|zero)",
        f'{CREDENTIALS}.Config = "name"',
        'Task.Runtime = "plugin"',
    ),
    *written(NOT_SUPPORTED, "service", OK, 400, 'Container.Mounts.0.Type (bind) = "npipe"'),
    intended(
        NOT_SUPPORTED,
        [f'container: {CREDENTIALS} = {{"File": "file"}}', 'container: Container.Mounts.0.Type (bind) = "npipe"'],
        'outcome: "failed" -> "refused"',
    ),
    intended(
        NOT_SUPPORTED,
        [
            f"docker service create --credential-spec file://spec {QUICK} --replicas 0 --name flags-50 {IMAGE}",
            f"docker service update --credential-spec file://other {QUICK} flags-50",
            "docker swarm init --advertise-addr <peer-address> --data-path-addr <peer-address>"
            f" --listen-addr 0.0.0.0:2377 {EXTERNAL_CA}",
            f"docker swarm update {EXTERNAL_CA}",
            f"{OVERLAY} --subnet 172.27.0.0/24 --aux-address router=172.27.0.5 subject",
        ],
        "exit: 0 -> 1",
    ),
    intended(
        NOT_SUPPORTED,
        [
            'swarm update: CAConfig.ExternalCAs = [{"Protocol": "cfssl", "URL": "https://127.0.0.1:1"}]',
            'secret update: Driver = {"Options": {"a": "1"}}',
        ],
        "status: 200 -> 501",
    ),
    intended(
        NOT_SUPPORTED,
        [
            'swarm update: CAConfig.ExternalCAs (zero|= [{"Protocol": "unknown", "URL": "https://127.0.0.1:1"}])',
            'secret create: Driver = {"Options": {"a": "1"}}',
        ],
        "status: 400 -> 501",
    ),
    intended(
        NOT_SUPPORTED,
        [
            "network create: ConfigOnly = true",
            'network create: IPAM.Config.0.AuxiliaryAddresses (zero|= {"router": "172.30.0.5"})',
        ],
        "status: 201 -> 501",
    ),
    intended(NOT_SUPPORTED, CONFIG_FROM, "status: 201 -> 501", versions=OLD),
    intended(NOT_SUPPORTED, CONFIG_FROM, "status: 404 -> 501", versions=NEW),
    intended(
        NOT_SUPPORTED,
        [
            'network create: IPAM.Config = [{"Subnet": "172.29.1.0/24"}, {"Subnet": "172.29.2.0/24"}]',
            'network create: IPAM.Config.0.Subnet = "172.30.0.0/30"',
        ],
        "status: 201 -> 400",
    ),
    intended(
        "Host ports without a number",
        "container: free host port",
        "task.Status.PortStatus.Ports:"
        ' [{"Protocol": "tcp", "PublishMode": "host", "PublishedPort": "<assigned>", "TargetPort": 80}] -> null',
    ),
]
