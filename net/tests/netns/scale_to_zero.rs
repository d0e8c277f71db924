//! Tests of services that are scaled to zero, whose clients wait for a task.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::thread;

use crate::containers::{Server, UdpClient, assert_unreachable, call, read_response};
use crate::fixtures::{self, Overlay};
use crate::lab::{Lab, WAIT};
use crate::site::Site;

/// Sets the backends of the service at .100 and port 80, which wakes on a connection if there are
/// none.
fn set_backends(site: &mut Site, backends: &[u8]) {
    let mut port = site.port(80, &[21]);
    if backends.is_empty() {
        port.backends.clear();
        port.backends6.clear();
    }
    for host in 0..3 {
        let mut desired = site.desired(host, &[site.vip(backends)], &[port.clone()]);
        desired.balance.waking = BTreeSet::from([port.service]);
        site.lab.hosts[host].apply(desired);
    }
}

#[test]
fn connections_wait_for_a_task_and_are_reported() {
    let mut site = Site::dual();
    set_backends(&mut site, &[]);
    let service = site.overlay.ip(100);
    let container = site.containers[0].clone();
    let outside = site.lab.outside();
    let host = &site.lab.hosts[2];
    let calls: [(&String, IpAddr, u16); 4] = [
        (&container, service.into(), 8080),
        (&container, site.overlay.ip6(100).into(), 8080),
        (&outside, host.address.into(), 80),
        (&outside, host.address6.into(), 80),
    ];
    let callers = calls.map(|(netns, to, port)| {
        let netns = netns.clone();
        thread::spawn(move || read_response(&netns, to, port))
    });
    for host in [0, 2] {
        let host = &site.lab.hosts[host];
        WAIT.block_until("the waiting connection is reported", || {
            host.awaited_services() == [service].into()
        });
    }
    assert_eq!(site.lab.hosts[1].awaited_services(), BTreeSet::new());
    let error = UdpClient::new(&container, service, 8080)
        .send_query()
        .unwrap_err();
    // The datagram is dropped or rejected.
    let expected = [ErrorKind::WouldBlock, ErrorKind::ConnectionRefused];
    assert!(expected.contains(&error.kind()), "{error}");
    let _server = Server::start(&site.containers[2], 8080, "c");
    set_backends(&mut site, &[21]);
    for caller in callers {
        let replies = caller.join().unwrap();
        assert!(replies.starts_with("c "), "{replies}");
    }
    for host in &site.lab.hosts {
        WAIT.block_until("no connection is waiting", || {
            host.awaited_services().is_empty()
        });
    }
    // From now on the kernel balances, and servers see the client's address.
    assert_eq!(read_response(&container, service, 8080), "c 10.0.1.11");
    assert_eq!(
        read_response(&outside, site.lab.hosts[2].address, 80),
        "c 192.168.77.99"
    );
}

#[test]
fn only_scale_to_zero_services_hold_connections() {
    let mut site = Site::new();
    site.apply(&[site.vip(&[])], &[]);
    assert_unreachable(&site.containers[0], site.overlay.ip(100), 8080);
    // The scale-to-zero listener is reachable only through the service's own port.
    set_backends(&mut site, &[]);
    assert_unreachable(&site.lab.outside(), site.lab.hosts[0].address, 1);
}

/// The host relays waiting connections, which bypasses the isolation rules.
#[test]
fn scaled_to_zero_service_does_not_bypass_network_isolation() {
    let one = Overlay::new(1, &[(11, 0)]);
    let two = Overlay::new(2, &[]);
    let mut lab = Lab::new(1);
    for overlay in [&one, &two] {
        lab.add_bridge(0, &overlay.bridge(), overlay.ip(1));
    }
    let bridge = one.bridge();
    let caller = lab.add_container(0, &[(&bridge, one.ip(11))]);
    let service = two.ip(100);
    let mut desired = fixtures::desired(&[one, two.clone()], 0, 1);
    desired.balance.vips = vec![fixtures::vip(&two, 100, &[])];
    desired.balance.waking = BTreeSet::from([service]);
    lab.hosts[0].apply(desired);
    let refused = call(&caller, service, 8080).unwrap_err();
    assert_eq!(refused.kind(), ErrorKind::ConnectionRefused);
}
