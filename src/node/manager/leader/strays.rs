//! Tracks the nodes that keep calling, but do not follow this leader's assignments.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use swarmr_spec::NodeId;
use swarmr_state::State;
use tokio::time::Instant;

use super::failures::Failures;
use super::sessions::Sessions;
use crate::session::Refusal;

/// How long a node is remembered. One that the state lacks calls every 10 s.
const TTL: Duration = Duration::from_secs(25);
/// A node that applies no assignment for this long is reported.
const STALLED_AFTER: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Strays {
    refusing: BTreeMap<NodeId, Refusal>,
    /// The nodes that joined in lost entries, each with the time of its last call.
    forgotten: BTreeMap<NodeId, Instant>,
}

impl Strays {
    pub(super) fn set_refusal(&mut self, node: NodeId, refusal: Option<Refusal>) {
        match refusal {
            Some(refusal) => self.refusing.insert(node, refusal),
            None => self.refusing.remove(&node),
        };
    }

    pub(super) fn record_forgotten(&mut self, node: NodeId, addr: IpAddr, failures: &Failures) {
        self.forgotten.insert(node, Instant::now());
        let error = format!(
            "the host {addr} has joined, but that is among the changes that the managers have lost, \
             and nobody manages its tasks: run swarmr leave --force and swarmr join on it"
        );
        failures.failed(&admission(node), error);
    }

    pub(super) fn expire(&mut self, state: &State, failures: &Failures) {
        self.refusing.retain(|node, _| state.node(*node).is_some());
        let expired = self.forgotten.extract_if(.., |_, at| at.elapsed() >= TTL);
        expired.for_each(|(node, _)| failures.clear(&admission(node)));
    }

    /// Returns the status message of a node that does not run its newest assignment.
    pub(super) fn status_message(
        &self,
        state: &State,
        sessions: &Sessions,
        node: NodeId,
    ) -> Option<String> {
        if let Some(refusal) = self.refusing.get(&node) {
            return Some(refusal.to_string());
        }
        // A failed engine has its own report.
        let is_stalled =
            sessions.stalled_for(node)? >= STALLED_AFTER && !state.node(node)?.is_engine_down();
        is_stalled
            .then(|| "it has not applied the cluster's latest changes for over a minute".to_owned())
    }
}

fn admission(node: NodeId) -> String {
    format!("admitting node {node}")
}
