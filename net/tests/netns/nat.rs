//! Nodes behind 1:1 NAT, and nodes whose address changes.

use std::net::Ipv4Addr;
use std::slice::from_ref;

use net::datapath::DesiredState;

use crate::containers::Server;
use crate::fixtures::{Overlay, desired};
use crate::lab::{Lab, exec, ip};
use crate::overlay::pair_with;
use crate::reach::{Kind, Probe, check};

/// Plain, encrypted by the kernel where it can, and encrypted in user space.
const TUNNEL_MODES: [(bool, &[usize]); 3] = [(false, &[]), (true, &[]), (true, &[0, 1])];

/// The want of `host` when it is at `own` and knows its peer at `peer`.
fn desired_state_at(overlay: &Overlay, host: usize, own: Ipv4Addr, peer: Ipv4Addr) -> DesiredState {
    let mut desired = desired(from_ref(overlay), host, 2);
    if let Some(tunnel) = &mut desired.tunnel {
        tunnel.peers[0].endpoint.set_ip(peer);
    } else {
        let network = &mut desired.overlay.networks[0];
        network.local_vtep = own;
        network.peers[0].vtep = peer;
        network.remotes[0].vtep = peer;
    }
    desired
}

fn public(host: usize) -> Ipv4Addr {
    Ipv4Addr::new(192, 0, 2, 1 + u8::try_from(host).unwrap())
}

/// Makes the outside machine map `192.0.2.N` to each host.
fn add_nat(lab: &Lab) {
    let router = lab.outside();
    let sysctls = "-qw net.ipv4.ip_forward=1 net.ipv4.conf.all.send_redirects=0 \
                    net.ipv4.conf.eth0.send_redirects=0";
    exec(&router, "sysctl", sysctls);
    for (number, host) in lab.hosts.iter().enumerate() {
        let private = host.address;
        let public = public(number);
        let inward = format!("-t nat -A PREROUTING -d {public} -j DNAT --to {private}");
        let outward = format!("-t nat -A POSTROUTING -s {private} -j SNAT --to {public}");
        exec(&router, "iptables", &inward);
        exec(&router, "iptables", &outward);
        ip(&host.netns, "route add 192.0.2.0/24 via 192.168.77.99");
    }
}

fn assert_connected(overlay: &Overlay, first: &str, second: &str, is_open: bool) {
    let _servers = [first, second].map(|netns| Server::start(netns, 8080, "a"));
    let probe = |netns, last| Probe::new(netns, Kind::Tcp, (overlay.ip(last), 8080), is_open);
    check(&[probe(first, 21), probe(second, 11)]);
}

#[test]
fn nodes_that_know_only_public_addresses_carry_every_kind_of_overlay() {
    for (encrypted, in_user_space) in TUNNEL_MODES {
        let (mut lab, overlay, first, second) = pair_with(encrypted, in_user_space);
        add_nat(&lab);
        for (number, host) in lab.hosts.iter_mut().enumerate() {
            let peer = 1 - number;
            let direct = format!("-A INPUT -s 192.168.77.{} -j DROP", peer + 1);
            exec(&host.netns, "iptables", &direct);
            host.apply(desired_state_at(
                &overlay,
                number,
                Ipv4Addr::UNSPECIFIED,
                public(peer),
            ));
        }
        assert_connected(&overlay, &first, &second, true);
        let host = &mut lab.hosts[0];
        // Whether a corrupt outer checksum is noticed depends on the devices along the path.
        let settings = exec(&host.netns, "ip", "-details -json link show swx-4097");
        let checksum = format!(r#""udp_csum":{encrypted}"#);
        assert!(settings.contains(&checksum), "{settings}");
        let device = exec(&host.netns, "ip", "-o link show swx-4097");
        host.reconcile();
        assert_eq!(exec(&host.netns, "ip", "-o link show swx-4097"), device);
        assert_eq!(host.compare(), [""; 0]);
    }
}

#[test]
fn packets_from_a_peers_private_address_are_accepted_once_it_is_known() {
    let (mut lab, overlay, first, second) = pair_with(false, &[]);
    add_nat(&lab);
    let own = lab.hosts[0].address;
    let private = lab.hosts[1].address;
    // The first node sends to the second one's public address, and the second one
    // answers directly.
    lab.hosts[1].apply({
        let mut desired = desired_state_at(&overlay, 1, Ipv4Addr::UNSPECIFIED, own);
        desired.overlay.networks[0].peer_sources = vec![public(0)];
        desired
    });
    let mut desired = desired_state_at(&overlay, 0, own, public(1));
    lab.hosts[0].apply(desired.clone());
    assert_connected(&overlay, &first, &second, false);
    desired.overlay.networks[0].peer_sources = vec![private];
    lab.hosts[0].apply(desired.clone());
    assert_connected(&overlay, &first, &second, true);

    // The peer's NAT would corrupt an outer checksum. The device stays as it is once that peer is gone.
    let host = &mut lab.hosts[0];
    desired.overlay.networks[0].peer_sources.clear();
    host.apply(desired);
    let settings = exec(&host.netns, "ip", "-details -json link show swx-4097");
    assert!(settings.contains(r#""udp_csum":false"#), "{settings}");
}

#[test]
fn a_changed_node_address_is_followed() {
    for (encrypted, in_user_space) in TUNNEL_MODES {
        let (mut lab, overlay, first, second) = pair_with(encrypted, in_user_space);
        assert_connected(&overlay, &first, &second, true);
        let moved = [51, 52].map(|last| Ipv4Addr::new(192, 168, 77, last));
        for (host, address) in lab.hosts.iter().zip(moved) {
            ip(
                &host.netns,
                &format!("addr del {}/24 dev eth0", host.address),
            );
            ip(&host.netns, &format!("addr add {address}/24 dev eth0"));
        }
        for (number, host) in lab.hosts.iter_mut().enumerate() {
            host.apply(desired_state_at(
                &overlay,
                number,
                moved[number],
                moved[1 - number],
            ));
        }
        assert_connected(&overlay, &first, &second, true);
    }
}
