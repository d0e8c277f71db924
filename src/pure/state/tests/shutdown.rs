//! Hosts that shut down and return.

use swarmr_spec::{Nanos, Timestamp};

use super::{Log, named, new_task, node, task};
use crate::command::{Change, NodeObservation, Op};
use crate::objects::node::{Node, NodeState};

fn shut_down(log: &mut Log) -> Node {
    log.apply(Op::NodeShutsDown {
        node: node(2),
        limit: Nanos(5_000),
    });
    current_node(log)
}

fn current_node(log: &Log) -> Node {
    Node::clone(log.state.node(node(2)).unwrap())
}

/// Reports the n-th start of the node's daemon.
fn start(log: &mut Log, n: u64) {
    let mut description = current_node(log).description;
    description.start = n;
    log.apply(Op::ObserveNodes(vec![NodeObservation {
        node: node(2),
        state: None,
        description: Some(description),
        addr: None,
    }]));
}

#[test]
fn host_that_shuts_down_gets_no_tasks_until_it_restarts() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    let first = new_task(&log.state, 1, 1, 1);
    assert_eq!(log.plan(vec![Change::CreateTask(first)]), 1);
    let assign = Change::Assign {
        task: task(1),
        node: node(2),
    };
    shut_down(&mut log);
    assert!(!log.state.is_steady(node(2)));
    assert_eq!(log.plan(vec![assign.clone()]), 0);
    for state in [NodeState::Down, NodeState::Ready] {
        log.observe(2, state);
        assert_eq!(log.plan(vec![assign.clone()]), 0, "it was cut off only");
    }
    start(&mut log, 1);
    assert!(log.state.is_steady(node(2)));
    assert_eq!(log.plan(vec![assign]), 1);
}

#[test]
fn repeated_shutdown_notice_does_not_extend_the_deadline() {
    let mut log = Log::started();
    log.worker(2);
    let deadline = shut_down(&mut log).drained_by().unwrap();
    assert_eq!(shut_down(&mut log).drained_by(), Some(deadline));
    assert!(current_node(&log).is_draining(Timestamp(deadline.0 - 1)));
    assert!(!current_node(&log).keeps_tasks(deadline));
    // A later shutdown gets a new deadline.
    start(&mut log, 1);
    assert_eq!(current_node(&log).drained_by(), None);
    assert!(shut_down(&mut log).drained_by() > Some(deadline));
}

#[test]
fn node_reason_follows_the_host_shutdown() {
    let mut log = Log::started();
    log.worker(2);
    assert_eq!(current_node(&log).reason(), "");
    let node = shut_down(&mut log);
    assert!(node.goes_down() && node.is_expected_back(log.state.clock()));
    assert_eq!(node.reason(), "its host is shutting down");
    log.observe(2, NodeState::Down);
    let node = current_node(&log);
    assert!(node.was_shut_down() && !node.goes_down());
    assert_eq!(node.reason(), "its host was shut down");
    let later = log.state.clock() + Nanos::from_secs(3_600);
    assert!(!node.is_expected_back(later));
    start(&mut log, 1);
    assert!(!current_node(&log).was_shut_down());
}
