//! The command that a service runs before each snapshot of its volumes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::nullable::nullable;
use crate::{Nanos, ServiceSpec};

/// A command that runs in a task before each snapshot of its volumes, such as a database dump. If
/// it fails, so does the snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SnapshotCommand {
    /// A program and its arguments.
    #[serde(deserialize_with = "nullable")]
    pub command: Vec<String>,
    /// The name of the container that it runs in. Defaults to the main container.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    /// How long it may run.
    pub timeout: Nanos,
}

impl Default for SnapshotCommand {
    fn default() -> Self {
        Self {
            command: Vec::new(),
            container: None,
            timeout: Self::DEFAULT_TIMEOUT,
        }
    }
}

impl SnapshotCommand {
    pub const DEFAULT_TIMEOUT: Nanos = Nanos::from_secs(5 * 60);
    pub const MAX_TIMEOUT: Nanos = Nanos::from_secs(6 * 3600);

    /// Returns the program and arguments that run `script` in the container's shell.
    pub fn shell(script: &str) -> Vec<String> {
        vec![
            "/bin/sh".to_owned(),
            "-c".to_owned(),
            script.trim().to_owned(),
        ]
    }
}

impl ServiceSpec {
    /// Changing the command replaces no task, so the spec that a task was created with may have an
    /// older one than its service.
    pub fn snapshot_command(&self) -> Option<&SnapshotCommand> {
        self.swarmr.as_ref()?.snapshot_command.as_deref()
    }
}
