//! Assignments that are sent as differences.

use std::collections::{BTreeMap, BTreeSet};

use super::rules::create_network;
use super::*;
use crate::assignment::changes::Changes;
use crate::assignment::{
    AssignmentCache, AssignmentDelta, AssignmentParts, DeltaMismatch, SharedTables, Stamp,
};
use crate::encoding::codec;
use crate::objects::task::TaskState;

/// Both ends of the nodes' sessions.
#[derive(Default)]
pub(super) struct Sessions {
    cache: AssignmentCache,
    /// For each node, the assignment that was sent last and the one that the node has built.
    nodes: BTreeMap<NodeId, (AssignmentParts, AssignmentParts)>,
}

impl Sessions {
    /// Sends every node its changes, and checks that it arrives at its complete assignment. Returns
    /// the number of bytes sent.
    pub(super) fn sync(&mut self, state: &State) -> usize {
        let stamp = stamp(state);
        let drained = BTreeSet::new();
        self.cache.update(state, &drained);
        let mut sent_bytes = 0;
        for node in state.nodes().map(|node| node.id) {
            let Some(parts) = self.cache.assignment(state, node, stamp) else {
                continue;
            };
            let (sent, built) = self.nodes.remove(&node).unzip();
            let bytes = codec::encode(&AssignmentDelta::between(sent.as_ref(), &parts)).unwrap();
            let delta: AssignmentDelta = codec::decode(&bytes).unwrap();
            let built = delta.apply(built.as_ref()).unwrap();
            let complete = built.clone().into_assignment();
            assert_eq!(Some(complete), state.assignment(node, stamp, &drained));
            if sent.is_none() {
                assert_eq!(tables_of(&built).versions(), tables_of(&parts).versions());
            }
            self.nodes.insert(node, (parts, built));
            sent_bytes += bytes.len();
        }
        sent_bytes
    }
}

fn tables_of(assignment: &AssignmentParts) -> SharedTables {
    let mut tables = SharedTables::default();
    tables.update(assignment);
    tables
}

fn stamp(state: &State) -> Stamp {
    Stamp {
        term: 1,
        revision: state.index(),
    }
}

#[test]
fn one_changed_task_costs_the_same_in_a_small_and_a_large_service() {
    let cost = |replicas: u64| {
        let mut log = Log::started();
        create_network(&mut log, 2, "back", "10.9.0.0/16");
        let mut spec = on_network(named("web"), 2);
        spec.labels.insert("notes".to_owned(), "x".repeat(100_000));
        log.create(1, spec);
        for slot in 1..=replicas {
            log.running(slot.into(), 1, slot);
        }
        let mut sessions = Sessions::default();
        assert!(sessions.sync(&log.state) > 100_000);
        log.report(task(2), TaskState::Failed);
        sessions.sync(&log.state)
    };
    let small = cost(3);
    let large = cost(500);
    assert!(small < 1_500, "{small} bytes");
    // Only the numbers in the message are longer.
    assert!(large < small + 30, "{small} and {large} bytes");
}

#[test]
fn a_new_node_costs_each_other_node_the_same_in_a_small_and_a_large_cluster() {
    let cost = |nodes: u128| {
        let mut log = Log::started();
        create_network(&mut log, 2, "back", "10.9.0.0/16");
        // A published port puts every node on the network.
        let spec = on_network(named("web"), 2);
        log.create(1, publishing(spec, 80, PublishMode::Ingress));
        (2..=nodes).for_each(|id| log.worker(id));
        let mut cache = AssignmentCache::default();
        let mut parts = |state: &State| {
            cache.update(state, &BTreeSet::new());
            cache.assignment(state, node(1), stamp(state)).unwrap()
        };
        let before = parts(&log.state);
        log.worker(nodes + 1);
        let delta = AssignmentDelta::between(Some(&before), &parts(&log.state));
        let bytes = codec::encode(&delta).unwrap().len();
        let after = delta.apply(Some(&before)).unwrap().into_assignment();
        let counts = [
            after.members.0.len() - 1,
            after.networks[0].peers.len(),
            after.tunnel.unwrap().peers.len(),
        ];
        assert_eq!(counts, [nodes as usize; 3]);
        bytes
    };
    let small = cost(3);
    let large = cost(200);
    assert!(small < 1_000, "{small} bytes");
    // Only the numbers in the message are longer.
    assert!(large < small + 30, "{small} and {large} bytes");
}

#[test]
fn changes_list_only_modified_services_and_tasks() {
    let mut log = Log::started();
    create_network(&mut log, 2, "back", "10.9.0.0/16");
    for id in 1..=3 {
        log.create(id, on_network(named(&format!("web{id}")), 2));
        log.running(1, id, 1);
        log.running(2, id, 2);
    }
    let before = log.state.clone();
    // These change the network's addresses and the sets of networks and nodes, too.
    log.report(task_of(2, 1), TaskState::Failed);
    create_network(&mut log, 3, "front", "10.8.0.0/16");
    log.worker(2);
    let changes = Changes::between(&before, &log.state);
    assert_eq!(changes.services, BTreeSet::from([service(2)]));
    assert_eq!(changes.tasks, BTreeSet::from([task_of(2, 1)]));
}

#[test]
fn a_delta_applies_only_to_its_base() {
    let mut log = Log::started();
    let mut cache = AssignmentCache::default();
    let mut next = |id: u128| {
        log.create(id, named(&format!("web{id}")));
        cache.update(&log.state, &BTreeSet::new());
        let parts = cache.assignment(&log.state, node(1), stamp(&log.state));
        parts.unwrap()
    };
    let first = next(1);
    let second = next(2);
    let third = next(3);
    let delta = AssignmentDelta::between(Some(&second), &third);
    assert_eq!(delta.clone().apply(Some(&first)), Err(DeltaMismatch));
    assert_eq!(delta.clone().apply(None), Err(DeltaMismatch));
    assert_eq!(delta.apply(Some(&second)), Ok(third));
}

/// Returns a cluster of 50 nodes, with a published service of 50 tasks on a network.
fn busy_cluster() -> Log {
    let mut log = Log::started();
    create_network(&mut log, 2, "back", "10.9.0.0/16");
    let spec = on_network(named("web"), 2);
    log.create(1, publishing(spec, 80, PublishMode::Ingress));
    (2..=50).for_each(|id| log.worker(id));
    for slot in 1..=50u64 {
        log.running(slot.into(), 1, slot);
    }
    log
}

/// Returns what a new leader knows: all shared tables, and the assignment of node 50.
fn new_leader(state: &State) -> (SharedTables, AssignmentParts) {
    let mut cache = AssignmentCache::default();
    cache.update(state, &BTreeSet::new());
    let mut tables = SharedTables::default();
    cache.export_shared_tables(&mut tables);
    let assignment = cache.assignment(state, node(50), stamp(state));
    (tables, assignment.unwrap())
}

/// Resumes a session, checks that the agent arrives at `new`, and returns the number of bytes sent.
fn resume(held: &SharedTables, known: &[SharedTables], new: &AssignmentParts) -> usize {
    let bytes = codec::encode(&AssignmentDelta::resuming(&held.versions(), known, new)).unwrap();
    let delta: AssignmentDelta = codec::decode(&bytes).unwrap();
    assert_eq!(delta.resume(held).as_ref(), Ok(new));
    bytes.len()
}

#[test]
fn a_new_leader_sends_only_what_the_agent_lacks() {
    let mut log = busy_cluster();
    let mut sessions = Sessions::default();
    sessions.sync(&log.state);
    let held = tables_of(&sessions.nodes[&node(50)].1);
    let (first, assignment) = new_leader(&log.state);
    let mut known = vec![first];
    let whole = resume(&SharedTables::default(), &known, &assignment);
    let unchanged = resume(&held, &known, &assignment);
    assert!(unchanged * 5 < whole, "{unchanged} of {whole} bytes");

    // The tables change after the election, and before the agent connects.
    log.report(task(2), TaskState::Failed);
    log.worker(51);
    let (newest, assignment) = new_leader(&log.state);
    known.push(newest);
    let changed = resume(&held, &known, &assignment);
    assert!(changed * 3 < whole, "{changed} of {whole} bytes");
    let without_first = resume(&held, &known[1..], &assignment);
    assert!(
        without_first > whole / 2,
        "{without_first} of {whole} bytes"
    );
}

#[test]
fn a_resumed_session_needs_the_tables_that_were_offered() {
    let mut log = busy_cluster();
    let (tables, before) = new_leader(&log.state);
    let offered = tables_of(&before).versions();
    let delta = AssignmentDelta::resuming(&offered, &[tables], &before);
    log.worker(51);
    let other = tables_of(&new_leader(&log.state).1);
    assert_eq!(delta.clone().resume(&other), Err(DeltaMismatch));
    assert_eq!(delta.apply(None), Err(DeltaMismatch));
}

#[test]
fn a_repeated_status_is_recognized() {
    let mut log = Log::started();
    log.create(1, named("web"));
    log.running(1, 1, 1);
    let recorded = log.state.task(task(1)).unwrap();
    let report = crate::command::TaskReport {
        node: recorded.node.unwrap(),
        task: recorded.id,
        state: TaskState::Running,
        at: log.state.clock(),
        message: recorded.status.message.to_string(),
        err: String::new(),
        container: recorded.status.container.as_deref().cloned(),
    };
    assert!(log.state.has_recorded(&report));
    let mut failed = report.clone();
    failed.state = TaskState::Failed;
    assert!(!log.state.has_recorded(&failed));
    let mut reworded = report;
    reworded.message = "other".to_owned();
    assert!(!log.state.has_recorded(&reworded));
}
