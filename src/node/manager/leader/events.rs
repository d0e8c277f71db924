//! The leader's handling of events from agent sessions.

use swarmr_access::nodes;
use swarmr_plan::correct_report_times;
use swarmr_protocol::session::ToManager;
use swarmr_spec::NodeId;
use swarmr_state::assignment::Stamp;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::{Event, INBOX_CAPACITY, Leader};
use crate::session::Refusal;

impl Leader {
    /// Handles `first` and the session events that are already queued behind it.
    pub(super) fn handle_events(&mut self, events: &mut mpsc::Receiver<Event>, first: Event) {
        let mut next = Some(first);
        let mut budget = INBOX_CAPACITY;
        while let Some(event) = next {
            self.take(event);
            budget -= 1;
            next = if budget > 0 {
                events.try_recv().ok()
            } else {
                None
            };
        }
    }

    pub(super) fn take_heartbeats(&mut self) {
        for (node, at) in self.heartbeats.take(&self.sessions) {
            self.liveness.record_contact_at(node, at);
        }
    }

    fn take(&mut self, event: Event) {
        match event {
            Event::Opened {
                node,
                session,
                term,
                outbox,
            } => {
                self.sessions.open(node, session, term, outbox);
                self.liveness.heard(node);
                self.assigner.connected(node);
            }
            Event::Closed { node, session } => {
                self.take_heartbeats();
                self.sessions.close(node, session);
                self.failures.clear(&description_activity(node));
            }
            Event::Refused { node, refusal } => {
                // It still runs its tasks, which must not be started elsewhere too.
                self.liveness.heard(node);
                self.strays.set_refusal(node, Some(refusal));
            }
            Event::Forgotten { node, addr } => {
                self.strays.record_forgotten(node, addr, &self.failures)
            }
            Event::Twin { node, twin } => self.clones.heard(node, twin, Instant::now()),
            Event::Message {
                node,
                session,
                message,
            } => {
                if !self.sessions.is_current(node, session) {
                    return;
                }
                self.liveness.heard(node);
                match *message {
                    ToManager::Heartbeat | ToManager::AskTime(_) => {}
                    ToManager::MayRun(sent) => {
                        self.lease_requests.insert(node, sent);
                    }
                    // If the channel is full, the wake-up request is dropped. The agent repeats it.
                    ToManager::Called(services) => drop(self.wake_requests.try_send(services)),
                    ToManager::Hello {
                        addr,
                        description,
                        applied,
                        ..
                    } => {
                        self.record_applied(node, applied);
                        self.record_description(node, nodes::own_address(addr), description);
                    }
                    ToManager::Described(description) => {
                        self.record_description(node, None, description)
                    }
                    ToManager::Reports(reports) => {
                        let state = self.store.state();
                        let mut node_reports = nodes::own_reports(&state, node, reports);
                        correct_report_times(
                            &state,
                            &mut node_reports,
                            self.store.cluster_time(&state),
                        );
                        self.reporter.report(node_reports);
                    }
                    ToManager::Transfer(report) => {
                        self.transfers.report(&self.store.state(), node, report);
                    }
                    ToManager::Protection(report) => {
                        self.protection.report(&self.store.state(), node, report);
                    }
                    ToManager::RequestsInFlight(tasks) => {
                        self.sessions.set_requests_in_flight(node, tasks);
                        self.assigner.confirmed();
                    }
                    ToManager::Applied(stamp) => self.record_applied(node, stamp),
                }
            }
        }
    }

    fn record_applied(&mut self, node: NodeId, stamp: Stamp) {
        let follows = self.sessions.applied(node, stamp, self.assigner.revision());
        // A node of this release has said so before its session was opened.
        let refusal = (!follows).then_some(Refusal::OldRelease);
        self.strays.set_refusal(node, refusal);
        self.assigner.confirmed();
    }

    fn record_description(
        &mut self,
        node: NodeId,
        addr: Option<String>,
        reported: NodeDescription,
    ) {
        let activity = description_activity(node);
        match nodes::own_description(&self.store.state(), node, reported) {
            Some(description) => {
                self.failures.clear(&activity);
                self.liveness.record_description(node, addr, description);
            }
            None => self.failures.failed(
                &activity,
                "it exceeds the limit of 64 KiB: remove engine labels or devices on that node",
            ),
        }
    }
}

fn description_activity(node: NodeId) -> String {
    format!("recording the description of node {node}")
}
