//! Published ports on internal networks, with masquerading, beside the resolver
//! and beside the ports that the engine publishes.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

use net::balance::{DesiredPort, Protocol};
use net::dns::LISTEN_PORT;

use crate::containers::{Server, UdpClient, read_response, start_udp};
use crate::fixtures::{published, vip};
use crate::lab::{WAIT_LIMIT, exec, inside, ip};
use crate::nodes::{APP, DOCKER0, ENGINES, INTERNAL, Nodes, OTHER};
use crate::reach::{Kind, Probe, check, start_sink};
use crate::site::CLIENT;

#[test]
fn an_internal_network_is_reached_by_its_published_ports_alone() {
    let mut nodes = Nodes::new();
    nodes.overlays[OTHER].internal = true;
    let only = nodes.add_task(0, &[INTERNAL], 11);
    let both = nodes.add_task(0, &[APP, INTERNAL], 12);
    let other_network = nodes.add_task(0, &[OTHER], 13);
    let outside = nodes.lab.outside();
    let _servers =
        [(&only, "only"), (&both, "both"), (&outside, "outside")].map(|(netns, name)| {
            start_udp(netns, 8080, name);
            Server::start(netns, 8080, name)
        });
    let port = |protocol, number, network: usize, last| {
        published(protocol, number, &[nodes.overlays[network].ip(last)])
    };
    let ports = [
        port(Protocol::Tcp, 81, INTERNAL, 11),
        port(Protocol::Udp, 81, INTERNAL, 11),
        port(Protocol::Tcp, 82, INTERNAL, 12),
        // A UDP server on a wildcard address takes the source of its answer from
        // the route to the client, so the client must seem to be on this network.
        DesiredPort {
            masquerade: true,
            ..port(Protocol::Udp, 82, INTERNAL, 12)
        },
        port(Protocol::Tcp, 83, APP, 12),
    ];
    let service = vip(&nodes.overlays[INTERNAL], 100, &[11]);
    nodes.apply(|desired| {
        desired.balance.vips = vec![service.clone()];
        desired.balance.published = ports.to_vec();
    });
    for host in 0..2 {
        let netns = &nodes.lab.hosts[host].netns;
        let gateways = nodes.on(INTERNAL, 1 + u8::try_from(host).unwrap());
        let gateway = gateways[0];
        for (port, name) in [(81, "only"), (82, "both")] {
            for (family, client) in [CLIENT, "fd77::63"].into_iter().enumerate() {
                let to = nodes.node(host)[family];
                assert_eq!(
                    read_response(&outside, to, port),
                    format!("{name} {client}")
                );
                let expected = match port {
                    81 => format!("{name} {client}"),
                    _ => format!("{name} {}", gateways[family]),
                };
                assert_eq!(
                    UdpClient::new(&outside, to, port).send_query().unwrap(),
                    expected
                );
                assert_eq!(read_response(netns, to, port), format!("{name} {to}"));
            }
            let replies = read_response(netns, Ipv4Addr::LOCALHOST, port);
            assert_eq!(replies, format!("{name} {gateway}"));
        }
        let relayed = read_response(netns, Ipv6Addr::LOCALHOST, 81);
        assert_eq!(relayed, format!("only {gateway}"));
    }
    let mut closed = Vec::new();
    let mut close = |netns: &str, addresses: [IpAddr; 2], port| {
        closed.extend(addresses.map(|to| Probe::new(netns, Kind::Tcp, (to, port), false)));
    };
    for host in 0..2 {
        close(&only, nodes.node(host), 83);
        close(&other_network, nodes.node(host), 81);
    }
    close(&other_network, nodes.on(INTERNAL, 11), 8080);
    close(&other_network, nodes.on(INTERNAL, 100), 8080);
    ip(&outside, "route add default via 192.168.77.1");
    ip(&outside, "-6 route add default via fd77::1");
    close(&outside, nodes.on(INTERNAL, 11), 8080);
    close(
        &only,
        [CLIENT, "fd77::63"].map(|it| it.parse().unwrap()),
        8080,
    );
    check(&closed);
}

#[test]
fn masqueraded_port_hides_the_client_address_but_the_vip_keeps_it() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    let caller = nodes.add_task(1, &[APP], 21);
    // Like a task whose default route is on a macvlan network, it has no way back
    // to a client through the overlay.
    ip(&task, "route del default");
    ip(&task, "-6 route del default");
    let _server = Server::start(&task, 8080, "a");
    start_udp(&task, 8080, "a");
    let service = vip(&nodes.overlays[APP], 100, &[11]);
    let port = |protocol, number, host_ip| DesiredPort {
        masquerade: true,
        host_ip,
        ..published(protocol, number, &service.backends)
    };
    let second = nodes.node(1)[0];
    let ports = [
        port(Protocol::Tcp, 8080, None),
        port(Protocol::Udp, 8080, None),
        port(Protocol::Tcp, 81, Some(second)),
        published(Protocol::Tcp, 82, &service.backends),
    ];
    nodes.apply(|desired| {
        desired.balance.vips = vec![service.clone()];
        desired.balance.published = ports.to_vec();
    });
    let outside = nodes.lab.outside();
    for (host, last) in [(0, 1), (1, 2)] {
        for (to, gateway) in nodes.node(host).into_iter().zip(nodes.on(APP, last)) {
            let expected = format!("a {gateway}");
            assert_eq!(read_response(&outside, to, 8080), expected);
            assert_eq!(
                UdpClient::new(&outside, to, 8080).send_query().unwrap(),
                expected
            );
        }
        assert_eq!(nodes.lab.hosts[host].compare(), [""; 0]);
    }
    assert_eq!(read_response(&outside, second, 81), "a 10.0.1.2");
    assert_eq!(read_response(&caller, second, 82), "a 10.0.1.21");
    for (to, own) in nodes.on(APP, 100).into_iter().zip(nodes.on(APP, 21)) {
        assert_eq!(read_response(&caller, to, 8080), format!("a {own}"));
    }
    nodes.apply(|desired| desired.balance.published = ports[3..].to_vec());
    assert_eq!(read_response(&caller, second, 82), "a 10.0.1.21");
}

/// Asserts that the resolver answers at the first node's gateway. Test servers
/// answer with their name, the resolver with the query's ID.
fn assert_resolves(netns: &str, socket: Option<&UdpSocket>) {
    let resolver = SocketAddr::from(([10, 0, 1, 1], 53));
    let fresh = inside(netns, || UdpSocket::bind("0.0.0.0:0").unwrap());
    let socket = socket.unwrap_or(&fresh);
    socket.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    let query = b"ID\x01\0\0\x01\0\0\0\0\0\0\x01a\0\0\x01\0\x01";
    socket.send_to(query, resolver).unwrap();
    let mut response = [0; 600];
    assert_eq!(socket.recv_from(&mut response).unwrap().1, resolver);
    assert!(response.starts_with(b"ID"));
    check(&[Probe::new(netns, Kind::Tcp, resolver, true)]);
}

#[test]
fn port_53_of_the_host_is_free_for_a_container() {
    let mut nodes = Nodes::new();
    let member = nodes.add_task(0, &[APP], 12);
    let other_network = nodes.add_task(0, &[OTHER], 12);
    let server = nodes.add_plain();
    nodes.apply(|_| {});
    let host = nodes.lab.hosts[0].netns.clone();
    let address = nodes.node(0)[0];
    let outside = nodes.lab.outside();
    let _own = Server::start(&host, 53, "host");
    start_udp(&host, 53, "host");
    assert_eq!(
        read_response(&outside, address, 53),
        format!("host {CLIENT}")
    );
    assert_resolves(&member, None);
    // The engine publishes a port at every local address, gateways included.
    let _published = Server::start(&server, 53, "plain");
    start_udp(&server, 53, "plain");
    for chain in ["PREROUTING", "OUTPUT"] {
        for protocol in ["tcp", "udp"] {
            let rule = format!(
                "-t nat -A {chain} -m addrtype --dst-type LOCAL -p {protocol} --dport 53 \
                 -j DNAT --to-destination 172.17.0.2"
            );
            exec(&host, "iptables", &rule);
        }
    }
    assert_eq!(
        read_response(&outside, address, 53),
        format!("plain {CLIENT}")
    );
    assert_resolves(&member, None);
    assert_resolves(&host, None);
    let resolver = (nodes.on(APP, 1)[0], 53);
    check(&[Kind::Tcp, Kind::Dns].map(|kind| Probe::new(&other_network, kind, resolver, false)));
}

#[test]
fn the_resolvers_ports_can_be_published() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    let _server = Server::start(&task, 8080, "a");
    start_udp(&task, 8080, "a");
    let backends = [nodes.overlays[APP].ip(11)];
    nodes.apply(|desired| {
        for port in [53, LISTEN_PORT] {
            let both = [Protocol::Tcp, Protocol::Udp].map(|it| published(it, port, &backends));
            desired.balance.published.extend(both);
        }
    });
    let outside = nodes.lab.outside();
    let expected = format!("a {CLIENT}");
    for (host, port) in [(0, 53), (1, 53), (0, LISTEN_PORT), (1, LISTEN_PORT)] {
        let to = nodes.node(host)[0];
        assert_eq!(read_response(&outside, to, port), expected);
        assert_eq!(
            UdpClient::new(&outside, to, port).send_query().unwrap(),
            expected
        );
    }
    assert_resolves(&task, None);
}

#[test]
fn a_lookup_from_a_source_port_used_before_the_redirect_is_answered() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    // Any NAT rule makes the kernel track the flow as untranslated.
    nodes.load_engine_rules(ENGINES[0]);
    let host = &nodes.lab.hosts[0].netns;
    let previous = inside(host, || UdpSocket::bind("10.0.1.1:53").unwrap());
    previous.set_read_timeout(Some(WAIT_LIMIT)).unwrap();
    let client = inside(&task, || UdpSocket::bind("0.0.0.0:0").unwrap());
    client.send_to(b"?", "10.0.1.1:53").unwrap();
    previous.recv(&mut [0]).unwrap();
    nodes.apply(|_| {});
    // The bridge has a new MAC address.
    ip(&task, "neigh flush all");
    assert_resolves(&task, Some(&client));
}

#[test]
fn ports_that_the_engine_publishes_are_reached_through_its_own_rules() {
    for engine in ENGINES {
        let mut nodes = Nodes::new();
        let app = nodes.add_task(0, &[APP], 11);
        let internal = nodes.add_task(0, &[INTERNAL], 11);
        let plain = nodes.add_plain();
        let _servers = [&app, &internal, &plain].map(|netns| Server::start(netns, 80, "a"));
        start_sink(&internal, "::", 8080);
        // The engine leaves connections from its masqueraded bridges to its userland
        // proxy.
        let _proxy = Server::start(&nodes.lab.hosts[0].netns, 8000, "proxy");
        nodes.load_engine_rules(engine);
        let port = published(Protocol::Udp, 81, &[nodes.overlays[INTERNAL].ip(11)]);
        nodes.apply(|desired| desired.balance.published = vec![port.clone()]);
        let node = nodes.node(0)[0];
        let outside = nodes.lab.outside();
        let tcp =
            |netns: &str, to: IpAddr, port, open| Probe::new(netns, Kind::Tcp, (to, port), open);
        let mut probes = vec![
            tcp(&app, node, 8000, true),
            tcp(&app, DOCKER0.into(), 8000, true),
            tcp(&outside, node, 8001, true),
            tcp(&outside, node, 8002, true),
            tcp(&internal, node, 8000, false),
            tcp(&internal, node, 8001, false),
            tcp(&app, nodes.on(APP, 1)[0], 8000, false),
            tcp(&plain, nodes.on(APP, 100)[0], 8001, false),
        ];
        for netns in [&outside, &app, &plain] {
            let entries = [0, 1].map(|host| (nodes.node(host)[0], 81));
            probes.extend(entries.map(|to| Probe::new(netns, Kind::Udp, to, true)));
        }
        check(&probes);
    }
}
