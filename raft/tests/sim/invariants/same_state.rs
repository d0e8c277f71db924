//! Invariant: state machines at the same index have the same state, whether they reached it through
//! entries or a snapshot.

use std::collections::BTreeMap;

use super::Invariant;
use crate::MemberId;
use crate::sim::observer::Event;

#[derive(Default)]
pub(super) struct SameState {
    /// By index: the state's hash and the first member that reached it.
    states: BTreeMap<u64, (u64, MemberId)>,
}

impl Invariant for SameState {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let (Event::Applied {
            member,
            index,
            state,
            ..
        }
        | Event::Published {
            member,
            index,
            state,
        }) = *event
        else {
            return Ok(());
        };
        let (first, first_member) = *self.states.entry(index).or_insert((state, member));
        if first != state {
            return Err(format!(
                "members {first_member} and {member} are in different states at {index}"
            ));
        }
        Ok(())
    }
}
