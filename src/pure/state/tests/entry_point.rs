//! The readiness port, and floating IP addresses with their candidates.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_spec::entry_point::CANDIDATE_LABEL;
use swarmr_spec::service::{GlobalMode, Mode, Placement, Protocol};

use super::*;
use crate::assignment::{AssignedEntryPoint, AssignmentCache, Stamp};
use crate::command::{Change, NodeObservation};
use crate::objects::host_network::{HostAddress, HostRoute, Prefix};
use crate::objects::task::TaskState;

const FLOATING: &str = "192.0.2.100";

fn describe(log: &mut Log, id: u8, change: impl FnOnce(&mut NodeDescription)) {
    let node = node(id.into());
    let mut description = log.state.node(node).unwrap().description.clone();
    change(&mut description);
    log.apply(Op::ObserveNodes(vec![NodeObservation {
        node,
        state: None,
        description: Some(description),
        addr: None,
    }]));
}

/// Returns a cluster whose nodes are on 192.0.2.0/24, and reach 192.0.0.0/8 through a gateway.
fn cluster(nodes: u8) -> Log {
    let mut log = Log::started();
    for id in 1..=nodes {
        if id > 1 {
            log.worker(id.into());
        }
        describe(&mut log, id, |description| {
            let route = |length, address: [u8; 4]| HostRoute {
                destination: Prefix {
                    length,
                    address: address.into(),
                },
                device: "eth0".to_owned(),
            };
            let host = &mut description.host_network;
            host.addresses = vec![HostAddress {
                address: [192, 0, 2, id].into(),
                device: "eth0".to_owned(),
            }];
            host.data_path_addr = Some([192, 0, 2, id].into());
            host.routes = vec![route(8, [192, 0, 0, 0]), route(24, [192, 0, 2, 0])];
            host.gateways = vec![[192, 0, 2, 254].into()];
        });
    }
    log
}

fn update(log: &Log, settings: Value) -> Op {
    let cluster = log.state.cluster().unwrap();
    let mut spec = cluster.spec.clone();
    spec.swarmr.get_or_insert_default().entry_point = serde_json::from_value(settings).unwrap();
    Op::UpdateCluster {
        version: cluster.meta.version,
        spec: Box::new(spec),
        worker_token: None,
        manager_token: None,
        unlock_key: None,
    }
}

fn set(log: &mut Log, settings: Value) -> Result<(), String> {
    match log.apply(update(log, settings)) {
        Reply::Rejected(why) => Err(why.to_string()),
        _ => Ok(()),
    }
}

fn label(log: &mut Log, id: u128, value: &str) {
    let stored = log.state.node(node(id)).unwrap();
    let mut spec = stored.spec.clone();
    spec.labels
        .insert(CANDIDATE_LABEL.to_owned(), value.to_owned());
    let version = stored.meta.version;
    log.apply(Op::UpdateNode {
        id: node(id),
        version,
        spec,
        drain_limit: None,
    });
}

fn candidates(log: &Log) -> Vec<u128> {
    let candidates = log.state.candidates(log.state.floating_ips()[0]);
    candidates.iter().map(|it| it.node.id.bits()).collect()
}

fn assigned(log: &Log, id: u128) -> AssignedEntryPoint {
    let state = &log.state;
    let drained = BTreeSet::new();
    let whole = state.assignment(node(id), Stamp::default(), &drained);
    let mut cache = AssignmentCache::default();
    cache.update(state, &drained);
    let cached = cache.assignment(state, node(id), Stamp::default());
    assert_eq!(cached.map(|it| it.into_assignment()), whole);
    whole.unwrap().routing.entry_point
}

#[test]
fn the_ready_port_needs_every_node() {
    let mut log = cluster(2);
    let ready = json!({"ReadyPort": 8099});
    describe(&mut log, 2, |it| it.release = None);
    let refused = set(&mut log, ready).unwrap_err();
    assert!(refused.contains("node n2 is too old"), "{refused}");
    set(&mut log, json!({"FloatingIPs": [FLOATING]})).unwrap();
    assert_eq!(candidates(&log), [1]);
}

#[test]
fn ready_port_is_reserved_and_assigned() {
    let mut log = cluster(1);
    set(&mut log, json!({"ReadyPort": 8099})).unwrap();
    assert!(log.state.reserved_port(Protocol::Tcp, 8099).is_some());
    assert_eq!(log.state.reserved_port(Protocol::Udp, 8099), None);
    assert_eq!(assigned(&log, 1).ready_port, Some(8099));
    set(&mut log, Value::Null).unwrap();
    assert_eq!(assigned(&log, 1), AssignedEntryPoint::default());
}

#[test]
fn a_host_mode_port_is_missing_on_the_nodes_that_should_serve_it() {
    let mut log = cluster(3);
    set(&mut log, json!({"ReadyPort": 8099})).unwrap();
    let mut spec = publishing(named("edge"), 8080, PublishMode::Host);
    spec.mode = Mode::Global(GlobalMode {});
    spec.task_template.placement = Some(Placement {
        constraints: vec![format!("node.id!={}", node(3))],
        ..Placement::default()
    });
    log.create(1, spec);
    let missing = |log: &Log| [1, 2, 3].map(|id| assigned(log, id).missing_host_services);
    // No node is a better target yet.
    assert_eq!(missing(&log), [0, 0, 0]);
    let new = NewTask {
        slot: Slot::Node(node(1)),
        ..new_task(&log.state, 1, 1, 0)
    };
    let assign = Change::Assign {
        task: task(1),
        node: node(1),
    };
    assert_eq!(log.plan(vec![Change::CreateTask(new), assign]), 2);
    log.report(task(1), TaskState::Running);
    assert_eq!(missing(&log), [0, 1, 0]);
    set(&mut log, Value::Null).unwrap();
    assert_eq!(missing(&log), [0, 0, 0]);
}

#[test]
fn unusable_floating_ips_are_refused() {
    let mut log = cluster(2);
    for (address, why) in [
        ("192.0.2.2", "is an address of node n2"),
        ("192.0.2.254", "is a gateway of node n1"),
        ("192.0.2.255", "is reserved in subnet"),
        ("10.0.0.5", "is in network ingress"),
        ("192.0.3.7", "is on no node's subnet"),
        ("2001:db8::10", "is on no node's subnet"),
    ] {
        let refused = set(&mut log, json!({"FloatingIPs": [address]})).unwrap_err();
        assert!(refused.contains(why), "{refused}");
    }
    let missing = json!({"FloatingIPs": [FLOATING], "Command": "/a", "Secret": "token"});
    assert!(set(&mut log, missing).unwrap_err().contains("token"));
}

#[test]
fn a_routed_floating_ip_needs_its_command() {
    let mut log = cluster(2);
    let routed = ["203.0.113.9"];
    set(&mut log, json!({"FloatingIPs": routed, "Command": "/a"})).unwrap();
    assert_eq!(candidates(&log), [1, 2]);
    assert!(set(&mut log, json!({"FloatingIPs": routed})).is_err());
}

#[test]
fn candidates_are_the_oldest_eight_with_keepalived_or_the_labelled_ones() {
    let mut log = cluster(11);
    set(&mut log, json!({"FloatingIPs": [FLOATING]})).unwrap();
    assert_eq!(candidates(&log), [1, 2, 3, 4, 5, 6, 7, 8]);
    describe(&mut log, 2, |it| {
        it.condition.floating_ips.lacks_keepalived = true;
    });
    label(&mut log, 3, "false");
    assert_eq!(candidates(&log), [1, 4, 5, 6, 7, 8, 9, 10]);
    label(&mut log, 11, "true");
    assert_eq!(candidates(&log), [11]);
}

#[test]
fn only_candidates_get_the_peers_and_the_command() {
    let mut log = cluster(2);
    set(
        &mut log,
        json!({"FloatingIPs": [FLOATING], "Command": "/a"}),
    )
    .unwrap();
    label(&mut log, 1, "true");
    let candidate = assigned(&log, 1);
    assert!(candidate.command.is_some() && candidate.floating_ips[0].has_candidate(node(1)));
    let other = assigned(&log, 2);
    assert!(other.command.is_none() && other.floating_ips[0].candidates.is_empty());
}

#[test]
fn no_node_joins_with_a_floating_ip() {
    let mut log = cluster(1);
    set(&mut log, json!({"FloatingIPs": [FLOATING]})).unwrap();
    let mut add = add_node(2, Role::Worker);
    add.addr = format!("{FLOATING}:2377");
    let reply = log.apply(Op::AddNode(Box::new(add)));
    assert!(matches!(reply, Reply::Rejected(_)), "{reply:?}");
}

#[test]
fn nodes_learn_when_all_of_them_are_cut_off() {
    let mut log = cluster(2);
    set(&mut log, json!({"ReadyPort": 8099})).unwrap();
    for id in [1, 2] {
        describe(&mut log, id, |it| it.condition.is_cut_off = true);
        assert_eq!(assigned(&log, 1).are_all_cut_off, id == 2);
    }
}

#[test]
fn the_other_nodes_learn_of_a_firewall_that_blocks_containers() {
    let mut log = cluster(2);
    for is_blocked in [true, false] {
        describe(&mut log, 2, |it| {
            it.condition.blocks_containers = is_blocked
        });
        assert_eq!(
            assigned(&log, 1).blocked_nodes.contains(&node(2)),
            is_blocked
        );
        assert!(assigned(&log, 2).blocked_nodes.is_empty());
    }
}

#[test]
fn nodes_learn_when_a_third_of_them_are_fully_ready() {
    let mut log = cluster(4);
    set(&mut log, json!({"ReadyPort": 8099})).unwrap();
    for id in [1, 2] {
        describe(&mut log, id, |it| it.condition.is_fully_ready = true);
        assert_eq!(assigned(&log, 3).are_enough_ready, id == 2);
    }
}
