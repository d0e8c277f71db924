//! Updates the node when its host's name or address changes.
//!
//! A node remembers which interface has each of its advertised addresses. If an address disappears,
//! the node uses that interface's new address until the original address returns. An address that
//! was never on an interface is assumed to belong to a NAT gateway, and is not changed.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Weak};

use swarmr_state::objects::host_network::HostAddress;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::Node;
use crate::host::engine::Engine;
use crate::storage::disk::Settings;

const FORMER_ADDRESSES_MAX: usize = 4;

/// Updates the addresses in `settings` to those that the host has now.
pub(crate) fn readdress(settings: &mut Settings, host: &[HostAddress]) {
    let before = settings.advertise.ip();
    let advertised = current(before, &mut settings.advertise_interface, host);
    if advertised != before {
        tracing::warn!(%before, now = %advertised, "the node's address has changed");
        settings.advertise.set_ip(advertised);
        let former = &mut settings.former_addresses;
        former.retain(|it| *it != advertised);
        former.push(before);
        former.drain(..former.len().saturating_sub(FORMER_ADDRESSES_MAX));
        if settings.listen.ip() == before {
            settings.listen.set_ip(advertised);
        }
    }
    let data_path = settings.data_path_addr.into();
    if let IpAddr::V4(address) = current(data_path, &mut settings.data_path_interface, host) {
        settings.data_path_addr = address;
    }
}

/// The address to use in place of `address`. `origin` is the address that the node was set up
/// with, and its interface.
fn current(address: IpAddr, origin: &mut Option<HostAddress>, host: &[HostAddress]) -> IpAddr {
    let find = |address| host.iter().find(|it| it.address == address);
    // Prefer the original address when it returns, because its replacement may have been a floating
    // IP address.
    if let Some(found) = find(origin.as_ref().map_or(address, |it| it.address)) {
        *origin = Some(found.clone());
        return found.address;
    }
    let device = origin.as_ref().map(|it| &it.device);
    let is_candidate =
        |it: &&HostAddress| Some(&it.device) == device && it.address.is_ipv4() == address.is_ipv4();
    let replacement = find(address).or_else(|| host.iter().find(is_candidate));
    replacement.map_or(address, |it| it.address)
}

/// Propagates changes of the host's name and addresses to the node's settings, description and
/// agent session.
pub(crate) async fn follow(
    node: Weak<Node>,
    engine: Engine,
    advertised: watch::Sender<SocketAddr>,
    stopping: CancellationToken,
) {
    let mut host = engine.host();
    loop {
        let addresses = host.borrow_and_update().network.addresses.clone();
        let Some(node) = node.upgrade() else { return };
        update(&node, &engine, &addresses);
        let address = node.settings().advertise;
        advertised.send_if_modified(|known| std::mem::replace(known, address) != address);
        drop(node);
        tokio::select! {
            () = stopping.cancelled() => return,
            changed = host.changed() => if changed.is_err() { return },
        }
    }
}

fn update(node: &Arc<Node>, engine: &Engine, addresses: &[HostAddress]) {
    let mut settings = node.settings();
    let listen = settings.listen;
    readdress(&mut settings, addresses);
    let error = (settings.listen != listen)
        .then_some("the --listen-addr address no longer exists on this host: restart the daemon");
    node.agent
        .record_attempt("listening for other nodes", error);
    if let Some(error) = error {
        tracing::error!(%listen, "{error}");
        return;
    }
    if let Err(error) = node.update_settings(|settings| readdress(settings, addresses)) {
        tracing::error!(
            error = format!("{error:#}"),
            "cannot save the node's address"
        );
    }
    let network = engine.host_network(node.settings().data_path_addr);
    node.agent.set_host(engine.hostname(), network);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(addresses: &[(&str, &str)]) -> Vec<HostAddress> {
        let address = |(address, device): &(&str, &str)| HostAddress {
            address: address.parse().unwrap(),
            device: (*device).to_owned(),
        };
        addresses.iter().map(address).collect()
    }

    #[test]
    fn a_lost_address_is_replaced_by_the_next_one_of_its_interface() {
        let old = "10.0.0.2".parse().unwrap();
        let mut interface = None;
        assert_eq!(
            current(old, &mut interface, &host(&[("10.0.0.2", "eth1")])),
            old
        );
        let renewing = host(&[("192.0.2.7", "eth0"), ("fd00::2", "eth1")]);
        assert_eq!(current(old, &mut interface, &renewing), old);
        let renewed = host(&[("192.0.2.7", "eth0"), ("10.0.0.9", "eth1")]);
        assert_eq!(
            current(old, &mut interface, &renewed).to_string(),
            "10.0.0.9"
        );
    }

    #[test]
    fn the_original_address_wins_when_it_returns() {
        let own = ("10.0.0.2", "eth0");
        let floating = ("10.0.0.100", "eth0");
        let mut address = own.0.parse().unwrap();
        let mut origin = None;
        for (present, expected) in [
            (&[floating, own][..], own),
            (&[floating], floating),
            (&[floating, own], own),
        ] {
            address = current(address, &mut origin, &host(present));
            assert_eq!(address.to_string(), expected.0);
        }
    }

    #[test]
    fn the_address_of_a_nat_is_kept() {
        let public = "203.0.113.1".parse().unwrap();
        let mut interface = None;
        assert_eq!(
            current(public, &mut interface, &host(&[("10.0.0.2", "eth0")])),
            public
        );
        assert_eq!(interface, None);
    }
}
