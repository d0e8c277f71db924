//! Tests of the overlay's diff.

use proptest::prelude::*;

use super::*;
use crate::overlay::{DesiredPeer, DesiredRemote, Subnet};

fn bridge() -> ObservedBridge {
    ObservedBridge {
        mac: Mac([2, 0, 0, 0, 0, 9]),
        mtu: 1500,
        up: true,
        addresses: BTreeSet::from([(IpAddr::from([10, 0, 1, 1]), 24)]),
        ports: BTreeMap::from([("veth1".to_owned(), false)]),
        neighbours: BTreeMap::new(),
    }
}

fn network() -> DesiredNetwork {
    DesiredNetwork {
        id: "app".to_owned(),
        bridge: "br-app".to_owned(),
        vni: 4097,
        port: 4789,
        local_vtep: Ipv4Addr::new(192, 0, 2, 1),
        underlay: None,
        mtu: 1450,
        path_mtu: None,
        subnet: "10.0.1.0/24".parse().unwrap(),
        subnet6: None,
        gateway: Ipv4Addr::new(10, 0, 1, 1),
        peers: vec![DesiredPeer {
            vtep: Ipv4Addr::new(192, 0, 2, 2),
            gateway: Ipv4Addr::new(10, 0, 1, 2),
        }],
        peer_sources: Vec::new(),
        remotes: vec![DesiredRemote::new(
            Ipv4Addr::new(10, 0, 1, 21),
            Ipv4Addr::new(192, 0, 2, 2),
        )],
        vips: vec![Ipv4Addr::new(10, 0, 1, 100)],
        internal: false,
    }
}

fn converged_state() -> (DesiredOverlay, ObservedOverlay) {
    let desired = DesiredOverlay {
        networks: vec![network()],
    };
    let mut observed = ObservedOverlay::default();
    observed.bridges.insert("br-app".to_owned(), bridge());
    let plan = diff(&desired, &observed);
    run(&plan, &mut observed);
    (desired, observed)
}

fn run(plan: &Plan, observed: &mut ObservedOverlay) {
    for step in plan.grow.iter().chain(&plan.shrink) {
        observed.take(step);
    }
}

fn lines(steps: &[Step]) -> Vec<String> {
    steps.iter().map(Step::to_string).collect()
}

#[test]
fn new_network_is_built_in_the_grow_phase() {
    let desired = DesiredOverlay {
        networks: vec![network()],
    };
    let mut observed = ObservedOverlay::default();
    observed.bridges.insert("br-app".to_owned(), bridge());
    let plan = diff(&desired, &observed);
    assert_eq!(
        lines(&plan.grow),
        [
            "set MAC 02:42:0a:00:01:01 and MTU 1450 on br-app",
            "add 10.0.1.100/32 to br-app",
            "turn hairpin on at port veth1 of br-app",
            "set neighbour 10.0.1.2 at 02:42:0a:00:01:02 on br-app",
            "set neighbour 10.0.1.21 at 02:42:0a:00:01:15 on br-app",
            "add tunnel swx-4097 to br-app",
            "flood swx-4097 to 192.0.2.2",
            "forward 02:42:0a:00:01:02 on swx-4097 to 192.0.2.2",
            "add bridge FDB entry 02:42:0a:00:01:02 on swx-4097",
            "forward 02:42:0a:00:01:15 on swx-4097 to 192.0.2.2",
            "add bridge FDB entry 02:42:0a:00:01:15 on swx-4097",
        ]
    );
    assert!(plan.shrink.is_empty());
}

#[test]
fn dual_stack_network_has_neighbours_per_family_and_one_fdb_entry() {
    let mut both = network();
    both.subnet6 = Some("fd00:1::/64".parse().unwrap());
    let desired = DesiredOverlay {
        networks: vec![both],
    };
    let (_, mut observed) = converged_state();
    assert_eq!(
        diff(&desired, &observed).missing,
        [0],
        "the engine is not done with the bridge"
    );
    let bridge_state = observed.bridges.get_mut("br-app").unwrap();
    bridge_state
        .addresses
        .insert(("fd00:1::1".parse().unwrap(), 64));
    let plan = diff(&desired, &observed);
    assert_eq!(
        lines(&plan.grow),
        [
            "add fd00:1::64/128 to br-app",
            "set neighbour fd00:1::2 at 02:42:0a:00:01:02 on br-app",
            "set neighbour fd00:1::15 at 02:42:0a:00:01:15 on br-app",
        ]
    );
    assert!(plan.shrink.is_empty());
}

#[test]
fn unchanged_state_yields_an_empty_plan() {
    let (desired, observed) = converged_state();
    assert!(diff(&desired, &observed).is_empty());
}

#[test]
fn network_without_a_bridge_is_skipped_and_reported() {
    let desired = DesiredOverlay {
        networks: vec![network()],
    };
    let plan = diff(&desired, &ObservedOverlay::default());
    assert!(plan.is_empty());
    assert_eq!(plan.missing, [0]);
}

#[test]
fn bridge_without_gateway_address_is_skipped() {
    let (desired, mut observed) = converged_state();
    let gateway = (IpAddr::from([10, 0, 1, 1]), 24);
    let incomplete = observed.bridges.get_mut("br-app").unwrap();
    incomplete.addresses.remove(&gateway);
    incomplete.neighbours.clear();
    let plan = diff(&desired, &observed);
    assert!(plan.is_empty());
    assert_eq!(plan.missing, [0]);
}

#[test]
fn a_moved_container_is_forwarded_to_its_new_host_in_one_step() {
    let (mut desired, observed) = converged_state();
    desired.networks[0].remotes[0].vtep = Ipv4Addr::new(192, 0, 2, 3);
    let plan = diff(&desired, &observed);
    assert_eq!(
        lines(&plan.grow),
        ["forward 02:42:0a:00:01:15 on swx-4097 to 192.0.2.3"]
    );
    assert!(plan.shrink.is_empty());
}

#[test]
fn removed_container_is_deleted_in_the_shrink_phase() {
    let (mut desired, observed) = converged_state();
    desired.networks[0].remotes.clear();
    let plan = diff(&desired, &observed);
    assert!(plan.grow.is_empty());
    assert_eq!(
        lines(&plan.shrink),
        [
            "delete neighbour 10.0.1.21 from br-app",
            "stop forwarding 02:42:0a:00:01:15 on swx-4097 to 192.0.2.2",
            "delete bridge FDB entry 02:42:0a:00:01:15 on swx-4097",
        ]
    );
}

#[test]
fn tunnel_with_the_wrong_port_is_recreated_with_its_entries() {
    let (mut desired, observed) = converged_state();
    desired.networks[0].port = 4790;
    let plan = diff(&desired, &observed);
    let lines = lines(&plan.grow);
    assert_eq!(lines[0], "delete tunnel swx-4097");
    assert_eq!(lines[1], "add tunnel swx-4097 to br-app");
    assert_eq!(lines.len(), 7);
}

#[test]
fn removed_network_keeps_only_the_gateway_address() {
    let (_, mut observed) = converged_state();
    let plan = diff(&DesiredOverlay::default(), &observed);
    assert!(plan.grow.is_empty());
    run(&plan, &mut observed);
    let left = &observed.bridges["br-app"];
    assert_eq!(
        left.addresses,
        BTreeSet::from([(IpAddr::from([10, 0, 1, 1]), 24)])
    );
    assert!(left.neighbours.is_empty());
    assert!(!left.ports["veth1"]);
    assert!(observed.tunnels.is_empty());
}

#[test]
fn external_drift_is_repaired() {
    let (desired, intact) = converged_state();
    let mut observed = intact.clone();
    let tunnel = observed.tunnels.get_mut("swx-4097").unwrap();
    tunnel.forwards.clear();
    tunnel.bridge = None;
    let vip = (IpAddr::from([10, 0, 1, 100]), 32);
    observed
        .bridges
        .get_mut("br-app")
        .unwrap()
        .addresses
        .remove(&vip);
    let plan = diff(&desired, &observed);
    run(&plan, &mut observed);
    assert_eq!(observed, intact);
}

prop_compose! {
    fn arbitrary_network(position: u8)(
        peers in prop::collection::btree_set(2_u8..6, 0..4),
        remotes in prop::collection::btree_map(20_u8..40, 2_u8..6, 0..8),
        vips in prop::collection::btree_set(100_u8..104, 0..4),
        port in prop_oneof![Just(4789_u16), Just(4790)],
        mtu in prop_oneof![Just(1450_u32), Just(1370)],
        dual in any::<bool>(),
    ) -> DesiredNetwork {
        let ip = |last| Ipv4Addr::new(10, 0, position, last);
        let vtep = |last| Ipv4Addr::new(192, 0, 2, last);
        DesiredNetwork {
            bridge: format!("br-{position}"),
            vni: 4096 + u32::from(position),
            port,
            mtu,
            subnet: Subnet::new(ip(0), 24).unwrap(),
            subnet6: dual.then(|| format!("fd00:0:0:{position}::/64").parse().unwrap()),
            gateway: ip(1),
            peers: peers.iter().map(|&it| DesiredPeer { vtep: vtep(it), gateway: ip(it) }).collect(),
            remotes: remotes.iter().map(|(&it, &host)| DesiredRemote::new(ip(it), vtep(host))).collect(),
            vips: vips.into_iter().map(ip).collect(),
            ..network()
        }
    }
}

fn arbitrary_desired() -> impl Strategy<Value = DesiredOverlay> {
    let network = |position| prop::option::of(arbitrary_network(position));
    (network(1), network(2), network(3)).prop_map(|(a, b, c)| DesiredOverlay {
        networks: [a, b, c].into_iter().flatten().collect(),
    })
}

proptest! {
    #[test]
    fn any_plan_converges_and_is_idempotent(
        first in arbitrary_desired(),
        second in arbitrary_desired(),
        absent in prop::option::of(1_u8..4),
    ) {
        let mut observed = ObservedOverlay::default();
        for position in (1..4).filter(|it| Some(*it) != absent) {
            observed.bridges.insert(format!("br-{position}"), ObservedBridge {
                addresses: BTreeSet::from([
                    (IpAddr::from([10, 0, position, 1]), 24),
                    (IpAddr::from([0xfd00, 0, 0, u16::from(position), 0, 0, 0, 1]), 64),
                ]),
                ..bridge()
            });
        }
        for desired in [&first, &second] {
            run(&diff(desired, &observed), &mut observed);
            prop_assert!(diff(desired, &observed).is_empty());
        }
        run(&diff(&DesiredOverlay::default(), &observed), &mut observed);
        prop_assert!(observed.tunnels.is_empty());
    }
}
