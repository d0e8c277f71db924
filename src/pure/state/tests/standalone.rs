//! Addresses of standalone containers, and node-local networks.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use swarmr_spec::local_network::LocalNetworkSpec;
use swarmr_spec::{NetworkSpec, RequestId};

use super::{Log, named, network, node, on_network};
use crate::State;
use crate::assignment::{Assignment, Stamp};
use crate::command::{Op, Reply};
use crate::objects::rejected::Rejected;
use crate::objects::standalone::{AttachRequest, AttachedContainer, AttachmentChanges};
use crate::store::check::check;

/// Two nodes and the attachable overlay `app`, 10.0.0.16/28.
fn cluster() -> Log {
    let mut log = Log::started();
    log.worker(2);
    let spec = NetworkSpec {
        name: "app".to_owned(),
        attachable: true,
        ..NetworkSpec::default()
    };
    log.apply(Op::CreateNetwork {
        id: network(2),
        spec: Box::new(spec),
    });
    log
}

fn reserve(log: &mut Log, on: u128, id: u128, network: &str, last: Option<u8>) -> Reply {
    let request = AttachRequest {
        id: RequestId::from_bits(id),
        network: network.to_owned(),
        address: last.map(|last| Ipv4Addr::new(10, 0, 0, last)),
        address6: None,
    };
    let reply = log.apply(Op::ReserveAttachment {
        node: node(on),
        request: Box::new(request),
    });
    assert_eq!(check(&log.state), []);
    reply
}

fn change(log: &mut Log, on: u128, changes: AttachmentChanges) {
    log.apply(Op::ChangeAttachments {
        node: node(on),
        changes: Box::new(changes),
    });
    assert_eq!(check(&log.state), []);
}

fn container(running: bool) -> AttachmentChanges {
    AttachmentChanges {
        updated: vec![AttachedContainer {
            id: "abc".to_owned(),
            network: network(2),
            address: Some(Ipv4Addr::new(10, 0, 0, 25)),
            mac: None,
            names: vec!["debug".to_owned()],
            running,
        }],
        removed: Vec::new(),
        released: vec![RequestId::from_bits(1)],
    }
}

fn assignment(log: &Log, of: u128) -> Assignment {
    let assignment = log
        .state
        .assignment(node(of), Stamp::default(), &BTreeSet::new());
    assignment.unwrap()
}

fn refusal(reply: Reply) -> String {
    match reply {
        Reply::Rejected(rejected) => rejected.to_string(),
        other => panic!("accepted: {other:?}"),
    }
}

#[test]
fn a_reservation_brings_the_network_to_the_node_and_its_release_frees_everything() {
    let mut log = cluster();
    let free = log.state.network(network(2)).unwrap().free();
    for _repeated in 0..2 {
        assert_eq!(reserve(&mut log, 2, 1, "app", None), Reply::Done);
        // The container's address and the node's gateway.
        assert_eq!(log.state.network(network(2)).unwrap().free(), free - 2);
    }
    assert_eq!(assignment(&log, 2).networks[0].name, "app");
    let release = AttachmentChanges {
        released: vec![RequestId::from_bits(1)],
        ..AttachmentChanges::default()
    };
    change(&mut log, 2, release);
    assert_eq!(log.state.network(network(2)).unwrap().free(), free);
    assert_eq!(assignment(&log, 2).networks, []);
}

#[test]
fn a_fixed_address_belongs_to_one_node_until_its_container_is_removed() {
    let mut log = cluster();
    reserve(&mut log, 2, 1, "app", Some(25));
    change(&mut log, 2, container(false));
    assert!(refusal(reserve(&mut log, 1, 2, "app", Some(25))).contains("already in use"));
    let removal = AttachmentChanges {
        removed: vec![(network(2), "abc".to_owned())],
        ..AttachmentChanges::default()
    };
    change(&mut log, 2, removal);
    assert_eq!(reserve(&mut log, 1, 2, "app", Some(25)), Reply::Done);
}

#[test]
fn unusable_requests_are_refused() {
    let mut log = cluster();
    for (network, last, expected) in [
        ("ingress", None, "not manually attachable"),
        ("missing", None, "not found"),
        ("app", Some(16), "not a host address"),
        ("app", Some(31), "not a host address"),
        ("app", Some(99), "not a host address"),
        ("app", Some(17), "already in use"),
    ] {
        let message = refusal(reserve(&mut log, 2, 1, network, last));
        assert!(message.contains(expected), "{network} {last:?}: {message}");
    }
}

#[test]
fn only_a_running_container_prevents_the_removal_of_its_network() {
    let mut log = cluster();
    reserve(&mut log, 2, 1, "app", Some(25));
    change(&mut log, 2, container(true));
    let restored = State::from_snapshot(&log.state.to_snapshot().unwrap()).unwrap();
    assert_eq!(restored.attached_to(network(2)).count(), 1);
    let remove = Op::RemoveNetwork { id: network(2) };
    assert!(refusal(log.apply(remove.clone())).contains("container debug on node n2"));
    change(&mut log, 2, container(false));
    assert!(!matches!(log.apply(remove), Reply::Rejected(_)));
    assert_eq!(assignment(&log, 2).attachments, None);
    assert_eq!(check(&log.state), []);
}

#[test]
fn a_removed_node_frees_the_addresses_of_its_containers() {
    let mut log = cluster();
    reserve(&mut log, 2, 1, "app", Some(25));
    change(&mut log, 2, container(true));
    log.apply(Op::RemoveNode {
        id: node(2),
        force: true,
    });
    assert_eq!(reserve(&mut log, 1, 2, "app", Some(25)), Reply::Done);
}

#[test]
fn a_node_local_network_goes_only_to_the_nodes_of_its_tasks() {
    let mut log = cluster();
    let create = |id, name: &str| Op::CreateLocalNetwork {
        id: network(id),
        spec: Box::new(LocalNetworkSpec {
            name: name.to_owned(),
            driver: "macvlan".to_owned(),
            ..LocalNetworkSpec::default()
        }),
    };
    let taken = log.apply(create(3, "app"));
    assert!(matches!(taken, Reply::Rejected(Rejected::NameTaken { .. })));
    log.apply(create(3, "lan"));
    log.create(1, on_network(named("dhcp"), 3));
    log.placed(1, 1, 1, 2);
    let counts = [1, 2].map(|of| assignment(&log, of).local_networks.len());
    assert_eq!(counts, [0, 1]);
    let refused = refusal(log.apply(Op::RemoveNetwork { id: network(3) }));
    assert!(refused.contains("service dhcp"), "{refused}");
}
