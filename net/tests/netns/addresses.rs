//! Tests of published ports that are bound to specific host addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, TcpListener};
use std::slice::from_ref;
use std::time::Instant;

use net::balance::{DesiredPort, DesiredVip};

use crate::containers::{assert_unreachable, read_response};
use crate::lab::{WAIT_LIMIT, exec, inside, ip};
use crate::site::{CLIENT, Site};

const CLIENT6: &str = "fd77::63";

fn bound_to(ip: impl Into<IpAddr>, port: DesiredPort) -> DesiredPort {
    DesiredPort {
        host_ip: Some(ip.into()),
        ..port
    }
}

/// Applies the state until it succeeds. A child process that another test is spawning may briefly
/// keep a released socket open.
fn apply_with_retry(site: &mut Site, vips: &[DesiredVip], port: &DesiredPort) {
    for host in 0..3 {
        let desired = site.desired(host, vips, from_ref(port));
        let start = Instant::now();
        while !site.lab.hosts[host].try_apply(desired.clone()).is_empty() {
            assert!(start.elapsed() < WAIT_LIMIT, "the port is still in use");
        }
    }
}

#[test]
fn two_services_share_a_port_at_different_addresses() {
    let mut site = Site::dual();
    let _servers = site.serve();
    let [one, two, three] = [0, 1, 2].map(|host| {
        let host = &site.lab.hosts[host];
        (host.address, host.address6, host.netns.clone())
    });
    let outside = site.lab.outside();
    let container = site.containers[0].clone();
    let ports = [
        bound_to(one.0, site.port(80, &[12])),
        bound_to(two.0, site.port(80, &[21])),
        bound_to(two.1, site.port(80, &[21])),
        bound_to(Ipv6Addr::UNSPECIFIED, site.port(81, &[12])),
    ];
    site.apply(&[site.vip(&[12, 21])], &ports);
    assert_eq!(read_response(&outside, one.0, 80), format!("b {CLIENT}"));
    assert_eq!(read_response(&outside, two.0, 80), format!("c {CLIENT}"));
    assert_eq!(read_response(&outside, two.1, 80), format!("c {CLIENT6}"));
    assert_eq!(read_response(&container, one.0, 80), "b 10.0.1.11");
    assert_eq!(read_response(&one.2, one.0, 80), format!("b {}", one.0));
    for (netns, to) in [
        (&outside, IpAddr::from(one.1)),
        (&outside, three.0.into()),
        (&one.2, Ipv4Addr::LOCALHOST.into()),
        (&one.2, Ipv6Addr::LOCALHOST.into()),
    ] {
        assert_unreachable(netns, to, 80);
    }
    // Bound to all addresses of one family.
    assert_eq!(read_response(&outside, three.1, 81), format!("b {CLIENT6}"));
    assert_unreachable(&outside, three.0, 81);
    // On other addresses, the port is free for the host.
    let _own = inside(&one.2, || TcpListener::bind((Ipv4Addr::LOCALHOST, 80))).unwrap();
}

#[test]
fn port_follows_a_floating_address() {
    let mut site = Site::new();
    let _servers = site.serve();
    let floating = Ipv4Addr::new(192, 168, 77, 50);
    let ports = [bound_to(floating, site.port(80, &[12]))];
    site.apply(&[site.vip(&[12])], &ports);
    let outside = site.lab.outside();
    for host in &site.lab.hosts {
        ip(&host.netns, &format!("addr add {floating}/32 dev eth0"));
        ip(&outside, "neigh flush dev eth0");
        assert_eq!(read_response(&outside, floating, 80), format!("b {CLIENT}"));
        ip(&host.netns, &format!("addr del {floating}/32 dev eth0"));
    }
}

#[test]
fn loopback_port_is_local_to_each_host() {
    let mut site = Site::new();
    let _servers = site.serve();
    let ports = [
        bound_to(Ipv4Addr::LOCALHOST, site.port(80, &[12])),
        bound_to(Ipv6Addr::LOCALHOST, site.port(80, &[12])),
    ];
    site.apply(&[site.vip(&[12])], &ports);
    for (number, host) in (1..).zip(&site.lab.hosts) {
        let seen = format!("b 10.0.1.{number}");
        assert_eq!(read_response(&host.netns, Ipv4Addr::LOCALHOST, 80), seen);
        assert_eq!(read_response(&host.netns, Ipv6Addr::LOCALHOST, 80), seen);
        assert_unreachable(&host.netns, host.address, 80);
    }
    // A neighbour that sends loopback addresses out on purpose.
    let outside = site.lab.outside();
    assert_unreachable(&outside, site.lab.hosts[0].address, 80);
    ip(&outside, "addr flush dev lo");
    exec(
        &outside,
        "sysctl",
        "-qw net.ipv4.conf.eth0.route_localnet=1",
    );
    ip(&outside, "route add 127.0.0.0/8 via 192.168.77.1");
    assert_unreachable(&outside, Ipv4Addr::LOCALHOST, 80);
}

#[test]
fn port_restricted_to_one_address_is_closed_on_the_others() {
    let mut site = Site::new();
    let _servers = site.serve();
    let outside = site.lab.outside();
    let host = site.lab.hosts[2].address;
    let other = site.lab.hosts[1].address;
    let vip = [site.vip(&[12])];
    site.apply(&vip, &[site.port(80, &[12])]);
    assert_eq!(read_response(&outside, other, 80), format!("b {CLIENT}"));
    let port = bound_to(host, site.port(80, &[12]));
    apply_with_retry(&mut site, &vip, &port);
    assert_eq!(read_response(&outside, host, 80), format!("b {CLIENT}"));
    assert_unreachable(&outside, other, 80);
    let port = site.port(80, &[12]);
    apply_with_retry(&mut site, &vip, &port);
    assert_eq!(read_response(&outside, other, 80), format!("b {CLIENT}"));
    // The kernel's state has no drift.
    for host in &mut site.lab.hosts {
        host.reconcile();
    }
}
