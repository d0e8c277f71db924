//! The failure and success policies of a Kubernetes Job.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::Nanos;
use crate::nullable::{is_default, nullable};

/// The rules that decide how a run of a Kubernetes job ends, beside its limits.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct JobPolicy {
    /// The first rule that matches a failed task applies. Without one, the failure is counted.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub failure_rules: Vec<PodFailureRule>,
    /// How many failures each index tolerates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backoff_limit_per_index: Option<u64>,
    /// How many failed indexes the run tolerates before it stops the others.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_failed_indexes: Option<u64>,
    /// The run completes as soon as one of these is met.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub success_rules: Vec<SuccessRule>,
    /// No task starts after one has completed, and the run completes when the others have ended.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub work_queue: bool,
    /// How long after its end a scheduled run is removed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub time_to_live: Option<Nanos>,
}

impl JobPolicy {
    pub(crate) const NONE: &'static Self = &Self {
        failure_rules: Vec::new(),
        backoff_limit_per_index: None,
        max_failed_indexes: None,
        success_rules: Vec::new(),
        work_queue: false,
        time_to_live: None,
    };
}

/// The treatment of some failed tasks.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PodFailureRule {
    pub action: PodFailureAction,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub on_exit_codes: Option<ExitCodeMatch>,
    /// Matches tasks that were evicted, preempted, or lost with their node.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub on_disruption: bool,
}

/// The consequence of a task's failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
pub enum PodFailureAction {
    /// It counts towards the backoff limits.
    #[default]
    Count,
    Ignore,
    FailIndex,
    FailJob,
}

/// A test of the exit codes of a task's containers. An exit with 0 never matches.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ExitCodeMatch {
    /// The only container that is tested. Defaults to all.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub container: Option<String>,
    #[serde(deserialize_with = "nullable")]
    pub codes: Vec<i64>,
    /// Matches the codes that are not listed.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub negated: bool,
}

impl ExitCodeMatch {
    pub fn matches(&self, container: &str, code: i64) -> bool {
        code != 0
            && self.container.as_deref().is_none_or(|it| it == container)
            && self.codes.contains(&code) != self.negated
    }
}

/// A number of completed indexes with which a run succeeds.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct SuccessRule {
    /// The indexes that count. Defaults to all.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_default")]
    pub indexes: Vec<IndexRange>,
    pub count: u64,
}

/// Consecutive indexes of a job, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct IndexRange {
    pub first: u64,
    pub last: u64,
}

impl IndexRange {
    /// Returns the fewest ranges that hold exactly these ascending indexes.
    pub fn covering(indexes: impl IntoIterator<Item = u64>) -> Vec<Self> {
        let mut ranges: Vec<Self> = Vec::new();
        for index in indexes {
            match ranges.last_mut() {
                Some(range) if range.last + 1 == index => range.last = index,
                _ => ranges.push(Self {
                    first: index,
                    last: index,
                }),
            }
        }
        ranges
    }
}
