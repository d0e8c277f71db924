//! Replaces a bridge that was deleted without the engine, which would do so only at its next start.
//! All calls block.

use std::io;
use std::net::Ipv4Addr;
use std::sync::atomic::{AtomicBool, Ordering};

use rtnetlink::LinkBridge;
use rtnetlink::packet_core::{NLM_F_ACK, NLM_F_CREATE, NLM_F_DUMP, NLM_F_EXCL};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::packet_route::link::{LinkAttribute, LinkMessage};

use super::attachment::{connect, request};
use super::observe::{controller_of, name_of};
use super::{TUNNEL_PREFIX, mac_of};

/// Whether one of the engine's bridges has been found in the network namespace of this process.
static HAS_SEEN_BRIDGE: AtomicBool = AtomicBool::new(false);

/// Creates the bridge `name` if it was deleted. The engine must still have its network.
pub fn restore_bridge(name: &str, gateway: Ipv4Addr) -> io::Result<()> {
    let socket = connect()?;
    match request(
        &socket,
        RouteNetlinkMessage::GetLink(named(name)),
        NLM_F_ACK,
    ) {
        Err(error) if is_missing(&error) => {}
        Err(error) => return Err(error),
        Ok(_) => {
            HAS_SEEN_BRIDGE.store(true, Ordering::Relaxed);
            return Ok(());
        }
    }
    // The engine may just have its bridges in another network namespace. An earlier bridge rules
    // that out, and so does the VXLAN device that a deleted one leaves behind.
    let all_links = RouteNetlinkMessage::GetLink(LinkMessage::default());
    let links = request(&socket, all_links, NLM_F_DUMP)?;
    if HAS_SEEN_BRIDGE.load(Ordering::Relaxed) || links.iter().any(is_detached_tunnel) {
        tracing::warn!(bridge = name, "a bridge was deleted; creating it again");
        // The reconciler gives a bridge with this MAC address its gateway addresses back.
        let bridge = LinkBridge::new(name).address(mac_of(gateway).0.to_vec());
        let create = RouteNetlinkMessage::NewLink(bridge.build());
        request(&socket, create, NLM_F_ACK | NLM_F_CREATE | NLM_F_EXCL)?;
    }
    Ok(())
}

/// Removes the bridge of a removed network, if it is left. The engine deletes a bridge by its index,
/// and so misses a restored one.
pub fn remove_bridge(name: &str) -> io::Result<()> {
    let delete = RouteNetlinkMessage::DelLink(named(name));
    match request(&connect()?, delete, NLM_F_ACK) {
        Err(error) if is_missing(&error) => Ok(()),
        deleted => deleted.map(drop),
    }
}

fn named(name: &str) -> LinkMessage {
    let mut link = LinkMessage::default();
    link.attributes.push(LinkAttribute::IfName(name.to_owned()));
    link
}

fn is_missing(error: &io::Error) -> bool {
    error.raw_os_error() == Some(nix::libc::ENODEV)
}

fn is_detached_tunnel(message: &RouteNetlinkMessage) -> bool {
    let RouteNetlinkMessage::NewLink(link) = message else {
        return false;
    };
    controller_of(link).is_none() && name_of(link).is_some_and(|it| it.starts_with(TUNNEL_PREFIX))
}
