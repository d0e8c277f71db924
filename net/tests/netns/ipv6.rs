//! Tests of services over IPv6, on a dual-stack overlay.

use std::net::{Ipv6Addr, TcpListener};
use std::thread;

use net::balance::Protocol;

use crate::containers::{
    Load, PendingConnection, Server, UdpClient, assert_all_unreachable, assert_unreachable, call,
    read_response, start_udp,
};
use crate::fixtures::published;
use crate::lab::{exec, inside, ip};
use crate::site::{SAMPLE_CALLS, Site, distinct_responses, set};

const CLIENT: &str = "fd77::63";

#[test]
fn a_service_address_reaches_every_backend_with_the_callers_address() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[site.vip(&[12, 21])], &[]);
    let vip = site.overlay.ip6(100);
    let caller = site.containers[0].clone();
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&caller, vip, 8080));
    assert_eq!(replies, set(&["b fd00:0:0:1::b", "c fd00:0:0:1::b"]));
    let caller = site.containers[2].clone();
    let replies = distinct_responses(SAMPLE_CALLS, || read_response(&caller, vip, 8080));
    // A hairpin connection is masqueraded, so the container sees its host's address.
    assert_eq!(replies, set(&["b fd00:0:0:1::15", "c fd00:0:0:1::2"]));
    // Containers also reach each other directly.
    let direct = read_response(&caller, site.overlay.ip6(11), 8080);
    assert_eq!(direct, "a fd00:0:0:1::15");
}

#[test]
fn a_published_port_answers_on_every_host_and_sees_the_client() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[], &[site.port(80, &[11, 21])]);
    let outside = site.lab.outside();
    for (index, host) in site.lab.hosts[..3].iter().enumerate() {
        let address = host.address6;
        let replies = distinct_responses(SAMPLE_CALLS, || read_response(&outside, address, 80));
        let both = [format!("a {CLIENT}"), format!("c {CLIENT}")];
        assert_eq!(replies, both.into_iter().collect(), "host {index}");
    }
}

#[test]
fn a_published_port_answers_on_the_host_itself() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[site.vip(&[11, 21])], &[site.port(80, &[11, 21])]);
    for host in 0..3 {
        let netns = &site.lab.hosts[host].netns;
        let own = site.lab.hosts[host].address6;
        let both = |seen: &str| set(&[&format!("a {seen}"), &format!("c {seen}")]);
        let direct = distinct_responses(SAMPLE_CALLS, || read_response(netns, own, 80));
        assert_eq!(direct, both(&own.to_string()), "own address on host {host}");
        let gateway = format!("fd00:0:0:1::{}", host + 1);
        let service = distinct_responses(SAMPLE_CALLS, || {
            read_response(netns, site.overlay.ip6(100), 8080)
        });
        assert_eq!(service, both(&gateway), "service address on host {host}");
        // Connections to the loopback address are relayed over IPv4.
        let gateway = format!("10.0.1.{}", host + 1);
        let relayed = distinct_responses(SAMPLE_CALLS, || {
            read_response(netns, Ipv6Addr::LOCALHOST, 80)
        });
        assert_eq!(relayed, both(&gateway), "::1 on host {host}");
    }
}

#[test]
fn a_container_reaches_a_published_port_and_its_own_service() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[site.vip(&[11])], &[site.port(80, &[11])]);
    let host = site.lab.hosts[0].address6;
    let caller = &site.containers[1];
    assert_eq!(read_response(caller, host, 80), "a fd00:0:0:1::c");
    let own = &site.containers[0];
    let vip = site.overlay.ip6(100);
    assert_eq!(read_response(own, vip, 8080), "a fd00:0:0:1::1");
    assert_eq!(read_response(own, host, 80), "a fd00:0:0:1::1");
}

#[test]
fn ipv4_only_listener_is_reached_through_the_host() {
    let mut site = Site::dual();
    let old = inside(&site.containers[0], || {
        TcpListener::bind("0.0.0.0:8080").unwrap()
    });
    let mut port = site.port(80, &[11]);
    port.backends6.clear();
    site.apply(&[site.vip(&[11])], &[port]);
    let outside = site.lab.outside();
    let address = site.lab.hosts[2].address6;
    thread::scope(|scope| {
        let called = scope.spawn(|| call(&outside, address, 80));
        let (stream, client) = old.accept().unwrap();
        assert_eq!(client.ip().to_string(), "10.0.1.3");
        drop(stream);
        assert_eq!(called.join().unwrap().unwrap(), "");
    });
}

#[test]
fn backend_removal_fails_no_connection() {
    let mut site = Site::dual();
    let mut servers = site.serve();
    site.held = vec![12, 21];
    site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    let inner = Load::start(&site.containers[0], site.overlay.ip6(100), 8080);
    let outer = Load::start(&site.lab.outside(), site.lab.hosts[2].address6, 80);
    for _ in 0..10 {
        site.apply(&[site.vip(&[12])], &[site.port(80, &[12])]);
        // After the apply, the backend gets no new connections and may stop.
        drop(servers.pop());
        servers.push(Server::start(&site.containers[2], 8080, "c"));
        site.apply(&[site.vip(&[21])], &[site.port(80, &[21])]);
        site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    }
    for load in [inner, outer] {
        let replies = load.end();
        let failed: Vec<_> = replies.iter().filter(|it| it.is_err()).collect();
        assert!(failed.is_empty(), "of {}: {failed:?}", replies.len());
        assert!(replies.len() > 10);
    }
}

#[test]
fn client_of_an_unresponsive_backend_is_served_by_another() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.held = vec![12, 21];
    site.apply(&[site.vip(&[21])], &[site.port(80, &[21])]);
    ip(&site.containers[2], "link set eth0 down");
    let outer = PendingConnection::begin(&site.lab.outside(), site.lab.hosts[2].address6, 80);
    let inner = PendingConnection::begin(&site.containers[0], site.overlay.ip6(100), 8080);
    site.apply(&[site.vip(&[12])], &[site.port(80, &[12])]);
    assert_eq!(outer.read_response().unwrap(), format!("b {CLIENT}"));
    assert_eq!(inner.read_response().unwrap(), "b fd00:0:0:1::b");
}

#[test]
fn udp_flow_moves_when_its_backend_is_released() {
    let mut site = Site::dual();
    start_udp(&site.containers[1], 8080, "b");
    start_udp(&site.containers[2], 8080, "c");
    let at = |last| published(Protocol::Udp, 9000, &[[10, 0, 1, last].into()]);
    site.held = vec![12, 21];
    site.apply(&[], &[at(12)]);
    let host = site.lab.hosts[2].address6;
    let flow = UdpClient::new(&site.lab.outside(), host, 9000);
    assert_eq!(flow.send_query().unwrap(), format!("b {CLIENT}"));
    // IPv6 routers do not fragment, so the first attempt teaches the sender the path MTU.
    let _response = flow.request_with_length(5000);
    assert_eq!(
        flow.request_with_length(5000).unwrap(),
        format!("b {CLIENT}")
    );
    site.held = vec![21];
    site.apply(&[], &[at(21)]);
    assert_eq!(flow.send_query().unwrap(), format!("c {CLIENT}"));
}

#[test]
fn only_balanced_traffic_passes_the_engine_filter() {
    let mut site = Site::dual();
    let _servers = site.serve();
    for host in &site.lab.hosts {
        exec(&host.netns, "ip6tables", "-N DOCKER-USER");
        exec(&host.netns, "ip6tables", "-A FORWARD -j DOCKER-USER");
        exec(&host.netns, "ip6tables", "-P FORWARD DROP");
    }
    site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    let outside = site.lab.outside();
    let vip = site.overlay.ip6(100);
    let inner = distinct_responses(SAMPLE_CALLS, || {
        read_response(&site.containers[0], vip, 8080)
    });
    assert_eq!(inner, set(&["b fd00:0:0:1::b", "c fd00:0:0:1::b"]));
    let outer = distinct_responses(SAMPLE_CALLS, || {
        read_response(&outside, site.lab.hosts[2].address6, 80)
    });
    assert_eq!(outer, set(&["b fd77::63", "c fd77::63"]));
    let route = "-6 route add fd00:0:0:1::/64 via fd77::1";
    ip(&outside, route);
    assert_unreachable(&outside, site.overlay.ip6(11), 8080);
    for host in &mut site.lab.hosts[..3] {
        host.remove();
        let rules = exec(&host.netns, "ip6tables", "-S DOCKER-USER");
        assert_eq!(rules, "-N DOCKER-USER\n");
    }
}

/// Engines before 27 do not filter IPv6.
#[test]
fn outside_clients_cannot_bypass_the_balancer() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[], &[site.port(80, &[11, 21])]);
    let outside = site.lab.outside();
    ip(&outside, "-6 route add fd00:0:0:1::/64 via fd77::1");
    let backends = [11, 21].map(|last| site.overlay.ip6(last).into());
    assert_all_unreachable(&outside, &backends, 8080);
    let replies = distinct_responses(SAMPLE_CALLS, || {
        read_response(&outside, site.lab.hosts[0].address6, 80)
    });
    assert_eq!(replies.len(), 2);
}

#[test]
fn host_is_closed_to_containers_and_outbound_traffic_is_masqueraded() {
    let mut site = Site::dual();
    site.apply(&[], &[]);
    let host = &site.lab.hosts[0];
    let _host = Server::start(&host.netns, 9100, "host");
    let caller = &site.containers[0];
    assert_unreachable(caller, host.address6, 9100);
    assert_unreachable(caller, site.overlay.ip6(1), 9100);
    let outside = site.lab.outside();
    let _outside = Server::start(&outside, 9100, "outside");
    let client: Ipv6Addr = CLIENT.parse().unwrap();
    assert_eq!(read_response(caller, client, 9100), "outside fd77::1");
}

#[test]
fn nothing_is_left_when_all_is_removed() {
    let mut site = Site::dual();
    let before: Vec<String> = site.lab.hosts.iter().map(|host| host.state()).collect();
    let _servers = site.serve();
    site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    for (host, before) in site.lab.hosts.iter_mut().zip(before) {
        host.reconcile();
        host.remove();
        assert_eq!(host.state(), before);
    }
}
