//! The rules that firewalld lacks, in the zones that receive the traffic.
//!
//! A packet belongs to the zone of its source address, or else to that of its interface, or else to
//! the default zone.

use std::net::Ipv4Addr;

use swarmr_net_core::TUNNEL_DEVICE;
use swarmr_net_core::host_firewall::{Frontend, firewalld_command};
use swarmr_spec::shell::quote;

use super::{Facts, Goal, client_ports, covers, node_ports};
use crate::host::remote::plan::node_interfaces;

#[derive(Debug, PartialEq, Eq)]
struct Zone<'a> {
    name: &'a str,
    /// Settings such as `ports: 22/tcp 53/udp`, and rich rules.
    lines: Vec<&'a str>,
}

impl<'a> Zone<'a> {
    fn parse_all(listing: &'a str) -> Vec<Self> {
        let mut zones: Vec<Self> = Vec::new();
        for line in listing.lines().filter(|line| !line.is_empty()) {
            match zones.last_mut() {
                Some(zone) if line.starts_with([' ', '\t']) => zone.lines.push(line.trim()),
                _ => zones.push(Self {
                    name: line.split(' ').next().unwrap_or_default(),
                    lines: Vec::new(),
                }),
            }
        }
        zones
    }

    fn values(&self, key: &str) -> Vec<&'a str> {
        let values = self.lines.iter().find_map(|line| line.strip_prefix(key));
        values.unwrap_or_default().split_whitespace().collect()
    }

    fn has(&self, key: &str, value: &str) -> bool {
        self.values(key).contains(&value)
    }
}

pub(super) fn commands(goal: &Goal, facts: &Facts, peers: &[Ipv4Addr]) -> Vec<String> {
    let zones = Zone::parse_all(&facts.firewalld);
    let bound_zone = |interface: &str| zones.iter().find(|zone| zone.has("interfaces:", interface));
    let interfaces = node_interfaces(goal, facts);
    let mut commands = Vec::new();
    for zone in &zones {
        let receives = |interface: &String| {
            bound_zone(interface).map_or(zone.name == facts.default_zone, |bound| bound == zone)
        };
        let faces_nodes = interfaces.iter().any(receives);
        let faces_clients = faces_nodes || facts.uplinks.iter().any(receives);
        let sources = zone.values("sources:");
        let mut senders = peers.to_vec();
        senders.retain(|peer| faces_nodes || sources.iter().any(|range| covers(range, *peer)));

        let mut ports = Vec::new();
        if faces_nodes || !senders.is_empty() {
            ports.extend(node_ports(goal));
        } else if !faces_clients {
            continue;
        }
        ports.extend(client_ports(goal));
        ports.retain(|port| !zone.has("ports:", &port.to_string()));
        let mut options = Vec::from_iter(ports.iter().map(|port| format!("--add-port={port}")));
        if goal.has_floating_ips && !zone.has("protocols:", "vrrp") {
            options.push("--add-protocol=vrrp".to_owned());
        }
        let port = goal.vxlan_port;
        for peer in senders {
            let source = format!("family=ipv4 source address={peer}");
            let rule = format!("rule {source} port port={port} protocol=udp accept");
            if !zone.lines.iter().any(|line| line.replace('"', "") == rule) {
                options.push(format!("--add-rich-rule='{rule}'"));
            }
        }
        // One call of firewall-cmd takes only one kind of option.
        for kind in options.chunk_by(|one, other| one.split('=').next() == other.split('=').next())
        {
            let options = format!("--zone={} {}", quote(zone.name), kind.join(" "));
            commands.push(firewalld_command(&options));
        }
    }
    if bound_zone(TUNNEL_DEVICE).is_none() {
        commands.push(Frontend::Firewalld.open_tunnel_command(goal.vxlan_port));
    }
    commands
}
