//! Tests of overlays between containers on different hosts, and of the hosts' resulting state.

use std::slice::from_ref;

use net::datapath::DesiredState;

use crate::containers::{Server, assert_unreachable, call, read_response};
use crate::fixtures::{Overlay, desired};
use crate::lab::{Lab, WAIT, exec, ip};

/// Creates two hosts with one container each on one overlay, and applies the data path.
pub(crate) fn pair(encrypted: bool) -> (Lab, Overlay, String, String) {
    pair_with(encrypted, &[])
}

/// Like [`pair`], with the hosts in `in_user_space` using the user-space tunnel.
pub(crate) fn pair_with(
    encrypted: bool,
    in_user_space: &'static [usize],
) -> (Lab, Overlay, String, String) {
    let mut overlay = Overlay::new(1, &[(11, 0), (21, 1)]);
    overlay.encrypted = encrypted;
    overlay.in_user_space = in_user_space;
    let mut lab = Lab::new(2);
    let bridge = overlay.bridge();
    for host in 0..2 {
        let gateway = overlay.ip(1 + u8::try_from(host).unwrap());
        lab.add_bridge(host, &bridge, gateway);
    }
    let first = lab.add_container(0, &[(&bridge, overlay.ip(11))]);
    let second = lab.add_container(1, &[(&bridge, overlay.ip(21))]);
    if encrypted {
        for netns in [&first, &second] {
            ip(netns, "link set eth0 mtu 1390");
        }
    }
    for (index, host) in lab.hosts[..2].iter_mut().enumerate() {
        host.apply(desired(from_ref(&overlay), index, 2));
    }
    (lab, overlay, first, second)
}

#[test]
fn containers_on_two_hosts_see_each_others_addresses() {
    let (_lab, overlay, first, second) = pair(false);
    let _a = Server::start(&first, 8080, "a");
    let _b = Server::start(&second, 8080, "b");
    assert_eq!(read_response(&first, overlay.ip(21), 8080), "b 10.0.1.11");
    assert_eq!(read_response(&second, overlay.ip(11), 8080), "a 10.0.1.21");
}

#[test]
fn unlisted_container_is_reached_by_flooding() {
    let (mut lab, overlay, first, _) = pair(false);
    let bridge = overlay.bridge();
    let late = lab.add_container(1, &[(&bridge, overlay.ip(77))]);
    let _server = Server::start(&late, 8080, "late");
    assert_eq!(
        read_response(&first, overlay.ip(77), 8080),
        "late 10.0.1.11"
    );
}

#[test]
fn applying_twice_changes_nothing() {
    let (mut lab, overlay, ..) = pair(false);
    let before = lab.hosts[0].state();
    lab.hosts[0].apply(desired(from_ref(&overlay), 0, 2));
    lab.hosts[0].reconcile();
    assert_eq!(lab.hosts[0].state(), before);
}

#[test]
fn restarted_daemon_leaves_kernel_state_unchanged() {
    let (mut lab, overlay, first, second) = pair(false);
    let _server = Server::start(&second, 8080, "b");
    let before = lab.hosts[0].state();
    lab.hosts[0].stop();
    assert_eq!(read_response(&first, overlay.ip(21), 8080), "b 10.0.1.11");
    lab.hosts[0].apply(desired(from_ref(&overlay), 0, 2));
    assert_eq!(lab.hosts[0].state(), before);
}

#[test]
fn overlay_drift_is_repaired() {
    let (mut lab, overlay, first, second) = pair(false);
    let _server = Server::start(&second, 8080, "b");
    let intact = lab.hosts[0].state();
    let netns = lab.hosts[0].netns.clone();
    exec(&netns, "nft", "flush chain ip swarmr balance");
    ip(&netns, "link del swx-4097");
    ip(&netns, "addr del 10.0.1.100/32 dev dpbr1");
    lab.hosts[0].reconcile();
    assert_eq!(read_response(&first, overlay.ip(21), 8080), "b 10.0.1.11");
    assert_eq!(
        without_indexes(&lab.hosts[0].state()),
        without_indexes(&intact)
    );
}

#[test]
fn check_without_repair_changes_nothing() {
    let (mut lab, ..) = pair(false);
    let host = &mut lab.hosts[0];
    assert_eq!(host.compare(), [""; 0]);
    let lost = ["set /proc/sys/net/ipv4/ip_forward to 1"];
    // Late events from the new devices occasionally trigger a repair. A comparison that repaired
    // would do so every time.
    WAIT.block_until("a second check finds the same drift", || {
        exec(&host.netns, "sysctl", "-qw net.ipv4.ip_forward=0");
        [host.compare(), host.compare()] == [lost, lost]
    });
    host.reconcile();
    assert_eq!(host.compare(), [""; 0]);
}

#[test]
fn forwarding_is_turned_on_behind_a_drop_policy() {
    let (mut lab, ..) = pair(false);
    let host = &mut lab.hosts[0];
    let policy = |netns: &str| exec(netns, "iptables", "-S FORWARD");
    assert!(policy(&host.netns).starts_with("-P FORWARD ACCEPT"));
    exec(&host.netns, "sysctl", "-qw net.ipv4.ip_forward=0");
    host.reconcile();
    assert_eq!(
        exec(&host.netns, "sysctl", "-n net.ipv4.ip_forward").trim(),
        "1"
    );
    let chain = policy(&host.netns);
    assert!(chain.starts_with("-P FORWARD DROP"), "{chain}");
    assert!(chain.contains("--comment swarmr -j ACCEPT"), "{chain}");
}

/// A recreated device has a new index, and VXLAN devices have random MAC addresses.
fn without_indexes(state: &str) -> Vec<String> {
    let lines = state.lines().filter(|line| !line.contains("link/ether"));
    let mut lines: Vec<String> = lines
        .map(|line| {
            line.split_once(": ")
                .map_or(line, |(_, rest)| rest)
                .to_owned()
        })
        .collect();
    lines.sort();
    lines
}

#[test]
fn recreated_bridge_is_rejoined_automatically() {
    let (mut lab, overlay, first, second) = pair(false);
    let bridge = overlay.bridge();
    let _server = Server::start(&first, 8080, "a");
    ip(&lab.hosts[1].netns, &format!("link del {bridge}"));
    ip(&second, "link set eth0 down");
    lab.add_bridge(1, &bridge, overlay.ip(2));
    let again = lab.add_container(1, &[(&bridge, overlay.ip(22))]);
    WAIT.block_until("the new bridge is joined", || {
        call(&again, overlay.ip(11), 8080).is_ok()
    });
}

#[test]
fn a_network_waits_for_its_bridge_and_the_others_do_not() {
    let (mut lab, overlay, first, second) = pair(false);
    let _server = Server::start(&second, 8080, "b");
    let waiting = Overlay::new(2, &[]);
    let problems = lab.hosts[0].try_apply(desired(&[overlay.clone(), waiting.clone()], 0, 2));
    assert_eq!(problems, ["network net2 is waiting for its bridge dpbr2"]);
    assert_eq!(read_response(&first, overlay.ip(21), 8080), "b 10.0.1.11");
    lab.add_bridge(0, "dpbr2", waiting.ip(1));
    lab.hosts[0].apply(desired(&[overlay, waiting], 0, 2));
}

#[test]
fn new_container_port_gets_hairpin_automatically() {
    let (mut lab, overlay, ..) = pair(false);
    let bridge = overlay.bridge();
    lab.add_container(0, &[(&bridge, overlay.ip(12))]);
    let netns = &lab.hosts[0].netns;
    WAIT.block_until("hairpin at the new port", || {
        exec(netns, "bridge", "-d link show dev v10.0.1.12").contains("hairpin on")
    });
}

#[test]
fn ports_with_an_engines_names_get_hairpin_from_their_events() {
    let (lab, overlay, ..) = pair(false);
    let bridge = overlay.bridge();
    let netns = &lab.hosts[0].netns;
    // The second port has the name of the first, and another index.
    for _ in 0..2 {
        ip(netns, "link add veth1 type veth peer name veth2");
        ip(netns, &format!("link set veth1 master {bridge} up"));
        WAIT.block_until("hairpin at the new port", || {
            exec(netns, "bridge", "-d link show dev veth1").contains("hairpin on")
        });
        ip(netns, "link del veth1");
    }
}

#[test]
fn tunnel_packets_from_unknown_hosts_are_dropped() {
    let (lab, overlay, first, _) = pair(false);
    let _server = Server::start(&first, 8080, "a");
    let unknown_host = lab.outside();
    ip(
        &unknown_host,
        "link add vx type vxlan id 4097 dstport 4789 local 192.168.77.99 remote 192.168.77.1",
    );
    ip(&unknown_host, "addr add 10.0.1.200/24 dev vx");
    ip(&unknown_host, "link set vx up");
    ip(
        &unknown_host,
        "neigh add 10.0.1.11 lladdr 02:42:0a:00:01:0b dev vx",
    );
    assert_unreachable(&unknown_host, overlay.ip(11), 8080);
    let reached = exec(&first, "ip", "neigh show 10.0.1.200");
    assert_eq!(reached, "", "a frame from an unknown host was accepted");
}

#[test]
fn removing_everything_leaves_nothing() {
    let overlay = Overlay::new(1, &[(11, 0), (21, 1)]);
    let mut lab = Lab::new(2);
    lab.add_bridge(0, &overlay.bridge(), overlay.ip(1));
    lab.add_container(0, &[(&overlay.bridge(), overlay.ip(11))]);
    // The bridge's MAC address and MTU are not restored, so set them beforehand.
    let netns = lab.hosts[0].netns.clone();
    ip(&netns, "link set dpbr1 address 02:42:0a:00:01:01 mtu 1450");
    let port = "v10.0.1.11";
    WAIT.block_until("the container's port is up", || {
        exec(&netns, "bridge", "link").contains(&format!("{port}@"))
            && exec(&netns, "bridge", "link").contains("forwarding")
    });
    let before = lab.hosts[0].state();
    lab.hosts[0].apply(desired(from_ref(&overlay), 0, 2));
    assert_ne!(lab.hosts[0].state(), before);
    lab.hosts[0].apply(DesiredState::default());
    let netns = lab.hosts[0].netns.clone();
    assert_eq!(exec(&netns, "ip", "-o link show type vxlan"), "");
    lab.hosts[0].apply(desired(&[overlay], 0, 2));
    lab.hosts[0].remove();
    assert_eq!(lab.hosts[0].state(), before);
}

#[test]
fn restarted_daemon_cleans_up_a_removed_network() {
    let (mut lab, ..) = pair(false);
    lab.hosts[0].stop();
    lab.hosts[0].apply(DesiredState::default());
    let netns = &lab.hosts[0].netns;
    assert_eq!(exec(netns, "ip", "-o link show type vxlan"), "");
    assert_eq!(exec(netns, "ip", "neigh show nud permanent"), "");
    let addresses = exec(netns, "ip", "-o -4 addr show dev dpbr1");
    assert!(addresses.contains("10.0.1.1/24"), "{addresses}");
    assert!(!addresses.contains("/32"), "{addresses}");
}
