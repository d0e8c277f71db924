//! The policy matrices: every path to and from a container, under every kind of rule.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV6};

use nix::net::if_::if_nametoindex;

use super::*;
use crate::lab::outer6;
use crate::reach::{Kind, Probe, check};

const BOTH: &[Kind] = &[Kind::Tcp, Kind::Udp];

/// Paths to the target. `+` is open and `-` closed. The columns are its ingress policies:
///
/// 1. none
/// 2. one without rules
/// 3. one that allows the friends, up to port 8080
/// 4. one that allows the subnets of the nodes and the containers, except the strangers
/// 5. one that allows the nodes
/// 6. one that allows everyone, up to port 8080
/// 7. those of 2, 3 and 5 together
const INGRESS: [(&str, &str); 23] = [
    ("friend", "+-++-++"),
    ("friend, other port", "+--+---"),
    ("friend, ping", "+--+---"),
    ("friend, VIP", "+-++-++"),
    ("friend, published port", "+-++-++"),
    ("far friend", "+-++-++"),
    ("far friend, VIP", "+-++-++"),
    ("stranger", "+----+-"),
    ("stranger, VIP", "+----+-"),
    ("stranger, link-local", "+------"),
    ("stranger, broadcast", "+------"),
    ("stranger, masqueraded", "+---+++"),
    ("stranger, relayed", "+---+++"),
    ("far stranger", "+----+-"),
    ("outside, published port", "+--+-+-"),
    ("outside, far published port", "+--+-+-"),
    ("outside, host port", "+--+-+-"),
    ("outside, relayed", "+---+++"),
    ("node", "+---+++"),
    ("far node", "+---+++"),
    ("node, VIP", "+---+++"),
    ("itself, VIP", "+++++++"),
    ("its own connections", "+++++++"),
];

/// Paths from the friend. The columns are its egress policies:
///
/// 1. none
/// 2. one without rules
/// 3. one that allows the target and the far friend, up to port 8080
/// 4. one that allows every address outside the overlays
/// 5. one that allows the nodes
/// 6. one that allows everyone, while the target allows no ingress
const EGRESS: [(&str, &str); 15] = [
    ("friend", "+-+---"),
    ("friend, other port", "+-----"),
    ("friend, VIP", "+-+---"),
    ("friend, published port", "+-+---"),
    ("friend, link-local", "+-----"),
    ("friend, broadcast", "+-----"),
    ("friend, masqueraded", "+---+-"),
    ("friend, relayed", "+---+-"),
    ("friend to far friend", "+-+--+"),
    ("friend to stranger", "+----+"),
    ("friend to outside", "+--+-+"),
    ("friend to node", "+---++"),
    ("friend to far node", "+---++"),
    ("friend to resolver", "++++++"),
    ("connections to friend", "++++++"),
];

/// Returns the source, destinations and protocols of a row.
fn path(cluster: &Cluster, name: &str) -> (String, Vec<SocketAddr>, &'static [Kind]) {
    let nodes = &cluster.nodes;
    let at = |all: &[IpAddr], port| all.iter().map(|it| SocketAddr::new(*it, port)).collect();
    let task = |last| at(&nodes.on(APP, last), 8080);
    let (source, route) = name.split_once(", ").unwrap_or((name, ""));
    let (source, destination) = source.split_once(" to ").unwrap_or((source, ""));
    let netns = match source {
        "friend" => cluster.netns(ALLOWED),
        "far friend" => cluster.netns(REMOTE_ALLOWED),
        "stranger" | "connections" => cluster.netns(DENIED),
        "far stranger" => cluster.netns(REMOTE_DENIED),
        "itself" | "its own connections" => cluster.netns(TARGET),
        "node" => cluster.host(0),
        "far node" => cluster.host(1),
        "outside" => &nodes.lab.outside(),
        other => panic!("no source {other}"),
    };
    let (destinations, kinds): (Vec<SocketAddr>, _) = match (destination, route) {
        _ if source == "its own connections" => (task(DENIED), BOTH),
        ("", "") => (task(TARGET), BOTH),
        ("", "other port") => (at(&nodes.on(APP, TARGET), 8081), BOTH),
        ("", "ping") => (task(TARGET), &[Kind::Ping]),
        ("", "VIP") => (task(100), BOTH),
        ("", "published port") => (at(&nodes.node(0), MESH_PORT), BOTH),
        ("", "far published port" | "masqueraded") => (at(&nodes.node(1), MESH_PORT), BOTH),
        ("", "host port") => (at(&nodes.node(0)[..1], HOST_PORT), &[Kind::Tcp]),
        ("", "relayed") => (at(&nodes.node(0), RELAYED_PORT), &[Kind::Greeting]),
        ("", "link-local") => {
            let device = inside(netns, || if_nametoindex("eth0").unwrap());
            let target = format!("fe80::{TARGET}").parse().unwrap();
            (
                vec![SocketAddrV6::new(target, 8080, 0, device).into()],
                BOTH,
            )
        }
        ("", "broadcast") => {
            let device = inside(netns, || if_nametoindex("eth0").unwrap());
            let all = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 0, 1);
            let all = SocketAddrV6::new(all, BROADCAST_PORT, 0, device).into();
            let subnet = (address(255), BROADCAST_PORT).into();
            let everyone = (Ipv4Addr::BROADCAST, BROADCAST_PORT).into();
            (vec![all, subnet, everyone], &[Kind::Udp])
        }
        ("friend", _) => (task(ALLOWED), BOTH),
        ("far friend", _) => (task(REMOTE_ALLOWED), BOTH),
        ("stranger", _) => (task(DENIED), BOTH),
        ("outside", _) => (
            at(&[[192, 168, 77, 99].into(), outer6(99).into()], 8080),
            BOTH,
        ),
        ("node", _) => (at(&nodes.node(0), 8080), BOTH),
        ("far node", _) => (at(&nodes.node(1), 8080), BOTH),
        ("resolver", _) => (at(&nodes.on(APP, 1)[..1], 53), &[Kind::Tcp, Kind::Dns]),
        other => panic!("no path {other:?}"),
    };
    (netns.to_owned(), destinations, kinds)
}

/// Only the target listens on it.
const BROADCAST_PORT: u16 = 8000;

fn check_matrix(rows: &[(&str, &str)], columns: &[Vec<DesiredPolicy>]) {
    let mut cluster = Cluster::new();
    start_sink(cluster.netns(TARGET), "::", BROADCAST_PORT);
    for (column, policies) in columns.iter().enumerate() {
        cluster.apply(policies);
        // A new probe may reuse the source port of an earlier one, whose flow stays allowed.
        for host in 0..2 {
            flush_conntrack(cluster.host(host));
        }
        let mut probes = Vec::new();
        for (name, row) in rows {
            let (netns, destinations, kinds) = path(&cluster, name);
            let is_open = row.as_bytes()[column] == b'+';
            for to in destinations {
                probes.extend(kinds.iter().map(|kind| Probe {
                    name: format!("column {}, {name}", column + 1),
                    ..Probe::new(&netns, *kind, to, is_open)
                }));
            }
        }
        check(&probes);
    }
}

#[test]
fn the_ingress_matrix_holds() {
    let friends = ingress(TARGET, &[up_to_8080(tasks(&[ALLOWED, REMOTE_ALLOWED]))]);
    let subnets = blocks(&[
        ("192.168.77.0/24", &[]),
        ("fd77::/64", &[]),
        (
            "10.0.0.0/8",
            &["10.0.1.13/32", "10.0.1.22/31", "10.0.1.22/32"],
        ),
        ("fd00::/16", &["fd00:0:0:1::d/128", "fd00:0:0:1::16/128"]),
        ("fe80::/10", &[]),
    ]);
    let columns = [
        vec![],
        vec![ingress(TARGET, &[])],
        vec![friends.clone()],
        vec![ingress(TARGET, &[subnets])],
        vec![ingress(TARGET, &[nodes()])],
        vec![ingress(TARGET, &[up_to_8080(any_peer_rule())])],
        vec![ingress(TARGET, &[]), friends, ingress(TARGET, &[nodes()])],
    ];
    check_matrix(&INGRESS, &columns);
}

#[test]
fn the_egress_matrix_holds() {
    let external = blocks(&[("0.0.0.0/0", &["10.0.0.0/8"]), ("::/0", &["fd00::/16"])]);
    let columns = [
        vec![],
        vec![egress(ALLOWED, &[])],
        vec![egress(
            ALLOWED,
            &[up_to_8080(tasks(&[TARGET, REMOTE_ALLOWED]))],
        )],
        vec![egress(ALLOWED, &[external])],
        vec![egress(ALLOWED, &[nodes()])],
        vec![egress(ALLOWED, &[any_peer_rule()]), ingress(TARGET, &[])],
    ];
    check_matrix(&EGRESS, &columns);
}

#[test]
fn an_isolated_container_reaches_itself_and_cannot_use_another_source_address() {
    let mut cluster = Cluster::new();
    let target = cluster.netns(TARGET).to_owned();
    let other = "fd00:0:0:1::99";
    ip(
        &target,
        &format!("addr add {other}/64 dev eth0 nodad preferred_lft 0"),
    );
    let denied = (cluster.nodes.on(APP, DENIED)[1], 8080);
    let spoofed = |is_open| Probe {
        from: Some(other.parse().unwrap()),
        ..Probe::new(&target, Kind::Udp, denied, is_open)
    };
    cluster.apply(&[]);
    check(&[spoofed(true)]);
    let mut desired = cluster.desired(0, &[ingress(TARGET, &[]), egress(TARGET, &[])]);
    // From its first network to its second. It would not accept a packet from its own address.
    desired.balance.published = vec![DesiredPort {
        masquerade: true,
        ..published(Protocol::Tcp, MESH_PORT, &addresses(TARGET)[1..])
    }];
    cluster.nodes.lab.hosts[0].apply(desired);
    flush_conntrack(cluster.host(0));
    let mut probes = vec![spoofed(false)];
    for vip in cluster.nodes.on(APP, 100) {
        probes.push(Probe::new(&target, Kind::Tcp, (vip, 8080), true));
    }
    for node in cluster.nodes.node(0) {
        probes.push(Probe::new(&target, Kind::Tcp, (node, MESH_PORT), true));
    }
    check(&probes);
}

#[test]
fn link_local_addresses_are_closed_on_a_network_without_ipv6() {
    let mut cluster = Cluster::new();
    for overlay in &mut cluster.nodes.overlays {
        overlay.dual = false;
    }
    exec(
        cluster.host(0),
        "sysctl",
        "-qw net.bridge.bridge-nf-call-ip6tables=0",
    );
    let (netns, to, _) = path(&cluster, "stranger, link-local");
    for (policies, is_open) in [
        (vec![], true),
        (vec![ingress(TARGET, &[])], false),
        (vec![egress(DENIED, &[])], false),
    ] {
        cluster.apply(&policies);
        check(&[Probe::new(&netns, Kind::Tcp, to[0], is_open)]);
    }
}
