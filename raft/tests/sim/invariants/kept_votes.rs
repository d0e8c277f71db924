//! Invariant: a granted vote is durable, so no member restarts with an older one.

use std::collections::BTreeMap;

use super::Invariant;
use crate::MemberId;
use crate::sim::witness::{Ballot, Event};

#[derive(Default)]
pub(super) struct KeptVotes {
    /// The last vote of each member.
    given: BTreeMap<MemberId, Ballot>,
}

impl Invariant for KeptVotes {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::Voted { member, vote } => {
                let given = self.given.entry(member).or_insert(vote);
                *given = vote.max(*given);
            }
            Event::RecoveredVote { member, vote } => {
                let given = self.given.get(&member);
                if let Some((term, whom)) = given.filter(|given| **given > vote) {
                    return Err(format!(
                        "member {member} voted for {whom} in term {term}, and came back with a vote \
                         for {} in term {}",
                        vote.1, vote.0
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
