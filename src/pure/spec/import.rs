//! A Docker Compose project on a node, and the steps by which the node hands it over to a stack. The same
//! types travel through the API and between nodes.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The label with the project's name, on Compose's containers, volumes and networks.
pub const PROJECT_LABEL: &str = "com.docker.compose.project";

/// What a node has of a Compose project.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ComposeProject {
    /// Also stopped ones, unless an import has replaced them all.
    pub containers: Vec<ComposeContainer>,
    /// The named volumes that Compose has created.
    pub volumes: BTreeSet<String>,
    /// The names of its networks, by their subnets.
    pub subnets: BTreeMap<String, String>,
    /// Whether the node has the directory that the request has named.
    pub has_directory: bool,
    /// An import that is unfinished, or that has replaced the containers.
    pub import: Option<ImportProgress>,
}

/// A container that Compose has created.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ComposeContainer {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub service: String,
    /// Its number among the service's containers.
    pub number: u64,
    /// Whether `docker compose run` has created it.
    pub is_one_off: bool,
    pub is_running: bool,
    /// As the engine reports it. It only tells one start from another.
    pub started_at: String,
    /// The project's directory.
    pub directory: String,
    /// The paths of the Compose files.
    pub files: Vec<String>,
    /// The services that it depends on, each with whether that must be healthy.
    pub depends_on: BTreeMap<String, bool>,
    /// The image's ID.
    pub image: String,
    /// The name by which it was created from that image, if the node now has another image or none under it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub moved_tag: Option<String>,
    /// Its environment, as `NAME=VALUE`. Only admins get it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub variables: Vec<String>,
    pub hostname: String,
    /// The name of the restart policy. Empty if it has none.
    pub restart: String,
    pub max_restarts: i64,
    pub stop_seconds: u64,
    /// Its published TCP ports, as `ADDRESS:PORT`.
    pub ports: Vec<String>,
    pub mounts: Vec<ComposeMount>,
}

/// A volume or a path of the node in a [`ComposeContainer`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ComposeMount {
    pub kind: ComposeMountKind,
    /// A volume's name, or a path.
    pub source: String,
    pub target: String,
    pub is_writable: bool,
    /// A running container outside the project and the cluster that writes to the same data.
    pub other_writer: Option<String>,
}

/// What the source of a [`ComposeMount`] is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ComposeMountKind {
    #[default]
    Bind,
    Named,
    /// An anonymous volume that only the Compose file asks for.
    Anonymous,
    /// An anonymous volume at a `VOLUME` of the image.
    Image,
}

/// A request to the node of a project.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum ImportStep {
    /// Describe the project, and look for this directory unless it is empty.
    Inspect(String),
    /// Get this image, unless the node has it.
    Fetch(String),
    /// Stop the containers, and fill the volumes.
    Begin(ImportOrder),
    /// Report the progress, and keep waiting for the caller's release.
    Progress,
    /// From the manager that is about to begin the release: start no container for a while.
    Hold,
    /// From that manager: the release has begun.
    Released,
    /// Report the progress, and wait no longer for a release that has not begun.
    Settle,
}

/// What a node does before the stack is deployed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportOrder {
    /// The IDs of all containers, in the order in which they stop. Those of a stage stop together.
    pub stages: Vec<Vec<String>>,
    pub transfers: Vec<ImportTransfer>,
}

/// Data that becomes the content of one of the stack's volumes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportTransfer {
    /// A directory's absolute path, which is copied, or an anonymous volume's name, whose data is moved.
    pub source: String,
    /// Whether the directory may be missing, because no container mounts it.
    pub is_optional: bool,
    pub volume: String,
    /// The labels of the volume.
    pub labels: BTreeMap<String, String>,
}

impl ImportTransfer {
    pub fn is_copy(&self) -> bool {
        self.source.starts_with('/')
    }
}

/// The state of an import on its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportProgress {
    pub phase: ImportPhase,
    /// Why the node has given the import up, if that was its own decision.
    pub error: String,
    /// What keeps the node from restoring the project completely.
    pub problem: String,
}

/// How far an import has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ImportPhase {
    #[default]
    Stopping,
    Copying,
    /// The stack may be deployed, or is being deployed.
    Stopped,
    Restoring,
    /// The project is as it was.
    Restored,
    Imported,
}

impl ImportPhase {
    pub const fn is_final(self) -> bool {
        matches!(self, Self::Restored | Self::Imported)
    }
}
