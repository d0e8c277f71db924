//! Decides which commands open a host's firewall for the cluster.
//!
//! VXLAN authenticates nothing, so its port is opened only for the other nodes' addresses. The control
//! port and WireGuard's are opened for all, which lets later nodes join.

mod firewalld;
mod ufw;

use std::net::Ipv4Addr;

use swarmr_net_core::host_firewall::{Frontend, HostFirewall, Port};
use swarmr_spec::network::TUNNEL_PORT;

use super::facts::Facts;
use super::plan::{Change, Goal, HostPlan, PlanError};

/// Adds the steps that open the firewall if the user allows that, and reports the ports that stay
/// closed.
pub(super) fn plan(
    goal: &Goal,
    facts: &Facts,
    peers: &[Ipv4Addr],
    host: &mut HostPlan,
) -> Result<(), PlanError> {
    let rules = HostFirewall::parse(&facts.iptables, &facts.nftables);
    let between_nodes = [&node_ports(goal)[..], &[Port::udp(goal.vxlan_port)]].concat();
    let ports = [between_nodes.clone(), client_ports(goal)].concat();
    let mut opened = Vec::new();
    let mut commands = Vec::new();
    let mut blocked = Vec::new();
    if goal.opens_firewall && ufw::is_active(facts) {
        opened.push(Frontend::Ufw);
        commands.extend(ufw::commands(goal, facts, peers));
        let fix =
            "an earlier rule denies that; find it with \"ufw status numbered\", and delete it";
        blocked.extend(ufw::denied(facts, peers, &ports).map(|ports| (ports, fix.to_owned())));
    }
    if goal.opens_firewall && !facts.firewalld.is_empty() {
        opened.push(Frontend::Firewalld);
        commands.extend(firewalld::commands(goal, facts, peers));
    }
    for closed in rules.closed_ports(&ports) {
        if !opened.contains(&closed.frontend) {
            let fix = fix(
                &closed.frontend,
                &closed.frontend.open_command(&closed.ports),
            );
            blocked.push((closed.ports, fix));
        }
    }
    if blocked.is_empty() && opened.is_empty() {
        // Only a warning, because NAT may change the addresses that this host sees.
        let for_peers = HostFirewall::parse(&rules_for(&facts.iptables, peers), "");
        for closed in for_peers.closed_ports(&ports) {
            let problem = PlanError::Firewall {
                ports: format!("{}, except from some addresses", names(&closed.ports)),
                fix: fix(
                    &closed.frontend,
                    &closed.frontend.open_command(&closed.ports),
                ),
            };
            host.warnings.push(problem.to_string());
        }
    }
    if ufw::denies_outgoing(facts) && !opened.contains(&Frontend::Ufw) {
        let ports = names(&between_nodes);
        host.warnings.push(format!("its firewall drops outgoing traffic by default, and must allow {ports} to the other nodes"));
    }
    for (ports, fix) in blocked {
        let problem = PlanError::Firewall {
            ports: names(&ports),
            fix,
        };
        if !peers.is_empty() && ports.iter().any(|port| between_nodes.contains(port)) {
            return Err(problem);
        }
        host.warnings.push(problem.to_string());
    }
    for frontend in rules.closed_vrrp() {
        if goal.has_floating_ips && !opened.contains(&frontend) {
            let problem = PlanError::Firewall {
                ports: "VRRP, which floating IP addresses need".to_owned(),
                fix: fix(&frontend, &frontend.open_vrrp_command()),
            };
            host.warnings.push(problem.to_string());
        }
    }
    if !commands.is_empty() {
        let script = commands.join(" && ");
        host.changes.push(Change::new("open the firewall", script));
    }
    Ok(())
}

/// The ports on which nodes authenticate each other.
const fn node_ports(goal: &Goal) -> [Port; 2] {
    [Port::udp(goal.control_port), Port::udp(TUNNEL_PORT)]
}

fn client_ports(goal: &Goal) -> Vec<Port> {
    let numbers = goal.route_ports.into_iter().chain(goal.ready_port);
    numbers.map(Port::tcp).collect()
}

fn names(ports: &[Port]) -> String {
    Vec::from_iter(ports.iter().map(Port::to_string)).join(", ")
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

/// Removes the rules for other senders than `peers` from the output of `iptables -S`.
fn rules_for(listing: &str, peers: &[Ipv4Addr]) -> String {
    let applies = |rule: &&str| match Vec::from_iter(rule.split(' '))[..] {
        ["-A", _, "-s", range, ..] => peers.iter().any(|peer| covers(range, *peer)),
        _ => true,
    };
    listing.split_inclusive('\n').filter(applies).collect()
}

/// Returns whether `range`, an address with an optional prefix length, contains `address`.
fn covers(range: &str, address: Ipv4Addr) -> bool {
    let (base, length) = range.split_once('/').unwrap_or((range, "32"));
    match (base.parse::<Ipv4Addr>(), length.parse::<u32>()) {
        (Ok(base), Ok(length)) => (base.to_bits() ^ address.to_bits()).leading_zeros() >= length,
        _ => false,
    }
}
