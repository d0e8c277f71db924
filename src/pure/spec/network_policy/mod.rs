//! Network policies, which limit the connections to and from tasks.

mod syntax;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::extension::PortRef;
use crate::nullable::{is_default, nullable};
use crate::selector::LabelSelector;
use crate::service::{Labels, Protocol};

/// The connections that are allowed for the selected tasks of a namespace. Policies add up: a task
/// that any policy restricts in a direction has only the connections that one of them allows.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct NetworkPolicySpec {
    #[serde(deserialize_with = "nullable")]
    pub name: String,
    #[serde(deserialize_with = "nullable")]
    pub labels: Labels,
    /// Selects the tasks. By default, all tasks of the namespace.
    #[serde(deserialize_with = "nullable")]
    pub selector: LabelSelector,
    /// The allowed incoming connections. If it is absent, the policy does not restrict them. An empty
    /// list allows none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ingress: Option<Vec<PolicyRule>>,
    /// The allowed outgoing connections, in the same way.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub egress: Option<Vec<PolicyRule>>,
    /// A Kubernetes NetworkPolicy owns it. It skips services on the host network, and its address
    /// ranges also match nodes.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub kubernetes: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// Allows connections with any of the peers to any of the ports.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyRule {
    /// By default, any peer.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub peers: Vec<PolicyPeer>,
    /// By default, all ports and protocols.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub ports: Vec<PolicyPort>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

/// The other end of a connection: tasks, an address range, or the nodes.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyPeer {
    /// Selects tasks. With only `NamespaceSelector`, all tasks of those namespaces.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub selector: Option<LabelSelector>,
    /// Selects the tasks' namespaces. By default, the policy's own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace_selector: Option<LabelSelector>,
    /// An IPv4 or IPv6 range.
    #[serde(rename = "CIDR", skip_serializing_if = "Option::is_none")]
    pub cidr: Option<String>,
    /// Ranges within `CIDR` that are left out.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub except: Vec<String>,
    /// For ingress, connections that nodes originate or relay, such as those of HTTP routes. For
    /// egress, the nodes' own addresses.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub nodes: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl PolicyPeer {
    pub const fn selects_tasks(&self) -> bool {
        self.selector.is_some() || self.namespace_selector.is_some()
    }

    /// Returns how many of tasks, a range and the nodes it names. A valid peer names one.
    pub(crate) fn kind_count(&self) -> usize {
        usize::from(self.selects_tasks())
            + usize::from(self.cidr.is_some())
            + usize::from(self.nodes)
    }
}

/// A destination port, or a range of them.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PolicyPort {
    #[serde(deserialize_with = "nullable")]
    pub protocol: Protocol,
    /// A number, or a named port of the destination task. By default, all ports of the protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub port: Option<PortRef>,
    /// The last port of a range that starts at `Port`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub end_port: Option<u16>,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}
