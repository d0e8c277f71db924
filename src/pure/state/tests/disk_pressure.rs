//! Managers whose disks are nearly full.

use super::*;
use crate::command::{NodeObservation, ServiceAction};
use crate::objects::condition::{Condition, Scarce, Shortage};
use crate::objects::node::NodeState;

impl Log {
    /// A cluster with managers 1 to `count`, all of them ready.
    fn with_managers(count: u128) -> Self {
        let mut log = Self::started();
        for id in 2..=count {
            log.apply(Op::AddNode(Box::new(add_node(id, Role::Manager))));
            log.apply(Op::SetMember {
                node: node(id),
                raft_id: u64::try_from(id).ok(),
            });
            log.ready(id);
        }
        log
    }

    fn report_disk_space(&mut self, id: u128, is_short: bool) {
        let mut description = self.state.node(node(id)).unwrap().description.clone();
        description.condition = Condition {
            shortage: is_short.then(|| Shortage {
                path: "/raft".to_owned(),
                of: Scarce::Bytes,
                free: 100 << 20,
                wanted: 256 << 20,
            }),
            ..Condition::default()
        };
        self.apply(Op::ObserveNodes(vec![NodeObservation {
            node: node(id),
            state: None,
            description: Some(description),
            addr: None,
        }]));
    }
}

#[test]
fn writes_stop_before_a_majority_runs_out_of_space() {
    let mut log = Log::with_managers(3);
    log.report_disk_space(1, true);
    assert_eq!(log.state.no_room(), None, "two can write without it");
    log.report_disk_space(2, true);
    let message = log.state.no_room().unwrap().to_string();
    for word in ["n1 has 100 MiB free", "n2 has", "/raft", "256 MiB required"] {
        assert!(message.contains(word), "{message}");
    }
    log.report_disk_space(2, false);
    assert_eq!(log.state.no_room(), None);
    // Now the majority depends on the manager that is short of space.
    log.observe(3, NodeState::Down);
    assert!(log.state.no_room().is_some());
}

#[test]
fn both_of_two_managers_need_space_and_workers_do_not() {
    let mut log = Log::with_managers(2);
    log.worker(7);
    log.report_disk_space(7, true);
    assert_eq!(log.state.no_room(), None);
    log.report_disk_space(2, true);
    assert!(log.state.no_room().is_some());
}

#[test]
fn manager_that_is_merely_down_blocks_no_writes() {
    let mut log = Log::with_managers(3);
    log.observe(2, NodeState::Down);
    log.observe(3, NodeState::Down);
    assert_eq!(
        log.state.no_room(),
        None,
        "unreachable managers are not disk pressure"
    );
}

#[test]
fn leader_low_on_space_hands_over_to_one_with_more() {
    let mut log = Log::with_managers(3);
    assert_eq!(log.state.roomier_than(node(1)), None, "it has enough");
    log.report_disk_space(1, true);
    log.report_disk_space(2, true);
    assert_eq!(log.state.roomier_than(node(1)), Some(node(3)));
    log.observe(3, NodeState::Down);
    assert_eq!(log.state.roomier_than(node(1)), None);
}

#[test]
fn operations_that_free_space_are_not_blocked() {
    let steer = |steer| Op::SteerService {
        id: service(1),
        steer,
    };
    let create = Op::CreateService {
        id: service(1),
        spec: Box::default(),
        login: None,
    };
    for op in [create, steer(ServiceAction::Resume)] {
        assert!(op.takes_room(), "{op:?}");
    }
    let remove = Op::RemoveService { id: service(1) };
    for op in [remove, steer(ServiceAction::Stop), Op::Plan(Vec::new())] {
        assert!(!op.takes_room(), "{op:?}");
    }
    assert!(
        !steer(ServiceAction::Start).takes_room(),
        "a backup must be able to start what it has stopped"
    );
}
