//! Detects other nftables tables that drop traffic which swarmr's bridges need. An accept in
//! swarmr's table does not override a drop in another table, so only the operator can allow that
//! traffic.

use std::collections::BTreeSet;

use thiserror::Error;

use super::TABLE;
use super::firewall::DEADLINE;
use super::marks::OWN_SERVICE;
use crate::command;
use crate::dns::LISTEN_PORT;

/// The container engine's own table. It is not reported, because the engine is configured to allow
/// a bridge's traffic when the bridge is created.
const ENGINE_TABLE: &str = "docker-bridges";
/// The nftables tables that iptables manages. They are not reported, because swarmr adds its own
/// accept rules to them through iptables.
const IPTABLES: [&str; 2] = ["ip filter", "ip6 filter"];

/// A chain with a drop policy and no rule for swarmr's bridges.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error(
    "the host's firewall drops {what} (chain {chain} of table {table}): allow it with {command}"
)]
pub struct Obstruction {
    pub table: String,
    pub chain: String,
    what: &'static str,
    command: String,
}

/// The hooks that containers' packets traverse.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Hook {
    Input,
    Forward,
}

/// A chain with a drop policy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct DropChain {
    table: String,
    chain: String,
    hook: Hook,
}

/// Finds the chains that block `bridges`.
pub(super) async fn find(bridges: impl Iterator<Item = &str>) -> Vec<Obstruction> {
    let bridges: BTreeSet<&str> = bridges.collect();
    let Some(bridge) = bridges.first() else {
        return Vec::new();
    };
    let mut found = Vec::new();
    for closed in closed(&list("chains").await) {
        let rules = list(&format!("table {}", closed.table)).await;
        let is_open = |bridge: &&str| match closed.hook {
            Hook::Input => matches_bridge(&rules, bridge) && !opens_only_port_53(&rules, bridge),
            Hook::Forward => matches_bridge(&rules, bridge),
        };
        if !bridges.iter().all(is_open) {
            found.push(describe(closed, bridge));
        }
    }
    found
}

/// Runs `nft list`. A failure yields an empty listing.
async fn list(what: &str) -> String {
    let arguments: Vec<&str> = ["list"].into_iter().chain(what.split(' ')).collect();
    let listing = command::run("nft", &arguments, "", DEADLINE).await;
    listing.unwrap_or_default()
}

/// Returns the chains with a drop policy in a listing of all chains, except those of the engine,
/// iptables and swarmr.
fn closed(listing: &str) -> BTreeSet<DropChain> {
    let mut found = BTreeSet::new();
    let (mut table, mut chain) = ("", "");
    for line in listing.lines().map(str::trim) {
        let named = |kind: &str| line.strip_prefix(kind)?.strip_suffix(" {");
        if let Some(name) = named("table ") {
            table = name;
        } else if let Some(name) = named("chain ") {
            chain = name;
        }
        let hook = match line {
            _ if !line.ends_with("policy drop;") => continue,
            _ if line.contains(" hook input ") => Hook::Input,
            _ if line.contains(" hook forward ") => Hook::Forward,
            _ => continue,
        };
        let name = table.split(' ').next_back().unwrap_or_default();
        let is_bridge_filter = table.starts_with("bridge ");
        if ![TABLE, ENGINE_TABLE].contains(&name) && !IPTABLES.contains(&table) && !is_bridge_filter
        {
            found.insert(DropChain {
                table: table.to_owned(),
                chain: chain.to_owned(),
                hook,
            });
        }
    }
    found
}

/// Returns whether the rules match a bridge, by its name or by a wildcard prefix.
fn matches_bridge(rules: &str, bridge: &str) -> bool {
    // Every second part is a quoted string.
    let mut names = rules.split('"').skip(1).step_by(2);
    names.any(|name| match name.strip_suffix('*') {
        Some(start) => bridge.starts_with(start),
        None => name == bridge,
    })
}

/// Returns whether the rules for a bridge allow DNS on port 53 but not on the port that it is
/// redirected to, which is the one that an input chain sees.
fn opens_only_port_53(rules: &str, bridge: &str) -> bool {
    let any_has = |test: &dyn Fn(&str, &str) -> bool| {
        let mut own = rules.lines().filter(|rule| matches_bridge(rule, bridge));
        own.any(|rule| rule.split([' ', ',']).any(|word| test(rule, word)))
    };
    let (port, mark) = (LISTEN_PORT.to_string(), format!("{OWN_SERVICE:#010x}"));
    any_has(&|rule, word| word == "53" && rule.contains(" dport "))
        && !any_has(&|_, word| word == port || word == mark)
}

fn describe(closed: DropChain, bridge: &str) -> Obstruction {
    let DropChain { table, chain, hook } = closed;
    let all = match bridge.split_once('-') {
        Some((start, _)) => format!("{start}-*"),
        None => bridge.to_owned(),
    };
    let matching = |way| format!("nft insert rule {table} {chain} {way} '\"{all}\"'");
    let rule = |way| format!("{} accept", matching(way));
    let (what, command) = match hook {
        Hook::Input => {
            // Without the mark, the rule would open every port of the host.
            let marked = format!("meta mark and {OWN_SERVICE:#x} == {OWN_SERVICE:#x}");
            let command = format!("{} {marked} accept", matching("iifname"));
            ("DNS traffic from containers", command)
        }
        Hook::Forward => {
            let both = [rule("iifname"), rule("oifname")];
            ("traffic to and from containers", both.join(" && "))
        }
    };
    Obstruction {
        table,
        chain,
        what,
        command,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAINS: &str = "table ip filter {\n\
        \tchain FORWARD {\n\t\ttype filter hook forward priority filter; policy drop;\n\t}\n}\n\
        table ip swarmr {\n\
        \tchain input {\n\t\ttype filter hook input priority filter - 10; policy accept;\n\t}\n}\n\
        table inet own {\n\
        \tchain help {\n\t}\n\
        \tchain in {\n\t\ttype filter hook input priority filter; policy drop;\n\t}\n\
        \tchain out {\n\t\ttype filter hook output priority filter; policy drop;\n\t}\n\
        \tchain through {\n\t\ttype filter hook forward priority filter; policy drop;\n\t}\n}\n";

    #[test]
    fn blocking_chain_is_reported_with_the_fix() {
        let closed = closed(CHAINS);
        let told: Vec<String> = closed
            .into_iter()
            .map(|it| describe(it, "swr-1").to_string())
            .collect();
        let rule = |chain: &str, way: &str| {
            format!("nft insert rule inet own {chain} {way} '\"swr-*\"' accept")
        };
        assert_eq!(
            told,
            [
                format!(
                    "the host's firewall drops DNS traffic from containers (chain in of \
                     table inet own): allow it with {}",
                    "nft insert rule inet own in iifname '\"swr-*\"' \
                     meta mark and 0x1000 == 0x1000 accept"
                ),
                format!(
                    "the host's firewall drops traffic to and from containers (chain through of \
                     table inet own): allow it with {} && {}",
                    rule("through", "iifname"),
                    rule("through", "oifname")
                ),
            ]
        );
    }

    #[test]
    fn a_rule_for_port_53_alone_does_not_reach_the_resolver() {
        let old = "iifname \"swr-*\" udp dport 53 accept\n";
        let marked = "iifname \"swr-*\" meta mark & 0x00001000 == 0x00001000 accept\n";
        for (rules, is_closed) in [
            (old, true),
            ("iifname \"swr-*\" udp dport { 53, 67 } accept", true),
            ("iifname \"swr-*\" udp dport { 53, 61053 } accept", false),
            (&format!("{marked}{old}"), false),
            ("iifname \"swr-*\" accept\nudp dport 53 accept", false),
        ] {
            assert_eq!(opens_only_port_53(rules, "swr-1"), is_closed, "{rules}");
        }
    }

    #[test]
    fn a_bridge_is_known_by_its_name_or_by_how_it_begins() {
        for (rule, known) in [
            ("iifname \"swr-*\" accept", true),
            ("iifname \"swr-1\" accept", true),
            ("iifname { \"docker0\", \"swr-1\" } accept", true),
            ("iifname \"swr-2\" accept", false),
            ("iifname \"eth0\" accept comment \"not for swr-1\"", false),
        ] {
            assert_eq!(matches_bridge(rule, "swr-1"), known, "{rule}");
        }
    }
}
