//! The rules that ufw lacks. A rule for some addresses or interfaces does not replace one for all.

use std::net::Ipv4Addr;

use swarmr_net_core::host_firewall::{Frontend, HostFirewall, Port};

use super::{Facts, Goal, client_ports, node_ports, rules_for};

/// A disabled ufw leaves some empty chains behind, but not the one for the user's rules.
const USER_RULES: &str = "-j ufw-user-input";
/// Before 0.36.2, as in Ubuntu 22.04, ufw's commands cannot name VRRP. Its files for raw rules can.
const VRRP_IN_RULE_FILES: &str = "for v in '' 6; do \
    rule=\"-A ufw$v-before-input -p 112 -j ACCEPT\" file=/etc/ufw/before$v.rules; \
    grep -qxe \"$rule\" $file || sed -i \"/^# End required lines/a $rule\" $file; done; \
    ufw reload && iptables -w 5 -C ufw-before-input -p 112 -j ACCEPT";

pub(super) fn is_active(facts: &Facts) -> bool {
    facts.iptables.contains(USER_RULES)
        || HostFirewall::parse(&facts.iptables, "").active_frontend() == Some(Frontend::Ufw)
}

pub(super) fn commands(goal: &Goal, facts: &Facts, peers: &[Ipv4Addr]) -> Vec<String> {
    let accepted = Vec::from_iter(facts.iptables.lines().filter_map(accepted_input));
    let mut commands = Vec::new();
    let mut ports = [node_ports(goal).to_vec(), client_ports(goal)].concat();
    ports.retain(|port| !accepted.iter().any(|rule| opens(rule, *port)));
    if !ports.is_empty() {
        commands.push(Frontend::Ufw.open_command(&ports));
    }
    if goal.has_floating_ips && !accepted.contains(&"-p vrrp") && !accepted.contains(&"-p 112") {
        let open = Frontend::Ufw.open_vrrp_command();
        commands.push(format!("({open} || {{ {VRRP_IN_RULE_FILES}; }})"));
    }
    let port = goal.vxlan_port;
    for peer in peers {
        let rule = format!("-s {peer}/32 -p udp -m udp --dport {port}");
        if !accepted.contains(&rule.as_str()) {
            commands.push(format!(
                "ufw allow from {peer} to any port {port} proto udp"
            ));
        }
    }
    if denies_outgoing(facts) {
        let mut ports = [&node_ports(goal)[..], &[Port::udp(port)]].concat();
        let accepted = Vec::from_iter(facts.iptables.lines().filter_map(|rule| {
            rule.strip_prefix("-A ufw-user-output ")?
                .strip_suffix(" -j ACCEPT")
        }));
        ports.retain(|port| !accepted.iter().any(|rule| opens(rule, *port)));
        commands.extend(ports.iter().map(|port| format!("ufw allow out {port}")));
    }
    commands
}

pub(super) fn denies_outgoing(facts: &Facts) -> bool {
    facts.iptables.contains("-P OUTPUT DROP")
}

/// Returns those of `ports` that no new rule opens, because ufw puts it after the existing ones.
pub(super) fn denied(facts: &Facts, peers: &[Ipv4Addr], ports: &[Port]) -> Option<Vec<Port>> {
    if !facts.iptables.contains(USER_RULES) {
        return None;
    }
    let listing = rules_for(&facts.iptables, peers) + "-A ufw-user-input -j ACCEPT\n";
    let closed = HostFirewall::parse(&listing, "").closed_ports(ports).pop();
    closed.map(|closed| closed.ports)
}

/// Returns the conditions of a rule of ufw that accepts input.
fn accepted_input(rule: &str) -> Option<&str> {
    let (chain, rest) = rule.strip_prefix("-A ufw-")?.split_once(' ')?;
    rest.strip_suffix(" -j ACCEPT")
        .filter(|_| chain.ends_with("-input"))
}

fn opens(conditions: &str, port: Port) -> bool {
    match Vec::from_iter(conditions.split(' '))[..] {
        ["-p", protocol, "-m", _, "--dport" | "--dports", numbers] => numbers
            .split(',')
            .any(|number| format!("{number}/{protocol}") == port.to_string()),
        _ => false,
    }
}
