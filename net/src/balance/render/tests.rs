//! Tests of rule rendering. `golden.nft` is the example's whole IPv4 table and `golden6.nft` its
//! IPv6 table. Set `UPDATE_GOLDEN=1` to regenerate them, then review the diff.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;

use super::super::{DesiredBalancing, DesiredVip};
use super::*;
use crate::overlay::{DesiredNetwork, DesiredOverlay, DesiredPeer, DesiredRemote, Subnet};

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, last)
}

fn network() -> DesiredNetwork {
    let vtep = Ipv4Addr::new(192, 0, 2, 2);
    DesiredNetwork {
        id: "app".to_owned(),
        bridge: "br-app".to_owned(),
        vni: 4097,
        port: 4789,
        local_vtep: Ipv4Addr::new(192, 0, 2, 1),
        underlay: Some("tun-a".to_owned()),
        mtu: 1450,
        path_mtu: None,
        subnet: Subnet::new(ip(0), 24).unwrap(),
        subnet6: None,
        gateway: ip(1),
        peers: vec![DesiredPeer {
            vtep,
            gateway: ip(2),
        }],
        peer_sources: Vec::new(),
        remotes: vec![DesiredRemote::new(ip(21), vtep)],
        vips: vec![ip(100), ip(101)],
        internal: false,
    }
}

pub(in crate::balance) fn overlay() -> DesiredOverlay {
    let mut internal_network = network();
    internal_network.bridge = "br-in".to_owned();
    internal_network.vni = 4098;
    internal_network.subnet = Subnet::new(Ipv4Addr::new(10, 0, 2, 0), 24).unwrap();
    internal_network.gateway = Ipv4Addr::new(10, 0, 2, 1);
    internal_network.peers = Vec::new();
    internal_network.remotes = Vec::new();
    internal_network.vips = Vec::new();
    internal_network.underlay = None;
    internal_network.internal = true;
    DesiredOverlay {
        networks: vec![network(), internal_network],
    }
}

fn rendered() -> Ruleset {
    let overlay = overlay();
    let balance = DesiredBalancing::default();
    let (services, ports) = classes();
    render(&FamilyInputs::v4(&overlay, &balance), (&services, &ports))
}

fn rendered6() -> Ruleset {
    let mut overlay = overlay();
    let balance = DesiredBalancing::default();
    for (number, network) in overlay.networks.iter_mut().enumerate() {
        network.subnet6 = Some(format!("fd00:{number}::/64").parse().unwrap());
    }
    let (services, ports) = classes();
    render(&FamilyInputs::v6(&overlay, &balance), (&services, &ports))
}

fn classes() -> (BTreeSet<Class>, BTreeSet<Class>) {
    let class = |sticky, slots| Class { sticky, slots };
    let services = BTreeSet::from([class(false, 5000), class(true, 2)]);
    (services, BTreeSet::new())
}

fn compare_with(golden: &str, rendered: &str) {
    let folder = PathBuf::from(env!("CARGO_MANIFEST_DIR"));
    let path = folder.join("src/balance").join(golden);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        std::fs::write(&path, rendered).unwrap();
    }
    let golden = std::fs::read_to_string(&path).unwrap();
    assert_eq!(rendered, golden);
}

#[test]
fn the_example_renders_to_the_golden_tables() {
    compare_with("golden.nft", &rendered().replacement());
    compare_with("golden6.nft", &rendered6().replacement());
}

#[test]
fn every_jump_target_exists() {
    for ruleset in [rendered(), rendered6()] {
        check_jump_targets(&ruleset);
    }
}

fn check_jump_targets(ruleset: &Ruleset) {
    let rules = ruleset.chains.values().flat_map(|chain| &chain.rules);
    let mut jumps = 0;
    for rule in rules {
        for verb in ["goto ", "jump "] {
            for (_, rest) in rule.match_indices(verb).map(|(at, _)| rule.split_at(at)) {
                let name = rest.trim_start_matches(verb);
                let name = name.split([',', ' ']).next().unwrap();
                assert!(ruleset.chains.contains_key(name), "{rule}");
                jumps += 1;
            }
        }
    }
    assert!(jumps > 5);
}

#[test]
fn smaller_classes_match_first_and_sticky_ones_last() {
    let rules = &rendered().chains["services"].rules;
    let class_of = |rule: &String| {
        let (_, rest) = rule.split_once("@services_").unwrap();
        rest.split(' ').next().unwrap().to_owned()
    };
    let mut order: Vec<String> = (1..=16).map(|it| it.to_string()).collect();
    order.extend(["large", "5000", "sticky_2"].map(str::to_owned));
    assert_eq!(rules.iter().map(class_of).collect::<Vec<_>>(), order);
}

#[test]
fn large_services_are_balanced_evenly() {
    for count in Class::MAX_SMALL + 1..=Class::LARGE.slots {
        // The first slot is picked most often, and the last one least often.
        for slot in [0, count - 1] {
            let mut unmatched = 1.0;
            let mut share = 0.0;
            for modulus in large_moduli() {
                if slot < modulus {
                    share += unmatched / f64::from(modulus);
                }
                unmatched *= f64::from(modulus.saturating_sub(count)) / f64::from(modulus);
            }
            assert_eq!(unmatched, 0.0);
            let relative = share * f64::from(count);
            assert!((0.99..1.01).contains(&relative), "{count}: {relative}");
        }
    }
}

#[test]
fn scaled_to_zero_vip_is_keyed_by_its_bridge() {
    let overlay = overlay();
    let address = ip(100);
    let vip = DesiredVip {
        name: "web".to_owned(),
        address,
        backends: Vec::new(),
        sticky: false,
    };
    let balance = DesiredBalancing {
        vips: vec![vip],
        waking: BTreeSet::from([address]),
        ..DesiredBalancing::default()
    };
    let (services, ports) = classes();
    let ruleset = render(&FamilyInputs::v4(&overlay, &balance), (&services, &ports));
    let asleep = ruleset.collections["asleep"].elements.keys();
    assert_eq!(asleep.collect::<Vec<_>>(), ["\"br-app\" . 10.0.1.100"]);
}

#[test]
fn containers_may_connect_to_the_http_proxy_without_host_access() {
    let overlay = overlay();
    let balance = DesiredBalancing {
        proxy_ports: vec![80, 443],
        ..DesiredBalancing::default()
    };
    let (services, ports) = classes();
    let ruleset = render(&FamilyInputs::v4(&overlay, &balance), (&services, &ports));
    let relayed = ruleset.collections["relayed"].elements.keys();
    assert_eq!(relayed.collect::<Vec<_>>(), ["443", "80"]);
}

#[test]
fn every_encrypted_vtep_is_kept_from_other_devices() {
    let mut overlay = overlay();
    let balance = DesiredBalancing::default();
    let network = &mut overlay.networks[0];
    network.underlay = Some(crate::tunnel::DEVICE.to_owned());
    let vteps = [[240, 83, 0, 2], [240, 83, 1, 3], [100, 64, 0, 4]];
    let peers = (2..).zip(vteps).map(|(last, vtep)| DesiredPeer {
        vtep: vtep.into(),
        gateway: ip(last),
    });
    network.peers = peers.collect();
    let (services, ports) = classes();
    let ruleset = render(&FamilyInputs::v4(&overlay, &balance), (&services, &ports));
    let guard =
        |block| format!("ip daddr {block} oifname != \"swr-tunnel\" ip daddr @sealed_vteps drop");
    assert_eq!(
        ruleset.chains["raw_output"].rules[..2],
        ["100.0.0.0/8", "240.0.0.0/8"].map(guard)
    );
    assert_eq!(ruleset.collections["sealed_vteps"].elements.len(), 3);
}
