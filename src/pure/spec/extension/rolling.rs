//! Update and rollback settings in addition to Docker's.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Amount, Step, StepUnit};
use crate::Nanos;
use crate::nullable::{is_default, nullable};

/// `Swarmr.Update` and `Swarmr.Rollback`. Changing these settings does not replace tasks.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RollingExtension {
    /// How long a new task may take to start running before it counts as failed. 0 means no limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_deadline: Option<Nanos>,
    /// How long a task's routed requests in flight may take before it gets its stop signal, whatever
    /// it is stopped for. Only that of `Swarmr.Update` applies. Defaults to 30 s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_timeout: Option<Nanos>,
    /// Stages of an update. After each step the update pauses until it is promoted to the next.
    /// After the last step it updates all remaining slots. Rollbacks do not use steps.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<Step>,
    /// Delay after which a step without a delay of its own is promoted automatically.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step_delay: Option<Nanos>,
    /// What the percentages in `Steps` refer to.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub steps_by: StepUnit,
    /// The fraction, from 0 to 1, of the routed requests to an update's new tasks that may fail. If
    /// more fail, the update is rolled back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_error_rate: Option<f64>,
    /// How many tasks may run in addition to the desired number. A percentage is rounded up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_surge: Option<Amount>,
    /// How many of the desired tasks may be unavailable. A percentage is rounded down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_unavailable: Option<Amount>,
    /// Stops all old tasks before it starts any new one.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub recreate: bool,
    /// Fields that are unknown to this version.
    #[serde(flatten)]
    pub other: BTreeMap<String, serde_json::Value>,
}

impl RollingExtension {
    /// The default progress deadline. It is long enough to pull a large image, but does not let a
    /// stuck rollout hang overnight.
    pub const PROGRESS_DEADLINE: Nanos = Nanos::from_secs(10 * 60);
    pub const DRAIN_TIMEOUT: Nanos = Nanos::from_secs(30);
    /// The minimum monitor time of an update with a maximum error rate. A request's outcome takes
    /// up to this long to reach the leader, through a node's sample and the leader's poll.
    pub const ERROR_RATE_MONITOR: Nanos = Nanos::from_secs(15);

    /// Returns whether surge or unavailability sets the pace, instead of parallelism and order.
    pub const fn has_bounds(&self) -> bool {
        self.max_surge.is_some() || self.max_unavailable.is_some()
    }

    /// Returns whether a slot may have two tasks at once. An unavailability of 0 alone implies a surge of 1.
    pub fn surges(&self) -> bool {
        match self.max_surge {
            Some(surge) => !surge.is_zero(),
            None => self.max_unavailable.is_some_and(Amount::is_zero),
        }
    }
}
