//! Invariant: acknowledged writes are never lost. No member advances past such an entry's index
//! without applying it, even after a restart.

use std::collections::BTreeMap;

use super::Invariant;
use crate::MemberId;
use crate::sim::observer::Event;

#[derive(Default)]
pub(super) struct DurableWrites {
    /// Acknowledged entries by index.
    acknowledged: BTreeMap<u64, u64>,
    /// The index that each member's state machine has reached.
    reached: BTreeMap<MemberId, u64>,
}

impl DurableWrites {
    /// Advances a member to `next`, and fails if that skips an acknowledged entry.
    fn advance(&mut self, member: MemberId, next: u64) -> Result<(), String> {
        let reached = self.reached.insert(member, next).unwrap_or(0);
        match self.acknowledged.range(..next).next_back() {
            Some((lost, _)) if *lost > reached => Err(format!(
                "entry {lost} was acknowledged, but member {member} advanced from {reached} to {next} \
                 without it"
            )),
            _ => Ok(()),
        }
    }
}

impl Invariant for DurableWrites {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::Acknowledged { index, entry } => {
                self.acknowledged.insert(index, entry);
            }
            Event::Started { member, .. } => {
                self.reached.remove(&member);
            }
            Event::Applied {
                member,
                index,
                entry,
                ..
            } => {
                let acknowledged = self.acknowledged.get(&index);
                if acknowledged.is_some_and(|acknowledged| *acknowledged != entry) {
                    return Err(format!(
                        "entry {index} was acknowledged, but member {member} has another one there"
                    ));
                }
                return self.advance(member, index);
            }
            // A snapshot's content is checked by comparing states.
            Event::Published { member, index, .. } => {
                self.reached.insert(member, index);
            }
            _ => {}
        }
        Ok(())
    }
}
