//! Changes to a host that cut its containers off: forwarding that is off, and unplugged interfaces.

use std::net::Ipv4Addr;
use std::process::{Command, Stdio};

use net::inside::Inside;
use net::overlay::{LinkChanges, disconnected_addresses};

use crate::containers::read_response;
use crate::lab::{Lab, WAIT, exec, inside, ip};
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
