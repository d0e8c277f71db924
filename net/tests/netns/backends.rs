//! Tests of adding and removing backends, and of the effect on their clients.

use std::io::ErrorKind;
use std::net::Ipv4Addr;

use net::balance::Protocol;

use crate::containers::{
    Load, PendingConnection, Server, UdpClient, call, read_response, start_udp,
};
use crate::fixtures::published;
use crate::lab::{exec, ip};
use crate::site::{CLIENT, SAMPLE_CALLS, Site, distinct_responses, set};

#[test]
fn without_backends_connections_are_refused_at_once() {
    let mut site = Site::new();
    let udp = published(Protocol::Udp, 5353, &[]);
    site.apply(&[site.vip(&[])], &[site.port(80, &[]), udp]);
    let refused = |netns: &str, address: Ipv4Addr, port| {
        let error = call(netns, address, port).unwrap_err();
        assert_eq!(
            error.kind(),
            ErrorKind::ConnectionRefused,
            "{address}:{port}"
        );
    };
    let caller = &site.containers[0];
    refused(caller, site.overlay.ip(100), 8080);
    let outside = site.lab.outside();
    let host = &site.lab.hosts[2];
    refused(&outside, host.address, 80);
    refused(&host.netns, Ipv4Addr::LOCALHOST, 80);
    refused(caller, site.lab.hosts[0].address, 80);
    let error = UdpClient::new(&outside, host.address, 5353)
        .send_query()
        .unwrap_err();
    assert_eq!(error.kind(), ErrorKind::ConnectionRefused);
}

#[test]
fn backend_removal_fails_no_connection() {
    let mut site = Site::new();
    let mut servers = site.serve();
    site.held = vec![12, 21];
    site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    let inner = Load::start(&site.containers[0], site.overlay.ip(100), 8080);
    let outer = Load::start(&site.lab.outside(), site.lab.hosts[2].address, 80);
    let local = Load::start(&site.lab.hosts[0].netns, Ipv4Addr::LOCALHOST, 80);
    for _ in 0..10 {
        site.apply(&[site.vip(&[12])], &[site.port(80, &[12])]);
        // After the apply, the backend gets no new connections and may stop.
        drop(servers.pop());
        servers.push(Server::start(&site.containers[2], 8080, "c"));
        site.apply(&[site.vip(&[21])], &[site.port(80, &[21])]);
        site.apply(&[site.vip(&[12, 21])], &[site.port(80, &[12, 21])]);
    }
    for load in [inner, outer, local] {
        let replies = load.end();
        let failed: Vec<_> = replies.iter().filter(|it| it.is_err()).collect();
        assert!(
            failed.is_empty(),
            "{} of {}: {failed:?}",
            failed.len(),
            replies.len()
        );
        assert!(replies.len() > 10);
    }
}

#[test]
fn a_restart_updates_the_tables_in_place() {
    let mut site = Site::dual();
    let _servers = site.serve();
    site.apply(&[site.vip(&[12])], &[site.port(80, &[12])]);
    let host = site.lab.hosts[0].netns.clone();
    // A table's first line has its handle, which changes if the table is replaced.
    let handles = || {
        ["ip", "ip6"].map(|family| {
            let table = exec(
                &host,
                "nft",
                &format!("--handle list table {family} swarmr"),
            );
            table.lines().next().unwrap().to_owned()
        })
    };
    let before = handles();
    for (backends, port) in [(&[12][..], 80), (&[12, 21], 81), (&[21], 81)] {
        site.lab.hosts[0].stop();
        site.apply(&[site.vip(backends)], &[site.port(port, backends)]);
        assert_eq!(handles(), before, "{backends:?}");
        assert_eq!(site.lab.hosts[0].compare(), [""; 0]);
    }
    let response = read_response(&site.containers[0], site.overlay.ip(100), 8080);
    assert_eq!(response, "c 10.0.1.11");
}

#[test]
fn a_restart_corrects_the_declarations_of_a_table() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[site.vip(&[21])], &[]);
    for damage in [
        "add table ip swarmr { flags dormant ; }",
        "add chain ip swarmr forward { policy drop ; }",
        "flush chain ip swarmr prerouting ; delete chain ip swarmr prerouting ; \
         add chain ip swarmr prerouting { type nat hook output priority 0 ; }",
    ] {
        let host = site.lab.hosts[0].netns.clone();
        site.lab.hosts[0].stop();
        exec(&host, "nft", damage);
        site.apply(&[site.vip(&[21])], &[]);
        let response = read_response(&site.containers[0], site.overlay.ip(100), 8080);
        assert_eq!(response, "c 10.0.1.11", "{damage}");
        assert!(!exec(&host, "nft", "list table ip swarmr").contains("policy drop"));
    }
}

#[test]
fn a_removed_backend_gets_no_new_connection() {
    let mut site = Site::new();
    let _servers = site.serve();
    site.apply(&[site.vip(&[12, 21])], &[]);
    site.apply(&[site.vip(&[12])], &[]);
    let caller = site.containers[0].clone();
    let replies = distinct_responses(SAMPLE_CALLS, || {
        read_response(&caller, site.overlay.ip(100), 8080)
    });
    assert_eq!(replies, set(&["b 10.0.1.11"]));
}

#[test]
fn client_of_an_unresponsive_backend_is_served_by_another() {
    let mut site = Site::new();
    let _servers = site.serve();
    let silent = [site.vip(&[21])];
    let ports = |site: &Site, last| [site.port(80, &[last])];
    site.held = vec![12, 21];
    site.apply(&silent, &ports(&site, 21));
    ip(&site.containers[2], "link set eth0 down");
    let outer = PendingConnection::begin(&site.lab.outside(), site.lab.hosts[2].address, 80);
    let inner = PendingConnection::begin(&site.containers[0], site.overlay.ip(100), 8080);
    site.apply(&[site.vip(&[12])], &ports(&site, 12));
    assert_eq!(outer.read_response().unwrap(), format!("b {CLIENT}"));
    assert_eq!(inner.read_response().unwrap(), "b 10.0.1.11");
}

#[test]
fn udp_flow_moves_when_its_backend_is_released() {
    let mut site = Site::new();
    start_udp(&site.containers[1], 8080, "b");
    start_udp(&site.containers[2], 8080, "c");
    let at = |last: &[u8]| {
        let backends: Vec<Ipv4Addr> = last.iter().map(|it| Ipv4Addr::new(10, 0, 1, *it)).collect();
        published(Protocol::Udp, 9000, &backends)
    };
    site.held = vec![12, 21];
    site.apply(&[], &[at(&[12])]);
    let host = site.lab.hosts[2].address;
    let flow = UdpClient::new(&site.lab.outside(), host, 9000);
    assert_eq!(flow.send_query().unwrap(), format!("b {CLIENT}"));
    site.apply(&[], &[at(&[21])]);
    // The flow is not interrupted before its backend has drained.
    assert_eq!(flow.send_query().unwrap(), format!("b {CLIENT}"));
    site.held = vec![21];
    site.apply(&[], &[at(&[21])]);
    assert_eq!(flow.send_query().unwrap(), format!("c {CLIENT}"));
}
