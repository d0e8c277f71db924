//! What identifies the sequence of entries that led to a state.
//!
//! Terms and indexes do not: managers whose disks were put back use them again for other entries.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, Timestamp};

use crate::{Feature, State};

/// A node that has missed more elections than this is assumed to know only this history.
const TERMS_MAX: usize = 256;

/// Empty below format level 6.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct History {
    /// A hash of all entries.
    fingerprint: u64,
    /// The latest terms that have entries, oldest first.
    terms: Arc<Vec<Term>>,
    pub last_rewind: Option<Rewind>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    number: u64,
    first_index: u64,
    /// The fingerprint after its first entry.
    id: u64,
}

/// An entry of some history.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Position {
    pub index: u64,
    /// Identifies the term that wrote the entry. 0 if that is unknown.
    pub term_id: u64,
}

/// The discovery that the managers have gone back in time, and lost acknowledged writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rewind {
    pub noticed_at: Timestamp,
    /// The node whose assignment came from the lost entries.
    pub witness: NodeId,
}

impl State {
    pub const fn history(&self) -> &History {
        &self.history
    }

    /// Returns the hash of all entries so far, if the cluster's level keeps one.
    pub fn fingerprint(&self) -> Option<u64> {
        (!self.history.terms.is_empty()).then_some(self.history.fingerprint)
    }

    /// Extends the history by the entry that was just applied. `hash` combines it with the previous
    /// fingerprint.
    pub fn record_entry(&mut self, term: u64, hash: impl FnOnce(u64) -> u64) {
        if !self.supports(Feature::StateChecks) {
            return;
        }
        let history = &mut self.history;
        history.fingerprint = hash(history.fingerprint);
        if history.terms.last().is_none_or(|last| last.number != term) {
            let terms = Arc::make_mut(&mut history.terms);
            if terms.len() == TERMS_MAX {
                terms.remove(0);
            }
            terms.push(Term {
                number: term,
                first_index: self.index,
                id: history.fingerprint,
            });
        }
    }

    /// Returns the position of the last entry.
    pub fn position(&self) -> Position {
        Position {
            index: self.index,
            term_id: self.history.terms.last().map_or(0, |term| term.id),
        }
    }

    /// Returns whether `position` is certainly not among the entries that led to this state.
    pub fn lacks(&self, position: Position) -> bool {
        if position.index > self.index {
            return true;
        }
        let terms = &self.history.terms;
        match terms
            .iter()
            .rfind(|term| term.first_index <= position.index)
        {
            Some(term) => term.id != position.term_id,
            None => position.term_id != 0 && terms.len() < TERMS_MAX,
        }
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::Role;

    use super::*;
    use crate::objects::level::Release;
    use crate::testing::{add_node, begun_by};
    use crate::{Command, Op};

    /// Applies one entry for each of `terms`. `salt` stands for their content.
    fn extended(mut state: State, terms: &[u64], salt: u64) -> State {
        for term in terms {
            let op = Op::Plan(Vec::new());
            state.apply(state.index() + 1, Command::new(Timestamp(1), op));
            state.record_entry(*term, |previous| previous.wrapping_mul(31) + salt);
        }
        state
    }

    #[test]
    fn a_position_from_lost_entries_is_recognized_however_far_the_history_goes_on() {
        let mut init = begun_by(add_node(1, Role::Manager));
        init.first_node.description.release = Some(Release::of_this_program());
        let mut first = State::default();
        first.apply(
            1,
            Command::new(Timestamp(1), Op::InitCluster(Box::new(init))),
        );
        let copy = extended(first, &[1, 1], 1);
        let continuations: [&[u64]; 4] = [&[], &[2], &[2, 2, 2, 2], &[3, 3, 4, 4]];
        for lost in [&[1][..], &[2], &[1, 2, 3]] {
            let lost = extended(copy.clone(), lost, 2);
            assert!(!lost.lacks(copy.position()));
            for terms in continuations {
                let rewound = extended(copy.clone(), terms, 3);
                assert!(rewound.lacks(lost.position()), "{terms:?}");
                assert!(!rewound.lacks(copy.position()), "{terms:?}");
                assert!(!rewound.lacks(rewound.position()), "{terms:?}");
            }
        }
    }
}
