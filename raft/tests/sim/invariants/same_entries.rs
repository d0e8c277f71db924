//! Invariant: all members apply the same entry at each index.

use std::collections::BTreeMap;

use super::Invariant;
use crate::MemberId;
use crate::sim::observer::Event;

#[derive(Default)]
pub(super) struct SameEntries {
    /// By index: the entry's hash and the first member that applied it.
    entries: BTreeMap<u64, (u64, MemberId)>,
}

impl Invariant for SameEntries {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::Applied {
            member,
            index,
            entry,
            ..
        } = *event
        else {
            return Ok(());
        };
        let (first, first_member) = *self.entries.entry(index).or_insert((entry, member));
        if first != entry {
            return Err(format!(
                "members {first_member} and {member} have applied different entries at {index}"
            ));
        }
        Ok(())
    }
}
