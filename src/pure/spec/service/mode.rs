//! Service modes: replicated, global and jobs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Determines how many tasks a service has and whether they run to completion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub enum Mode {
    Replicated(Replicated),
    Global(GlobalMode),
    ReplicatedJob(ReplicatedJob),
    GlobalJob(GlobalMode),
}

impl Mode {
    /// Returns whether the tasks run to completion.
    pub const fn is_job(&self) -> bool {
        matches!(self, Self::ReplicatedJob(_) | Self::GlobalJob(_))
    }

    /// Returns this mode scaled to `replicas` tasks, or `None` for a global mode.
    pub fn scaled(&self, replicas: u64) -> Option<Self> {
        match self {
            Self::Replicated(_) => Some(Self::Replicated(Replicated {
                replicas: Some(replicas),
            })),
            Self::ReplicatedJob(job) => Some(Self::ReplicatedJob(ReplicatedJob {
                total_completions: Some(replicas),
                ..job.clone()
            })),
            Self::Global(_) | Self::GlobalJob(_) => None,
        }
    }
}

impl Default for Mode {
    fn default() -> Self {
        Self::Replicated(Replicated::default())
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Replicated {
    /// Desired number of tasks. Defaults to 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicas: Option<u64>,
}

/// The empty object that Docker writes for modes without settings.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub struct GlobalMode {}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ReplicatedJob {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_concurrent: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub total_completions: Option<u64>,
}

impl ReplicatedJob {
    /// How many of its tasks may run at once; Docker's default is 1.
    pub fn max_concurrent(&self) -> u64 {
        self.max_concurrent.unwrap_or(1)
    }

    /// Returns how many tasks must complete. Defaults to the maximum concurrency.
    pub fn total_completions(&self) -> u64 {
        self.total_completions
            .unwrap_or_else(|| self.max_concurrent())
    }
}
