//! Computes the steps from the kernel's observed overlay state to the desired one. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};

use super::{
    DesiredNetwork, DesiredOverlay, Mac, ObservedBridge, ObservedOverlay, ObservedTunnel, mac_of,
};

/// The name prefix that identifies swarmr's VXLAN devices.
pub(crate) const TUNNEL_PREFIX: &str = "swx-";

/// Returns the name of a network's VXLAN device.
pub fn tunnel_name(vni: u32) -> String {
    format!("{TUNNEL_PREFIX}{vni}")
}

/// One change in the kernel.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// Creates the VXLAN device `name` with the settings of `tunnel`, as a port of `bridge`.
    AddTunnel {
        name: String,
        bridge: String,
        tunnel: ObservedTunnel,
    },
    DeleteTunnel {
        name: String,
    },
    /// Sets MAC and MTU, and brings the bridge up.
    SetBridge {
        bridge: String,
        /// `None` if the address is already correct. Setting it, even to the same value, flushes
        /// the bridge's neighbour entries.
        mac: Option<Mac>,
        mtu: u32,
    },
    AddAddress {
        bridge: String,
        address: IpAddr,
        prefix: u8,
    },
    DeleteAddress {
        bridge: String,
        address: IpAddr,
        prefix: u8,
    },
    SetHairpin {
        bridge: String,
        port: String,
        on: bool,
    },
    SetNeighbour {
        bridge: String,
        ip: IpAddr,
        mac: Mac,
    },
    DeleteNeighbour {
        bridge: String,
        ip: IpAddr,
    },
    AddFlood {
        tunnel: String,
        vtep: Ipv4Addr,
    },
    DeleteFlood {
        tunnel: String,
        vtep: Ipv4Addr,
    },
    SetForward {
        tunnel: String,
        mac: Mac,
        vtep: Ipv4Addr,
    },
    DeleteForward {
        tunnel: String,
        mac: Mac,
        vtep: Ipv4Addr,
    },
    AddEntry {
        tunnel: String,
        mac: Mac,
    },
    DeleteEntry {
        tunnel: String,
        mac: Mac,
    },
}

/// The steps to apply, in two phases. The caller applies `grow`, updates the load balancer, and
/// then applies `shrink`. A network path therefore exists before the load balancer uses it, and is
/// removed only after it is no longer used.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    pub grow: Vec<Step>,
    pub shrink: Vec<Step>,
    /// Indexes of the desired networks whose bridge does not exist yet.
    pub missing: Vec<usize>,
}

impl Plan {
    /// Returns whether there is nothing to do.
    pub fn is_empty(&self) -> bool {
        self.grow.is_empty() && self.shrink.is_empty()
    }

    /// Describes the steps that repair drift. Setting hairpin mode on a new container's port does
    /// not count.
    pub(crate) fn repairs(&self) -> impl Iterator<Item = String> {
        let steps = self.grow.iter().chain(&self.shrink);
        steps
            .filter(|step| !matches!(step, Step::SetHairpin { .. }))
            .map(Step::to_string)
    }
}

/// Returns the steps from `observed` to `desired`.
///
/// A bridge in `observed` that no network needs was used by swarmr earlier, so swarmr's configuration
/// is removed from it.
pub fn diff(desired: &DesiredOverlay, observed: &ObservedOverlay) -> Plan {
    let mut plan = Plan::default();
    let mut desired_bridges = BTreeSet::new();
    let mut desired_tunnels = BTreeSet::new();
    for (position, network) in desired.networks.iter().enumerate() {
        desired_bridges.insert(&network.bridge);
        desired_tunnels.insert(tunnel_name(network.vni));
        match observed.bridges.get(&network.bridge) {
            Some(bridge) if is_bridge_ready(network, bridge) => {
                diff_bridge(network, bridge, &mut plan);
                diff_tunnel(network, observed, &mut plan);
            }
            _ => plan.missing.push(position),
        }
    }
    for (name, bridge) in &observed.bridges {
        if !desired_bridges.contains(name) {
            clear_bridge(name, bridge, &mut plan);
        }
    }
    for name in observed.tunnels.keys() {
        if !desired_tunnels.contains(name) {
            plan.shrink.push(Step::DeleteTunnel { name: name.clone() });
        }
    }
    plan
}

/// Returns whether the engine has finished creating the bridge, which it does by adding the gateway
/// address. swarmr must wait for that, because the engine fails if another process configures the
/// bridge's address first.
pub(super) fn is_bridge_ready(desired: &DesiredNetwork, observed: &ObservedBridge) -> bool {
    let mut gateways = desired.gateways();
    gateways.all(|gateway| observed.addresses.contains(&gateway))
}

fn diff_bridge(desired: &DesiredNetwork, observed: &ObservedBridge, plan: &mut Plan) {
    let bridge = || desired.bridge.clone();
    let mac = mac_of(desired.gateway);
    if observed.mac != mac || observed.mtu != desired.bridge_mtu() || !observed.up {
        plan.grow.push(Step::SetBridge {
            bridge: bridge(),
            mac: (observed.mac != mac).then_some(mac),
            mtu: desired.bridge_mtu(),
        });
    }
    let addresses = desired.vips.iter().flat_map(|vip| desired.both(*vip));
    let addresses: BTreeSet<_> = addresses.map(|it| (it, host_prefix_len(it))).collect();
    for &(address, prefix) in addresses.difference(&observed.addresses) {
        plan.grow.push(Step::AddAddress {
            bridge: bridge(),
            address,
            prefix,
        });
    }
    // Remove only single-host addresses (/32 and /128), which are swarmr's VIPs. Addresses with a
    // shorter prefix belong to the engine.
    for &(address, prefix) in observed.addresses.difference(&addresses) {
        if prefix == host_prefix_len(address) {
            plan.shrink.push(Step::DeleteAddress {
                bridge: bridge(),
                address,
                prefix,
            });
        }
    }
    for (port, _) in observed.ports.iter().filter(|(_, hairpin)| !**hairpin) {
        plan.grow.push(Step::SetHairpin {
            bridge: bridge(),
            port: port.clone(),
            on: true,
        });
    }
    let neighbours: BTreeMap<_, _> = desired
        .remote_endpoints()
        .flat_map(|it| desired.both(it.ip).map(move |ip| (ip, it.mac)))
        .collect();
    for (&ip, &mac) in &neighbours {
        if observed.neighbours.get(&ip) != Some(&mac) {
            plan.grow.push(Step::SetNeighbour {
                bridge: bridge(),
                ip,
                mac,
            });
        }
    }
    for &ip in observed.neighbours.keys() {
        if !neighbours.contains_key(&ip) {
            plan.shrink.push(Step::DeleteNeighbour {
                bridge: bridge(),
                ip,
            });
        }
    }
}

fn diff_tunnel(desired: &DesiredNetwork, observed: &ObservedOverlay, plan: &mut Plan) {
    let name = tunnel_name(desired.vni);
    // Linux's NAT corrupts the outer checksum of a packet whose inner checksum is left to the network
    // card, as it is between a virtual machine and its host.
    let crosses_nat = desired.local_vtep.is_unspecified() || !desired.peer_sources.is_empty();
    let fresh = ObservedTunnel {
        vni: desired.vni,
        port: desired.port,
        // The kernel reports no local address for a device that has `0.0.0.0`.
        local_vtep: Some(desired.local_vtep).filter(|address| !address.is_unspecified()),
        mtu: desired.mtu,
        up: true,
        learning: false,
        udp_checksum: !crosses_nat,
        bridge: Some(desired.bridge.clone()),
        suppresses: true,
        floods: BTreeSet::new(),
        forwards: BTreeMap::new(),
        entries: BTreeSet::new(),
    };
    let existing = observed.tunnels.get(&name);
    let kept = existing.filter(|it| has_same_settings(it, &fresh));
    if kept.is_none() {
        if existing.is_some() {
            plan.grow.push(Step::DeleteTunnel { name: name.clone() });
        }
        plan.grow.push(Step::AddTunnel {
            name: name.clone(),
            bridge: desired.bridge.clone(),
            tunnel: fresh.clone(),
        });
    }
    diff_entries(desired, &name, kept.unwrap_or(&fresh), plan);
}

/// Returns whether the device's settings match, ignoring its entries.
fn has_same_settings(observed: &ObservedTunnel, fresh: &ObservedTunnel) -> bool {
    let bare = ObservedTunnel {
        // Replacing a device loses packets, which a checksum is not worth.
        udp_checksum: observed.udp_checksum || fresh.udp_checksum,
        floods: BTreeSet::new(),
        forwards: BTreeMap::new(),
        entries: BTreeSet::new(),
        ..observed.clone()
    };
    bare == *fresh
}

fn diff_entries(desired: &DesiredNetwork, name: &str, observed: &ObservedTunnel, plan: &mut Plan) {
    let tunnel = || name.to_owned();
    let floods: BTreeSet<_> = desired.peers.iter().map(|peer| peer.vtep).collect();
    for &vtep in floods.difference(&observed.floods) {
        plan.grow.push(Step::AddFlood {
            tunnel: tunnel(),
            vtep,
        });
    }
    for &vtep in observed.floods.difference(&floods) {
        plan.shrink.push(Step::DeleteFlood {
            tunnel: tunnel(),
            vtep,
        });
    }
    let forwards: BTreeMap<_, _> = desired
        .remote_endpoints()
        .map(|it| (it.mac, it.vtep))
        .collect();
    for (&mac, &vtep) in &forwards {
        if observed.forwards.get(&mac) != Some(&vtep) {
            plan.grow.push(Step::SetForward {
                tunnel: tunnel(),
                mac,
                vtep,
            });
        }
        if !observed.entries.contains(&mac) {
            plan.grow.push(Step::AddEntry {
                tunnel: tunnel(),
                mac,
            });
        }
    }
    for (&mac, &vtep) in &observed.forwards {
        if !forwards.contains_key(&mac) {
            plan.shrink.push(Step::DeleteForward {
                tunnel: tunnel(),
                mac,
                vtep,
            });
        }
    }
    for &mac in &observed.entries {
        if !forwards.contains_key(&mac) {
            plan.shrink.push(Step::DeleteEntry {
                tunnel: tunnel(),
                mac,
            });
        }
    }
}

/// Returns the prefix length of a single address.
const fn host_prefix_len(address: IpAddr) -> u8 {
    match address {
        IpAddr::V4(_) => 32,
        IpAddr::V6(_) => 128,
    }
}

/// Removes swarmr's configuration from a bridge that it no longer uses.
fn clear_bridge(name: &str, observed: &ObservedBridge, plan: &mut Plan) {
    let ours = |(address, prefix): &&(IpAddr, u8)| *prefix == host_prefix_len(*address);
    for &(address, prefix) in observed.addresses.iter().filter(ours) {
        plan.shrink.push(Step::DeleteAddress {
            bridge: name.to_owned(),
            address,
            prefix,
        });
    }
    for &ip in observed.neighbours.keys() {
        plan.shrink.push(Step::DeleteNeighbour {
            bridge: name.to_owned(),
            ip,
        });
    }
    for (port, _) in observed.ports.iter().filter(|(_, hairpin)| **hairpin) {
        plan.shrink.push(Step::SetHairpin {
            bridge: name.to_owned(),
            port: port.clone(),
            on: false,
        });
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::AddTunnel { name, bridge, .. } => write!(f, "add tunnel {name} to {bridge}"),
            Self::DeleteTunnel { name } => write!(f, "delete tunnel {name}"),
            Self::SetBridge { bridge, mac, mtu } => match mac {
                Some(mac) => write!(f, "set MAC {mac} and MTU {mtu} on {bridge}"),
                None => write!(f, "set MTU {mtu} on {bridge} and bring it up"),
            },
            Self::AddAddress {
                bridge,
                address,
                prefix,
            } => write!(f, "add {address}/{prefix} to {bridge}"),
            Self::DeleteAddress {
                bridge,
                address,
                prefix,
            } => write!(f, "delete {address}/{prefix} from {bridge}"),
            Self::SetHairpin { bridge, port, on } => {
                let state = if *on { "on" } else { "off" };
                write!(f, "turn hairpin {state} at port {port} of {bridge}")
            }
            Self::SetNeighbour { bridge, ip, mac } => {
                write!(f, "set neighbour {ip} at {mac} on {bridge}")
            }
            Self::DeleteNeighbour { bridge, ip } => {
                write!(f, "delete neighbour {ip} from {bridge}")
            }
            Self::AddFlood { tunnel, vtep } => write!(f, "flood {tunnel} to {vtep}"),
            Self::DeleteFlood { tunnel, vtep } => write!(f, "stop flooding {tunnel} to {vtep}"),
            Self::SetForward { tunnel, mac, vtep } => {
                write!(f, "forward {mac} on {tunnel} to {vtep}")
            }
            Self::DeleteForward { tunnel, mac, vtep } => {
                write!(f, "stop forwarding {mac} on {tunnel} to {vtep}")
            }
            Self::AddEntry { tunnel, mac } => write!(f, "add bridge FDB entry {mac} on {tunnel}"),
            Self::DeleteEntry { tunnel, mac } => {
                write!(f, "delete bridge FDB entry {mac} on {tunnel}")
            }
        }
    }
}

#[cfg(test)]
mod tests;
