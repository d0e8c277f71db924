//! The kernel's observed overlay state as plain data, and the effect of each step on it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use super::{Mac, Step};

/// The observed bridges and VXLAN devices, by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObservedOverlay {
    /// The bridges that were queried and exist.
    pub bridges: BTreeMap<String, ObservedBridge>,
    /// All of swarmr's VXLAN devices, desired or not.
    pub tunnels: BTreeMap<String, ObservedTunnel>,
}

/// A bridge of the container engine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedBridge {
    pub mac: Mac,
    pub mtu: u32,
    pub up: bool,
    pub addresses: BTreeSet<(IpAddr, u8)>,
    /// The ports other than the VXLAN device, each with whether hairpin mode is on.
    pub ports: BTreeMap<String, bool>,
    /// Permanent neighbour entries.
    pub neighbours: BTreeMap<IpAddr, Mac>,
}

/// One of swarmr's VXLAN devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObservedTunnel {
    pub vni: u32,
    pub port: u16,
    pub local_vtep: Option<Ipv4Addr>,
    pub mtu: u32,
    pub up: bool,
    pub learning: bool,
    /// Whether its packets have an outer UDP checksum.
    pub udp_checksum: bool,
    /// The bridge to which this device is attached.
    pub bridge: Option<String>,
    /// Whether ARP suppression is on, so that the bridge itself answers ARP requests for remote
    /// addresses.
    pub suppresses: bool,
    /// The VTEPs to which frames for unknown addresses are flooded.
    pub floods: BTreeSet<Ipv4Addr>,
    /// The VTEP of each remote MAC address.
    pub forwards: BTreeMap<Mac, Ipv4Addr>,
    /// The MAC addresses that the bridge forwards to this device.
    pub entries: BTreeSet<Mac>,
}

impl ObservedOverlay {
    /// Applies the effect of a successful `step`. A step on an unknown device changes nothing.
    pub fn take(&mut self, step: &Step) {
        match step {
            Step::AddTunnel { name, tunnel, .. } => {
                self.tunnels.insert(name.clone(), tunnel.clone());
            }
            Step::DeleteTunnel { name } => {
                self.tunnels.remove(name);
            }
            Step::SetBridge { bridge, mac, mtu } => self.bridge(bridge, |observed| {
                observed.mac = mac.unwrap_or(observed.mac);
                observed.mtu = *mtu;
                observed.up = true;
            }),
            Step::AddAddress {
                bridge,
                address,
                prefix,
            } => self.bridge(bridge, |observed| {
                observed.addresses.insert((*address, *prefix));
            }),
            Step::DeleteAddress {
                bridge,
                address,
                prefix,
            } => self.bridge(bridge, |observed| {
                observed.addresses.remove(&(*address, *prefix));
            }),
            Step::SetHairpin { bridge, port, on } => self.bridge(bridge, |observed| {
                observed.ports.insert(port.clone(), *on);
            }),
            Step::SetNeighbour { bridge, ip, mac } => self.bridge(bridge, |observed| {
                observed.neighbours.insert(*ip, *mac);
            }),
            Step::DeleteNeighbour { bridge, ip } => self.bridge(bridge, |observed| {
                observed.neighbours.remove(ip);
            }),
            Step::AddFlood { tunnel, vtep } => self.tunnel(tunnel, |observed| {
                observed.floods.insert(*vtep);
            }),
            Step::DeleteFlood { tunnel, vtep } => self.tunnel(tunnel, |observed| {
                observed.floods.remove(vtep);
            }),
            Step::SetForward { tunnel, mac, vtep } => self.tunnel(tunnel, |observed| {
                observed.forwards.insert(*mac, *vtep);
            }),
            Step::DeleteForward { tunnel, mac, .. } => self.tunnel(tunnel, |observed| {
                observed.forwards.remove(mac);
            }),
            Step::AddEntry { tunnel, mac } => self.tunnel(tunnel, |observed| {
                observed.entries.insert(*mac);
            }),
            Step::DeleteEntry { tunnel, mac } => self.tunnel(tunnel, |observed| {
                observed.entries.remove(mac);
            }),
        }
    }

    fn bridge(&mut self, name: &str, change: impl FnOnce(&mut ObservedBridge)) {
        if let Some(observed) = self.bridges.get_mut(name) {
            change(observed);
        }
    }

    fn tunnel(&mut self, name: &str, change: impl FnOnce(&mut ObservedTunnel)) {
        if let Some(observed) = self.tunnels.get_mut(name) {
            change(observed);
        }
    }
}
