//! Restart and update policies, both as written and with defaults applied.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::extension::RollingExtension;
use crate::nullable::{is_default, nullable};
use crate::time::Nanos;

/// `UpdateConfig` of the Engine API, for updates and for rollbacks, as written.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct UpdateConfig {
    /// Number of slots updated at a time. 0 updates all at once.
    #[serde(deserialize_with = "nullable")]
    pub parallelism: u64,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub delay: Nanos,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_action: Option<FailureAction>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub monitor: Option<Nanos>,
    /// Tolerated fraction of failed tasks, from 0 to 1.
    #[serde(deserialize_with = "nullable", serialize_with = "whole_as_integer")]
    pub max_failure_ratio: f32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub order: Option<UpdateOrder>,
}

/// Writes 0 and 1 without a fraction, as Go does, because clients compare the text.
fn whole_as_integer<S: serde::Serializer>(ratio: &f32, serializer: S) -> Result<S::Ok, S::Error> {
    if serializer.is_human_readable() && *ratio == 0.0 {
        serializer.serialize_u8(0)
    } else if serializer.is_human_readable() && *ratio == 1.0 {
        serializer.serialize_u8(1)
    } else {
        serializer.serialize_f32(*ratio)
    }
}

impl Default for UpdateConfig {
    fn default() -> Self {
        Self {
            parallelism: 0,
            delay: Nanos::ZERO,
            failure_action: None,
            monitor: None,
            max_failure_ratio: 0.0,
            order: None,
        }
    }
}

/// What to do when too many new tasks fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum FailureAction {
    #[default]
    Pause,
    Continue,
    /// Rolls back to the previous spec. Applies only to updates: a rollback that fails is paused
    /// instead.
    Rollback,
}

/// Whether a slot's old task stops before or after its new task starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum UpdateOrder {
    #[default]
    StopFirst,
    StartFirst,
}

/// The effective policy of an update or rollback: [`UpdateConfig`] with Docker's defaults filled
/// in.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct UpdatePolicy {
    /// Maximum number of slots that are updated at once. `None` means no limit.
    pub parallelism: Option<u64>,
    pub delay: Nanos,
    pub failure_action: FailureAction,
    /// How long a new task is watched for failure after it began to run.
    pub monitor: Nanos,
    pub max_failure_ratio: f32,
    pub order: UpdateOrder,
    /// How long a new task may take to start running. `None` means no limit.
    pub progress_deadline: Option<Nanos>,
}

impl UpdatePolicy {
    /// Docker's default for how long a new task is monitored for failure.
    pub const MONITOR: Nanos = Nanos::from_secs(5);

    pub fn new(config: Option<&UpdateConfig>, extension: Option<&RollingExtension>) -> Self {
        let deadline = extension
            .and_then(|extension| extension.progress_deadline)
            .unwrap_or(RollingExtension::PROGRESS_DEADLINE);
        Self {
            progress_deadline: Some(deadline).filter(|deadline| deadline.0 > 0),
            ..Self::from_config(config)
        }
    }

    /// Builds the part of the policy that Docker's settings define.
    fn from_config(config: Option<&UpdateConfig>) -> Self {
        let Some(config) = config else {
            return Self {
                parallelism: Some(1),
                delay: Nanos::ZERO,
                failure_action: FailureAction::Pause,
                monitor: Self::MONITOR,
                max_failure_ratio: 0.0,
                order: UpdateOrder::StopFirst,
                progress_deadline: None,
            };
        };
        Self {
            parallelism: (config.parallelism > 0).then_some(config.parallelism),
            delay: config.delay,
            failure_action: config.failure_action.unwrap_or_default(),
            // A monitor time of zero reads as "not set" in Docker's API.
            monitor: config
                .monitor
                .filter(|monitor| monitor.0 > 0)
                .unwrap_or(Self::MONITOR),
            max_failure_ratio: config.max_failure_ratio,
            order: config.order.unwrap_or_default(),
            progress_deadline: None,
        }
    }
}

/// `RestartPolicy` of the Engine API, as written.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RestartPolicy {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub condition: Option<RestartCondition>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub delay: Option<Nanos>,
    /// Maximum number of restarts per slot. 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_attempts: Option<u64>,
    /// Only restarts within this window count towards the limit. 0 counts all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub window: Option<Nanos>,
}

impl RestartPolicy {
    pub fn condition(&self) -> RestartCondition {
        self.condition.unwrap_or_default()
    }

    /// Returns the restart delay, which defaults to 5 s as in Docker.
    pub fn delay(&self) -> Nanos {
        self.delay.unwrap_or(Nanos::from_secs(5))
    }

    /// Returns the maximum number of restarts, or `None` if there is no limit.
    pub fn max_attempts(&self) -> Option<u64> {
        self.max_attempts.filter(|attempts| *attempts > 0)
    }

    /// Returns the window in which restarts are counted, or `None` if it is unbounded.
    pub fn window(&self) -> Option<Nanos> {
        self.window.filter(|window| window.0 > 0)
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum RestartCondition {
    None,
    OnFailure,
    #[default]
    Any,
}
