//! A node-local network as a cluster object.

use serde::{Deserialize, Serialize};
use swarmr_spec::NetworkId;
use swarmr_spec::engine_network::local_engine_name;
use swarmr_spec::local_network::LocalNetworkSpec;

use super::meta::Meta;

/// The definition of a node-local network, from which each node creates its own instance. The
/// cluster assigns no addresses on this network, so it has no virtual IPs and no cluster-wide DNS
/// names.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalNetwork {
    pub id: NetworkId,
    pub meta: Meta,
    pub spec: LocalNetworkSpec,
}

impl LocalNetwork {
    pub fn name(&self) -> &str {
        &self.spec.name
    }

    /// The name of its instance on a node's engine.
    pub fn engine_name(&self) -> String {
        local_engine_name(self.name(), self.id)
    }
}
