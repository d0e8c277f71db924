//! The invariants that must hold throughout every history, one per file.

mod durable_votes;
mod durable_writes;
mod intersecting_quorums;
mod linearizable;
mod no_false_alarms;
mod one_leader;
mod same_entries;
mod same_state;

use super::observer::Event;

pub(super) trait Invariant: Send {
    /// Checks an event. An error describes the violation.
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String>;
}

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(intersecting_quorums::IntersectingQuorums::default()),
        Box::new(durable_votes::DurableVotes::default()),
        Box::new(durable_writes::DurableWrites::default()),
        Box::new(linearizable::Linearizable),
        Box::new(no_false_alarms::NoFalseAlarms::default()),
        Box::new(one_leader::OneLeader::default()),
        Box::new(same_entries::SameEntries::default()),
        Box::new(same_state::SameState::default()),
    ]
}
