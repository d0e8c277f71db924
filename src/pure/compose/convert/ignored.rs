//! Keys of a Compose file that have no effect in a cluster. The manual's table of them is generated
//! from these lists.

/// Keys, each with the reason or a hint.
type Keys = &'static [(&'static str, &'static str)];

const NO_REMOTE_CACHE: &str = "a build uses the cache of its node";
const NO_ENTITLEMENTS: &str = "builds have no extra privileges";
const NO_ATTESTATIONS: &str = "builds have no attestations";
const UNSUPPORTED: &str = "it is not supported";
const ASSIGNED_ADDRESSES: &str = "tasks get their addresses from the cluster";

pub(super) const TOP_LEVEL: Keys = &[("models", "models are not supported")];

pub(super) const SERVICE: Keys = &[
    ("cpu_count", "use deploy.resources.limits.cpus"),
    ("cpu_percent", "use deploy.resources.limits.cpus"),
    ("credential_spec", "it applies only to Windows"),
    ("domainname", "containers are resolved by service name"),
    (
        "external_links",
        "services on one network find each other by name",
    ),
    ("mac_address", ASSIGNED_ADDRESSES),
    ("models", "models are not supported"),
    ("provider", "provider services are not supported"),
    ("use_api_socket", "mount the socket instead"),
    (
        "volume_driver",
        "set the driver in the top-level \"volumes\"",
    ),
    ("volumes_from", "list the volumes explicitly"),
];

/// Fields of the API's `Swarmr` object that Compose has its own keys for.
pub(super) const EXTENSION: Keys = &[
    ("depends_on", "use the service's own depends_on"),
    (
        "device_requests",
        "use gpus or deploy.resources.reservations.devices",
    ),
];

pub(super) const BUILD: Keys = &[
    ("cache_from", NO_REMOTE_CACHE),
    ("cache_to", NO_REMOTE_CACHE),
    ("entitlements", NO_ENTITLEMENTS),
    ("extra_hosts", UNSUPPORTED),
    ("isolation", "it applies only to Windows"),
    ("network", "builds use the engine's default network"),
    ("no_cache_filter", "use no_cache"),
    ("privileged", NO_ENTITLEMENTS),
    ("provenance", NO_ATTESTATIONS),
    ("sbom", NO_ATTESTATIONS),
    ("shm_size", UNSUPPORTED),
    ("tags", "name the image with \"image\""),
    ("ulimits", UNSUPPORTED),
];

pub(super) const BUILD_SECRET: Keys = &[
    ("uid", "set it in the Dockerfile's --mount"),
    ("gid", "set it in the Dockerfile's --mount"),
    ("mode", "set it in the Dockerfile's --mount"),
];

pub(super) const ATTACHMENT: Keys = &[
    ("ipv4_address", ASSIGNED_ADDRESSES),
    ("ipv6_address", ASSIGNED_ADDRESSES),
    ("link_local_ips", ASSIGNED_ADDRESSES),
    ("mac_address", ASSIGNED_ADDRESSES),
    ("interface_name", "the cluster assigns interface names"),
    ("priority", "the cluster orders the networks"),
    ("gw_priority", "the cluster orders the networks"),
];

pub(super) const IPAM: Keys = &[("options", "the IPAM driver has no options")];

pub(super) const SUBNET: Keys = &[("aux_addresses", "addresses are assigned only to tasks")];

pub(super) const BIND: Keys = &[("selinux", "SELinux labels are not passed to the engine")];

pub(super) const EXTERNAL_VOLUME: Keys = &[
    ("driver", "the volume is external"),
    ("driver_opts", "the volume is external"),
    ("labels", "the volume is external"),
];

/// Every list above, with the place of its keys in a file.
#[cfg(test)]
pub(super) const ALL: &[(&str, Keys)] = &[
    ("The top level", TOP_LEVEL),
    ("A service", SERVICE),
    ("A service's `x-swarmr`", EXTENSION),
    ("`build`", BUILD),
    ("`build.secrets`", BUILD_SECRET),
    ("A service's `networks`", ATTACHMENT),
    ("`ipam`", IPAM),
    ("`ipam.config`", SUBNET),
    ("A mount's `bind`", BIND),
    ("An external volume", EXTERNAL_VOLUME),
];
