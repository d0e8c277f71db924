//! The Docker Compose project that has a stack's name: `/swarmr/v1/stacks/NAME/import`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::NodeId;
use swarmr_spec::import::ComposeProject;

/// One node's part of a Compose project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct ProjectOnNode {
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The node's host name.
    pub node: String,
    pub takes_tasks: bool,
    pub project: ComposeProject,
    /// Why the node has not answered. The project is then empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}
