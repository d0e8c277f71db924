//! The isolation matrix: every kind of source against every kind of destination,
//! with no filter rules but the product's own.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use net::balance::Protocol;
use net::dns::LISTEN_PORT;

use crate::containers::Server;
use crate::fixtures::{TUNNEL_PORT, published, vip};
use crate::lab::{exec, inside, ip, outer6};
use crate::nodes::{APP, DOCKER0, DOCKER0_V6, INTERNAL, Nodes, OTHER};
use crate::reach::{Kind, Probe, check, start_sink};

/// `+` is open, `-` closed and `h` open with host access only. The columns are the
/// sources:
///
/// 1. a member of the network, on the first node
/// 2. a member on the second node
/// 3. a member on the second node that uses the first node's gateway as its router
/// 4. a container on another overlay
/// 5. a container on an internal overlay
/// 6. a container on the engine's default bridge
/// 7. a machine that routes through the first node
///
/// Destinations are on the first node unless noted otherwise.
const MATRIX: [(&str, &str); 17] = [
    ("VIP", "+++----"),
    ("VIP, ping", "+++----"),
    ("task", "+++----"),
    ("resolver", "+++----"),
    ("resolver's own port", "-------"),
    ("gateway", "-------"),
    ("gateway, ping", "+++----"),
    ("VIP of the internal network", "----+--"),
    ("node", "h+-h-++"),
    ("docker0", "hh-h-++"),
    ("loopback", "-------"),
    ("VXLAN port", "-------"),
    ("VXLAN port of the second node", "-------"),
    ("tunnel port", "------+"),
    ("tunnel port of the second node", "------+"),
    ("published port", "++++-++"),
    ("outside", "++-+-++"),
];

const BOTH: &[Kind] = &[Kind::Tcp, Kind::Udp];
const DNS: &[Kind] = &[Kind::Tcp, Kind::Dns];

/// The resolver and VXLAN speak IPv4 only.
fn destination(nodes: &Nodes, name: &str) -> (Vec<IpAddr>, u16, &'static [Kind]) {
    let vip = nodes.on(APP, 100).to_vec();
    let gateway = nodes.on(APP, 1).to_vec();
    let first = nodes.node(0).to_vec();
    let second = nodes.node(1).to_vec();
    let pair = |v4: Ipv4Addr, v6: Ipv6Addr| vec![v4.into(), v6.into()];
    match name {
        "VIP" => (vip, 8080, BOTH),
        "VIP, ping" => (vip, 0, &[Kind::Ping]),
        "task" => (nodes.on(APP, 11).to_vec(), 8080, BOTH),
        "resolver" => (vec![gateway[0]], 53, DNS),
        "resolver's own port" => (vec![gateway[0]], LISTEN_PORT, DNS),
        "gateway" => (gateway, 9100, BOTH),
        "gateway, ping" => (gateway, 0, &[Kind::Ping]),
        "VIP of the internal network" => (nodes.on(INTERNAL, 100).to_vec(), 8080, BOTH),
        "node" => (first, 9100, BOTH),
        "docker0" => (pair(DOCKER0, DOCKER0_V6), 9100, BOTH),
        "loopback" => (pair(Ipv4Addr::LOCALHOST, Ipv6Addr::LOCALHOST), 9100, BOTH),
        "VXLAN port" => (vec![first[0]], 4789, &[Kind::Vxlan(11)]),
        "VXLAN port of the second node" => (vec![second[0]], 4789, &[Kind::Vxlan(21)]),
        "tunnel port" => (first, TUNNEL_PORT, &[Kind::Udp]),
        "tunnel port of the second node" => (second, TUNNEL_PORT, &[Kind::Udp]),
        "published port" => (first, 80, BOTH),
        "outside" => (pair([192, 168, 77, 99].into(), outer6(99)), 9100, BOTH),
        other => panic!("no destination {other}"),
    }
}

fn probes(nodes: &Nodes, netns: &str, name: &str, is_open: bool) -> Vec<Probe> {
    let (addresses, port, kinds) = destination(nodes, name);
    let each = addresses.iter().flat_map(|address| {
        let probe = |kind: &Kind| Probe::new(netns, *kind, (*address, port), is_open);
        kinds.iter().map(probe).collect::<Vec<_>>()
    });
    each.collect()
}

fn serve(netns: &str, port: u16) -> Server {
    start_sink(netns, "::", port);
    Server::start(netns, port, "server")
}

/// The sources, in the order of the columns.
fn add_sources(nodes: &mut Nodes) -> [String; 7] {
    let sources = [
        nodes.add_task(0, &[APP], 12),
        nodes.add_task(1, &[APP], 21),
        nodes.add_task(1, &[APP], 22),
        nodes.add_task(0, &[OTHER], 12),
        nodes.add_task(0, &[INTERNAL], 12),
        nodes.add_plain(),
        nodes.lab.outside(),
    ];
    let [gateway, gateway6] = nodes.on(APP, 1);
    for (netns, [router, router6]) in [
        (&sources[2], [gateway, gateway6]),
        (&sources[6], nodes.node(0)),
    ] {
        ip(netns, &format!("route replace default via {router}"));
        ip(netns, &format!("-6 route replace default via {router6}"));
    }
    for netns in &sources {
        // Loopback addresses leave by the default route.
        ip(netns, "addr flush dev lo");
        exec(netns, "sysctl", "-qw net.ipv4.conf.all.route_localnet=1");
        inside(netns, || {
            std::fs::write("/proc/sys/net/ipv4/ping_group_range", "0 0").unwrap();
        });
    }
    sources
}

/// The engine's source NAT for its default bridge. It filters nothing.
fn masquerade_docker0(netns: &str) {
    for (program, subnet) in [("iptables", "172.17.0.0/24"), ("ip6tables", "fd17::/64")] {
        let rule = format!("-t nat -A POSTROUTING -s {subnet} ! -o docker0 -j MASQUERADE");
        exec(netns, program, &rule);
    }
}

fn check_matrix(host_access: bool) {
    let mut nodes = Nodes::new();
    let tasks = [APP, INTERNAL].map(|network| nodes.add_task(0, &[network], 11));
    let sources = add_sources(&mut nodes);
    let hosts = [0, 1].map(|host| nodes.lab.hosts[host].netns.clone());
    let mut servers = Vec::from(tasks.each_ref().map(|task| serve(task, 8080)));
    servers.push(serve(&nodes.lab.outside(), 9100));
    start_sink(&sources[1], "::", 8080);
    for host in &hosts {
        servers.push(serve(host, 9100));
        start_sink(host, "::", TUNNEL_PORT);
        masquerade_docker0(host);
    }
    let vips = [APP, INTERNAL].map(|network| vip(&nodes.overlays[network], 100, &[11]));
    let ports = [Protocol::Tcp, Protocol::Udp].map(|it| published(it, 80, &vips[0].backends));
    nodes.apply(|desired| {
        desired.balance.vips = vips.to_vec();
        desired.balance.published = ports.to_vec();
        desired.balance.host_access = host_access;
    });
    let mut all = Vec::new();
    for (name, row) in MATRIX {
        for ((column, netns), cell) in (1..).zip(&sources).zip(row.chars()) {
            let is_open = cell == '+' || cell == 'h' && host_access;
            all.extend(probes(&nodes, netns, name, is_open).into_iter().map(|it| {
                let name = format!("source {column} to {name}");
                Probe { name, ..it }
            }));
        }
    }
    // Controls for the rows that are closed to every source: a node gets through.
    for (host, name) in [
        (0, "resolver's own port"),
        (0, "gateway"),
        (0, "loopback"),
        (1, "VXLAN port"),
        (0, "VXLAN port of the second node"),
    ] {
        all.extend(probes(&nodes, &hosts[host], name, true));
    }
    check(&all);
}

#[test]
fn the_matrix_holds_with_host_access() {
    check_matrix(true);
}

#[test]
fn the_matrix_holds_without_host_access() {
    check_matrix(false);
}

/// Without an underlay device, only the source address identifies a peer.
#[test]
fn containers_cannot_inject_by_a_forged_source_or_an_unknown_node_address() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    start_sink(&task, "::", 8080);
    let local = [nodes.add_task(0, &[OTHER], 12), nodes.add_plain()];
    let remote = nodes.add_task(1, &[OTHER], 21);
    nodes.apply(|desired| {
        for network in &mut desired.overlay.networks {
            network.underlay = None;
        }
    });
    let [first, second] = [0, 1].map(|host| &nodes.lab.hosts[host]);
    let unknown = Ipv4Addr::new(192, 168, 77, 50);
    ip(&first.netns, &format!("addr add {unknown}/24 dev eth0"));
    exec(
        &first.netns,
        "sysctl",
        "-qw net.ipv4.conf.docker0.rp_filter=2",
    );
    let mut probes = vec![
        Probe::new(&second.netns, Kind::Vxlan(11), (unknown, 4789), true),
        Probe::new(&remote, Kind::Vxlan(11), (unknown, 4789), false),
    ];
    for netns in &local {
        ip(netns, &format!("addr add {}/32 dev lo", second.address));
        probes.extend([first.address, Ipv4Addr::BROADCAST].map(|to| Probe {
            from: Some(second.address.into()),
            ..Probe::new(netns, Kind::Vxlan(11), (to, 4789), false)
        }));
    }
    check(&probes);
}

/// The input chain accepts untracked VXLAN packets early, and operators often untrack that port.
#[test]
fn containers_cannot_inject_on_a_host_that_untracks_the_vxlan_port() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    start_sink(&task, "::", 8080);
    let members = [nodes.add_task(0, &[APP], 12), nodes.add_task(1, &[APP], 21)];
    let service = vip(&nodes.overlays[APP], 100, &[]);
    nodes.apply(|desired| {
        desired.balance.vips = vec![service.clone()];
        for network in &mut desired.overlay.networks {
            network.underlay = None;
        }
    });
    let [first, second] = [0, 1].map(|host| &nodes.lab.hosts[host]);
    for host in [first, second] {
        let rule = "-t raw -A PREROUTING -p udp --dport 4789 -j CT --notrack";
        exec(&host.netns, "iptables", rule);
    }
    let probe = |netns, to, is_open| Probe::new(netns, Kind::Vxlan(11), (to, 4789), is_open);
    let mut probes = vec![probe(&second.netns, first.address, true)];
    for netns in &members {
        let targets = [first.address, nodes.overlays[APP].ip(1), service.address];
        probes.extend(targets.map(|to| probe(netns, to, false)));
    }
    check(&probes);
}
