//! The complete description of a container that a runtime is to create.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarmr_spec::ContainerSpec;
use swarmr_spec::device::{DeviceMapping, DeviceRequest};
use swarmr_spec::extension::HostConfig;
use swarmr_spec::service::{Labels, LogDriver, PortConfig, Resources};

/// A container as it is to be created.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredContainer {
    pub name: String,
    /// The spec's own and ours.
    pub labels: Labels,
    /// With placeholders replaced. Its labels are not used.
    pub spec: ContainerSpec,
    pub limits: Resources,
    pub reservations: Resources,
    pub swap: Swap,
    /// What Docker's services cannot say.
    pub host_config: HostConfig,
    pub log_driver: Option<LogDriver>,
    pub networking: Networking,
    /// Node-local networks that it is connected to as well. Without an overlay, the first one
    /// replaces the engine's default bridge.
    pub local_networks: Vec<LocalEndpoint>,
    /// Who answers names, first choice first.
    pub name_servers: Vec<String>,
    /// Ports of this node that lead to the container.
    pub host_ports: Vec<HostPort>,
    /// Device nodes of this machine for it.
    pub devices: Vec<DeviceMapping>,
    /// Devices that a driver of the engine puts into it.
    pub device_requests: Vec<DeviceRequest>,
}

/// What of a container's memory may be swapped out.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Swap {
    /// Beyond the limit of memory; -1 is any amount.
    pub bytes: Option<i64>,
    /// How readily, 0 to 100.
    pub readiness: Option<i64>,
}

/// A port of a container that its node publishes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    pub port: PortConfig,
    /// The only addresses of the node that it answers at; none: at all.
    pub host_ips: Vec<IpAddr>,
}

/// What a container is connected to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Networking {
    /// One engine network per overlay, in the service's order.
    Overlays(Vec<ContainerNetwork>),
    /// The engine's default bridge.
    EngineDefault,
    /// The node's own interfaces.
    Host,
    /// Loopback only.
    None,
}

/// A container's place on one engine network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerNetwork {
    pub engine_name: String,
    pub address: Ipv4Addr,
    pub address6: Option<Ipv6Addr>,
    /// There is no way out through it.
    pub internal: bool,
}

/// A container's connection to a network on which the engine assigns the address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalEndpoint {
    pub engine_name: String,
    pub aliases: Vec<String>,
    pub driver_opts: Labels,
}
