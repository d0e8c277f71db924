//! Alerts: problems that have lasted long enough to need an operator's attention.
//!
//! The leader detects them and stores them in the replicated state, so all managers report the same
//! alerts and start times, even after a change of leader. `src/api-types` defines the kinds of
//! alerts and `src/control` their conditions; this module depends on neither.

use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;

use crate::State;

/// Precedes the name of an Ingress in [`Alert::about`], after the prefix of its namespace.
pub const INGRESS_PREFIX: &str = "ingress/";

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Alert {
    /// The kind of alert, such as `node-down`. Stable across releases.
    pub id: String,
    pub severity: Severity,
    /// Name of the affected node, service or network. Empty if the alert concerns the whole
    /// cluster.
    pub about: String,
    pub since: Timestamp,
    /// When the alert was recorded. All managers report the same time.
    #[serde(default)]
    pub raised_at: Timestamp,
    /// A one-sentence description that names the affected objects.
    pub what: String,
    /// The suggested action.
    pub next: String,
}

/// How urgently an alert needs attention.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Not urgent.
    Info,
    /// Needs attention today. Running workloads are not affected.
    Warning,
    /// Needs attention now: something has stopped working, or may stop at any moment.
    Critical,
}

/// The unique key of a firing alert: its `id` and its `about`.
pub type AlertKey = (String, String);

impl Alert {
    pub fn key(&self) -> AlertKey {
        (self.id.clone(), self.about.clone())
    }
}

impl Severity {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Info => "info",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl State {
    /// Returns the firing alerts, ordered by key.
    pub fn alerts(&self) -> impl ExactSizeIterator<Item = &Arc<Alert>> {
        self.alerts.values()
    }

    pub fn alert(&self, key: &AlertKey) -> Option<&Arc<Alert>> {
        self.alerts.get(key)
    }

    /// Returns the time of the last backup.
    pub const fn backed_up_at(&self) -> Option<Timestamp> {
        self.backed_up_at
    }
}
