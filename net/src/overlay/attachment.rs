//! The connection of running containers to their bridges, as the kernel shows it.
//!
//! Every way to disconnect a container changes the host's end of its veth pair, so nothing is read
//! until a link of the host has changed. All calls block, and need a thread of their own.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_DUMP_INTR, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::address::AddressMessage;
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkFlags, LinkInfo, LinkMessage};
use rtnetlink::packet_route::{AddressFamily, RouteNetlinkMessage};
use rtnetlink::sys::Socket;
use rtnetlink::sys::protocols::NETLINK_ROUTE;
use socket2::SockRef;

use super::observe::{address_of, controller_of, infos_of, name_of};
use crate::inside::Inside;

/// The multicast group of link events, `RTNLGRP_LINK`.
const LINK_GROUP: u32 = 1;
const DEADLINE: Duration = Duration::from_secs(10);
/// Maximum number of events that one call discards. The next call sees the others.
const EVENTS_MAX: usize = 4096;

/// A subscription to the host's link events that wakes nothing.
#[derive(Debug)]
pub struct LinkChanges(Socket);

impl LinkChanges {
    pub fn open() -> io::Result<Self> {
        let mut socket = Socket::new(NETLINK_ROUTE)?;
        socket.bind_auto()?;
        socket.add_membership(LINK_GROUP)?;
        socket.set_non_blocking(true)?;
        Ok(Self(socket))
    }

    /// Returns whether any link has changed since the last call.
    pub fn take(&self) -> bool {
        // Any other error means that events were lost.
        let is_empty = || {
            let received = self.0.recv(&mut &mut [0_u8; 1][..], 0);
            received.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        (0..EVENTS_MAX).take_while(|_| !is_empty()).count() > 0
    }
}

/// Returns those of a container's overlay addresses that other containers cannot reach. A veth whose
/// host end was merely set down is set up again instead.
pub fn disconnected_addresses(
    container: Inside,
    expected: &[Ipv4Addr],
) -> io::Result<Vec<Ipv4Addr>> {
    if container.id()? == Inside::of_current_thread()?.id()? {
        // A runtime that keeps the container's network in a virtual machine shows nothing here.
        return Ok(Vec::new());
    }
    let host = connect()?;
    let (sender, opened) = std::sync::mpsc::sync_channel(1);
    // A socket stays in the namespace in which it was opened.
    container.spawn("attachment", move |entered| {
        drop(sender.send(entered.and_then(|()| connect())));
    })?;
    let inside = opened.recv_timeout(DEADLINE).map_err(io::Error::other)??;
    let mut addresses = addresses_by_link(&inside)?;
    let mut connected = Vec::new();
    let all_links = RouteNetlinkMessage::GetLink(LinkMessage::default());
    for message in request(&inside, all_links, NLM_F_DUMP)? {
        if let RouteNetlinkMessage::NewLink(link) = message
            && link.header.flags.contains(LinkFlags::Up)
            && let Some(peer) = veth_peer(&link)
            && ensure_port_is_up(&host, peer)?
        {
            connected.push(addresses.remove(&link.header.index).unwrap_or_default());
        }
    }
    Ok(unreachable(expected, &connected))
}

/// `connected` has the addresses of each interface that leads to a bridge. One without any may serve
/// any address: gVisor and virtual machines in containers take the address off the interface.
fn unreachable(expected: &[Ipv4Addr], connected: &[BTreeSet<Ipv4Addr>]) -> Vec<Ipv4Addr> {
    let mut missing = expected.to_vec();
    missing.retain(|address| !connected.iter().any(|it| it.contains(address)));
    if missing.len() <= connected.iter().filter(|it| it.is_empty()).count() {
        missing.clear();
    }
    missing
}

fn addresses_by_link(socket: &Socket) -> io::Result<BTreeMap<u32, BTreeSet<Ipv4Addr>>> {
    let mut query = AddressMessage::default();
    query.header.family = AddressFamily::Inet;
    let mut addresses: BTreeMap<u32, BTreeSet<Ipv4Addr>> = BTreeMap::new();
    for message in request(socket, RouteNetlinkMessage::GetAddress(query), NLM_F_DUMP)? {
        if let RouteNetlinkMessage::NewAddress(message) = message
            && let Some(IpAddr::V4(address)) = address_of(&message)
        {
            let of_link = addresses.entry(message.header.index).or_default();
            of_link.insert(address);
        }
    }
    Ok(addresses)
}

fn veth_peer(link: &LinkMessage) -> Option<u32> {
    let peer = link.attributes.iter().find_map(|it| match it {
        LinkAttribute::Link(index) => Some(*index),
        _ => None,
    });
    // Older kernels leave the peer's index out if it equals the link's own.
    let is_veth = infos_of(link).contains(&LinkInfo::Kind(InfoKind::Veth));
    is_veth.then(|| peer.unwrap_or(link.header.index))
}

/// Returns whether the host's link `index` is a veth on a bridge, and sets it up if so.
fn ensure_port_is_up(host: &Socket, index: u32) -> io::Result<bool> {
    let mut message = LinkMessage::default();
    message.header.index = index;
    let found = match request(
        host,
        RouteNetlinkMessage::GetLink(message.clone()),
        NLM_F_ACK,
    ) {
        Err(error) if error.raw_os_error() == Some(nix::libc::ENODEV) => return Ok(false),
        found => found?,
    };
    let Some(RouteNetlinkMessage::NewLink(port)) = found.first() else {
        return Err(io::ErrorKind::InvalidData.into());
    };
    if veth_peer(port).is_none() || controller_of(port).is_none() {
        return Ok(false);
    }
    if !port.header.flags.contains(LinkFlags::Up) {
        tracing::warn!(
            port = name_of(port),
            "a container's interface is down; setting it up"
        );
        message.header.flags = LinkFlags::Up;
        message.header.change_mask = LinkFlags::Up;
        request(host, RouteNetlinkMessage::SetLink(message), NLM_F_ACK)?;
    }
    Ok(true)
}

pub(super) fn connect() -> io::Result<Socket> {
    let socket = Socket::new(NETLINK_ROUTE)?;
    SockRef::from(&socket).set_read_timeout(Some(DEADLINE))?;
    Ok(socket)
}

/// Sends a request, and returns the messages up to the end of its dump or its acknowledgement.
pub(super) fn request(
    socket: &Socket,
    message: RouteNetlinkMessage,
    flags: u16,
) -> io::Result<Vec<RouteNetlinkMessage>> {
    let mut message = NetlinkMessage::from(message);
    message.header.flags = NLM_F_REQUEST | flags;
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);
    socket.send(&bytes, 0)?;
    let mut responses = Vec::new();
    loop {
        let (datagram, _) = socket.recv_from_full()?;
        let mut rest = datagram.as_slice();
        while !rest.is_empty() {
            let response = NetlinkMessage::<RouteNetlinkMessage>::deserialize(rest)
                .map_err(|error| io::Error::other(error.to_string()))?;
            // An interrupted dump may lack an entry.
            if response.header.flags & NLM_F_DUMP_INTR != 0 {
                return Err(io::ErrorKind::Interrupted.into());
            }
            let length = (response.header.length as usize).next_multiple_of(4);
            rest = rest.get(length.max(1)..).unwrap_or_default();
            match response.payload {
                NetlinkPayload::InnerMessage(message) => responses.push(message),
                NetlinkPayload::Error(error) if error.code.is_some() => return Err(error.to_io()),
                _ => return Ok(responses),
            }
        }
    }
}
