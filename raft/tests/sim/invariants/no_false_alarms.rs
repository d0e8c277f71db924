//! Invariant: while no write is lost, no member disputes a leader, and none misses entries unless
//! its disk was replaced.

use std::collections::BTreeSet;

use super::Invariant;
use crate::sim::observer::Event;
use crate::{Integrity, MemberId};

#[derive(Default)]
pub(super) struct NoFalseAlarms {
    /// The members that have had an empty or an older disk.
    excused: BTreeSet<MemberId>,
    /// The members that know themselves to be voters. Until then, one may restart with an empty log.
    joined: BTreeSet<MemberId>,
}

impl Invariant for NoFalseAlarms {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        match *event {
            Event::DiskReplaced { member } => {
                self.excused.insert(member);
            }
            Event::Configured { member, voters, .. }
                if voters.iter().any(|it| it.contains(&member)) =>
            {
                self.joined.insert(member);
            }
            Event::IntegrityChanged { member, integrity } => match integrity {
                Integrity::Intact => {}
                Integrity::CatchingUp if self.excused.contains(&member) => {}
                Integrity::CatchingUp if !self.joined.contains(&member) => {
                    self.excused.insert(member);
                }
                _ => return Err(format!("member {member} is {integrity:?} without a cause")),
            },
            _ => {}
        }
        Ok(())
    }
}
