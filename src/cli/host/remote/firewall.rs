//! Decides which commands open a host's firewall for the cluster.
//!
//! VXLAN authenticates nothing, so its port is opened only for the other nodes' addresses. The control
//! port and WireGuard's are opened for all, which lets later nodes join.

use std::net::Ipv4Addr;

use swarmr_net::host_firewall::{Frontend, HostFirewall, Port, firewalld_command};
use swarmr_spec::network::TUNNEL_PORT;

use super::facts::Facts;
use super::plan::{Change, Goal, HostPlan, PlanError};

/// Adds the steps that open the firewall if the user allows that, and otherwise reports closed ports.
pub(super) fn plan(
    goal: &Goal,
    facts: &Facts,
    peers: &[Ipv4Addr],
    host: &mut HostPlan,
) -> Result<(), PlanError> {
    let rules = HostFirewall::parse(&facts.iptables, &facts.nftables);
    let vxlan = Port::udp(goal.vxlan_port);
    let between_nodes = [Port::udp(goal.control_port), Port::udp(TUNNEL_PORT), vxlan];
    let mut ports = [&between_nodes[..], &goal.route_ports.map(Port::tcp)].concat();
    ports.extend(goal.ready_port.map(Port::tcp));
    let mut commands = Vec::new();
    for closed in rules.closed_ports(&ports) {
        let frontend = &closed.frontend;
        if goal.opens_firewall && is_supported(frontend) {
            let mut public = closed.ports.clone();
            public.retain(|port| *port != vxlan);
            if !public.is_empty() {
                commands.push(frontend.open_command(&public));
            }
            continue;
        }
        let names = Vec::from_iter(closed.ports.iter().map(Port::to_string));
        let problem = PlanError::Firewall {
            ports: names.join(", "),
            fix: fix(frontend, &frontend.open_command(&closed.ports)),
        };
        if !peers.is_empty() && closed.ports.iter().any(|it| between_nodes.contains(it)) {
            return Err(problem);
        }
        host.warnings.push(problem.to_string());
    }
    for frontend in rules.closed_vrrp().iter().filter(|_| goal.has_floating_ips) {
        let command = frontend.open_vrrp_command();
        if goal.opens_firewall && is_supported(frontend) {
            commands.push(command);
        } else {
            let problem = PlanError::Firewall {
                ports: "VRRP, which floating IP addresses need".to_owned(),
                fix: fix(frontend, &command),
            };
            host.warnings.push(problem.to_string());
        }
    }
    let frontend = rules.active_frontend().filter(is_supported);
    if let Some(frontend) = frontend.filter(|_| goal.opens_firewall) {
        let port = goal.vxlan_port;
        let missing = peers.iter().filter(|peer| !has_rule(facts, **peer, port));
        commands.extend(missing.map(|peer| admit(&frontend, *peer, port)));
        if rules.closed_tunnel(port).contains(&frontend) {
            commands.push(frontend.open_tunnel_command(port));
        }
    }
    if !commands.is_empty() {
        let script = commands.join(" && ");
        host.changes.push(Change::new("open the firewall", script));
    }
    Ok(())
}

fn fix(frontend: &Frontend, command: &str) -> String {
    let flag = if is_supported(frontend) {
        "add --open-firewall, or "
    } else {
        ""
    };
    format!("{flag}run there: {command}")
}

/// Only these keep a rule across a reboot.
const fn is_supported(frontend: &Frontend) -> bool {
    matches!(frontend, Frontend::Ufw | Frontend::Firewalld)
}

fn admit(frontend: &Frontend, peer: Ipv4Addr, port: u16) -> String {
    match frontend {
        Frontend::Ufw => format!("ufw allow from {peer} to any port {port} proto udp"),
        _ => firewalld_command(&format!(
            "--add-rich-rule='rule family=ipv4 source address={peer} port port={port} protocol=udp accept'"
        )),
    }
}

/// Returns whether [`admit`]'s rule exists.
fn has_rule(facts: &Facts, peer: Ipv4Addr, port: u16) -> bool {
    let peer = peer.to_string();
    let port = port.to_string();
    let mut rules = facts.iptables.lines().chain(facts.nftables.lines());
    rules.any(|rule| {
        let has = |word: &str| rule.split([' ', '/']).any(|it| it == word);
        has(&peer) && has(&port)
    })
}
