//! The complete description of a container that a runtime is to create.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use swarmr_spec::ContainerSpec;
use swarmr_spec::device::{DeviceMapping, DeviceRequest};
use swarmr_spec::extension::HostConfig;
use swarmr_spec::service::{Labels, LogDriver, PortConfig, Resources};

/// The desired configuration of a container.
#[derive(Debug, Clone, PartialEq)]
pub struct DesiredContainer {
    pub name: String,
    /// The spec's labels and those that swarmr adds.
    pub labels: Labels,
    /// The spec with templates expanded. Its labels are not used.
    pub spec: ContainerSpec,
    /// If the spec's image is an ID, the tag that the engine should list the container with. The container
    /// gets that ID even if the tag has moved.
    pub image_tag: Option<String>,
    pub limits: Resources,
    pub reservations: Resources,
    pub swap: Swap,
    /// Container options that Docker's service API does not support.
    pub host_config: HostConfig,
    pub log_driver: Option<LogDriver>,
    pub networking: Networking,
    /// Node-local networks that it is connected to as well. Without an overlay, the first one
    /// replaces the engine's default bridge.
    pub local_networks: Vec<LocalEndpoint>,
    /// DNS servers, in order of preference.
    pub name_servers: Vec<String>,
    /// Ports published in host mode.
    pub host_ports: Vec<HostPort>,
    /// Host devices to map into the container.
    pub devices: Vec<DeviceMapping>,
    /// Devices requested from the engine's device drivers.
    pub device_requests: Vec<DeviceRequest>,
    /// The domain that makes its host name fully qualified.
    pub domain_name: String,
    /// Whether its standard input is closed when the first attached client closes it.
    pub stdin_once: bool,
    /// Whether it is expected to exit by itself. Only the fake engine acts on this.
    pub completes: bool,
}

/// A container's swap settings.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Swap {
    /// Swap in addition to the memory limit; -1 is unlimited.
    pub bytes: Option<i64>,
    /// Swappiness, from 0 to 100.
    pub readiness: Option<i64>,
}

/// A container port that is published in host mode.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostPort {
    pub port: PortConfig,
    /// The host addresses to bind to, or empty for all.
    pub host_ips: Vec<IpAddr>,
}

/// A container's network mode.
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
    /// The network namespace of the running container with this ID. The host name, the resolver
    /// settings and the ports are that container's too, and must not be set.
    Container(String),
}

/// A container's attachment to one engine network.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContainerNetwork {
    pub engine_name: String,
    pub address: Ipv4Addr,
    pub address6: Option<Ipv6Addr>,
    /// Whether the network has no external access.
    pub internal: bool,
}

/// A container's connection to a network on which the engine assigns the address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalEndpoint {
    pub engine_name: String,
    pub aliases: Vec<String>,
    pub driver_opts: Labels,
}
