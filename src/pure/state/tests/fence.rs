//! Fencing of unresponsive nodes that may still run a strict task.

use std::collections::BTreeSet;

use swarmr_spec::Timestamp;
use swarmr_spec::service::PublishMode;

use super::{Log, named, node, publishing, service, task};
use crate::assignment::{AssignmentCache, Stamp};
use crate::command::{Change, NodeObservation, Op, Reply};
use crate::objects::node::{NodeState, NodeStatus};
use crate::objects::rejected::Rejected;
use crate::objects::task::{DesiredState, Displaced};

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

#[test]
fn a_task_keeps_its_traffic_without_its_daemon_unless_it_is_strict() {
    for is_strict in [false, true] {
        let mut log = Log::started();
        log.worker(2);
        let mut spec = publishing(named("db"), 5432, PublishMode::Ingress);
        spec.swarmr.get_or_insert_default().strict_single = is_strict;
        log.create(1, spec);
        log.running(1, 1, 1);
        let mut cache = AssignmentCache::default();
        for (message, serves) in [(NodeStatus::DAEMON_DOWN, !is_strict), ("", false)] {
            log.apply(Op::ObserveNodes(vec![NodeObservation {
                node: node(1),
                state: Some((NodeState::Down, message.to_owned())),
                description: None,
                addr: None,
            }]));
            cache.update(&log.state, &BTreeSet::new());
            let parts = cache.assignment(&log.state, node(2), Stamp::default());
            let assignment = parts.unwrap().into_assignment();
            let network = &assignment.networks[0];
            assert_eq!(network.services[0].endpoints[0].serving, serves);
            assert_eq!(network.held.len(), 1, "it has not been replaced");
        }
    }
}

#[test]
fn a_task_on_a_node_that_is_down_keeps_its_connections_until_it_is_replaced_for_good() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, publishing(named("db"), 5432, PublishMode::Ingress));
    log.running(1, 1, 1);
    log.observe(1, NodeState::Down);
    let task = task(1);
    let desired = DesiredState::Shutdown;
    let stop = Change::SetDesired { task, desired };
    let displace = |displaced| Change::SetDisplaced { task, displaced };
    let mut cache = AssignmentCache::default();
    for (changes, held) in [
        (vec![stop, displace(Displaced::Revocable)], 1),
        (vec![displace(Displaced::Final)], 0),
    ] {
        log.plan(changes);
        cache.update(&log.state, &BTreeSet::new());
        let parts = cache.assignment(&log.state, node(2), Stamp::default());
        let assignment = parts.unwrap().into_assignment();
        assert_eq!(assignment.networks[0].held.len(), held);
    }
}
