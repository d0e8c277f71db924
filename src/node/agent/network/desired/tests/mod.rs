//! Tests of the overlays that are computed from synthetic assignments.

mod balance;
pub(crate) mod kubernetes;
mod name_changes;
mod names;
mod namespaces;
mod policies;
mod selectors;

use std::net::IpAddr;

use swarmr_spec::{ClusterId, NetworkId, Role, ServiceId, TaskId};
use swarmr_state::assignment::{AssignedRouting, AssignedTask, Peer, Stamp};
use swarmr_state::objects::certificate::AssignedTrust;
use swarmr_state::objects::level::ClusterVersion;
use swarmr_state::objects::members::ClusterMembers;
use swarmr_state::objects::task::{Attachment, Slot};
use swarmr_state::objects::tunnel::{AssignedTunnel, TunnelEnd, TunnelKey, TunnelPeer};

use super::super::gossip_health::{GossipHealth, disputed_nodes, tasks_to_announce};
use super::*;

const LOCAL_NODE: NodeId = NodeId::from_bits(0xA000_0000_0000_0000_0007);
const REMOTE_NODE: NodeId = NodeId::from_bits(2);
const APP: NetworkId = NetworkId::from_bits(11);
const DB: NetworkId = NetworkId::from_bits(12);

fn desired_state(
    assignment: &Assignment,
    exclusions: &Exclusions,
    underlay: &Underlay,
) -> NetworkWants {
    super::desired_state(assignment, exclusions, underlay, &mut NameCache::default())
}

fn ip(third: u8, last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, third, last)
}

fn endpoint(number: u64, third: u8, node: NodeId, serving: bool) -> NetworkEndpoint {
    NetworkEndpoint {
        task: TaskId::from_bits(u128::from(number)),
        slot: Slot::Replica(number),
        address: ip(third, 20 + u8::try_from(number).unwrap()),
        node,
        serving,
        weight: 1,
        starting: false,
        hostname: String::new(),
        container: String::new(),
    }
}

fn service(name: &str, virtual_address: Option<Ipv4Addr>) -> NetworkService {
    NetworkService {
        service: ServiceId::from_bits(1),
        name: name.to_owned(),
        aliases: Vec::new(),
        virtual_address,
        endpoints: Vec::new(),
        ports: Vec::new(),
        sticky: false,
        prefer_local: false,
        wakes: false,
        reaches_starting: false,
        is_workload: false,
        auth_ports: Vec::new(),
        inherited_addresses: Vec::new(),
        stack: None,
        namespace: String::new(),
    }
}

fn network(id: NetworkId, name: &str, third: u8, services: Vec<NetworkService>) -> AssignedNetwork {
    AssignedNetwork {
        id,
        name: name.to_owned(),
        vni: 4096 + u32::from(third),
        subnet: Subnet::new(ip(third, 0), 24).unwrap(),
        subnet6: None,
        gateway: ip(third, 3),
        internal: false,
        attachable: false,
        ingress: false,
        encrypted: false,
        mtu: None,
        peers: vec![Peer {
            node: REMOTE_NODE,
            vtep: Ipv4Addr::new(192, 0, 2, 2),
            gateway: ip(third, 4),
        }],
        held: services
            .iter()
            .flat_map(|service| &service.endpoints)
            .map(|endpoint| endpoint.address)
            .collect(),
        services: services.into_iter().map(Arc::new).collect(),
        containers: Vec::new(),
        peer_sources: Vec::new(),
        definition: None,
        namespace: String::new(),
    }
}

/// Builds the test assignment. On network `app`, service `web` has a VIP and tasks 1 (local), 2
/// (remote) and 3 (local, not serving). On network `db`, service `db` has no VIP and task 4
/// (local). Task 1 is on both networks.
pub(crate) fn assignment() -> Assignment {
    let mut web = service("web", Some(ip(1, 100)));
    web.aliases = vec!["www".to_owned()];
    web.endpoints = vec![
        endpoint(1, 1, LOCAL_NODE, true),
        endpoint(2, 1, REMOTE_NODE, true),
        endpoint(3, 1, LOCAL_NODE, false),
    ];
    let mut db = service("db", None);
    db.endpoints = vec![endpoint(4, 2, LOCAL_NODE, true)];
    let task = |number: u64, networks: &[(NetworkId, u8)]| AssignedTask {
        delay: None,
        id: TaskId::from_bits(u128::from(number)),
        service: ServiceId::from_bits(1),
        slot: Slot::Replica(number),
        spec_version: 1,
        want: DesiredPhase::Running,
        attachments: networks
            .iter()
            .map(|(network, third)| Attachment {
                network: *network,
                address: ip(*third, 20 + u8::try_from(number).unwrap()),
            })
            .collect(),
        resources: Vec::new(),
        devices: Vec::new(),
        pod: None,
        may_recover: false,
    };
    Assignment {
        default_log_driver: None,
        stamp: Stamp::default(),
        cluster: ClusterId::from_bits(1),
        node: LOCAL_NODE,
        role: Role::Worker,
        managers: Vec::new(),
        files: Vec::new(),
        logins: Vec::new(),
        specs: Vec::new(),
        tasks: vec![
            task(1, &[(APP, 1), (DB, 2)]),
            task(3, &[(APP, 1)]),
            task(4, &[(DB, 2)]),
        ],
        networks: vec![
            network(APP, "app", 1, vec![web]),
            network(DB, "db", 2, vec![db]),
        ],
        published: vec![PublishedPort {
            service: ServiceId::from_bits(1),
            service_name: "web".to_owned(),
            protocol: Protocol::Tcp,
            published: 8080,
            target: 80,
            network: APP,
            backends: vec![ip(1, 21), ip(1, 22)],
            backends6: vec![ip(1, 22)],
            host_ips: Vec::new(),
            proxy_protocol: None,
            masquerade: false,
        }],
        tunnel: None,
        data_path_port: 4789,
        data_path_addr: Ipv4Addr::new(192, 0, 2, 1),
        hostname: "h1".to_owned(),
        members: ClusterMembers::default(),
        trust: AssignedTrust::default(),
        level: ClusterVersion::default(),
        host_access: false,
        volume_transfers: Vec::new(),
        volumes: Vec::new(),
        volume_retention: None,
        protection: Default::default(),
        node_addresses: Vec::new(),
        local_networks: Vec::new(),
        attachments: None,
        routing: AssignedRouting::default(),
        named_files: Vec::new(),
        selectors: Vec::new(),
        policies: Vec::new(),
        has_policies: false,
        has_namespaces: false,
        manager_ports: Default::default(),
        node_addresses6: Vec::new(),
        kubernetes_api: Vec::new(),
        former_networks: Vec::new(),
    }
}

/// Returns an `Exclusions` with these dead tasks.
fn out(dead: &BTreeSet<TaskId>) -> Exclusions {
    Exclusions {
        dead: dead.clone(),
        ..Exclusions::default()
    }
}

fn default_desired_state() -> NetworkWants {
    desired_state(&assignment(), &Exclusions::default(), &Underlay::default())
}

fn addresses(third: u8, lasts: &[u8]) -> Vec<IpAddr> {
    lasts.iter().map(|last| ip(third, *last).into()).collect()
}

fn desired_state_of(assignment: &Assignment) -> NetworkWants {
    desired_state(assignment, &Exclusions::default(), &Underlay::default())
}

fn names(desired: &NetworkWants, index: usize, name: &str) -> Option<Vec<IpAddr>> {
    desired.dns.networks[index].names.get(name).cloned()
}

#[test]
fn overlay_lists_peers_and_their_endpoints() {
    let desired = default_desired_state();
    let app = &desired.overlay.networks[0];
    assert_eq!(app.bridge, bridge_name(APP));
    assert_eq!((app.vni, app.port, app.mtu), (4097, 4789, 1450));
    assert_eq!(app.local_vtep, Ipv4Addr::new(192, 0, 2, 1));
    assert_eq!((app.gateway, &app.vips[..]), (ip(1, 3), &[ip(1, 100)][..]));
    let vtep = Ipv4Addr::new(192, 0, 2, 2);
    let peer = DesiredPeer {
        vtep,
        gateway: ip(1, 4),
    };
    assert_eq!(app.peers, [peer]);
    assert_eq!(app.remotes, [DesiredRemote::new(ip(1, 22), vtep)]);
}

#[test]
fn dead_local_task_is_excluded_but_keeps_its_address() {
    let dead = BTreeSet::from([TaskId::from_bits(1), TaskId::from_bits(4)]);
    let desired = desired_state(&assignment(), &out(&dead), &Underlay::default());
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 22)]);
    assert_eq!(desired.balance.published[0].backends, [ip(1, 22)]);
    assert_eq!(names(&desired, 0, "tasks.web").unwrap(), [ip(1, 22)]);
    assert!(names(&desired, 0, "web.1").unwrap().is_empty());
    assert!(names(&desired, 1, "db").unwrap().is_empty());
    assert!(
        desired.dns.networks[0]
            .pointers
            .contains_key(&IpAddr::from(ip(1, 21)))
    );
}

#[test]
fn a_network_may_choose_its_mtu() {
    let mut assignment = assignment();
    assignment.networks[0].mtu = Some(8950);
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());
    assert_eq!(desired.overlay.networks[0].mtu, 8950);
    assert_eq!(desired.overlay.networks[1].mtu, 1450);
}

#[test]
fn unresponsive_node_keeps_connections_but_gets_no_new_ones() {
    let silent = |node: NodeId, peer_failure| Exclusions {
        silent: BTreeMap::from([(node, peer_failure)]),
        ..Exclusions::default()
    };
    for peer_failure in [PeerFailure::Suspected, PeerFailure::Gone] {
        let desired = desired_state(
            &assignment(),
            &silent(REMOTE_NODE, peer_failure),
            &Underlay::default(),
        );
        assert_eq!(desired.balance.vips[0].backends, [ip(1, 21)]);
        assert_eq!(desired.balance.published[0].backends, [ip(1, 21)]);
        assert_eq!(
            names(&desired, 0, "tasks.web"),
            Some(vec![ip(1, 21).into()])
        );
        assert_eq!(names(&desired, 0, "web.2"), Some(Vec::new()));
        assert!(desired.balance.held.contains(ip(1, 22)), "it was cut off");
        let vip = desired.balance.vips[0].address;
        assert!(desired.balance.switchable.contains(&vip));
    }
}

#[test]
fn failed_nodes_are_a_last_resort() {
    for peer_failure in [PeerFailure::Suspected, PeerFailure::Gone] {
        let exclusions = Exclusions {
            dead: BTreeSet::from([TaskId::from_bits(1)]),
            silent: BTreeMap::from([(REMOTE_NODE, peer_failure)]),
            ..Exclusions::default()
        };
        let desired = desired_state(&assignment(), &exclusions, &Underlay::default());
        assert_eq!(desired.balance.vips[0].backends, [ip(1, 22)]);
        assert_eq!(desired.balance.published[0].backends, [ip(1, 22)]);
    }
}

#[test]
fn a_suspected_node_is_preferred_to_a_dead_one() {
    let mut exclusions = Exclusions {
        silent: BTreeMap::from([(REMOTE_NODE, PeerFailure::Gone)]),
        ..Exclusions::default()
    };
    exclusions.add_unreachable(&BTreeSet::from([LOCAL_NODE, REMOTE_NODE]));
    let desired = desired_state(&assignment(), &exclusions, &Underlay::default());
    assert_eq!(desired.balance.vips[0].backends, [ip(1, 21)]);
    assert_eq!(desired.balance.published[0].backends, [ip(1, 21)]);
}

#[test]
fn a_dead_node_is_disputed_while_the_leader_lists_its_tasks_as_serving() {
    let gossip = GossipHealth {
        nodes: BTreeMap::from([(REMOTE_NODE, PeerFailure::Gone)]),
        ..GossipHealth::default()
    };
    let mut assignment = assignment();
    assert_eq!(disputed_nodes(&assignment, &gossip), [REMOTE_NODE].into());
    let services = assignment
        .networks
        .iter_mut()
        .flat_map(|it| &mut it.services);
    for endpoint in services.flat_map(|it| &mut Arc::make_mut(it).endpoints) {
        endpoint.serving = endpoint.node != REMOTE_NODE;
    }
    assert_eq!(disputed_nodes(&assignment, &gossip), BTreeSet::new());
}

#[test]
fn a_path_below_the_minimum_of_ipv6_limits_packets_but_not_devices() {
    let underlay = Underlay {
        paths: Arc::new(Paths::from([(REMOTE_NODE, 1280)])),
        ..Underlay::default()
    };
    for (encrypted, vxlan_mtu, path_mtu) in [(true, 1390, 1170), (false, 1280, 1230)] {
        let mut assignment = assignment();
        assignment.networks[0].encrypted = encrypted;
        assignment.networks[0].subnet6 = Some("fd00:1::/64".parse().unwrap());
        let desired = desired_state(&assignment, &Exclusions::default(), &underlay);
        let network = &desired.overlay.networks[0];
        assert_eq!(network.mtu, vxlan_mtu);
        assert_eq!(network.bridge_mtu(), 1280);
        assert_eq!(network.path_mtu, Some(path_mtu));
    }
}

#[test]
fn nodes_are_authoritative_only_for_their_own_tasks() {
    let task = |bits| TaskId::from_bits(bits);
    let gossip = GossipHealth {
        nodes: BTreeMap::from([(LOCAL_NODE, PeerFailure::Gone)]),
        dead: BTreeSet::from([
            (REMOTE_NODE, task(2)),
            (REMOTE_NODE, task(1)),
            (LOCAL_NODE, task(4)),
        ]),
    };
    let out = Exclusions::new(BTreeSet::new(), &gossip, &assignment());
    assert_eq!(out.dead, BTreeSet::from([task(2)]));
    assert_eq!(out.silent, BTreeMap::new());
    let died = BTreeSet::from([task(1), task(2), task(9)]);
    assert_eq!(
        tasks_to_announce(&assignment(), &died),
        BTreeSet::from([task(1)]),
        "remote tasks and unknown addresses are not reported"
    );
}

#[test]
fn only_encrypted_networks_use_the_tunnels() {
    let mut assignment = assignment();
    let inside = Ipv4Addr::new(240, 83, 0, 2);
    assignment.networks[0].encrypted = true;
    assignment.networks[0].peers[0].vtep = inside;
    let key = TunnelKey::try_from("ab".repeat(32)).unwrap();
    let peer = |addr, end| TunnelPeer {
        node: REMOTE_NODE,
        addr,
        data_path_addr: Ipv4Addr::new(192, 0, 2, 2),
        end,
    };
    let end = TunnelEnd {
        port: 2379,
        keys: vec![key.clone()],
    };
    assignment.tunnel = Some(AssignedTunnel {
        addr: Ipv4Addr::new(240, 83, 0, 1),
        keys: Vec::new(),
        peers: vec![
            peer(inside, Some(end)),
            // This peer has not reported its port and keys yet.
            peer(Ipv4Addr::new(240, 83, 0, 3), None),
        ],
    });
    let desired = desired_state(&assignment, &Exclusions::default(), &Underlay::default());

    let [app, db] = &desired.overlay.networks[..] else {
        panic!("not two networks");
    };
    assert_eq!(app.underlay.as_deref(), Some(DEVICE));
    assert_eq!(app.local_vtep, Ipv4Addr::new(240, 83, 0, 1));
    assert_eq!(app.remotes[0].vtep, inside);
    assert_eq!(app.mtu, 1390);
    assert_eq!(db.underlay, None);
    assert_eq!(db.local_vtep, Ipv4Addr::new(192, 0, 2, 1));
    assert_eq!(db.mtu, 1450);

    let tunnel = desired.tunnel.unwrap();
    assert_eq!((tunnel.mtu, tunnel.port), (1440, 2378));
    let [only] = &tunnel.peers[..] else {
        panic!("one peer is known: {:?}", tunnel.peers);
    };
    assert_eq!(only.address, inside);
    assert_eq!(only.endpoint, "192.0.2.2:2379".parse().unwrap());
    assert_eq!(only.keys[0].to_string(), key.as_str());
    assert_eq!(default_desired_state().tunnel, None, "nothing is encrypted");
}
