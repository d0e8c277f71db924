//! A netlink client for the kernel's WireGuard.

use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use futures::{Stream, StreamExt};
use netlink_packet_generic::GenlMessage;
use netlink_packet_generic::ctrl::nlas::GenlCtrlAttrs;
use netlink_packet_generic::ctrl::{GenlCtrl, GenlCtrlCmd};
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr, WireguardAttribute,
    WireguardCmd, WireguardMessage, WireguardPeer, WireguardPeerAttribute, WireguardPeerFlags,
};
use nix::errno::Errno;
use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkDeserializable, NetlinkMessage, NetlinkPayload,
    NetlinkSerializable,
};
use rtnetlink::proto::{ConnectionHandle, new_connection};
use rtnetlink::sys::SocketAddr as NetlinkAddress;
use rtnetlink::sys::protocols::NETLINK_GENERIC;
use tokio_util::task::AbortOnDropHandle;

use super::state::{DesiredPeerKey, State, Step};
use crate::overlay::NetlinkError;
use crate::tunnel::{DEVICE, PublicKey, Traffic};

const FAMILY: &str = "wireguard";
/// Deadline for one netlink request.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum number of peers in one netlink message, whose peer list is limited to 64 KiB.
const PEERS_PER_MESSAGE: usize = 256;

/// A connection to the kernel's WireGuard, in the network namespace of the thread that opened it.
#[derive(Debug)]
pub(super) struct Wireguard {
    socket: NetlinkSocket<GenlMessage<WireguardMessage>>,
    /// The generic netlink family ID.
    family: u16,
}

impl Wireguard {
    /// Opens the connection, or returns `None` if the kernel has no WireGuard.
    pub(super) async fn open() -> Result<Option<Self>, NetlinkError> {
        let mut request = GenlMessage::from_payload(GenlCtrl {
            cmd: GenlCtrlCmd::GetFamily,
            nlas: vec![GenlCtrlAttrs::FamilyName(FAMILY.to_owned())],
        });
        request.finalize();
        let control: NetlinkSocket<GenlMessage<GenlCtrl>> = NetlinkSocket::open()?;
        // This request makes the kernel load the module.
        let responses = match control.request(request, NLM_F_ACK).await {
            Err(NetlinkError::Refused(Errno::ENOENT)) => return Ok(None),
            responses => responses?,
        };
        let mut attributes = responses.into_iter().flat_map(|it| it.payload.nlas);
        let family = attributes.find_map(|it| match it {
            GenlCtrlAttrs::FamilyId(family) => Some(family),
            _ => None,
        });
        let Some(family) = family else {
            return Ok(None);
        };
        let socket = NetlinkSocket::open()?;
        Ok(Some(Self { socket, family }))
    }

    /// Reads the state of the device.
    pub(super) async fn read(&self) -> Result<State, NetlinkError> {
        let mut state = State::default();
        let request = self.message(WireguardCmd::GetDevice, Vec::new());
        // A long list of peers spans several responses.
        for response in self.socket.request(request, NLM_F_DUMP).await? {
            for attribute in response.payload.attributes {
                match attribute {
                    WireguardAttribute::PublicKey(key) => {
                        state.key = Some(PublicKey::from_bytes(key));
                    }
                    WireguardAttribute::ListenPort(port) => state.port = port,
                    WireguardAttribute::Peers(peers) => peers.iter().for_each(|peer| {
                        read_peer(peer, &mut state);
                    }),
                    _ => {}
                }
            }
        }
        Ok(state)
    }

    /// Reads the device's traffic counters.
    pub(super) async fn traffic(&self) -> Result<Traffic, NetlinkError> {
        let request = self.message(WireguardCmd::GetDevice, Vec::new());
        let mut traffic = Traffic::default();
        for response in self.socket.request(request, NLM_F_DUMP).await? {
            let peers = response.payload.attributes.iter().flat_map(|it| match it {
                WireguardAttribute::Peers(peers) => peers.as_slice(),
                _ => &[],
            });
            for attribute in peers.flat_map(|peer| &peer.0) {
                match attribute {
                    // Reported once per peer, even if the peer spans several responses.
                    WireguardPeerAttribute::RxBytes(bytes) => {
                        traffic.peers += 1;
                        traffic.received_bytes += bytes;
                    }
                    WireguardPeerAttribute::TxBytes(bytes) => traffic.sent_bytes += bytes,
                    _ => {}
                }
            }
        }
        Ok(traffic)
    }

    /// Executes `steps` in order.
    pub(super) async fn execute(&self, steps: &[Step]) -> Result<(), NetlinkError> {
        let mut device = Vec::new();
        let mut peers = Vec::new();
        let mut initiated = Vec::new();
        for step in steps {
            match step {
                Step::SetListenPort(port) => device.push(WireguardAttribute::ListenPort(*port)),
                Step::SetPrivateKey(key) => {
                    device.push(WireguardAttribute::PrivateKey(key.bytes()))
                }
                Step::SetPeer(peer) => {
                    peers.push(known(peer));
                    initiated.extend(peer.initiate_handshake.then(|| keepalive(peer.key, 0)));
                }
                Step::RemovePeer(key) => {
                    peers.push(peer_with_flags(*key, WireguardPeerFlags::RemoveMe))
                }
            }
        }
        if !device.is_empty() {
            self.set(device).await?;
        }
        for chunk in peers
            .chunks(PEERS_PER_MESSAGE)
            .chain(initiated.chunks(PEERS_PER_MESSAGE))
        {
            self.set(vec![WireguardAttribute::Peers(chunk.to_vec())])
                .await?;
        }
        Ok(())
    }

    async fn set(&self, attributes: Vec<WireguardAttribute>) -> Result<(), NetlinkError> {
        let request = self.message(WireguardCmd::SetDevice, attributes);
        self.socket.request(request, NLM_F_ACK).await.map(drop)
    }

    fn message(
        &self,
        cmd: WireguardCmd,
        mut attributes: Vec<WireguardAttribute>,
    ) -> GenlMessage<WireguardMessage> {
        attributes.insert(0, WireguardAttribute::IfName(DEVICE.to_owned()));
        let mut message = GenlMessage::from_payload(WireguardMessage { cmd, attributes });
        message.set_resolved_family_id(self.family);
        message
    }
}

fn known(peer: &DesiredPeerKey) -> WireguardPeer {
    let mut attributes = peer_with_flags(peer.key, WireguardPeerFlags::ReplaceAllowedIps).0;
    if let Some(endpoint) = peer.endpoint {
        let endpoint = SocketAddr::V4(endpoint);
        attributes.push(WireguardPeerAttribute::Endpoint(endpoint));
    }
    let ranges = peer.address.iter().map(|address| {
        WireguardAllowedIp(vec![
            WireguardAllowedIpAttr::Family(WireguardAddressFamily::Ipv4),
            WireguardAllowedIpAttr::IpAddr(IpAddr::V4(*address)),
            WireguardAllowedIpAttr::Cidr(32),
        ])
    });
    attributes.push(WireguardPeerAttribute::AllowedIps(ranges.collect()));
    if peer.initiate_handshake {
        // Enabling keepalives sends one immediately, which starts a handshake. `execute` disables
        // them again in a later message.
        attributes.push(WireguardPeerAttribute::PersistentKeepalive(1));
    }
    WireguardPeer(attributes)
}

fn keepalive(key: PublicKey, interval_s: u16) -> WireguardPeer {
    let mut peer = peer_with_flags(key, WireguardPeerFlags::UpdateOnly);
    let interval = WireguardPeerAttribute::PersistentKeepalive(interval_s);
    peer.0.push(interval);
    peer
}

fn peer_with_flags(key: PublicKey, flags: WireguardPeerFlags) -> WireguardPeer {
    WireguardPeer(vec![
        WireguardPeerAttribute::PublicKey(key.bytes()),
        WireguardPeerAttribute::Flags(flags),
    ])
}

fn read_peer(peer: &WireguardPeer, state: &mut State) {
    let key = peer.iter().find_map(|it| match it {
        WireguardPeerAttribute::PublicKey(key) => Some(PublicKey::from_bytes(*key)),
        _ => None,
    });
    let Some(key) = key else { return };
    // One peer may span several responses.
    let known = state.peers.entry(key).or_default();
    for attribute in peer.iter() {
        match attribute {
            WireguardPeerAttribute::Endpoint(endpoint) => known.endpoint = Some(*endpoint),
            WireguardPeerAttribute::LastHandshake(at) => {
                known.has_handshake |= (at.seconds, at.nano_seconds) != (0, 0);
            }
            WireguardPeerAttribute::AllowedIps(ranges) => {
                known.ranges.extend(ranges.iter().filter_map(read_range));
            }
            _ => {}
        }
    }
}

fn read_range(range: &WireguardAllowedIp) -> Option<(IpAddr, u8)> {
    let address = range.iter().find_map(|it| match it {
        WireguardAllowedIpAttr::IpAddr(address) => Some(*address),
        _ => None,
    });
    let prefix = range.iter().find_map(|it| match it {
        WireguardAllowedIpAttr::Cidr(prefix) => Some(*prefix),
        _ => None,
    });
    address.zip(prefix)
}

/// A netlink socket for one message type.
#[derive(Debug)]
struct NetlinkSocket<M: NetlinkDeserializable + std::fmt::Debug> {
    handle: ConnectionHandle<M>,
    _connection: AbortOnDropHandle<()>,
}

impl<M> NetlinkSocket<M>
where
    M: NetlinkDeserializable + NetlinkSerializable + std::fmt::Debug + Send + Unpin + 'static,
    NetlinkPayload<M>: From<M>,
{
    fn open() -> Result<Self, NetlinkError> {
        let (connection, handle, _) =
            new_connection(NETLINK_GENERIC).map_err(NetlinkError::Socket)?;
        let _connection = AbortOnDropHandle::new(tokio::spawn(connection));
        Ok(Self {
            handle,
            _connection,
        })
    }

    /// Sends `message` and returns all responses.
    async fn request(&self, message: M, flags: u16) -> Result<Vec<M>, NetlinkError> {
        let mut message = NetlinkMessage::from(message);
        message.header.flags = NLM_F_REQUEST | flags;
        message.finalize();
        let kernel = NetlinkAddress::new(0, 0);
        let responses = self.handle.request(message, kernel);
        let responses = responses.map_err(|error| NetlinkError::Broken(error.to_string()))?;
        let all = tokio::time::timeout(DEADLINE, collect(responses)).await;
        all.map_err(|_| NetlinkError::TimedOut)?
    }
}

async fn collect<M>(
    mut responses: impl Stream<Item = NetlinkMessage<M>> + Unpin,
) -> Result<Vec<M>, NetlinkError> {
    let mut all = Vec::new();
    while let Some(response) = responses.next().await {
        match response.payload {
            NetlinkPayload::InnerMessage(message) => all.push(message),
            NetlinkPayload::Error(error) if error.code.is_some() => {
                return Err(NetlinkError::from_code(error.raw_code()));
            }
            _ => {}
        }
    }
    Ok(all)
}
