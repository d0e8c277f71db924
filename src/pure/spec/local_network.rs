//! Node-local networks of scope `swarm`: defined once in the cluster, instantiated on each node.

use serde::{Deserialize, Serialize};

use crate::service::Labels;

/// A network whose driver (`macvlan`, `ipvlan`, `bridge` or a plugin) connects only the containers
/// of one node. Each node's engine assigns the addresses.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LocalNetworkSpec {
    pub name: String,
    pub labels: Labels,
    pub driver: String,
    /// The config-only network that supplies the settings on each node; empty for none.
    pub config_from: String,
    pub internal: bool,
    pub attachable: bool,
    pub enable_ipv6: bool,
    pub options: Labels,
    pub ipam_driver: String,
    pub ipam_options: Labels,
    pub pools: Vec<AddressPool>,
}

/// One entry of `IPAM.Config`, passed to the engine as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct AddressPool {
    pub subnet: String,
    pub gateway: String,
    pub ip_range: String,
    pub auxiliary_addresses: Labels,
}
