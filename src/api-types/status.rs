//! The response to `GET /swarmr/v1/status`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_state::Alert;

use crate::alert_kind::Kind;

/// What `GET /swarmr/v1/status` answers: one screen.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusReport {
    /// By the clock of the node that answers.
    #[serde(default)]
    pub at: Timestamp,
    pub node: String,
    pub role: String,
    pub cluster: String,
    /// Whether managers need the unlock key when they start; `None` where that is not known.
    #[serde(default)]
    pub locks_managers: Option<bool>,
    pub has_quorum: bool,
    pub leader: Option<String>,
    /// How far the cluster is with the managers that it chooses itself: `wants 3 and has 2: no other ready
    /// node`. `None` where users choose them, or where there is no quorum.
    #[serde(default)]
    pub autopilot: Option<String>,
    pub managers: Vec<StatusNode>,
    pub workers: Vec<StatusNode>,
    /// `web: 4/6 running, update in progress (2 of 6 slots)`.
    pub converging: Vec<String>,
    /// What is wrong, each with what to do next.
    pub problems: Vec<StatusProblem>,
    pub warnings: Vec<String>,
    /// What of it has lasted, most urgent first: for whoever watches the cluster.
    #[serde(default)]
    pub alerts: Vec<Alert>,
}

impl StatusReport {
    /// A manager that was shut down on purpose is not listed as a problem, but it rules out a clean
    /// verdict.
    pub fn are_managers_ready(&self) -> bool {
        self.managers.iter().all(|it| it.state == "ready")
    }
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusNode {
    pub id: String,
    pub hostname: String,
    pub addr: String,
    pub state: String,
    pub availability: String,
    pub tasks: u64,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusProblem {
    pub what: String,
    pub next: String,
}

impl StatusReport {
    /// Adds a problem, which becomes an alert if it lasts. `about` names the affected object, and
    /// `since` is the start time, if known.
    pub fn problem(
        &mut self,
        kind: &Kind,
        (about, since): (&str, Option<Timestamp>),
        what: String,
        next: String,
    ) {
        self.alert(kind, (about, since), &what, &next);
        self.problems.push(StatusProblem { what, next });
    }

    /// Adds a warning, which becomes an alert if it lasts.
    pub fn warning(&mut self, kind: &Kind, about: &str, what: &str, next: &str) {
        self.alert(kind, (about, None), what, next);
        self.warnings.push(format!("{what}: {next}"));
    }

    /// Adds only the alert, for a finding that the report words differently.
    pub fn alert(
        &mut self,
        kind: &Kind,
        (about, since): (&str, Option<Timestamp>),
        what: &str,
        next: &str,
    ) {
        self.alerts.push(Alert {
            id: kind.id.to_owned(),
            severity: kind.severity,
            about: about.to_owned(),
            since: since.unwrap_or(self.at),
            raised_at: Timestamp::default(),
            what: what.to_owned(),
            next: next.to_owned(),
        });
    }
}
