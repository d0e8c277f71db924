//! A node's current privilege level. Its certificate states its role at the time of signing, and
//! newer information from managers takes precedence.

use std::fmt;

use swarmr_spec::{NodeId, Role};
use swarmr_state::State;
use swarmr_state::objects::certificate::AssignedTrust;

/// Privilege levels in ascending order. Each includes the permissions of the previous ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// Not a node of this cluster, or a removed one.
    Stranger,
    Member,
    /// A former manager that is still in the Raft group. Its vote may be needed to remove it.
    Voter,
    Manager,
}

/// The role that a certificate states for its holder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Certified {
    pub role: Role,
    /// The log index at which the node had that role. `None` if it was still joining.
    pub as_of: Option<u64>,
}

/// A node's role according to the managers, at log index `as_of`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KnownRole {
    pub as_of: u64,
    pub is_manager: bool,
}

/// What the local node knows about a peer from sources other than the peer's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Known {
    /// The peer's latest role according to the managers. `None` if no manager has reported it yet.
    pub told: Option<KnownRole>,
    pub is_removed: bool,
    /// Whether the peer is in the Raft group. The local node knows this only if it is in the group
    /// too.
    pub votes: bool,
}

impl Certified {
    /// Returns whether `node` became a manager in changes that `state` lacks, although it has reached
    /// their index. The manager that has this state was put back, and has continued on its own.
    pub fn is_from_lost_changes(self, state: &State, node: NodeId) -> bool {
        let Some((cluster, as_of)) = state.cluster().zip(self.as_of) else {
            return false;
        };
        let has_left = cluster.revoked.iter().any(|it| it.node == node)
            || cluster.former_managers.iter().any(|it| it.node == node);
        // A demotion writes the spec, so it is later than every manager's certificate of that node.
        let was_never_promoted = state
            .node(node)
            .is_none_or(|it| !it.is_manager() && (1..as_of).contains(&it.spec_written));
        self.role == Role::Manager && as_of <= state.index() && was_never_promoted && !has_left
    }
}

impl KnownRole {
    /// Reads the role of `node` from a manager's own copy of the cluster state.
    pub fn by_state(state: &State, node: NodeId) -> Option<Self> {
        state.cluster()?;
        Some(Self {
            as_of: state.index(),
            is_manager: state.node(node).is_some_and(|it| it.is_manager()),
        })
    }

    /// Reads the role of `node` from the list of managers that every assignment carries. Returns
    /// `None` if the list is empty, because managers of older releases do not send it.
    pub fn by_trust(trust: &AssignedTrust, node: NodeId) -> Option<Self> {
        (!trust.managers.is_empty()).then(|| Self {
            as_of: trust.as_of,
            is_manager: trust.managers.contains(&node),
        })
    }
}

impl Rank {
    pub fn of(certified: Certified, known: Known) -> Self {
        if known.is_removed && !known.votes {
            return Self::Stranger;
        }
        if certified.role == Role::Worker {
            return Self::Member;
        }
        // If the peer's certificate is newer than the local role information, the local node is out
        // of date. It must accept the peer as a manager, because that peer may be its only source
        // of updates.
        let is_newer = |known_role: KnownRole| {
            certified
                .as_of
                .is_some_and(|as_of| as_of > known_role.as_of)
        };
        match known.told {
            Some(known_role) if !known_role.is_manager && !is_newer(known_role) => {
                if known.votes {
                    Self::Voter
                } else {
                    Self::Member
                }
            }
            _ => Self::Manager,
        }
    }
}

impl fmt::Display for Rank {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Stranger => "any caller",
            Self::Member => "a node of this cluster",
            Self::Voter => "a voter",
            Self::Manager => "a manager",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KNOWN_AS_OF: u64 = 10;

    fn told(is_manager: bool) -> Option<KnownRole> {
        Some(KnownRole {
            as_of: KNOWN_AS_OF,
            is_manager,
        })
    }

    #[test]
    fn manager_rank_follows_the_newest_known_role() {
        let rank = |as_of, told| {
            let role = Role::Manager;
            let known = Known {
                told,
                is_removed: false,
                votes: false,
            };
            Rank::of(Certified { role, as_of }, known)
        };
        for as_of in [
            None,
            Some(KNOWN_AS_OF - 1),
            Some(KNOWN_AS_OF),
            Some(KNOWN_AS_OF + 1),
        ] {
            assert_eq!(rank(as_of, told(true)), Rank::Manager, "{as_of:?}");
            assert_eq!(rank(as_of, None), Rank::Manager, "{as_of:?}");
        }
        assert_eq!(
            rank(None, told(false)),
            Rank::Member,
            "it has not been admitted yet"
        );
        for old in [KNOWN_AS_OF - 1, KNOWN_AS_OF] {
            assert_eq!(rank(Some(old), told(false)), Rank::Member, "demoted since");
        }
        let again = rank(Some(KNOWN_AS_OF + 1), told(false));
        assert_eq!(
            again,
            Rank::Manager,
            "promoted after this node's last update"
        );
    }

    #[test]
    fn rank_never_exceeds_the_certificate_or_survives_removal() {
        for told in [None, told(true), told(false)] {
            for as_of in [None, Some(KNOWN_AS_OF - 1), Some(KNOWN_AS_OF + 1)] {
                for (role, is_removed, votes) in [
                    (Role::Worker, false, false),
                    (Role::Worker, false, true),
                    (Role::Worker, true, true),
                    (Role::Worker, true, false),
                    (Role::Manager, true, false),
                ] {
                    let known = Known {
                        told,
                        is_removed,
                        votes,
                    };
                    let expected = if is_removed && !votes {
                        Rank::Stranger
                    } else {
                        Rank::Member
                    };
                    let rank = Rank::of(Certified { role, as_of }, known);
                    assert_eq!(rank, expected, "{role:?} {as_of:?} {known:?}");
                }
            }
        }
    }

    #[test]
    fn former_manager_that_still_votes_has_voter_rank() {
        let certified = Certified {
            role: Role::Manager,
            as_of: Some(1),
        };
        for is_removed in [false, true] {
            let known = Known {
                told: told(false),
                is_removed,
                votes: true,
            };
            assert_eq!(Rank::of(certified, known), Rank::Voter);
        }
    }
}
