//! The network device through which packets enter the tunnel.

use std::fs::File;
use std::io;
use std::net::IpAddr;
use std::os::fd::AsFd;

use futures::StreamExt;
use nix::errno::Errno;
use rtnetlink::packet_route::link::{InfoKind, LinkAttribute, LinkInfo, LinkMessage};
use rtnetlink::{Handle, LinkUnspec, LinkWireguard};
use tokio_util::task::AbortOnDropHandle;
use tun_rs::DeviceBuilder;

use super::ioctl::enable_tunnel_offload;
use super::virtio::Offload;
use super::{DesiredTunnel, routes};
use crate::overlay::NetlinkError;

/// The device's name on every host.
pub const DEVICE: &str = swarmr_net_core::TUNNEL_DEVICE;

/// Length of the TUN device's queue if it holds single packets. The kernel segments a burst of TCP
/// all at once, and drops what does not fit.
const QUEUE_PACKETS: u32 = 4096;

/// Creates the TUN device, which is removed when its last descriptor is closed, with the best
/// offload that the kernel has.
pub(super) fn create(mtu: u16) -> io::Result<(File, Offload)> {
    let device = DeviceBuilder::new()
        .name(DEVICE)
        .mtu(mtu)
        .offload(true)
        .build_sync()?;
    device.set_nonblocking(true)?;
    let file = File::from(device.as_fd().try_clone_to_owned()?);
    if enable_tunnel_offload(device.as_fd())? {
        return Ok((file, Offload::Tunnel));
    }
    device.set_tx_queue_len(QUEUE_PACKETS)?;
    let offload = if device.udp_gso() {
        Offload::Udp
    } else {
        Offload::Tcp
    };
    Ok((file, offload))
}

/// Assigns the device's address and routes, and brings it up. `before` is the state that was last
/// applied, if that is known.
pub(super) async fn set_up(
    desired: &DesiredTunnel,
    before: Option<&DesiredTunnel>,
) -> Result<(), NetlinkError> {
    let (handle, _connection) = connect()?;
    let link = find(&handle).await?;
    let index = link
        .ok_or_else(|| NetlinkError::NoDevice(DEVICE.to_owned()))?
        .header
        .index;
    crate::overlay::turn_off_ipv6(DEVICE);
    let up = LinkUnspec::new_with_index(index)
        .mtu(desired.mtu.into())
        .up();
    handle.link().change(up.build()).execute().await?;
    let address = IpAddr::V4(desired.address);
    let added = handle.address().add(index, address, desired.prefix);
    match added.execute().await.map_err(NetlinkError::from) {
        Ok(()) | Err(NetlinkError::Refused(Errno::EEXIST)) => {}
        Err(error) => return Err(error),
    }
    let routes = routes::desired_routes(desired);
    // Reading a large routing table is slow, and most tunnels never have a route.
    if routes.is_empty() && before.is_some_and(|it| routes::desired_routes(it).is_empty()) {
        return Ok(());
    }
    routes::reconcile(&handle, index, &routes).await
}

/// Creates the kernel WireGuard device, replacing any other device of that name.
pub(super) async fn create_kernel_device() -> Result<(), NetlinkError> {
    let (handle, _connection) = connect()?;
    if let Some(link) = find(&handle).await? {
        if is_kernel_device(&link) {
            return Ok(());
        }
        handle.link().del(link.header.index).execute().await?;
    }
    let created = handle.link().add(LinkWireguard::new(DEVICE).build());
    Ok(created.execute().await?)
}

/// Removes the device if it is a kernel WireGuard device. A TUN device disappears with its process.
pub(super) async fn remove_kernel_device() -> Result<(), NetlinkError> {
    let (handle, _connection) = connect()?;
    match find(&handle).await? {
        Some(link) if is_kernel_device(&link) => {
            Ok(handle.link().del(link.header.index).execute().await?)
        }
        _ => Ok(()),
    }
}

fn connect() -> Result<(Handle, AbortOnDropHandle<()>), NetlinkError> {
    let (connection, handle, _) = rtnetlink::new_connection().map_err(NetlinkError::Socket)?;
    Ok((handle, AbortOnDropHandle::new(tokio::spawn(connection))))
}

async fn find(handle: &Handle) -> Result<Option<LinkMessage>, NetlinkError> {
    let named = handle.link().get().match_name(DEVICE.to_owned());
    match Box::pin(named.execute()).next().await.transpose() {
        Ok(link) => Ok(link),
        Err(error) => match error.into() {
            NetlinkError::Refused(Errno::ENODEV) => Ok(None),
            error => Err(error),
        },
    }
}

fn is_kernel_device(link: &LinkMessage) -> bool {
    link.attributes.iter().any(|attribute| match attribute {
        LinkAttribute::LinkInfo(infos) => infos.contains(&LinkInfo::Kind(InfoKind::Wireguard)),
        _ => false,
    })
}
