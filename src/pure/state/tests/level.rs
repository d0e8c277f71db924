//! Managers of several releases in one cluster.

use swarmr_spec::NodeSpec;

use super::rules::rejected;
use super::*;
use crate::command::{NodeObservation, RaiseLevel};
use crate::objects::level::{ClusterVersion, NotUnderstood, Release};
use crate::objects::node::NodeState;
use crate::objects::rejected::Rejected;

/// Returns a cluster of managers that predate format levels.
pub(super) fn older_managers(count: u128) -> Log {
    let mut log = Log::default();
    let Op::InitCluster(mut init) = init() else {
        unreachable!("that is what it is");
    };
    init.first_node.description.release = None;
    log.apply(Op::InitCluster(init));
    for id in 2..=count {
        log.apply(Op::AddNode(Box::new(older(id, Role::Manager))));
    }
    (1..=count).for_each(|id| log.ready(id));
    log
}

pub(super) fn older(id: u128, role: Role) -> AddNode {
    let mut node = add_node(id, role);
    node.description.release = None;
    node
}

/// Returns a node of the previous release.
fn previous(id: u128, role: Role) -> AddNode {
    let mut node = add_node(id, role);
    node.description.release = Some(Release {
        level: ClusterVersion::OLDEST_LIVE,
        version: String::new(),
    });
    node
}

fn previous_managers(count: u128) -> Log {
    let mut log = Log::default();
    log.apply(Op::InitCluster(Box::new(begun_by(previous(
        1,
        Role::Manager,
    )))));
    for id in 2..=count {
        log.apply(Op::AddNode(Box::new(previous(id, Role::Manager))));
    }
    (1..=count).for_each(|id| log.ready(id));
    log
}

fn hold(log: &Log) -> Op {
    let cluster = log.state.cluster().expect("a cluster");
    let mut spec = cluster.spec.clone();
    spec.swarmr.get_or_insert_default().hold_level = true;
    Op::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(spec),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    }
}

fn promotion(id: u128) -> Op {
    Op::UpdateNode {
        id: node(id),
        version: 0,
        spec: NodeSpec {
            role: Role::Manager,
            ..NodeSpec::default()
        },
        drain_limit: None,
    }
}

/// Returns an operation that needs the newest level.
fn newer_op() -> Op {
    Op::NoteRewind {
        witness: node(1),
        id: 1,
    }
}

impl Log {
    pub(super) fn upgrade(&mut self, id: u128) {
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: node(id),
            state: None,
            description: Some(add_node(id, Role::Manager).description),
            addr: None,
        }]));
    }

    pub(super) fn raise(&mut self, level: ClusterVersion, seen: u64) -> Reply {
        let nodes = self.state.nodes();
        let nodes = nodes.map(|node| (node.id, node.description.clone()));
        let raise = RaiseLevel {
            level,
            seen,
            nodes: nodes.collect(),
        };
        self.apply(Op::RaiseLevel(Box::new(raise)))
    }

    fn refusal(&self, op: &Op) -> String {
        self.state.permits(op).unwrap_err().to_string()
    }
}

#[test]
fn new_features_wait_for_the_last_manager_and_name_it() {
    let mut log = previous_managers(3);
    assert_eq!(log.state.level(), ClusterVersion::OLDEST_LIVE);
    log.upgrade(3);
    log.upgrade(1);
    let why = log.refusal(&newer_op());
    assert!(why.contains("manager n2; upgrade it"), "{why}");
    assert_eq!(log.state.next_level(), None);

    log.upgrade(2);
    assert_eq!(log.state.next_level(), Some(ClusterVersion::NEWEST));
    assert!(log.refusal(&newer_op()).contains("about to rise"));
    log.observe(2, NodeState::Down);
    assert_eq!(log.state.next_level(), None, "it may come back as it was");
    assert!(log.refusal(&newer_op()).contains("manager n2 is not ready"));

    log.ready(2);
    log.raise(ClusterVersion::NEWEST, log.state.index());
    assert_eq!(log.state.permits(&newer_op()), Ok(()));
    assert_eq!(
        (log.state.level(), log.state.next_level()),
        (ClusterVersion::NEWEST, None)
    );
}

#[test]
fn hold_level_prevents_a_level_raise() {
    let mut log = previous_managers(1);
    log.upgrade(1);
    assert_eq!(log.state.permits(&hold(&log)), Ok(()));
    log.apply(hold(&log));
    assert_eq!(log.state.next_level(), None);
    assert!(log.refusal(&newer_op()).contains("--hold-level=false"));
}

#[test]
fn an_old_cluster_permits_only_its_raise_which_no_hold_or_failed_manager_prevents() {
    let mut log = older_managers(3);
    log.apply(hold(&log));
    log.observe(3, NodeState::Down);
    for op in [promotion(1), Op::Plan(Vec::new()), Op::Report(Vec::new())] {
        let why = log.refusal(&op);
        assert!(why.contains("upgrade them"), "{why}");
    }
    let level = ClusterVersion::OLDEST_LIVE;
    assert_eq!(log.state.next_level(), Some(level));
    let raise = Op::RaiseLevel(Box::new(RaiseLevel {
        level,
        seen: log.state.index(),
        nodes: Vec::new(),
    }));
    assert_eq!(log.state.permits(&raise), Ok(()));
    assert_eq!(log.apply(raise), Reply::Done);
    assert_eq!(log.state.permits(&Op::Plan(Vec::new())), Ok(()));

    log.ready(3);
    (1..=3).for_each(|id| log.upgrade(id));
    assert_eq!(log.state.next_level(), None, "the hold applies again");
}

#[test]
fn the_previous_release_is_accepted_as_a_worker_but_not_as_a_manager() {
    let mut log = Log::started();
    assert_eq!(log.state.level(), ClusterVersion::NEWEST);
    let worker = Op::AddNode(Box::new(previous(2, Role::Worker)));
    assert_eq!(log.state.permits(&worker), Ok(()));
    log.apply(worker);
    for op in [
        promotion(2),
        Op::AddNode(Box::new(previous(3, Role::Manager))),
    ] {
        let why = log.refusal(&op);
        assert!(
            why.contains("too old") && why.contains("upgrade it there"),
            "{why}"
        );
    }
    log.upgrade(2);
    assert_eq!(log.state.permits(&promotion(2)), Ok(()));
}

#[test]
fn an_older_release_cannot_join() {
    let log = Log::started();
    for role in [Role::Worker, Role::Manager] {
        let why = log.refusal(&Op::AddNode(Box::new(older(2, role))));
        assert!(
            why.contains("node n2 is too old for this cluster: install"),
            "{why}"
        );
    }
}

#[test]
fn level_raise_waits_until_demoted_manager_leaves_raft() {
    let mut log = previous_managers(2);
    let vote = |raft_id| Op::SetMember {
        node: node(2),
        raft_id,
    };
    log.apply(vote(Some(2)));
    log.upgrade(1);
    log.apply(Op::UpdateNode {
        id: node(2),
        version: log.state.node(node(2)).expect("a node").meta.version,
        spec: NodeSpec {
            role: Role::Worker,
            ..NodeSpec::default()
        },
        drain_limit: None,
    });
    assert_eq!(log.state.next_level(), None);
    log.apply(vote(None));
    assert_eq!(log.state.next_level(), Some(ClusterVersion::NEWEST));
}

#[test]
fn level_raise_is_rejected_if_a_node_changed() {
    let mut log = older_managers(1);
    log.upgrade(1);
    let seen = log.state.index();
    log.apply(Op::AddNode(Box::new(older(2, Role::Manager))));
    let refused = rejected(log.raise(ClusterVersion::SECOND, seen));
    assert!(matches!(refused, Rejected::Stale { .. }), "{refused}");
    assert_eq!(log.state.level(), ClusterVersion::FIRST);
}

#[test]
fn descriptions_sent_ahead_of_a_raise_count_unless_their_node_has_changed() {
    let mut log = older_managers(1);
    log.upgrade(1);
    log.worker(2);
    let seen = log.state.index();
    let address = "10.9.9.9".parse().expect("an address");
    let ahead = |id| {
        let mut description = add_node(id, Role::Worker).description;
        description.host_network.data_path_addr = Some(address);
        Op::RaiseLevel(Box::new(RaiseLevel {
            level: RaiseLevel::DESCRIPTIONS_ONLY,
            seen,
            nodes: vec![(node(id), description)],
        }))
    };
    log.upgrade(1);
    let refused = rejected(log.apply(ahead(1)));
    assert!(matches!(refused, Rejected::Stale { .. }), "{refused}");
    assert_eq!(log.apply(ahead(2)), Reply::Done);
    assert_eq!(log.state.level(), ClusterVersion::FIRST);

    log.apply(Op::RaiseLevel(Box::new(RaiseLevel {
        level: ClusterVersion::THIRD,
        seen: log.state.index(),
        nodes: Vec::new(),
    })));
    let uses_it = |id| log.state.node(node(id)).expect("a node").data_path_addr == address;
    assert_eq!([1, 2].map(uses_it), [false, true]);
}

#[test]
fn revocations_are_not_stored_at_level_1() {
    let mut log = older_managers(1);
    log.worker(2);
    log.observe(2, NodeState::Down);
    log.apply(Op::RemoveNode {
        id: node(2),
        force: false,
    });
    let cluster = log.state.cluster().expect("a cluster");
    assert_eq!((cluster.revoked.len(), cluster.certificates_since), (0, 0));
}

#[test]
fn state_of_a_later_release_is_recognized() {
    let later: ClusterVersion = "99".parse().expect("a level");
    let mut log = Log::started();
    assert_eq!(log.state.check_level(), Ok(()));
    log.raise(later, log.state.index());
    let bytes = log.state.to_snapshot().expect("a snapshot");
    let restored = State::from_snapshot(&bytes).expect("a state");
    assert_eq!(restored.check_level(), Err(NotUnderstood(later)));
}
