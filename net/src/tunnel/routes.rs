//! Routes that give single peers a smaller MTU than the tunnel's device.
//!
//! The kernel then tells the sender of an oversized packet the right size, or fragments the packet
//! before it is encrypted. Both work on a path that drops large packets silently.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use futures::TryStreamExt as _;
use rtnetlink::packet_route::route::{
    RouteAddress, RouteAttribute, RouteMessage, RouteMetric, RouteScope,
};
use rtnetlink::{Handle, RouteMessageBuilder};

use super::DesiredTunnel;
use crate::overlay::NetlinkError;

/// Returns the peers that need a route, with their MTUs.
pub(super) fn desired_routes(tunnel: &DesiredTunnel) -> BTreeMap<Ipv4Addr, u32> {
    let peers = tunnel.peers.iter();
    peers
        .filter_map(|peer| Some((peer.address, peer.mtu?.into())))
        .collect()
}

/// Makes `desired` the only routes with an MTU on the device.
pub(super) async fn reconcile(
    handle: &Handle,
    device: u32,
    desired: &BTreeMap<Ipv4Addr, u32>,
) -> Result<(), NetlinkError> {
    let mut existing = BTreeMap::new();
    let all = RouteMessageBuilder::<Ipv4Addr>::new().build();
    let mut messages = handle.route().get(all).execute();
    while let Some(message) = messages.try_next().await? {
        existing.extend(parse(&message, device));
    }
    for (peer, mtu) in &existing {
        if !desired.contains_key(peer) {
            let stale = route(device, *peer, *mtu);
            handle.route().del(stale).execute().await?;
        }
    }
    for (peer, mtu) in desired {
        if existing.get(peer) != Some(mtu) {
            let missing = route(device, *peer, *mtu);
            handle.route().add(missing).replace().execute().await?;
        }
    }
    Ok(())
}

fn route(device: u32, peer: Ipv4Addr, mtu: u32) -> RouteMessage {
    let mut message = RouteMessageBuilder::<Ipv4Addr>::new()
        .destination_prefix(peer, 32)
        .output_interface(device)
        .scope(RouteScope::Link)
        .build();
    let metrics = RouteAttribute::Metrics(vec![RouteMetric::Mtu(mtu)]);
    message.attributes.push(metrics);
    message
}

/// Returns the peer and the MTU of a route that [`route`] has built.
fn parse(message: &RouteMessage, device: u32) -> Option<(Ipv4Addr, u32)> {
    let attributes = &message.attributes;
    if message.header.destination_prefix_length != 32
        || !attributes.contains(&RouteAttribute::Oif(device))
    {
        return None;
    }
    let peer = attributes.iter().find_map(|it| match it {
        RouteAttribute::Destination(RouteAddress::Inet(peer)) => Some(*peer),
        _ => None,
    })?;
    let metrics = attributes.iter().find_map(|it| match it {
        RouteAttribute::Metrics(metrics) => Some(metrics),
        _ => None,
    })?;
    metrics.iter().find_map(|it| match it {
        RouteMetric::Mtu(mtu) => Some((peer, *mtu)),
        _ => None,
    })
}
