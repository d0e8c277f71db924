//! Tests of VIPs that map ports, and of switching their backends.

use std::io::{Read, Write};
use std::net::{IpAddr, Ipv6Addr, TcpListener, TcpStream};

use net::balance::{
    AddressBlock, DesiredPolicy, DesiredPort, DesiredRule, DesiredVipPort, Protocol,
};

use crate::containers::{
    Load, Server, UdpClient, assert_unreachable, call, read_response, start_udp,
};
use crate::fixtures::vip;
use crate::lab::{WAIT, exec, inside};
use crate::site::{CLIENT, SAMPLE_CALLS, Site, distinct_responses, set};

/// Returns port 80 of the VIP `.100`, with the last address byte and the port of each backend.
fn mapped(site: &Site, protocol: Protocol, backends: &[(u8, u16)]) -> DesiredVipPort {
    let backends = backends.iter();
    DesiredVipPort {
        name: "web".to_owned(),
        address: site.overlay.ip(100),
        protocol,
        port: 80,
        to_nodes: false,
        backends: backends.map(|it| (site.overlay.ip(it.0), it.1)).collect(),
        sticky: false,
    }
}

/// Applies `ports` and publishes each at 8000. All containers also serve another VIP, as the tasks
/// of a service do.
fn apply(site: &mut Site, ports: &[DesiredVipPort]) {
    site.overlay.vips = vec![100, 101];
    site.held = vec![11, 12, 21];
    let published = ports.iter().map(|port| {
        let backends: Vec<_> = port.backends.iter().map(|it| it.0).collect();
        DesiredPort {
            protocol: port.protocol,
            target_port: port.port,
            targets: port.backends.clone(),
            service: port.address,
            backends6: backends.clone(),
            backends,
            ..site.port(8000, &[])
        }
    });
    let published: Vec<_> = published.collect();
    let vips = [site.vip(&[]), vip(&site.overlay, 101, &site.held)];
    for host in 0..3 {
        let mut desired = site.desired(host, &vips, &published);
        desired.balance.vip_ports = ports.to_vec();
        let to_nodes = ports.iter().any(|port| port.to_nodes);
        desired
            .balance
            .relayed_ports
            .extend(to_nodes.then_some(8000));
        desired.balance.switchable = [vips[0].address].into();
        site.lab.hosts[host].apply(desired);
    }
}

fn serve(site: &Site) -> [Server; 2] {
    [(1, 8081, "blue"), (2, 8082, "green")]
        .map(|(at, port, name)| Server::start(&site.containers[at], port, name))
}

fn both(site: &Site, last: u8) -> [IpAddr; 2] {
    [site.overlay.ip(last).into(), site.overlay.ip6(last).into()]
}

fn name(response: &str) -> String {
    response.split(' ').next().unwrap().to_owned()
}

#[test]
fn each_backend_is_reached_on_its_own_port_and_other_ports_are_refused() {
    let mut site = Site::dual();
    let _servers = serve(&site);
    let _unmapped = site.serve();
    let port = mapped(&site, Protocol::Tcp, &[(12, 8081), (21, 8082)]);
    apply(&mut site, &[port]);
    let caller = &site.containers[0];
    for (vip, own) in both(&site, 100).into_iter().zip(both(&site, 11)) {
        let replies = distinct_responses(SAMPLE_CALLS, || read_response(caller, vip, 80));
        assert_eq!(
            replies,
            set(&[&format!("blue {own}"), &format!("green {own}")])
        );
        // A backend that picks itself is served too.
        let replies = distinct_responses(SAMPLE_CALLS, || {
            name(&read_response(&site.containers[1], vip, 80))
        });
        assert_eq!(replies, set(&["blue", "green"]));
        for port in [8080, 8081, 8000] {
            let refused = call(caller, vip, port).unwrap_err();
            assert_eq!(refused.kind(), std::io::ErrorKind::ConnectionRefused);
        }
        assert!(UdpClient::new(caller, vip, 80).send_query().is_err());
    }
    let outside = site.lab.outside();
    let host = &site.lab.hosts[2];
    for (address, client) in [
        (IpAddr::from(host.address), CLIENT),
        (host.address6.into(), "fd77::63"),
    ] {
        let replies = distinct_responses(SAMPLE_CALLS, || read_response(&outside, address, 8000));
        let expected = [format!("blue {client}"), format!("green {client}")];
        assert_eq!(replies, expected.into());
    }
    let relayed = distinct_responses(SAMPLE_CALLS, || {
        read_response(&host.netns, Ipv6Addr::LOCALHOST, 8000)
    });
    assert_eq!(relayed, set(&["blue 10.0.1.3", "green 10.0.1.3"]));
}

#[test]
fn a_sticky_port_keeps_a_client_on_one_backend() {
    let mut site = Site::new();
    let _servers = serve(&site);
    let mut port = mapped(&site, Protocol::Tcp, &[(12, 8081), (21, 8082)]);
    port.sticky = true;
    apply(&mut site, &[port]);
    let replies = distinct_responses(SAMPLE_CALLS, || {
        read_response(&site.containers[0], site.overlay.ip(100), 80)
    });
    assert_eq!(replies.len(), 1, "{replies:?}");
}

#[test]
fn switching_backends_fails_no_request_and_changes_no_rule() {
    let mut site = Site::dual();
    let _servers = serve(&site);
    let ports = [(12, 8081), (21, 8082)].map(|it| [mapped(&site, Protocol::Tcp, &[it])]);
    apply(&mut site, &ports[0]);
    let host = site.lab.hosts[0].netns.clone();
    let rules = || exec(&host, "nft", "--terse --handle list ruleset");
    let before = rules();
    let caller = site.containers[0].clone();
    let [v4, v6] = both(&site, 100).map(|vip| Load::start(&caller, vip, 80));
    let outer = Load::start(&site.lab.outside(), site.lab.hosts[2].address, 8000);
    for round in 1..=10 {
        apply(&mut site, &ports[round % 2]);
        let replies = read_response(&caller, site.overlay.ip(100), 80);
        assert_eq!(name(&replies), ["blue", "green"][round % 2]);
    }
    for load in [v4, v6, outer] {
        WAIT.block_until("the client has made requests", || load.calls() > 10);
        let failed: Vec<_> = load.end().into_iter().filter_map(Result::err).collect();
        assert!(failed.is_empty(), "{failed:?}");
    }
    assert_eq!(rules(), before);
}

#[test]
fn a_switch_keeps_tcp_connections_and_moves_udp_flows() {
    let mut site = Site::dual();
    let blue = inside(&site.containers[1], || {
        TcpListener::bind("[::]:8081").unwrap()
    });
    start_udp(&site.containers[1], 8081, "blue");
    start_udp(&site.containers[2], 8082, "green");
    let [before, after] = [(12, 8081), (21, 8082)]
        .map(|it| [Protocol::Tcp, Protocol::Udp].map(|protocol| mapped(&site, protocol, &[it])));
    apply(&mut site, &before);
    let caller = site.containers[0].clone();
    let vip = site.overlay.ip(100);
    let mut client = inside(&caller, || TcpStream::connect((vip, 80)).unwrap());
    let (mut server, _) = blue.accept().unwrap();
    let flows = [
        UdpClient::new(&caller, vip, 80),
        UdpClient::new(&caller, site.overlay.ip6(100), 80),
        UdpClient::new(&site.lab.outside(), site.lab.hosts[2].address, 8000),
    ];
    let replies = || {
        flows
            .each_ref()
            .map(|flow| name(&flow.send_query().unwrap()))
    };
    assert_eq!(replies(), ["blue"; 3]);
    apply(&mut site, &after);
    assert_eq!(replies(), ["green"; 3]);
    client.write_all(b"!").unwrap();
    server
        .set_read_timeout(Some(crate::lab::WAIT_LIMIT))
        .unwrap();
    server.read_exact(&mut [0]).unwrap();
}

#[test]
fn lost_elements_are_reported_and_restored() {
    let mut site = Site::dual();
    let _servers = serve(&site);
    let port = mapped(&site, Protocol::Tcp, &[(21, 8082)]);
    apply(&mut site, &[port]);
    let host = &mut site.lab.hosts[0];
    assert_eq!(host.compare(), [""; 0]);
    exec(&host.netns, "nft", "flush map ip swarmr port_backends_vip");
    let drift = "restore port_backends_vip: 1 elements are missing, 0 are unexpected";
    // The periodic check may be first.
    assert!(
        [host.compare(), host.repaired()]
            .concat()
            .contains(&drift.to_owned())
    );
    host.reconcile();
    let replies = read_response(&site.containers[0], site.overlay.ip(100), 80);
    assert_eq!(replies, "green 10.0.1.11");
}

/// Returns a port whose backends are port 6443 of these hosts.
fn to_hosts(site: &Site, protocol: Protocol, hosts: &[usize]) -> DesiredVipPort {
    DesiredVipPort {
        backends: Vec::from_iter(hosts.iter().map(|it| (site.lab.hosts[*it].address, 6443))),
        to_nodes: true,
        ..mapped(site, protocol, &[])
    }
}

fn serve_on_hosts(site: &Site) -> [Server; 2] {
    [(0, "first"), (1, "second")]
        .map(|(at, name)| Server::start(&site.lab.hosts[at].netns, 6443, name))
}

#[test]
fn a_port_leads_to_this_node_and_to_others_without_opening_the_host() {
    let mut site = Site::new();
    let _servers = serve_on_hosts(&site);
    for host in &site.lab.hosts {
        exec(&host.netns, "iptables", "-P FORWARD DROP");
    }
    let port = to_hosts(&site, Protocol::Tcp, &[0, 1]);
    apply(&mut site, &[port]);
    let vip = site.overlay.ip(100);
    let hosts = &site.lab.hosts;
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&site.containers[0], vip, 80));
    assert_eq!(replies, set(&["first 10.0.1.11", "second 192.168.77.1"]));
    assert_unreachable(&site.containers[0], hosts[0].address, 6443);
    for host in [0, 2] {
        let replies = distinct_responses(SAMPLE_CALLS, || {
            name(&read_response(&hosts[host].netns, vip, 80))
        });
        assert_eq!(replies, set(&["first", "second"]));
        let outside = site.lab.outside();
        let relayed = distinct_responses(SAMPLE_CALLS, || {
            name(&read_response(&outside, hosts[host].address, 8000))
        });
        assert_eq!(relayed, set(&["first", "second"]));
    }
    assert_eq!(site.lab.hosts[0].compare(), [""; 0]);
}

#[test]
fn a_flow_leaves_a_node_that_is_no_longer_a_backend() {
    let mut site = Site::new();
    start_udp(&site.lab.hosts[1].netns, 6443, "second");
    start_udp(&site.lab.hosts[2].netns, 6443, "third");
    let [before, after] = [1, 2].map(|host| [to_hosts(&site, Protocol::Udp, &[host])]);
    apply(&mut site, &before);
    let flow = UdpClient::new(&site.containers[0], site.overlay.ip(100), 80);
    assert_eq!(name(&flow.send_query().unwrap()), "second");
    apply(&mut site, &after);
    assert_eq!(name(&flow.send_query().unwrap()), "third");
}

#[test]
fn policy_block_matches_nodes_only_with_blocks_match_nodes() {
    let mut site = Site::new();
    let _servers = serve_on_hosts(&site);
    let nodes = Vec::from_iter(site.lab.hosts.iter().map(|it| IpAddr::from(it.address)));
    let vip = site.overlay.ip(100);
    for (backend, blocks_match_nodes) in [(0, true), (1, true), (0, false), (1, false)] {
        let mut desired = site.desired(0, &[site.vip(&[])], &[]);
        desired.balance.vip_ports = vec![to_hosts(&site, Protocol::Tcp, &[backend])];
        desired.policies.node_addresses.clone_from(&nodes);
        desired.policies.policies = vec![DesiredPolicy {
            addresses: vec![site.overlay.ip(11)],
            egress: Some(vec![DesiredRule {
                blocks: vec![AddressBlock::single(nodes[backend])],
                blocks_match_nodes,
                ..DesiredRule::default()
            }]),
            ..DesiredPolicy::default()
        }];
        site.lab.hosts[0].apply(desired);
        if blocks_match_nodes {
            assert_eq!(
                name(&read_response(&site.containers[0], vip, 80)),
                ["first", "second"][backend]
            )
        } else {
            assert_unreachable(&site.containers[0], vip, 80)
        }
    }
}
