//! Decides the next change to the Raft group. Pure.

use swarmr_raft::Member;
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::objects::node::{Node, NodeState};

/// The next change to the group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum MembershipChange {
    /// The group matches the roles.
    Nothing,
    Add {
        node: NodeId,
        addr: String,
    },
    /// The group has changed, but the state does not record that yet.
    Record {
        node: NodeId,
        raft_id: Option<u64>,
    },
    Remove {
        raft_id: u64,
        node: Option<NodeId>,
    },
    /// The leader itself must leave the group, so it transfers leadership first.
    HandOver,
    ChangeAddr {
        raft_id: u64,
        node: NodeId,
        addr: String,
    },
}

/// Compares the roles in the state with the current voters and returns the next change.
pub(super) fn decide(state: &State, voters: &[Member], me: NodeId) -> MembershipChange {
    let Some(cluster) = state.cluster() else {
        return MembershipChange::Nothing;
    };
    let id_of = |member: &Member| member.label.parse::<NodeId>().ok();
    let mut leaving = None;
    for member in voters {
        let node = id_of(member).and_then(|id| state.node(id));
        match node {
            Some(node) if node.is_manager() => {
                if node
                    .member
                    .is_none_or(|recorded| recorded.raft_id != member.id)
                {
                    return MembershipChange::Record {
                        node: node.id,
                        raft_id: Some(member.id),
                    };
                }
                if node.addr != member.addr {
                    return MembershipChange::ChangeAddr {
                        raft_id: member.id,
                        node: node.id,
                        addr: node.addr.clone(),
                    };
                }
            }
            Some(node) => {
                leaving = Some(MembershipChange::Remove {
                    raft_id: member.id,
                    node: Some(node.id),
                })
            }
            None if id_of(member) == Some(me) => leaving = Some(MembershipChange::HandOver),
            None => {
                leaving = Some(MembershipChange::Remove {
                    raft_id: member.id,
                    node: None,
                })
            }
        }
        if matches!(&leaving, Some(MembershipChange::Remove { node: Some(node), .. }) if *node == me)
        {
            leaving = Some(MembershipChange::HandOver);
        }
    }
    if let Some(leaving) = leaving {
        return leaving;
    }
    let is_voter = |node: &Node| voters.iter().any(|member| id_of(member) == Some(node.id));
    for node in state.nodes() {
        if node.member.is_some() && !is_voter(node) {
            return MembershipChange::Record {
                node: node.id,
                raft_id: None,
            };
        }
        let should_add = node.is_manager() && node.member.is_none();
        // Two kinds of manager are not added yet. One whose release is too old would soon diverge
        // from the others. One that has not been notified of a recovery still votes in the old Raft
        // group, which may be a healthy cluster.
        let mut previous = cluster.former_managers.iter();
        let can_follow =
            node.description.level() >= state.level() && !previous.any(|it| it.node == node.id);
        if should_add && can_follow && node.status.state == NodeState::Ready {
            return MembershipChange::Add {
                node: node.id,
                addr: node.addr.clone(),
            };
        }
    }
    MembershipChange::Nothing
}

#[cfg(test)]
mod tests {
    use swarmr_spec::{NodeSpec, Role, Timestamp};
    use swarmr_state::Command;
    use swarmr_state::command::{AddNode, InitCluster, NodeObservation, Op, Recovery};
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    fn id(number: u128) -> NodeId {
        NodeId::from_bits(number)
    }

    fn addr(number: u128) -> String {
        format!("10.0.0.{number}:2377")
    }

    fn voter(number: u128) -> Member {
        Member {
            id: u64::try_from(number).unwrap(),
            label: id(number).to_string(),
            addr: addr(number),
        }
    }

    fn node(number: u128) -> AddNode {
        AddNode {
            addr: addr(number),
            ..add_node(number, Role::Manager)
        }
    }

    /// Builds a cluster of ready managers. Those in `recorded` have their Raft ID in the state.
    fn cluster(managers: &[u128], recorded: &[u128]) -> State {
        let mut state = State::default();
        let mut index = 0;
        let mut apply = |op| {
            index += 1;
            let at = Timestamp(i64::try_from(index).unwrap());
            state.apply(index, Command::new(at, op))
        };
        let (first, others) = managers.split_first().unwrap();
        apply(Op::InitCluster(Box::new(InitCluster {
            first_raft_id: u64::try_from(*first).unwrap(),
            ..begun_by(node(*first))
        })));
        for number in others {
            apply(Op::AddNode(Box::new(node(*number))));
        }
        for number in managers {
            apply(Op::ObserveNodes(vec![NodeObservation {
                node: id(*number),
                state: Some((NodeState::Ready, String::new())),
                description: None,
                addr: None,
            }]));
        }
        for number in recorded {
            apply(Op::SetMember {
                node: id(*number),
                raft_id: Some(u64::try_from(*number).unwrap()),
            });
        }
        state
    }

    fn demote(state: &mut State, number: u128) {
        let version = state.node(id(number)).unwrap().meta.version;
        let spec = NodeSpec {
            role: Role::Worker,
            ..NodeSpec::default()
        };
        let index = state.index() + 1;
        let at = Timestamp(i64::try_from(index).unwrap());
        let op = Op::UpdateNode {
            id: id(number),
            version,
            spec,
            drain_limit: None,
        };
        state.apply(index, Command::new(at, op));
    }

    #[test]
    fn group_in_the_desired_state_is_left_alone() {
        assert_eq!(
            decide(&cluster(&[1, 2], &[1, 2]), &[voter(1), voter(2)], id(1)),
            MembershipChange::Nothing
        );
    }

    #[test]
    fn a_new_manager_is_added_and_then_recorded() {
        let state = cluster(&[1, 2], &[1]);
        assert_eq!(
            decide(&state, &[voter(1)], id(1)),
            MembershipChange::Add {
                node: id(2),
                addr: addr(2)
            }
        );
        let added = decide(&state, &[voter(1), voter(2)], id(1));
        assert_eq!(
            added,
            MembershipChange::Record {
                node: id(2),
                raft_id: Some(2)
            }
        );
    }

    #[test]
    fn a_demoted_manager_is_removed_and_then_recorded_as_none() {
        let mut state = cluster(&[1, 2, 3], &[1, 2, 3]);
        demote(&mut state, 2);
        let voters = [voter(1), voter(2), voter(3)];
        assert_eq!(
            decide(&state, &voters, id(1)),
            MembershipChange::Remove {
                raft_id: 2,
                node: Some(id(2))
            }
        );
        let removed = decide(&state, &[voter(1), voter(3)], id(1));
        assert_eq!(
            removed,
            MembershipChange::Record {
                node: id(2),
                raft_id: None
            }
        );
    }

    #[test]
    fn manager_of_a_superseded_group_is_notified_before_it_is_added() {
        let mut state = cluster(&[1, 2], &[1, 2]);
        let mut apply = |op| {
            let index = state.index() + 1;
            let at = Timestamp(i64::try_from(index).unwrap());
            state.apply(index, Command::new(at, op));
            decide(&state, &[Member { id: 9, ..voter(1) }], id(1))
        };
        let node = node(1);
        let recovered = apply(Op::Recover(Box::new(Recovery { node, raft_id: 9 })));
        assert_eq!(recovered, MembershipChange::Nothing);
        let added = MembershipChange::Add {
            node: id(2),
            addr: addr(2),
        };
        assert_eq!(apply(Op::FormerManagerTold { node: id(2) }), added);
    }

    #[test]
    fn a_demoted_leader_hands_over_first() {
        let mut state = cluster(&[1, 2], &[1, 2]);
        demote(&mut state, 1);
        assert_eq!(
            decide(&state, &[voter(1), voter(2)], id(1)),
            MembershipChange::HandOver
        );
    }

    #[test]
    fn voter_of_a_deleted_node_is_removed() {
        let state = cluster(&[1], &[1]);
        assert_eq!(
            decide(&state, &[voter(1), voter(9)], id(1)),
            MembershipChange::Remove {
                raft_id: 9,
                node: None
            }
        );
    }
}
