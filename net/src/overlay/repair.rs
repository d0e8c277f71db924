//! Restores what the engine and the kernel set up only once: a bridge's gateway addresses, and the
//! route to a device's subnet.

use std::net::IpAddr;

use nix::errno::Errno;
use rtnetlink::RouteMessageBuilder;
use rtnetlink::packet_route::route::{RouteMessage, RouteProtocol, RouteScope};

use super::kernel::{DEADLINE, Kernel, NetlinkError};
use super::{DesiredNetwork, ObservedOverlay, Step, mac_of, sysctl};

/// The metric that the kernel gives to the route of an IPv6 address's subnet.
const IPV6_METRIC: u32 = 256;

/// Adds the gateway addresses that a bridge has lost. It loses the IPv6 address whenever it is set
/// down or the host turns IPv6 off. After a failure, the bridge is reported as missing.
pub(super) async fn restore_gateways(
    kernel: &mut Kernel,
    network: &DesiredNetwork,
    observed: &mut ObservedOverlay,
) {
    // The bridge gets this MAC address only after the engine has finished it, with this gateway.
    let bridge = observed.bridges.get_mut(&network.bridge);
    let Some(bridge) = bridge.filter(|bridge| bridge.mac == mac_of(network.gateway)) else {
        return;
    };
    for (address, prefix) in network.gateways() {
        if bridge.addresses.contains(&(address, prefix)) {
            continue;
        }
        if address.is_ipv6() {
            sysctl::turn_on_ipv6(&network.bridge);
        }
        let step = Step::AddAddress {
            bridge: network.bridge.clone(),
            address,
            prefix,
        };
        match kernel.execute(&step).await {
            Ok(()) => {
                tracing::warn!(%step, "restored a gateway address");
                bridge.addresses.insert((address, prefix));
            }
            Err(error) => tracing::warn!(%step, %error, "cannot restore a gateway address"),
        }
    }
}

/// Adds the route to the subnet of a device's address to `table` or the main one, and returns whether it
/// was missing. Trying is cheaper than reading a large routing table.
pub(super) async fn restore_route(
    kernel: &Kernel,
    device: &str,
    address: IpAddr,
    prefix: u8,
    table: Option<u32>,
) -> bool {
    let index = kernel.indexes.get(device);
    let Some(route) = index.and_then(|index| subnet_route(*index, address, prefix, table)) else {
        return false;
    };
    let request = kernel.handle.route().add(route).execute();
    let added = match tokio::time::timeout(DEADLINE, request).await {
        Ok(added) => added.map_err(NetlinkError::from),
        Err(_) => Err(NetlinkError::TimedOut),
    };
    match added {
        Ok(()) => true,
        Err(NetlinkError::Refused(Errno::EEXIST)) => false,
        Err(error) => {
            tracing::debug!(device, %error, "cannot add the route to a device's subnet");
            false
        }
    }
}

fn subnet_route(
    device: u32,
    address: IpAddr,
    prefix: u8,
    table: Option<u32>,
) -> Option<RouteMessage> {
    let subnet = ipnet::IpNet::new(address, prefix).ok()?;
    let route = RouteMessageBuilder::<IpAddr>::new()
        .destination_prefix(subnet.network(), prefix)
        .ok()?
        .output_interface(device)
        .protocol(RouteProtocol::Kernel);
    let route = match address {
        IpAddr::V4(_) => route.scope(RouteScope::Link).pref_source(address).ok()?,
        IpAddr::V6(_) => route.priority(IPV6_METRIC),
    };
    Some(match table {
        Some(table) => route.table_id(table).build(),
        None => route.build(),
    })
}
