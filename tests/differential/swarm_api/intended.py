"""The intended differences. Each cites a subject of the table in the migration guide."""

import re
from dataclasses import dataclass

from .compare import Difference


@dataclass(frozen=True)
class Intended:
    subject: str
    # Regular expressions for the start of a case's name, and for the whole of `PATH: SWARM -> SWARMR`.
    case: str
    change: str
    # The minor API versions in which it occurs.
    versions: range = range(41, 1000)

    def covers(self, difference: Difference) -> bool:
        return bool(re.match(self.case, difference.case) and re.fullmatch(self.change, difference.change))


OLD = range(41, 42)
NEW = range(42, 1000)
SERVICE = "(service (create|update)|container): "
# Swarm accepts it and swarmr does not.
REFUSED = r'status: 20[01] -> 400|exit: 0 -> 1|outcome: "\w+" -> "refused"'
UNSUPPORTED = r'status: \d+ -> 501|exit: 0 -> 1|outcome: "\w+" -> "refused"'
# swarmr accepts it, or runs it, and Swarm does not.
TOLERATED = r'status: [45]\d\d -> 20[01]|exit: 1 -> 0|outcome: "(refused|failed)" -> "running"'
SPEC = r"(spec|defaults|service\.Spec|task\.Spec)(\.TaskTemplate)?\."

STATUS = "Status of refusals"
INVALID = "Invalid values"
DEFAULTS = "Incomplete requests"
INSPECT = "`inspect`"
FILTERS = "Filters"
CONTAINERS = "Containers"
IMAGES = "Image tags"
NETWORKING = "Networking"
NOT_SUPPORTED = "Not supported"

INTENDED = [
    Intended("Version conflicts", r"\w+: update\?version=", "status: 500 -> 409"),
    Intended(STATUS, "", "status: 500 -> 40[034]"),
    Intended(STATUS, "service update: Name (absent|empty|null)", 'status: 501 -> 400|phrase: "renaming.*'),
    Intended(STATUS, "service: remove its networks", "status: 400 -> 403"),
    Intended(STATUS, 'network create: Name = "host"', "status: 40[39] -> 400"),
    Intended(INVALID, SERVICE + r'Container\.\w+\.0\.File\.([UG]ID = "www|Name = "(\.\.|/mnt/directory/))', REFUSED),
    Intended(INVALID, SERVICE + r"EndpointSpec\.Ports( zero|\.0\.(TargetPort |\w+ = (65536|\"unknown\")))", REFUSED),
    Intended(INVALID, SERVICE + r'Task\.Networks = \[\{"Target": "host"', REFUSED),
    Intended(INVALID, SERVICE + r".*DiscreteResourceSpec\.Value = -1", REFUSED),
    Intended(INVALID, r'(secret|config) (create|update): Templating(\.Name)? = ("unknown"|\{)', REFUSED),
    Intended(INVALID, r'network create: (Driver = "host"|Options (zero|= .*mtu": "x")|.*Subnet = "fd00)', REFUSED),
    Intended(INVALID, r'node update: Labels = \{"":', REFUSED),
    Intended(INVALID, r'swarm join: \w+Addr = "0\.0\.0\.0', REFUSED),
    Intended(INVALID, r'swarm update: CAConfig\.SigningCACert = "text"', REFUSED),
    Intended(DEFAULTS, SERVICE + r"Container\.\w+\.0\.(File|TmpfsOptions)(\.Mode empty| all (null|empty))", TOLERATED),
    Intended(DEFAULTS, SERVICE + r"Container\.Privileges\.CredentialSpec\S* (absent|null|empty|zero)", TOLERATED),
    Intended(DEFAULTS, SERVICE + r'Container\.Isolation = "(process|hyperv)"', TOLERATED),
    Intended(DEFAULTS, SERVICE + r"Container\.Env = .*Labels\.unset", TOLERATED),
    Intended(DEFAULTS, SERVICE + r"Container\.Mounts( zero|\.0\.Type \(named)", SPEC + r'.*\.Type: "bind" -> null'),
    Intended(DEFAULTS, r"service update: Networks = ", TOLERATED),
    Intended(DEFAULTS, "service: first update with registryAuthFrom=previous-spec", TOLERATED),
    Intended(DEFAULTS, "(secret|config) update: Name (absent|null|empty)", TOLERATED),
    Intended(DEFAULTS, "secret create: Driver (empty|zero)", TOLERATED),
    Intended(DEFAULTS, r'network create: (Name = "a\.b"|Driver (absent|null|empty))', TOLERATED),
    Intended(DEFAULTS, r"network create: IPAM\.Config( zero|\.0\.Subnet (absent|null|empty))", TOLERATED),
    Intended(DEFAULTS, "swarm update: ", r"spec\.(Raft|CAConfig|Dispatcher|Orchestration)\.\w+: (0|null) -> \d+"),
    Intended(DEFAULTS, "swarm init: spec all empty", r"swarm\.DefaultAddrPool: null -> .*"),
    Intended(DEFAULTS, "swarm init: spec all set", r"swarm\.Spec\.EncryptionConfig\.AutoLockManagers: false -> true"),
    Intended(
        INSPECT, "", SPEC + r'EndpointSpec: null -> \{"Mode": "vip"\}|service\.Endpoint\.Spec\.Mode: null -> "vip"'
    ),
    Intended(INSPECT, "", SPEC + r'RestartPolicy\.(Condition: "any"|MaxAttempts: 0) -> null'),
    Intended(INSPECT, "", SPEC + r'ContainerSpec\.(Privileges|\w+\.0\.File)\.\S+: (false|0|""|"default") -> null'),
    Intended(INSPECT, r'service \w+: .* = "unknown"', SPEC + r'\S+: "default" -> "unknown"'),
    Intended(INSPECT, r"service \w+: \w+\.Unknown", SPEC + r'\S*Unknown: null -> "value"'),
    Intended(INSPECT, "service ", SPEC + r'\S+\.Consistency: null -> "cached"'),
    Intended(INSPECT, "service ", SPEC + r'\S+\.BindOptions\.Propagation: "rprivate" -> null'),
    Intended(INSPECT, "service create: (Mode|.*job)", r"defaults\.(Update|Rollback)Config\S*: .* -> null"),
    Intended(INSPECT, "service create: Networks = ", SPEC + r"Networks: (\[.*\] -> null|null -> \[.*\])"),
    Intended(INSPECT, "", SPEC + r'Networks\.0\.Target: "<id>" -> "(host|bridge)"'),
    Intended(INSPECT, "container: (host|bridge) network", r"\S+\.(VirtualIPs|NetworksAttachments): \[.*\] -> null"),
    Intended(INSPECT, "(secret|config) ", r"stored\.Spec\.Templating(\.Options)?: \{.*\} -> null"),
    Intended(INSPECT, "docker network create .*--config-from", r'network\.IPAM\.Driver: "" -> "default"'),
    Intended(INSPECT, "container: ", r'task\.\S+\.Spec\.IPAMOptions: null -> \{"Driver": \{"Name": "default"\}\}'),
    Intended(INSPECT, "", r"node\.Description\.Resources\.Devices: null -> .*"),
    Intended(INSPECT, "", r"network\.EnableIPv4: null -> true", range(41, 48)),
    Intended(INSPECT, r"service \w+: Task\.Networks = .*net-one.*net-one", SPEC + r"Networks: .*"),
    Intended(INSPECT, r"service \w+: Task\.Placement", SPEC + r"Placement\.Preferences: null -> \[\{\}\]"),
    Intended(INSPECT, "(docker )?network create", r"network\.IPAM\.Options: \{.*\} -> null"),
    Intended(INSPECT, r"container: .*TmpfsOptions \(bind", r"container\.\S+\.TmpfsOptions: \{.*\} -> null"),
    Intended(FILTERS, "configs list: names", "status: 400 -> 200"),
    Intended(FILTERS, r"networks list: (name = \['(|\^net|one)'\]|type = (None|\[\]|\{\}))", "listed: .*"),
    Intended(FILTERS, "nodes list: membership = .*(accepted|ACCEPTED|pending|'')", "listed: .*"),
    Intended(FILTERS, "services list: runtime = None", "status: 500 -> 200"),
    Intended(FILTERS, r"tasks list: (node|service) = \[''\]", "status: [24]00 -> 404"),
    Intended(CONTAINERS, "container: ", r"container\.Config\.(Labels\.io\.swarmr\.cluster|StopTimeout): null -> .*"),
    Intended(CONTAINERS, r"container: Container\.(Secrets|Configs)", r"container\.HostConfig\.Mounts: null -> .*"),
    Intended(CONTAINERS, r"container: .*Reservations", r"container\.HostConfig\.MemoryReservation: 0 -> \d+"),
    Intended(CONTAINERS, r"container: .*Hosts = .*alias", r"(container\.HostConfig\.ExtraHosts|inside\.hosts): .*"),
    Intended(CONTAINERS, "container: ", r'container\.HostConfig\.Mounts\.0\.Consistency: null -> "cached"'),
    Intended(CONTAINERS, ".*BindOptions", r"\S+\.BindOptions\S*: null -> .*true\}?", NEW),
    Intended(IMAGES, "docker ", r'\S+: ".*tools:latest.*" -> ".*tools:latest@sha256:<hash>.*"'),
    Intended(IMAGES, "docker ", SPEC + r"Placement\.Platforms: null -> .*"),
    Intended(NETWORKING, "", r'\S+\.Options(\.encrypted: null -> "true"|: null -> \{"encrypted": "true"\})'),
    Intended(NETWORKING, "", r"swarm\.SubnetSize: (0|24) -> 20"),
    Intended(NETWORKING, "network create: EnableIPv6 = true", r"network\.IPAM\.Config: .*"),
    Intended(NETWORKING, "(docker )?network create.*(IPRange|ip-range)", r'\S+\.Gateway: "\S+\.128" -> "\S+\.1"'),
    Intended(NETWORKING, "docker network create .*--ipv6", r'network: "unusable" -> .*', NEW),
    Intended(
        NETWORKING,
        "container: (overlay|dnsrr|ingress port)",
        r"container\.(Config\.MacAddress|HostConfig\.(Dns|NetworkMode)): .*",
    ),
    Intended(NETWORKING, "container: ingress port", r"(inside\.hosts|task\.\S+\.(Addresses|Configs)): .*"),
    Intended(NOT_SUPPORTED, ".*(CredentialSpec|credential-spec|Configs.0.Runtime)", UNSUPPORTED),
    Intended(NOT_SUPPORTED, r'.*(PluginSpec|NetworkAttachmentSpec|Runtime = "plugin")', UNSUPPORTED),
    Intended(NOT_SUPPORTED, r'.*Type \(bind\) = "npipe"', REFUSED),
    Intended(NOT_SUPPORTED, ".*(ExternalCAs|external-ca|TaskDefaults)", UNSUPPORTED),
    Intended(NOT_SUPPORTED, r"secret \w+: Driver = ", UNSUPPORTED),
    Intended(
        NOT_SUPPORTED, "(docker )?network create.*(ConfigOnly|ConfigFrom|AuxiliaryAddresses|aux-address)", UNSUPPORTED
    ),
    Intended(NOT_SUPPORTED, r'network create: IPAM\.Config( = .*\}, \{|\.0\.Subnet = ".*/30")', REFUSED),
    Intended(
        "Host ports without a number", "container: free host port", r"task\.Status\.PortStatus\.Ports: .* -> null"
    ),
]
