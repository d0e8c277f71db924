//! Changes to a host that cut its containers off: lost settings and rules, and unplugged interfaces.

use std::net::{Ipv4Addr, Ipv6Addr, UdpSocket};
use std::process::{Command, Stdio};

use net::balance::{DesiredPort, Protocol};
use net::datapath::LOST_DEFAULT_ROUTE;
use net::inside::Inside;
use net::overlay::{LinkChanges, disconnected_addresses};

use crate::containers::{UdpClient, read_response, start_udp};
use crate::fixtures::published;
use crate::lab::{Lab, WAIT, exec, inside, ip};
use crate::reach::{Kind, Probe, check, start_sink};
use crate::site::{CLIENT, Site};

#[test]
fn forwarding_of_an_interface_is_restored_if_that_is_safe_and_otherwise_reported() {
    let mut site = Site::new();
    let _servers = site.serve();
    let ports = [site.port(8000, &[11])];
    site.apply(&[], &ports);
    let desired = site.desired(0, &[], &ports);
    let outside = site.lab.outside();
    let host = &mut site.lab.hosts[0];
    ip(&host.netns, "link add private type bridge");
    for interface in ["eth0", "dpbr1", "private"] {
        let setting = format!("-qw net.ipv4.conf.{interface}.forwarding=0");
        exec(&host.netns, "sysctl", &setting);
    }
    let repair = |interface| format!("set /proc/sys/net/ipv4/conf/{interface}/forwarding to 1");
    assert!(host.compare().contains(&repair("eth0")));
    let problems = host.try_apply(desired);
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(problems[0].starts_with(&format!("cannot {}", repair("eth0"))));

    exec(&host.netns, "iptables", "-P FORWARD DROP");
    host.reconcile();
    assert_eq!(
        read_response(&outside, host.address, 8000),
        format!("a {CLIENT}")
    );
    let private = exec(&host.netns, "sysctl", "-n net.ipv4.conf.private.forwarding");
    assert_eq!(private.trim(), "0");
}

#[test]
fn replies_leave_by_the_source_routed_interface_of_their_request() {
    let mut site = Site::dual();
    let _servers = site.serve();
    start_udp(&site.containers[2], 8080, "c");
    let outside = site.lab.outside();
    let host = site.lab.hosts[0].netns.clone();
    // The client is behind the second uplink, and the first one leads to a gateway that forwards nothing.
    let second = format!("link add eth1 type veth peer name uplink netns {outside}");
    ip(&host, &second);
    for line in [
        "link set uplink up",
        "addr add 198.51.100.1/24 dev uplink",
        "addr add fd51::1/64 dev uplink nodad",
        "addr add 203.0.113.7/32 dev uplink",
        "addr add fd13::7/128 dev uplink nodad",
        "route add 198.51.100.2 dev uplink src 203.0.113.7",
    ] {
        ip(&outside, line);
    }
    for line in [
        "link set eth1 up",
        "addr add 198.51.100.2/24 dev eth1",
        "addr add fd51::2/64 dev eth1 nodad",
        "route add default via 192.168.77.98",
        "route add default via 198.51.100.1 table 100",
        "rule add from 198.51.100.2 lookup 100",
        "-6 route add default via fd77::62",
        "-6 route add default via fd51::1 table 100",
        "-6 rule add from fd51::2 lookup 100",
    ] {
        ip(&host, line);
    }
    ip(&outside, "-6 route add fd51::2 dev uplink src fd13::7");
    exec(&host, "sysctl", "-qw net.ipv4.conf.all.rp_filter=1");
    let remote = [site.overlay.ip(21)];
    let ports = [
        site.port(8000, &[11]),
        site.port(8001, &[21]),
        published(Protocol::Udp, 8002, &remote),
    ];
    site.apply(&[], &ports);

    let address = Ipv4Addr::new(198, 51, 100, 2);
    assert_eq!(read_response(&outside, address, 8000), "a 203.0.113.7");
    assert_eq!(read_response(&outside, address, 8001), "c 203.0.113.7");
    let datagrams = UdpClient::new(&outside, address, 8002);
    assert_eq!(datagrams.send_query().unwrap(), "c 203.0.113.7");
    let address6: Ipv6Addr = "fd51::2".parse().unwrap();
    assert_eq!(read_response(&outside, address6, 8001), "c fd13::7");
    // The first datagram that is too large for the overlay teaches the client the path's MTU.
    drop(UdpClient::new(&outside, address, 8002).request_with_length(1_472));
    let route = exec(&outside, "ip", &format!("route get {address}"));
    assert!(route.contains(" mtu "), "{route}");

    // The rule's table had no route to a container, and has none to the first uplink's subnet.
    site.lab.hosts[0].reconcile();
    assert!(read_response(&host, address, 8001).starts_with("c "));
    assert!(read_response(&site.containers[1], address, 8000).starts_with("a "));
    let first = site.lab.hosts[0].address;
    assert_eq!(read_response(&outside, first, 8000), format!("a {CLIENT}"));
    assert_eq!(site.lab.hosts[0].compare(), [""; 0]);

    // A container cannot use the host's address.
    let container = &site.containers[0];
    ip(container, &format!("addr add {first}/32 dev lo"));
    start_sink(&outside, CLIENT, 9000);
    let client: Ipv4Addr = CLIENT.parse().unwrap();
    let honest = Probe::new(container, Kind::Udp, (client, 9000), true);
    let forged = Probe {
        from: Some(first.into()),
        is_open: false,
        ..honest.clone()
    };
    check(&[honest, forged]);

    ip(&host, "rule del from 198.51.100.2 lookup 100");
    site.lab.hosts[0].reconcile();
    let setting = exec(&host, "sysctl", "-n net.ipv4.conf.dpbr1.accept_local");
    assert_eq!(setting.trim(), "0");
}

#[test]
fn a_missing_default_route_is_reported_only_if_the_host_had_one() {
    let mut site = Site::new();
    site.apply(&[], &[]);
    let host = &mut site.lab.hosts[0];
    for (change, is_lost) in [
        ("link set eth0 up", false),
        ("route add default via 192.168.77.99", false),
        ("route del default", true),
        ("route add default via 192.168.77.99 table 52", true),
        ("rule add lookup 52 priority 40000", false),
    ] {
        ip(&host.netns, change);
        let found = host.compare();
        let is_reported = found.iter().any(|it| it.contains(LOST_DEFAULT_ROUTE));
        assert_eq!(is_reported, is_lost, "{change}: {found:?}");
    }
}

#[test]
fn a_container_is_disconnected_by_any_change_but_a_port_that_is_down() {
    let mut lab = Lab::new(1);
    lab.add_bridge(0, "dpbr1", Ipv4Addr::new(10, 0, 1, 1));
    let host = lab.hosts[0].netns.clone();
    let cases = [
        (false, "link set PORT down", true),
        (false, "link set PORT nomaster", false),
        (false, "link delete PORT", false),
        (true, "link set eth0 down", false),
        // Some runtimes take the address off the interface.
        (true, "addr flush dev eth0", true),
    ];
    for (last, (is_inside, change, stays_connected)) in (11..).zip(cases) {
        let address = Ipv4Addr::new(10, 0, 1, last);
        let container = lab.add_container(0, &[("dpbr1", address)]);
        let mut process = inside(&container, || {
            Command::new("cat").stdin(Stdio::piped()).spawn().unwrap()
        });
        let missing = |expected| {
            let namespace = Inside::of_process(process.id().into()).unwrap();
            inside(&host, || {
                disconnected_addresses(namespace, &[expected]).unwrap()
            })
        };
        assert!(missing(address).is_empty());
        let other = Ipv4Addr::new(10, 0, 1, 99);
        assert_eq!(missing(other), [other]);

        let changes = inside(&host, || LinkChanges::open().unwrap());
        let port = format!("v{address}");
        ip(
            if is_inside { &container } else { &host },
            &change.replace("PORT", &port),
        );
        assert_eq!(missing(address).is_empty(), stays_connected, "{change}");
        if stays_connected {
            assert!(exec(&host, "ip", &format!("link show {port}")).contains(",UP"));
        } else {
            WAIT.block_until("the host announces the change", || changes.take());
        }
        process.kill().unwrap();
        process.wait().unwrap();
    }
}

#[test]
fn a_udp_flow_leaves_a_backend_whose_node_is_out_of_reach() {
    let mut site = Site::new();
    start_udp(&site.containers[1], 8080, "near");
    start_udp(&site.containers[2], 8080, "far");
    site.held = vec![12, 21];
    site.apply(&[site.vip(&[21])], &[]);
    let vip = site.overlay.ip(100);
    let client = UdpClient::new(&site.containers[0], vip, 8080);
    assert_eq!(client.send_query().unwrap(), "far 10.0.1.11");

    let mut desired = site.desired(0, &[site.vip(&[12])], &[]);
    desired.balance.switchable.insert(vip);
    site.lab.hosts[0].apply(desired);
    assert_eq!(client.send_query().unwrap(), "near 10.0.1.11");
}

#[test]
fn udp_flows_that_began_during_a_firewall_reload_recover() {
    let mut site = Site::new();
    start_udp(&site.containers[1], 8080, "b");
    let port = DesiredPort {
        protocol: Protocol::Udp,
        ..site.port(8000, &[12])
    };
    site.apply(&[site.vip(&[12])], &[port]);
    let flows = [
        (site.lab.outside(), (site.lab.hosts[0].address, 8000_u16)),
        (site.containers[0].clone(), (site.overlay.ip(100), 8080)),
    ];
    let host = &mut site.lab.hosts[0];
    // A stateful rule keeps conntrack running.
    let reload = "flush ruleset ; add table ip own ; add chain ip own input ; \
                  add rule ip own input ct state established accept";
    exec(&host.netns, "nft", reload);
    let flows = flows.map(|(netns, destination)| {
        let socket = inside(&netns, || UdpSocket::bind("0.0.0.0:0").unwrap());
        socket.set_nonblocking(true).unwrap();
        socket.send_to(b"?", destination).unwrap();
        (socket, destination)
    });
    host.reconcile();
    for (socket, destination) in flows {
        WAIT.block_until("the flow is answered", || {
            socket.send_to(b"?", destination).unwrap();
            socket.recv(&mut [0; 64]).is_ok()
        });
    }
}

#[test]
fn a_bridge_gets_its_gateway_addresses_and_routes_back() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[], &[site.port(8000, &[11])]);
    let outside = site.lab.outside();
    let host = &mut site.lab.hosts[2];
    for (program, change) in [
        ("ip", "route flush dev dpbr1"),
        ("ip", "-6 route flush dev dpbr1"),
        ("ip", "link set dpbr1 down"),
        ("ip", "addr del 10.0.1.3/24 dev dpbr1"),
        ("sysctl", "-qw net.ipv6.conf.dpbr1.disable_ipv6=1"),
    ] {
        exec(&host.netns, program, change);
        host.reconcile();
        let response = read_response(&outside, host.address, 8000);
        assert_eq!(response, format!("a {CLIENT}"), "{change}");
        let response = read_response(&host.netns, site.overlay.ip6(11), 8080);
        assert_eq!(response, format!("a {}", site.overlay.ip6(3)), "{change}");
    }
}
