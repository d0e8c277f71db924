//! Detects other nftables tables that drop traffic which swarmr's bridges need. An accept in
//! swarmr's table does not override a drop in another table, so only the operator can allow that
//! traffic.

use std::collections::BTreeSet;

use thiserror::Error;

use super::marks::OWN_SERVICE;
use crate::dns::LISTEN_PORT;
use crate::host_firewall::{
    FIREWALLD_TABLE, Hook, HostFirewall, Interface, Packet, Port, firewalld_command,
};

/// A chain that drops traffic of swarmr's bridges.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "the host's firewall drops {what} (chain {chain} of table {table}): allow it with {command}"
)]
pub struct Obstruction {
    pub table: String,
    pub chain: String,
    /// Whether it drops forwarded traffic, and not only DNS queries.
    pub is_of_forwarding: bool,
    what: &'static str,
    command: String,
}

/// Finds the chains that block `bridges`.
pub(super) async fn find(bridges: &BTreeSet<String>) -> Vec<Obstruction> {
    if bridges.is_empty() {
        return Vec::new();
    }
    find_in(&HostFirewall::read_nftables().await, bridges)
}

fn find_in(firewall: &HostFirewall, bridges: &BTreeSet<String>) -> Vec<Obstruction> {
    let mut found: Vec<Obstruction> = Vec::new();
    for hook in [Hook::Input, Hook::Forward] {
        for bridge in bridges {
            // A DNS query as input, and traffic to a port that no rule names as forwarded traffic.
            let mut packet = Packet::to(Port::udp(LISTEN_PORT), Interface::Named(bridge));
            packet.is_redirected = hook == Hook::Input;
            for (table, chain) in firewall.blocking_chains(hook, packet) {
                if !found
                    .iter()
                    .any(|it| it.table == table && it.chain == chain)
                {
                    found.push(describe(table, chain, hook, bridge));
                }
            }
        }
    }
    found
}

fn describe(table: String, chain: String, hook: Hook, bridge: &str) -> Obstruction {
    let prefix = bridge.split_once('-').map(|(start, _)| format!("{start}-"));
    let pattern = |wildcard| {
        prefix
            .as_ref()
            .map_or_else(|| bridge.to_owned(), |it| format!("{it}{wildcard}"))
    };
    let rule = |field| {
        format!(
            "nft insert rule {table} {chain} {field} '\"{}\"'",
            pattern('*')
        )
    };
    let command = match hook {
        _ if table == FIREWALLD_TABLE => {
            firewalld_command(&format!("--zone=trusted --add-interface={}", pattern('+')))
        }
        // Without the mark, the rule would open every port of the host.
        Hook::Input => format!(
            "{} meta mark and {OWN_SERVICE:#x} == {OWN_SERVICE:#x} accept",
            rule("iifname")
        ),
        Hook::Forward => format!("{} accept && {} accept", rule("iifname"), rule("oifname")),
    };
    let what = match hook {
        Hook::Input => "DNS traffic from containers",
        Hook::Forward => "traffic to and from containers",
    };
    Obstruction {
        table,
        chain,
        is_of_forwarding: hook == Hook::Forward,
        what,
        command,
    }
}

#[cfg(test)]
mod tests {
    use test_support::nftables::Table;

    use super::*;

    fn found(hook: &str, rules: &str) -> Vec<Obstruction> {
        let table = Table::new("inet", "own").base_chain("main", hook, "drop", rules);
        let bridges = ["swr-1", "swr-2"].map(str::to_owned).into();
        find_in(&HostFirewall::parse("", &table.listing()), &bridges)
    }

    fn obstructions(hook: &str, rules: &str) -> Vec<String> {
        found(hook, rules).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn blocking_chain_is_reported_once_with_the_fix() {
        let rule = |field: &str| format!("nft insert rule inet own main {field} '\"swr-*\"'");
        assert_eq!(
            obstructions("input", ""),
            [format!(
                "the host's firewall drops DNS traffic from containers (chain main of table inet \
                 own): allow it with {} meta mark and 0x1000 == 0x1000 accept",
                rule("iifname")
            )]
        );
        assert_eq!(
            obstructions("forward", ""),
            [format!(
                "the host's firewall drops traffic to and from containers (chain main of table inet \
                 own): allow it with {} accept && {} accept",
                rule("iifname"),
                rule("oifname")
            )]
        );
    }

    #[test]
    fn only_a_forward_chain_obstructs_forwarding() {
        for hook in ["input", "forward"] {
            assert_eq!(found(hook, "")[0].is_of_forwarding, hook == "forward");
        }
    }

    #[test]
    fn a_rule_must_cover_every_bridge_and_the_redirected_port() {
        for (rules, is_open) in [
            ("iifname \"swr-*\" accept", true),
            ("iifname { \"swr-1\", \"swr-2\" } accept", true),
            ("iifname \"swr-1\" accept", false),
            ("iifname \"eth0\" accept comment \"not for swr-1\"", false),
            ("iifname \"swr-*\" udp dport { 53, 67 } accept", false),
            ("iifname \"swr-*\" udp dport { 53, 61053 } accept", true),
            (
                "iifname \"swr-*\" meta mark & 0x00001000 == 0x00001000 accept",
                true,
            ),
        ] {
            assert_eq!(obstructions("input", rules).is_empty(), is_open, "{rules}");
        }
    }
}
