//! The parts of the Engine API's objects that an import needs, for both Docker Swarm and swarmr.

use serde::{Deserialize, Serialize};
use swarmr_spec::network::Subnet;
use swarmr_spec::nullable::nullable;
use swarmr_spec::service::{Labels, PortConfig};
use swarmr_spec::{NodeSpec, ServiceSpec};

/// All objects read from one cluster. This is also the format of the file that `--save` writes.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Swarm {
    pub pools: Pools,
    pub nodes: Vec<Node>,
    pub networks: Vec<Network>,
    pub secrets: Vec<File>,
    pub configs: Vec<File>,
    pub services: Vec<Service>,
    pub tasks: Vec<Task>,
}

/// The address pools from `GET /swarm`. The join tokens in that response are not needed.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Pools {
    #[serde(deserialize_with = "nullable")]
    pub default_addr_pool: Vec<String>,
    #[serde(deserialize_with = "nullable")]
    pub subnet_size: u8,
}

impl Pools {
    /// Returns whether a subnet could have been allocated automatically from the pools.
    pub(super) fn is_from_default_pools(&self, subnet: &str) -> bool {
        let Ok(subnet) = subnet.parse::<Subnet>() else {
            return false;
        };
        let pools = match self.default_addr_pool.as_slice() {
            [] => &["10.0.0.0/8".to_owned()],
            pools => pools,
        };
        let length = match self.subnet_size {
            0 => 24,
            length => length,
        };
        let mut pools = pools.iter().filter_map(|pool| pool.parse::<Subnet>().ok());
        subnet.prefix() == length && pools.any(|pool| pool.contains(subnet.base()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Version {
    pub index: u64,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Node {
    #[serde(rename = "ID")]
    pub id: String,
    pub version: Version,
    pub spec: NodeSpec,
    pub description: Description,
    pub status: Status,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Description {
    #[serde(deserialize_with = "nullable")]
    pub hostname: String,
}

/// The address of a node, or the state of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Status {
    #[serde(deserialize_with = "nullable")]
    pub addr: String,
    #[serde(deserialize_with = "nullable")]
    pub state: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Network {
    pub id: String,
    pub name: String,
    /// `swarm` or `local`.
    pub scope: String,
    pub driver: String,
    #[serde(rename = "EnableIPv6", deserialize_with = "nullable")]
    pub enable_ipv6: bool,
    #[serde(rename = "IPAM", deserialize_with = "nullable")]
    pub ipam: Ipam,
    pub internal: bool,
    pub attachable: bool,
    pub ingress: bool,
    pub config_only: bool,
    #[serde(deserialize_with = "nullable")]
    pub config_from: ConfigFrom,
    #[serde(deserialize_with = "nullable")]
    pub options: Labels,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ConfigFrom {
    pub network: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Ipam {
    #[serde(deserialize_with = "nullable")]
    pub driver: String,
    #[serde(deserialize_with = "nullable")]
    pub options: Labels,
    #[serde(deserialize_with = "nullable")]
    pub config: Vec<IpamConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct IpamConfig {
    pub subnet: String,
    pub gateway: String,
    #[serde(rename = "IPRange")]
    pub ip_range: String,
    #[serde(deserialize_with = "nullable")]
    pub auxiliary_addresses: Labels,
}

/// A secret or a config. The API never returns a secret's data.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct File {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: FileSpec,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FileSpec {
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// The content, in Base64.
    #[serde(
        deserialize_with = "nullable",
        skip_serializing_if = "String::is_empty"
    )]
    pub data: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub driver: Option<Driver>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub templating: Option<Driver>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Driver {
    pub name: String,
}

#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Service {
    #[serde(rename = "ID")]
    pub id: String,
    pub spec: ServiceSpec,
    #[serde(deserialize_with = "nullable")]
    pub endpoint: Endpoint,
}

/// The ports that were allocated to a service.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Endpoint {
    #[serde(deserialize_with = "nullable")]
    pub ports: Vec<PortConfig>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Task {
    #[serde(rename = "ServiceID", deserialize_with = "nullable")]
    pub service_id: String,
    #[serde(rename = "NodeID", deserialize_with = "nullable")]
    pub node_id: String,
    /// 0 for a global service.
    #[serde(deserialize_with = "nullable")]
    pub slot: u64,
    #[serde(deserialize_with = "nullable")]
    pub status: Status,
}

impl Task {
    /// Returns whether its container may still be running.
    pub fn is_there(&self) -> bool {
        !matches!(
            self.status.state.as_str(),
            "complete" | "failed" | "shutdown" | "rejected" | "orphaned" | "remove"
        )
    }
}

impl Swarm {
    /// Returns the host name of the node with this ID.
    pub fn hostname(&self, node: &str) -> Option<&str> {
        let node = self.nodes.iter().find(|it| it.id == node)?;
        Some(&node.description.hostname)
    }

    pub fn service(&self, name: &str) -> Option<&Service> {
        self.services.iter().find(|it| it.spec.name == name)
    }

    /// Returns whether a host is a node of both clusters. Nodes are matched by address, or by host
    /// name if Docker reports no routable address.
    pub fn shares_machines(&self, other: &Self) -> bool {
        let is_routable = |addr: &str| !matches!(addr, "" | "0.0.0.0" | "127.0.0.1" | "::" | "::1");
        self.nodes.iter().any(|node| {
            let mut others = other.nodes.iter();
            others.any(|it| {
                if is_routable(&node.status.addr) {
                    it.status.addr == node.status.addr
                } else {
                    it.description.hostname == node.description.hostname
                }
            })
        })
    }
}
