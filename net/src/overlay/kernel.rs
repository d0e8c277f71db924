//! Executes steps through rtnetlink, in the network namespace of the thread that opened the
//! connection.

use std::collections::BTreeMap;
use std::io;
use std::time::Duration;

use futures::StreamExt;
use nix::errno::Errno;
use rtnetlink::packet_core::{
    NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REPLACE, NLM_F_REQUEST,
    NetlinkMessage, NetlinkPayload,
};
use rtnetlink::packet_route::RouteNetlinkMessage;
use rtnetlink::{Handle, LinkBridgePort, LinkMessageBuilder, LinkUnspec, LinkVxlan};
use thiserror::Error;
use tokio_util::task::AbortOnDropHandle;

use super::{ObservedTunnel, Step, messages, sysctl};

/// Deadline for one netlink request.
pub(super) const DEADLINE: Duration = Duration::from_secs(5);

/// A netlink request failed.
#[derive(Debug, Error)]
pub enum NetlinkError {
    /// The kernel rejected the request.
    #[error("{}", .0.desc())]
    Refused(Errno),
    /// A device that the step names does not exist.
    #[error("network device {0} not found")]
    NoDevice(String),
    /// The kernel did not respond.
    #[error("netlink request timed out after {} s", DEADLINE.as_secs())]
    TimedOut,
    /// The netlink socket cannot be opened.
    #[error("cannot open a netlink socket")]
    Socket(#[source] io::Error),
    /// Communication with the kernel failed.
    #[error("a netlink request to the kernel failed: {0}")]
    Broken(String),
}

impl From<rtnetlink::Error> for NetlinkError {
    fn from(error: rtnetlink::Error) -> Self {
        match error {
            rtnetlink::Error::NetlinkError(message) => Self::from_code(message.raw_code()),
            other => Self::Broken(other.to_string()),
        }
    }
}

impl NetlinkError {
    pub(crate) fn from_code(code: i32) -> Self {
        Self::Refused(Errno::from_raw(code.saturating_abs()))
    }
}

/// An rtnetlink connection, with the device indexes that were last seen.
#[derive(Debug)]
pub(super) struct Kernel {
    pub(super) handle: Handle,
    pub(super) indexes: BTreeMap<String, u32>,
    _connection: AbortOnDropHandle<()>,
}

impl Kernel {
    pub(super) fn open() -> Result<Self, NetlinkError> {
        let (connection, handle, _) = rtnetlink::new_connection().map_err(NetlinkError::Socket)?;
        Ok(Self {
            handle,
            indexes: BTreeMap::new(),
            _connection: AbortOnDropHandle::new(tokio::spawn(connection)),
        })
    }

    /// Executes `step`. It is not an error if the object already exists or is already gone.
    pub(super) async fn execute(&mut self, step: &Step) -> Result<(), NetlinkError> {
        let result = tokio::time::timeout(DEADLINE, self.dispatch(step)).await;
        match result.map_err(|_| NetlinkError::TimedOut)? {
            Err(NetlinkError::Refused(errno)) if is_already_applied(step, errno) => Ok(()),
            Err(NetlinkError::NoDevice(_)) if is_removal(step) => Ok(()),
            other => other,
        }
    }

    async fn dispatch(&mut self, step: &Step) -> Result<(), NetlinkError> {
        match step {
            Step::AddTunnel {
                name,
                bridge,
                tunnel,
            } => self.add_tunnel(name, bridge, tunnel).await,
            Step::DeleteTunnel { name } => {
                self.handle.link().del(self.index(name)?).execute().await?;
                self.indexes.remove(name);
                Ok(())
            }
            Step::SetBridge { bridge, mac, mtu } => {
                let mut change = LinkUnspec::new_with_index(self.index(bridge)?)
                    .mtu(*mtu)
                    .up();
                if let Some(mac) = mac {
                    change = change.address(mac.0.to_vec());
                }
                Ok(self.handle.link().change(change.build()).execute().await?)
            }
            Step::SetHairpin { bridge, port, on } => self.set_hairpin(bridge, port, *on).await,
            Step::AddAddress {
                bridge,
                address,
                prefix,
            } => {
                let index = self.index(bridge)?;
                let message = messages::address(index, *address, *prefix);
                let request = RouteNetlinkMessage::NewAddress(message);
                self.request(request, NLM_F_CREATE | NLM_F_EXCL).await
            }
            Step::DeleteAddress {
                bridge,
                address,
                prefix,
            } => {
                let index = self.index(bridge)?;
                let message = messages::address(index, *address, *prefix);
                self.request(RouteNetlinkMessage::DelAddress(message), 0)
                    .await
            }
            _ => self.change_entry(step).await,
        }
    }

    async fn change_entry(&mut self, step: &Step) -> Result<(), NetlinkError> {
        use RouteNetlinkMessage::{DelNeighbour, NewNeighbour};
        let replace = NLM_F_CREATE | NLM_F_REPLACE;
        let (message, flags) = match step {
            Step::SetNeighbour { bridge, ip, mac } => {
                let index = self.index(bridge)?;
                (NewNeighbour(messages::neighbour(index, *ip, *mac)), replace)
            }
            Step::DeleteNeighbour { bridge, ip } => {
                let index = self.index(bridge)?;
                (DelNeighbour(messages::neighbour_key(index, *ip)), 0)
            }
            Step::AddFlood { tunnel, vtep } => {
                let index = self.index(tunnel)?;
                let entry = messages::forward(index, super::Mac::UNKNOWN, *vtep);
                // The flood entry has many VTEPs, and replacing it would keep only the last.
                (NewNeighbour(entry), NLM_F_CREATE | NLM_F_APPEND)
            }
            Step::DeleteFlood { tunnel, vtep } => {
                let index = self.index(tunnel)?;
                let entry = messages::forward(index, super::Mac::UNKNOWN, *vtep);
                (DelNeighbour(entry), 0)
            }
            Step::SetForward { tunnel, mac, vtep } => {
                let index = self.index(tunnel)?;
                (NewNeighbour(messages::forward(index, *mac, *vtep)), replace)
            }
            Step::DeleteForward { tunnel, mac, vtep } => {
                let index = self.index(tunnel)?;
                (DelNeighbour(messages::forward(index, *mac, *vtep)), 0)
            }
            Step::AddEntry { tunnel, mac } => {
                let index = self.index(tunnel)?;
                (NewNeighbour(messages::entry(index, *mac)), replace)
            }
            Step::DeleteEntry { tunnel, mac } => {
                let index = self.index(tunnel)?;
                (DelNeighbour(messages::entry(index, *mac)), 0)
            }
            _ => return Ok(()),
        };
        self.request(message, flags).await
    }

    async fn add_tunnel(
        &mut self,
        name: &str,
        bridge: &str,
        tunnel: &ObservedTunnel,
    ) -> Result<(), NetlinkError> {
        let link = LinkVxlan::new(name, tunnel.vni)
            .port(tunnel.port)
            .learning(tunnel.learning)
            .udp_csum(tunnel.udp_checksum)
            .controller(self.index(bridge)?)
            .mtu(tunnel.mtu)
            .alias(format!("overlay {bridge}"));
        let link = match tunnel.local_vtep {
            Some(local) => link.local(local),
            None => link,
        };
        self.handle.link().add(link.build()).execute().await?;
        let index = self.find(name).await?;
        self.indexes.insert(name.to_owned(), index);
        // Disable IPv6 on the VXLAN device, because only the bridge should use it. With an IPv6
        // address of its own, the device would announce itself to every host.
        sysctl::turn_off_ipv6(name);
        let port = LinkBridgePort::new(index).neigh_suppress(tunnel.suppresses);
        self.handle.link().change(port.build()).execute().await?;
        let up = LinkUnspec::new_with_index(index).up();
        Ok(self.handle.link().change(up.build()).execute().await?)
    }

    async fn set_hairpin(&self, bridge: &str, port: &str, on: bool) -> Result<(), NetlinkError> {
        // Specify the bridge, so that the request fails if the port has been moved to another
        // bridge. Otherwise it would change the port there.
        let message = LinkMessageBuilder::<LinkBridgePort>::default()
            .index(self.index(port)?)
            .set_port_kind(rtnetlink::packet_route::link::InfoPortKind::Bridge)
            .controller(self.index(bridge)?)
            .hairpin(on);
        Ok(self.handle.link().change(message.build()).execute().await?)
    }

    async fn find(&self, name: &str) -> Result<u32, NetlinkError> {
        let mut links = Box::pin(self.handle.link().get().match_name(name).execute());
        match links.next().await {
            Some(link) => Ok(link?.header.index),
            None => Err(NetlinkError::NoDevice(name.to_owned())),
        }
    }

    fn index(&self, name: &str) -> Result<u32, NetlinkError> {
        let index = self.indexes.get(name).copied();
        index.ok_or_else(|| NetlinkError::NoDevice(name.to_owned()))
    }

    async fn request(
        &mut self,
        message: RouteNetlinkMessage,
        flags: u16,
    ) -> Result<(), NetlinkError> {
        let mut message = NetlinkMessage::from(message);
        message.header.flags = NLM_F_REQUEST | NLM_F_ACK | flags;
        let mut responses = self.handle.request(message)?;
        while let Some(response) = responses.next().await {
            if let NetlinkPayload::Error(error) = response.payload
                && error.raw_code() != 0
            {
                return Err(NetlinkError::from_code(error.raw_code()));
            }
        }
        Ok(())
    }
}

fn is_removal(step: &Step) -> bool {
    matches!(
        step,
        Step::DeleteTunnel { .. }
            | Step::DeleteAddress { .. }
            | Step::DeleteNeighbour { .. }
            | Step::DeleteFlood { .. }
            | Step::DeleteForward { .. }
            | Step::DeleteEntry { .. }
            | Step::SetHairpin { on: false, .. }
    )
}

/// Returns whether `errno` means that the step has already been done.
fn is_already_applied(step: &Step, errno: Errno) -> bool {
    match errno {
        Errno::ENOENT | Errno::ENODEV | Errno::EADDRNOTAVAIL => is_removal(step),
        Errno::EEXIST => !matches!(step, Step::AddTunnel { .. }),
        _ => false,
    }
}
