//! The response to `GET /swarmr/v1/status`.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_state::Alert;

use crate::alert_kind::Kind;

/// A summary of the cluster's health: the response to `GET /swarmr/v1/status`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusReport {
    /// The time of the report, by the responding node's clock.
    #[serde(default)]
    pub at: Timestamp,
    pub node: String,
    pub role: String,
    pub cluster: String,
    /// Whether managers need the unlock key when they start; `None` if unknown.
    #[serde(default)]
    pub locks_managers: Option<bool>,
    pub has_quorum: bool,
    pub leader: Option<String>,
    /// The status of autopilot: the desired and actual number of managers, and the reason for any
    /// difference. `None` if autopilot is disabled or there is no quorum.
    #[serde(default)]
    pub autopilot: Option<String>,
    pub managers: Vec<StatusNode>,
    pub workers: Vec<StatusNode>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floating_ips: Vec<StatusFloatingIp>,
    /// Changes in progress, such as `web: 4/6 running, update in progress (2 of 6 tasks)`.
    pub converging: Vec<String>,
    /// Current problems, each with a suggested fix.
    pub problems: Vec<StatusProblem>,
    pub warnings: Vec<String>,
    /// The bound volumes that have neither a backup nor a replica. They do not make the cluster unhealthy.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unprotected_volumes: Vec<UnprotectedVolume>,
    /// The other data on nodes that has no backup: unbound and anonymous volumes, and bind mounts.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unprotected_mounts: Vec<crate::coverage::Coverage>,
    /// The firing alerts, most severe first.
    #[serde(default)]
    pub alerts: Vec<Alert>,
}

impl StatusReport {
    /// Returns whether the cluster has a quorum, and nothing is wrong or in progress.
    pub fn is_healthy(&self) -> bool {
        self.has_quorum
            && self.problems.is_empty()
            && self.converging.is_empty()
            && self.alerts.is_empty()
            && self.are_managers_ready()
    }

    /// Returns whether every manager is ready. A manager that was shut down on purpose is not
    /// listed as a problem, but the cluster is not reported as healthy while it is down.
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

/// A floating IP address, with the names of its nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StatusFloatingIp {
    pub address: IpAddr,
    /// The VRRP router ID.
    pub router_id: u8,
    /// Exactly one, unless something is wrong.
    pub holders: Vec<String>,
    pub candidates: Vec<String>,
}

/// A volume whose data is lost with the disk of its node.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UnprotectedVolume {
    pub name: String,
    pub node: String,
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

    /// Adds an alert without a problem or warning, for a finding that the report already describes
    /// in other words.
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
