//! Invariant: a granted vote is durable, so no member restarts with an older one.

use std::collections::BTreeMap;

use super::Invariant;
use crate::MemberId;
use crate::sim::observer::{Ballot, Event};

#[derive(Default)]
pub(super) struct DurableVotes {
    /// The last vote of each member.
    votes: BTreeMap<MemberId, Ballot>,
}

impl Invariant for DurableVotes {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::Voted { member, vote } => {
                let votes = self.votes.entry(member).or_insert(vote);
                *votes = vote.max(*votes);
            }
            Event::DiskReplaced { member } => {
                self.votes.remove(&member);
            }
            Event::RecoveredVote { member, vote } => {
                let votes = self.votes.get(&member);
                if let Some((term, candidate)) = votes.filter(|votes| **votes > vote) {
                    return Err(format!(
                        "member {member} voted for {candidate} in term {term}, and came back with a vote \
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
