//! How a leader receives a node whose assignment it cannot have sent, nor any leader before it.
//!
//! Usually that means that this leader has been replaced, and then it has no quorum. If it has one,
//! the managers have gone back in time. The leader then records that, which protects the volumes as
//! after a restore, and stamps the session's assignments so that they follow the one that the node
//! holds. It leaves the node alone if other managers may still be serving it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use swarmr_protocol::session::HeldAssignment;
use swarmr_raft::ERA;
use swarmr_spec::NodeId;
use swarmr_state::assignment::Stamp;
use swarmr_state::{Feature, Op, State};
use tokio::sync::OnceCell;

use crate::store::Store;

/// Why a node does not follow this leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "it follows a later recovery of this cluster, and ignores these managers. If the recovered \
         managers are gone, stop all of these but one, and run swarmr recover on it"
    )]
    LaterRecovery,
    #[error(
        "it follows other managers, of which these know nothing. Start those; if they are gone, run \
         swarmr recover"
    )]
    OtherManagers,
    #[error(
        "it has tasks from changes that the managers have lost, and ignores them. Upgrade all nodes \
         and release a held format level, or run swarmr recover"
    )]
    OldRelease,
}

#[derive(Debug, PartialEq, Eq)]
enum Reception {
    Usual,
    TakeOver { term: u64, has_lost_entries: bool },
    Refuse(Refusal),
}

/// What the sessions of one term share to receive nodes.
#[derive(Debug, Clone)]
pub(crate) struct Receptionist {
    term: u64,
    /// The newest revision that any node has been sent.
    revision: Arc<AtomicU64>,
    /// Set once a rewind is recorded. That happens once at most, whatever nodes claim.
    rewind: Arc<OnceCell<()>>,
}

impl Receptionist {
    pub(crate) fn new(term: u64) -> Self {
        Self {
            term,
            revision: Arc::default(),
            rewind: Arc::default(),
        }
    }

    pub(crate) fn record_sent(&self, revision: u64) {
        self.revision.fetch_max(revision, Ordering::Relaxed);
    }

    /// Returns the term for the stamps of a node's session, or `None` without a quorum.
    pub(super) async fn receive(
        &self,
        store: &Store,
        node: NodeId,
        held: Option<&HeldAssignment>,
    ) -> Option<Result<u64, Refusal>> {
        let decide = || {
            let own = Stamp {
                term: self.term,
                revision: self.revision.load(Ordering::Relaxed),
            };
            held.map_or(Reception::Usual, |held| decide(&store.state(), own, held))
        };
        if decide() != Reception::Usual {
            store.raft().read_barrier_confirmed().await.ok()?;
        }
        match decide() {
            Reception::Usual => Some(Ok(self.term)),
            Reception::Refuse(refusal) => Some(Err(refusal)),
            Reception::TakeOver {
                term,
                has_lost_entries,
            } => {
                // A node that has not reported since the last rewind shows nothing new.
                let state = store.state();
                let is_known = state.node(node).is_some_and(|it| it.has_unreported_volumes);
                if has_lost_entries && !is_known {
                    let noted = self.rewind.get_or_try_init(|| note_rewind(store, node));
                    noted.await.ok()?;
                }
                Some(Ok(term))
            }
        }
    }
}

async fn note_rewind(store: &Store, witness: NodeId) -> anyhow::Result<()> {
    tracing::error!(%witness, "the managers have gone back in time, and lost acknowledged changes");
    let id = rand::random();
    store.propose_local(Op::NoteRewind { witness, id }).await?;
    Ok(())
}

/// `own` is the stamp of the leader's newest assignment.
fn decide(state: &State, own: Stamp, held: &HeldAssignment) -> Reception {
    let [own_epoch, held_epoch] = [own, held.stamp].map(|stamp| stamp.term / ERA);
    let has_lost_entries = state.lacks(held.position);
    let is_ahead = held.stamp > own;
    if held_epoch > own_epoch {
        return Reception::Refuse(Refusal::LaterRecovery);
    }
    if held_epoch < own_epoch || !(has_lost_entries || is_ahead) {
        return Reception::Usual;
    }
    let members = BTreeSet::from_iter(state.managers().map(|node| node.id));
    let strangers = held.managers.iter().filter(|id| !members.contains(id));
    if has_lost_entries && strangers.count() * 2 > held.managers.len() {
        return Reception::Refuse(Refusal::OtherManagers);
    }
    if !state.supports(Feature::Rewinds) {
        return Reception::Refuse(Refusal::OldRelease);
    }
    Reception::TakeOver {
        term: if is_ahead {
            held.stamp.term.saturating_add(1)
        } else {
            own.term
        },
        has_lost_entries,
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{Role, Timestamp};
    use swarmr_state::Command;
    use swarmr_state::objects::history::Position;
    use swarmr_state::objects::level::Release;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    #[test]
    fn a_node_is_taken_over_unless_other_managers_may_serve_it() {
        let mut init = begun_by(add_node(1, Role::Manager));
        init.first_node.description.release = Some(Release::of_this_program());
        let mut state = State::default();
        state.apply(
            5,
            Command::new(Timestamp(1), Op::InitCluster(Box::new(init))),
        );
        let own = Stamp {
            term: ERA + 3,
            revision: 10,
        };
        let take_over = |term, has_lost_entries| Reception::TakeOver {
            term: ERA + term,
            has_lost_entries,
        };
        for (term, revision, index, managers, expected) in [
            (ERA + 2, 99, 5, 1, Reception::Usual),
            (ERA + 3, 10, 5, 1, Reception::Usual),
            (7, 1, 900, 3, Reception::Usual),
            (ERA + 2, 1, 900, 1, take_over(3, true)),
            (ERA + 3, 11, 900, 2, take_over(4, true)),
            (ERA + 8, 1, 5, 3, take_over(9, false)),
            (
                ERA + 8,
                1,
                900,
                3,
                Reception::Refuse(Refusal::OtherManagers),
            ),
            (2 * ERA, 1, 5, 1, Reception::Refuse(Refusal::LaterRecovery)),
        ] {
            let held = HeldAssignment {
                stamp: Stamp { term, revision },
                position: Position { index, term_id: 0 },
                managers: (1..=managers).map(NodeId::from_bits).collect(),
            };
            assert_eq!(decide(&state, own, &held), expected, "{held:?}");
        }
    }
}
