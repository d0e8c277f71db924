//! Fencing of unresponsive nodes that may still run a strict task.

use swarmr_spec::Timestamp;

use super::{Log, named, node, service, task};
use crate::command::{Op, Reply};
use crate::objects::node::NodeState;
use crate::objects::rejected::Rejected;

/// A strict service with its task on node 2.
fn strict_cluster() -> Log {
    let mut log = Log::started();
    log.worker(2);
    let mut spec = named("db");
    spec.swarmr.get_or_insert_default().strict_single = true;
    log.create(1, spec);
    log.placed(1, 1, 1, 2);
    log
}

fn since(log: &Log) -> Timestamp {
    log.state.node(node(2)).unwrap().status.since
}

fn fence(log: &mut Log, since: Timestamp) -> bool {
    let node = node(2);
    log.apply(Op::NodeFenced { node, since });
    log.state.node(node).unwrap().status.fenced
}

#[test]
fn node_is_fenced_only_for_the_measured_outage() {
    let mut log = strict_cluster();
    let before = since(&log);
    assert!(!fence(&mut log, before), "it is not down");
    log.observe(2, NodeState::Down);
    let first = since(&log);
    log.observe(2, NodeState::Ready);
    log.observe(2, NodeState::Down);
    assert!(!fence(&mut log, first), "the node has responded since");
    let second = since(&log);
    assert!(fence(&mut log, second));
    log.observe(2, NodeState::Ready);
    assert!(!log.state.node(node(2)).unwrap().status.fenced);
}

#[test]
fn node_with_strict_task_cannot_be_removed_until_fenced() {
    let mut log = strict_cluster();
    let remove = || Op::RemoveNode {
        id: node(2),
        force: true,
    };
    for state in [NodeState::Ready, NodeState::Down] {
        log.observe(2, state);
        let reply = log.apply(remove());
        let refused = matches!(reply, Reply::Rejected(Rejected::NodeNotFenced { .. }));
        assert!(refused, "{reply:?}");
    }
    // The task is still assumed to run after its service is removed.
    log.apply(Op::RemoveService { id: service(1) });
    assert!(log.state.may_run_unseen(log.state.task(task(1)).unwrap()));
    let since = since(&log);
    assert!(fence(&mut log, since));
    assert_eq!(log.apply(remove()), Reply::Done);
}
