//! Overlays stay out of the hosts' own networks.

use std::collections::BTreeSet;

use swarmr_spec::network::{DEFAULT_POOL, Ipam, IpamConfig, Subnet};
use swarmr_spec::service::PublishMode;
use swarmr_spec::{NetworkSpec, Role};

use super::{Log, named, network, node, on_network, publishing};
use crate::assignment::Stamp;
use crate::command::{AddNode, InitCluster, NodeObservation, Op, Reply};
use crate::objects::host_network::{HostNetwork, HostRoute};
use crate::store::check::check;
use crate::testing::{add_node, begun_by};

fn with_routes(id: u128, role: Role, routes: &[&str]) -> AddNode {
    let route = |text: &&str| HostRoute {
        destination: text.parse::<Subnet>().unwrap().into(),
        device: "eth0".to_owned(),
    };
    let mut node = add_node(id, role);
    node.description.host_network.routes = routes.iter().map(route).collect();
    node
}

fn init(routes: &[&str]) -> (Log, Reply) {
    let mut log = Log::default();
    let reply = log.apply(Op::InitCluster(Box::new(InitCluster {
        address_pools: vec![DEFAULT_POOL],
        subnet_prefix: 24,
        ..begun_by(with_routes(1, Role::Manager, routes))
    })));
    log.ready(1);
    (log, reply)
}

fn create(log: &mut Log, id: u128, subnet: &str) -> Reply {
    let config = (!subnet.is_empty()).then(|| IpamConfig {
        subnet: subnet.to_owned(),
        ..IpamConfig::default()
    });
    let spec = NetworkSpec {
        name: format!("net{id}"),
        ipam: Ipam {
            config: config.into_iter().collect(),
            ..Ipam::default()
        },
        ..NetworkSpec::default()
    };
    log.apply(Op::CreateNetwork {
        id: network(id),
        spec: Box::new(spec),
    })
}

fn subnet(log: &Log, id: u128) -> String {
    log.state.network(network(id)).unwrap().subnet.to_string()
}

fn refusal(reply: Reply) -> String {
    match reply {
        Reply::Rejected(rejected) => rejected.to_string(),
        other => panic!("accepted: {other:?}"),
    }
}

fn report(log: &mut Log, id: u128, host_network: HostNetwork) {
    let mut description = add_node(id, Role::Worker).description;
    description.host_network = host_network;
    log.apply(Op::ObserveNodes(vec![NodeObservation {
        node: node(id),
        state: None,
        description: Some(description),
        addr: None,
    }]));
}

#[test]
fn allocation_starts_away_from_common_ranges_and_skips_routes() {
    let (mut log, _) = init(&["10.0.0.0/16", "10.57.1.0/24", "10.57.2.128/25"]);
    create(&mut log, 2, "");
    assert_eq!(
        [1, 2].map(|id| subnet(&log, id)),
        ["10.57.0.0/24", "10.57.3.0/24"]
    );
}

#[test]
fn pool_covered_by_host_routes_error_suggests_default_addr_pool() {
    let message = refusal(init(&["10.0.0.0/8"]).1);
    assert!(message.contains("--default-addr-pool"), "{message}");
    assert!(
        message.contains("10.0.0.0/8 (eth0) of node n1"),
        "{message}"
    );
}

#[test]
fn an_explicit_subnet_is_refused_with_what_it_overlaps() {
    let (mut log, _) = init(&["10.0.0.0/16"]);
    for (subnet, overlap) in [
        ("10.0.5.0/24", "the route 10.0.0.0/16 (eth0) of node n1"),
        ("192.0.2.0/24", "the address 192.0.2.1 of node n1"),
        ("127.1.0.0/24", "loopback"),
        ("169.254.169.0/24", "link-local"),
    ] {
        let message = refusal(create(&mut log, 2, subnet));
        assert!(message.contains(overlap), "{subnet}: {message}");
    }
    assert!(matches!(
        create(&mut log, 2, "10.1.0.0/24"),
        Reply::Written { .. }
    ));
}

#[test]
fn an_unused_network_moves_when_a_new_node_uses_its_range() {
    let (mut log, _) = init(&[]);
    create(&mut log, 2, "10.57.9.0/24");
    let worker = with_routes(2, Role::Worker, &["10.57.0.0/16"]);
    log.apply(Op::AddNode(Box::new(worker)));
    assert_eq!(
        [1, 2].map(|id| subnet(&log, id)),
        ["10.58.0.0/24", "10.57.9.0/24"]
    );
    assert_eq!(check(&log.state), []);
}

#[test]
fn resolver_in_overlay_subnet_blocks_network_on_node() {
    let (mut log, _) = init(&[]);
    log.worker(2);
    create(&mut log, 2, "10.9.0.0/24");
    let web = publishing(on_network(named("web"), 2), 8080, PublishMode::Ingress);
    log.create(1, web);
    let peers_of_first = |log: &Log| {
        let assignment = log
            .state
            .assignment(node(1), Stamp::default(), &BTreeSet::new());
        assignment.unwrap().networks[0].peers.len()
    };
    let blocked = |log: &Log| {
        let blocked = log.state.node(node(2)).unwrap().blocked_networks.values();
        blocked.map(ToString::to_string).collect::<Vec<_>>()
    };
    assert_eq!(peers_of_first(&log), 1);

    let conflicting = HostNetwork {
        resolvers: vec!["10.9.0.53".parse().unwrap()],
        ..HostNetwork::default()
    };
    report(&mut log, 2, conflicting);
    let reason = "subnet 10.9.0.0/24 of network net2 contains the node's DNS server 10.9.0.53";
    assert_eq!(blocked(&log), [reason]);
    assert_eq!(peers_of_first(&log), 0);

    report(&mut log, 2, HostNetwork::default());
    assert_eq!((blocked(&log).len(), peers_of_first(&log)), (0, 1));
}
