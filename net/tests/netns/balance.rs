//! Tests of reaching services by VIP and by published port, from every kind of client.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener, UdpSocket};
use std::time::Instant;

use net::balance::Protocol;

use crate::containers::{
    Server, UdpClient, assert_unreachable, call, call_from, read_response, start_udp,
};
use crate::fixtures::{Overlay, desired, published};
use crate::lab::{Lab, WAIT, WAIT_LIMIT, exec, inside, ip};
use crate::site::{CLIENT, SAMPLE_CALLS, Site, distinct_responses, set};

/// Waits until the port is free. A child process that another test is spawning may briefly keep the
/// closed socket open.
fn wait_until_free(netns: &str, port: u16) {
    WAIT.block_until("the port is free", || {
        inside(netns, || {
            let address = ("0.0.0.0", port);
            TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok()
        })
    });
}

#[test]
fn a_service_address_reaches_every_backend_with_the_callers_address() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[site.vip(&[12, 21])], &[]);
    let vip = site.overlay.ip(100);
    let caller = site.containers[0].clone();
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&caller, vip, 8080));
    assert_eq!(replies, set(&["b 10.0.1.11", "c 10.0.1.11"]));
    let caller = site.containers[2].clone();
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&caller, vip, 8080));
    // A hairpin connection is masqueraded, so the container sees its host's address.
    assert_eq!(replies, set(&["b 10.0.1.21", "c 10.0.1.2"]));
}

#[test]
fn a_task_that_calls_its_own_service_reaches_itself() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[site.vip(&[11])], &[site.port(80, &[11])]);
    let caller = &site.containers[0];
    assert_eq!(
        read_response(caller, site.overlay.ip(100), 8080),
        "a 10.0.1.1"
    );
    let host = site.lab.hosts[0].address;
    assert_eq!(read_response(caller, host, 80), "a 10.0.1.1");
}

#[test]
fn a_published_port_answers_on_every_host_and_sees_the_client() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[], &[site.port(80, &[11, 21])]);
    let outside = site.lab.outside();
    for (index, host) in site.lab.hosts[..3].iter().enumerate() {
        let address = host.address;
        let replies = distinct_responses(SAMPLE_CALLS, || read_response(&outside, address, 80));
        let both = [format!("a {CLIENT}"), format!("c {CLIENT}")];
        assert_eq!(replies, both.into_iter().collect(), "host {index}");
    }
}

#[test]
fn a_client_may_use_one_of_its_ports_for_several_hosts_at_once() {
    let mut site = Site::new();
    let listener = inside(&site.containers[2], || {
        TcpListener::bind(("0.0.0.0", 8080)).unwrap()
    });
    site.apply(&[], &[site.port(80, &[21])]);
    let outside = site.lab.outside();
    let connections = site.lab.hosts.iter().map(|host| {
        let mut client = call_from(&outside, 40_000, host.address, 80);
        let (mut server, address) = listener.accept().unwrap();
        assert_eq!(address.ip().to_string(), CLIENT);
        server.write_all(b"?").unwrap();
        client.read_exact(&mut [0]).unwrap();
        (client, server)
    });
    // All connections are open at the same time.
    assert_eq!(connections.collect::<Vec<_>>().len(), 3);
}

#[test]
fn only_balanced_traffic_passes_the_engine_filter() {
    let mut site = Site::new();
    let _servers = site.serve();
    for host in &site.lab.hosts {
        exec(&host.netns, "iptables", "-N DOCKER-USER");
        exec(&host.netns, "iptables", "-A FORWARD -j DOCKER-USER");
        exec(&host.netns, "iptables", "-P FORWARD DROP");
    }
    let vips = [site.vip(&[12, 21])];
    let ports = [site.port(80, &[12, 21])];
    site.apply(&vips, &ports);
    let outside = site.lab.outside();
    let check = |site: &Site| {
        let vip = site.overlay.ip(100);
        let inner = distinct_responses(SAMPLE_CALLS, || {
            read_response(&site.containers[0], vip, 8080)
        });
        assert_eq!(inner, set(&["b 10.0.1.11", "c 10.0.1.11"]));
        let outer = distinct_responses(SAMPLE_CALLS, || {
            read_response(&outside, site.lab.hosts[2].address, 80)
        });
        assert_eq!(outer, set(&["b 192.168.77.99", "c 192.168.77.99"]));
    };
    check(&site);
    ip(&outside, "route add 10.0.1.0/24 via 192.168.77.1");
    assert_unreachable(&outside, site.overlay.ip(11), 8080);
    // A starting engine rewrites its chains.
    for host in &mut site.lab.hosts[..3] {
        exec(&host.netns, "iptables", "-F DOCKER-USER");
        host.reconcile();
    }
    check(&site);
    for host in &mut site.lab.hosts[..3] {
        host.remove();
        let rules = exec(&host.netns, "iptables", "-S DOCKER-USER");
        assert_eq!(rules, "-N DOCKER-USER\n");
    }
}

#[test]
fn replies_to_outside_clients_are_bridged_and_not_routed() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[], &[site.port(80, &[21])]);
    // Locally generated packets, such as those from `dup`, pass this hook.
    let block = "add table ip block; \
                 add chain ip block o { type filter hook output priority 0 ; }; \
                 add rule ip block o ip saddr 10.0.1.21 drop";
    exec(&site.lab.hosts[1].netns, "nft", block);
    let receiver = site.lab.hosts[2].address;
    let replies = read_response(&site.lab.outside(), receiver, 80);
    assert_eq!(replies, format!("c {CLIENT}"));
}

#[test]
fn a_published_port_answers_on_the_host_itself() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[site.vip(&[11, 21])], &[site.port(80, &[11, 21])]);
    for host in 0..3 {
        let netns = &site.lab.hosts[host].netns;
        let own = site.lab.hosts[host].address;
        let gateway = format!("10.0.1.{}", host + 1);
        let local = distinct_responses(SAMPLE_CALLS, || {
            read_response(netns, Ipv4Addr::LOCALHOST, 80)
        });
        let both = |seen: &str| set(&[&format!("a {seen}"), &format!("c {seen}")]);
        assert_eq!(local, both(&gateway), "127.0.0.1 on host {host}");
        let direct = distinct_responses(SAMPLE_CALLS, || read_response(netns, own, 80));
        assert_eq!(direct, both(&own.to_string()), "own address on host {host}");
        let service = distinct_responses(SAMPLE_CALLS, || {
            read_response(netns, site.overlay.ip(100), 8080)
        });
        assert_eq!(service, both(&gateway), "service address on host {host}");
        let relayed = distinct_responses(SAMPLE_CALLS, || {
            call(netns, Ipv6Addr::LOCALHOST, 80).unwrap()
        });
        assert_eq!(relayed, both(&gateway), "::1 on host {host}");
    }
}

#[test]
fn a_container_reaches_a_published_port_by_any_host() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[], &[site.port(80, &[12, 21])]);
    let caller = site.containers[0].clone();
    let own = site.lab.hosts[0].address;
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&caller, own, 80));
    assert_eq!(replies, set(&["b 10.0.1.11", "c 10.0.1.11"]));
}

#[test]
fn datagrams_above_the_tunnel_mtu_are_fragmented() {
    let mut site = Site::new();
    start_udp(&site.containers[2], 8080, "c");
    let backends = [site.overlay.ip(21)];
    site.apply(
        &[site.vip(&[21])],
        &[published(Protocol::Udp, 9000, &backends)],
    );
    let host = site.lab.hosts[2].address;
    let outer = UdpClient::new(&site.lab.outside(), host, 9000);
    assert_eq!(
        outer.request_with_length(5000).unwrap(),
        format!("c {CLIENT}")
    );
    let inner = UdpClient::new(&site.containers[0], site.overlay.ip(100), 8080);
    assert_eq!(inner.request_with_length(5000).unwrap(), "c 10.0.1.11");
}

#[test]
fn a_udp_sender_from_before_publishing_is_balanced_too() {
    let mut site = Site::new();
    start_udp(&site.containers[1], 8080, "b");
    let host = site.lab.hosts[0].address;
    site.apply(&[], &[]);
    let socket = inside(&site.lab.hosts[0].netns, || {
        UdpSocket::bind("0.0.0.0:9000").unwrap()
    });
    let flow = UdpClient::new(&site.lab.outside(), host, 9000);
    // Another process has the port so far, so conntrack records the flow without NAT.
    let response = std::thread::scope(|scope| {
        let request = scope.spawn(|| flow.send_query());
        let mut datagram = [0; 10];
        let (_, from) = socket.recv_from(&mut datagram).unwrap();
        socket.send_to(b"before", from).unwrap();
        request.join().unwrap()
    });
    assert_eq!(response.unwrap(), "before");
    drop(socket);
    wait_until_free(&site.lab.hosts[0].netns, 9000);
    let backends = [site.overlay.ip(12)];
    site.apply(&[], &[published(Protocol::Udp, 9000, &backends)]);
    assert_eq!(flow.send_query().unwrap(), format!("b {CLIENT}"));
}

#[test]
fn port_conflict_is_reported_and_the_owner_keeps_the_port() {
    let mut site = Site::new();
    let _servers = site.serve();
    let netns = site.lab.hosts[0].netns.clone();
    let occupant = inside(&netns, || TcpListener::bind("0.0.0.0:80").unwrap());
    let desired = site.desired(0, &[], &[site.port(80, &[11]), site.port(81, &[11])]);
    let problems = site.lab.hosts[0].try_apply(desired.clone());
    assert_eq!(problems.len(), 1, "{problems:?}");
    assert!(
        problems[0].starts_with("port 80/tcp is in use by "),
        "{problems:?}"
    );
    let outside = site.lab.outside();
    let host = site.lab.hosts[0].address;
    assert_eq!(read_response(&outside, host, 81), format!("a {CLIENT}"));
    drop(occupant);
    // The port may already be held before this apply, because the data path retries by itself.
    let start = Instant::now();
    while !site.lab.hosts[0].try_apply(desired.clone()).is_empty() {
        assert!(start.elapsed() < WAIT_LIMIT, "port 80 is still in use");
    }
    assert_eq!(read_response(&outside, host, 80), format!("a {CLIENT}"));
}

#[test]
fn the_tunnels_own_port_cannot_be_published() {
    let mut site = Site::new();
    let port = published(Protocol::Udp, 4789, &[site.overlay.ip(11)]);
    let desired = site.desired(0, &[], &[port]);
    let problems = site.lab.hosts[0].try_apply(desired);
    assert_eq!(
        problems,
        ["port 4789/udp is reserved for overlay network traffic"]
    );
}

#[test]
fn containers_reach_nothing_of_their_host_but_the_resolver() {
    let mut site = Site::new();
    site.apply(&[], &[]);
    let host = &site.lab.hosts[0];
    let _outer = Server::start(&host.netns, 9100, "host");
    let caller = &site.containers[0];
    assert_unreachable(caller, host.address, 9100);
    assert_unreachable(caller, site.overlay.ip(1), 9100);
    assert_eq!(
        read_response(&site.lab.outside(), host.address, 9100),
        format!("host {CLIENT}")
    );
    // With host access, the host's own address is reachable, but a loopback address through the
    // gateway is not.
    let mut desired = site.desired(0, &[], &[]);
    desired.balance.host_access = true;
    let address = host.address;
    site.lab.hosts[0].apply(desired);
    let caller = &site.containers[0];
    assert_eq!(read_response(caller, address, 9100), "host 10.0.1.11");
    assert_unreachable(caller, site.overlay.ip(1), 9100);
    // A container that deliberately routes loopback addresses to its gateway.
    ip(caller, "addr flush dev lo");
    exec(caller, "sysctl", "-qw net.ipv4.conf.eth0.route_localnet=1");
    ip(caller, "route add 127.0.0.0/8 via 10.0.1.1");
    assert_unreachable(caller, Ipv4Addr::new(127, 0, 0, 2), 9100);
}

#[test]
fn a_task_on_several_networks_answers_outside_clients_over_any_of_them() {
    let default = Overlay::new(1, &[(11, 0)]);
    let other = Overlay::new(2, &[(11, 0)]);
    let mut lab = Lab::new(2);
    for host in 0..2 {
        let last = 1 + u8::try_from(host).unwrap();
        lab.add_bridge(host, "dpbr1", default.ip(last));
        lab.add_bridge(host, "dpbr2", other.ip(last));
    }
    let task = lab.add_container(0, &[("dpbr1", default.ip(11)), ("dpbr2", other.ip(11))]);
    let _server = Server::start(&task, 8080, "a");
    for (index, host) in lab.hosts[..2].iter_mut().enumerate() {
        let mut desired = desired(&[default.clone(), other.clone()], index, 2);
        desired.balance.published = vec![
            published(Protocol::Tcp, 80, &[default.ip(11)]),
            published(Protocol::Tcp, 81, &[other.ip(11)]),
        ];
        host.apply(desired);
    }
    let outside = lab.outside();
    for host in &lab.hosts[..2] {
        let address = host.address;
        assert_eq!(read_response(&outside, address, 80), format!("a {CLIENT}"));
        assert_eq!(read_response(&outside, address, 81), format!("a {CLIENT}"));
    }
}
