//! Invariant: a leader holds a vote for itself, and each vote elects one leader, once. A restarted
//! member may have lost entries that it had sent, so it must be re-elected.
//!
//! Several members may lead in succession within one term, each with a greater vote than the last.

use std::collections::BTreeMap;

use super::Invariant;
use crate::sim::observer::{Ballot, Event};

#[derive(Default)]
pub(super) struct OneLeader {
    /// For each vote, the process incarnation that led with it.
    incarnations: BTreeMap<Ballot, u64>,
}

impl Invariant for OneLeader {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::Leads {
            member,
            incarnation,
            vote,
        } = *event
        else {
            return Ok(());
        };
        if vote.1 != member {
            return Err(format!(
                "member {member} leads by a vote for {} in term {}",
                vote.1, vote.0
            ));
        }
        let first = *self.incarnations.entry(vote).or_insert(incarnation);
        if first != incarnation {
            return Err(format!(
                "member {member} is still the leader in term {} after a restart",
                vote.0
            ));
        }
        Ok(())
    }
}
