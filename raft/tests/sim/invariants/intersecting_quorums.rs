//! Invariant: the quorums of consecutive committed configurations intersect.

use std::collections::{BTreeMap, BTreeSet};

use super::Invariant;
use crate::MemberId;
use crate::sim::observer::Event;

type Voters = Vec<BTreeSet<MemberId>>;

#[derive(Default)]
pub(super) struct IntersectingQuorums {
    /// The committed configurations, by log index.
    configurations: BTreeMap<u64, Voters>,
}

impl Invariant for IntersectingQuorums {
    fn observe(&mut self, event: &Event<'_>) -> Result<(), String> {
        let Event::Configured {
            member,
            index,
            voters,
        } = *event
        else {
            return Ok(());
        };
        if let Some(known) = self.configurations.get(&index) {
            if known != voters {
                return Err(format!(
                    "member {member} has the voters {voters:?} at {index}, others have {known:?}"
                ));
            }
            return Ok(());
        }
        let before = self.configurations.range(..index).next_back();
        let after = self.configurations.range(index..).next();
        for (at, other) in before.into_iter().chain(after) {
            if !quorums_intersect(other, voters) {
                return Err(format!(
                    "the voters {other:?} at {at} and {voters:?} at {index} have disjoint quorums"
                ));
            }
        }
        self.configurations.insert(index, voters.to_vec());
        Ok(())
    }
}

/// Returns whether every quorum of `one` intersects every quorum of `other`. A quorum needs a
/// majority of each set in its configuration, so one such pair of sets is enough.
fn quorums_intersect(one: &[BTreeSet<MemberId>], other: &[BTreeSet<MemberId>]) -> bool {
    let majority = |voters: &BTreeSet<MemberId>| voters.len() / 2 + 1;
    one.iter().any(|one| {
        let mut other = other.iter();
        other.any(|other| majority(one) + majority(other) > one.union(other).count())
    })
}

#[test]
fn disjoint_quorums_are_reported() {
    let voters = |sets: &[&[MemberId]]| -> Voters {
        let sets = sets.iter().map(|set| set.iter().copied().collect());
        sets.collect()
    };
    let old = voters(&[&[1, 2, 3]]);
    let new = voters(&[&[1, 4, 5]]);
    assert!(quorums_intersect(&old, &voters(&[&[1, 2, 3, 4]])));
    assert!(!quorums_intersect(&old, &new));
    let both = voters(&[&[1, 2, 3], &[1, 4, 5]]);
    assert!(quorums_intersect(&old, &both) && quorums_intersect(&both, &new));
}
