//! The `Swarm` section of `GET /info`. The rest comes from the engine.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_protocol::status::{Consensus, LocalNodeState};
use swarmr_spec::nullable::{is_default, nullable};
use swarmr_state::State;

use crate::cluster::{self, Swarm};
use crate::host_of;

/// This node's membership in a cluster.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SwarmInfo {
    /// Empty if the node is not in a cluster.
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub node_addr: String,
    /// `inactive`, `pending`, `locked`, `active`, or `error` if this host is a clone of another
    /// node.
    pub local_node_state: String,
    /// Whether this node is a manager.
    pub control_available: bool,
    pub error: String,
    pub remote_managers: Option<Vec<RemoteManager>>,
    #[serde(skip_serializing_if = "is_default")]
    pub nodes: u64,
    #[serde(skip_serializing_if = "is_default")]
    pub managers: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster: Option<Swarm>,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RemoteManager {
    #[serde(rename = "NodeID")]
    pub node_id: String,
    pub addr: String,
}

/// Builds the section from this node's local state. It needs no quorum.
pub fn render(node_state: &LocalNodeState, state: &State, consensus: &Consensus) -> SwarmInfo {
    let LocalNodeState::Member {
        node,
        addr,
        managers,
        ..
    } = node_state
    else {
        return SwarmInfo {
            local_node_state: match node_state {
                LocalNodeState::Pending => "pending",
                LocalNodeState::Locked => "locked",
                LocalNodeState::Twin { .. } => "error",
                _ => "inactive",
            }
            .to_owned(),
            error: match node_state {
                LocalNodeState::Twin { of } => format!(
                    "This host is a clone of the node at {of}. Use \"swarmr leave\", then \"swarmr \
                     join\", to add it as a separate node."
                ),
                _ => String::new(),
            },
            ..SwarmInfo::default()
        };
    };
    let mut info = SwarmInfo {
        node_id: node.to_string(),
        node_addr: host_of(addr).to_owned(),
        local_node_state: "active".to_owned(),
        control_available: node_state.is_manager(),
        remote_managers: Some(
            managers
                .iter()
                .map(|(id, addr)| RemoteManager {
                    node_id: id.to_string(),
                    addr: addr.clone(),
                })
                .collect(),
        ),
        ..SwarmInfo::default()
    };
    if node_state.is_manager() {
        info.nodes = state.nodes().count() as u64;
        info.managers = state.nodes().filter(|node| node.is_manager()).count() as u64;
        info.cluster = state.cluster().map(|cluster| cluster::render(cluster));
        if consensus.leader.is_none() {
            info.error = NO_LEADER.to_owned();
        }
        if info.managers == 2 && state.autopilot().is_none() {
            info.warnings = vec![TWO_MANAGERS.to_owned()];
        }
    }
    info
}

const NO_LEADER: &str = "The swarm does not have a leader: too few managers are reachable. Restart managers until more than half of them are online.";
const TWO_MANAGERS: &str = "WARNING: with two managers, the failure of either one blocks all changes: add a third, or demote one";
