//! Recovery from a lost quorum with a single manager.

use super::rules::rejected;
use super::*;
use crate::command::Recovery;
use crate::objects::rejected::Rejected;

impl Log {
    fn manager(&mut self, id: u128, raft_id: u64) {
        self.apply(Op::AddNode(Box::new(add_node(id, Role::Manager))));
        self.apply(Op::SetMember {
            node: node(id),
            raft_id: Some(raft_id),
        });
    }

    fn recover(&mut self, id: u128) -> Reply {
        let raft_id = self.state.index() + 1_000;
        self.apply(Op::Recover(Box::new(Recovery {
            node: add_node(id, Role::Manager),
            raft_id,
        })))
    }

    fn members(&self) -> Vec<u128> {
        let members = self.state.nodes().filter(|it| it.member.is_some());
        members.map(|it| it.id.bits()).collect()
    }

    fn former_managers(&self) -> Vec<u128> {
        let cluster = self.state.cluster().expect("a cluster");
        let previous = cluster.former_managers.iter();
        previous.map(|it| it.node.bits()).collect()
    }
}

/// Managers 1 to 3, and a task on node 1.
fn three_managers() -> Log {
    let mut log = Log::started();
    log.manager(2, 2);
    log.manager(3, 3);
    log.create(1, ServiceSpec::default());
    log.running(1, 1, 1);
    assert_eq!(log.members(), [1, 2, 3]);
    log
}

#[test]
fn survivor_is_the_only_member_and_the_others_are_notified_individually() {
    let mut log = three_managers();
    log.recover(1);
    assert_eq!(
        (log.members(), log.former_managers()),
        (vec![1], vec![2, 3])
    );
    for id in [2, 3] {
        let other = log.state.node(node(id)).expect("a node");
        assert_eq!(
            other.spec.role,
            Role::Manager,
            "it returns with its previous role"
        );
    }
    log.apply(Op::FormerManagerTold { node: node(2) });
    assert_eq!(log.former_managers(), [3]);
    let again = log.apply(Op::FormerManagerTold { node: node(2) });
    assert!(matches!(rejected(again), Rejected::NotFound { .. }));
}

#[test]
fn tasks_keep_running_after_recovery() {
    let mut log = three_managers();
    let before: Vec<_> = log.state.tasks().cloned().collect();
    log.recover(1);
    let after: Vec<_> = log.state.tasks().cloned().collect();
    assert_eq!(before, after);
}

#[test]
fn ids_of_lost_tasks_are_not_reused() {
    let mut log = three_managers();
    let seed = |log: &Log| log.state.cluster().expect("a cluster").seed;
    let before = seed(&log);
    log.recover(1);
    assert_ne!(seed(&log), before);
}

#[test]
fn new_node_recovers_the_cluster_from_a_backup() {
    let mut log = three_managers();
    log.recover(4);
    assert_eq!(
        (log.members(), log.former_managers()),
        (vec![4], vec![1, 2, 3])
    );
}

#[test]
fn survivor_is_no_longer_a_former_manager() {
    let mut log = three_managers();
    log.recover(1);
    log.recover(2);
    assert_eq!(
        (log.members(), log.former_managers()),
        (vec![2], vec![3, 1])
    );
}

#[test]
fn removed_former_manager_is_revoked_once_notified() {
    let mut log = three_managers();
    log.recover(1);
    log.observe(2, crate::objects::node::NodeState::Down);
    log.apply(Op::RemoveNode {
        id: node(2),
        force: true,
    });
    let revoked = |log: &Log| -> Vec<NodeId> {
        let cluster = log.state.cluster().expect("a cluster");
        cluster.rejected_nodes().collect()
    };
    assert!(log.state.node(node(2)).is_none());
    assert_eq!(revoked(&log), []);
    log.apply(Op::FormerManagerTold { node: node(2) });
    assert_eq!(revoked(&log), [node(2)]);
}

#[test]
fn recovery_requires_a_cluster() {
    let mut log = Log::default();
    let reply = log.recover(1);
    assert_eq!(rejected(reply), Rejected::NoCluster);
}
