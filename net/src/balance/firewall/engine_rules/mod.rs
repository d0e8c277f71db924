//! The Docker engine's rules in the output of `iptables-save`, and the input for
//! `iptables-restore` that puts them back. Pure.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use serde::{Deserialize, Serialize};

use super::rules::{COMMENT, USER_CHAIN};

/// The built-in chains that the engine writes to. Rules for its bridges in INPUT
/// are the operator's.
const BUILT_IN: [&str; 4] = ["PREROUTING", "FORWARD", "OUTPUT", "POSTROUTING"];

/// The engine's rules of one address family, as they were last seen intact.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Snapshot {
    tables: BTreeMap<String, Table>,
    /// The engine's bridges with their interface indexes, which distinguish a bridge from
    /// a later one of the same name.
    bridges: BTreeMap<String, u32>,
}

/// Rules by chain, each without the leading `-A CHAIN`. The engine's own chains
/// are listed even when they are empty.
type Table = BTreeMap<String, Vec<String>>;

/// One table that has lost the engine's rules.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Restore {
    pub(super) table: String,
    /// The input for `iptables-restore --noflush` that restores the rules.
    pub(super) script: String,
}

impl Snapshot {
    /// Updates the snapshot from `saved`, the output of `iptables-save`, and returns the tables to
    /// restore. Chains that were flushed keep their previous rules in the snapshot. `index_of`
    /// returns the index of a network interface.
    pub(super) fn update(
        &mut self,
        saved: &str,
        index_of: impl Fn(&str) -> Option<u32>,
    ) -> Vec<Restore> {
        self.forget_removed_bridges(&index_of);
        let mut live = parse(saved);
        let named = engine_bridges(&live).filter_map(|it| Some((it.to_owned(), index_of(it)?)));
        self.bridges.extend(named);
        for (chain, rules) in live.values_mut().flatten() {
            rules.retain(|rule| self.is_engine_rule(chain, rule));
        }
        for name in self.tables.keys() {
            live.entry(name.clone()).or_default();
        }
        let is_reloaded = live.iter().any(|(name, table)| {
            let copy = self.tables.get(name);
            copy.is_some_and(|copy| is_flushed(copy, table))
        });
        let mut lost = Vec::new();
        for (name, table) in live {
            let copy = self.tables.entry(name.clone()).or_default();
            // The raw table has only per-container rules, so it is also empty after the last
            // container has stopped. An empty table therefore counts as flushed only if a firewall
            // reload was detected.
            let is_emptied = is_reloaded && rules(copy).count() > 0 && rules(&table).count() == 0;
            if is_emptied || is_flushed(copy, &table) {
                let script = script(&name, copy, &table);
                lost.push(Restore {
                    table: name,
                    script,
                });
            } else {
                merge(copy, table);
            }
        }
        lost
    }

    /// Returns the interface indexes of the engine's bridges.
    pub(super) fn bridges(&self) -> impl Iterator<Item = u32> {
        self.bridges.values().copied()
    }

    /// Returns a copy that has only the permanent rules.
    pub(super) fn without_container_rules(&self) -> Self {
        let mut copy = self.clone();
        for rules in copy.tables.values_mut().flat_map(Table::values_mut) {
            rules.retain(|rule| is_permanent(rule));
        }
        copy
    }

    /// Returns whether the snapshot lacks the rules that an engine writes to the tables `filter` and
    /// `nat` when it starts. An engine that leaves iptables alone has no chains either, so their
    /// absence counts only if `was_flushed`.
    pub(super) fn lacks_engine_rules(&self, was_flushed: bool) -> bool {
        let renewed = format!("-j {USER_CHAIN}");
        let empty = Table::new();
        ["filter", "nat"].into_iter().any(|name| {
            let table = self.tables.get(name).unwrap_or(&empty);
            let has_chains = table
                .keys()
                .any(|it| is_engine_chain(it) && it != USER_CHAIN);
            let has_jump = rules(table).any(|(_, rule)| jumps_to_engine(rule) && rule != renewed);
            !has_jump && (has_chains || was_flushed)
        })
    }

    fn forget_removed_bridges(&mut self, index_of: impl Fn(&str) -> Option<u32>) {
        self.bridges
            .retain(|name, index| index_of(name) == Some(*index));
        for rules in self.tables.values_mut().flat_map(Table::values_mut) {
            rules.retain(|rule| {
                interfaces(rule).all(|name| name == "lo" || self.bridges.contains_key(name))
            });
        }
    }

    fn is_engine_rule(&self, chain: &str, rule: &str) -> bool {
        if chain == USER_CHAIN || values(rule, "--comment").any(|it| it == COMMENT) {
            return false;
        }
        let mut named = interfaces(rule).peekable();
        let names_bridges = named.peek().is_some() && named.all(|it| self.bridges.contains_key(it));
        is_engine_chain(chain) || jumps_to_engine(rule) || names_bridges || guards_loopback(rule)
    }
}

/// Whether `saved` was printed by the legacy backend of iptables.
pub(super) fn is_legacy(saved: &str) -> bool {
    let mut headers = saved.lines().filter(|it| it.starts_with("# Generated by"));
    headers.any(|header| !header.contains("nf_tables"))
}

/// Parses `iptables-save` output. Returns the engine's chains and the built-in ones, by table.
fn parse(saved: &str) -> BTreeMap<String, Table> {
    let mut tables: BTreeMap<String, Table> = BTreeMap::new();
    let mut name = "";
    for line in saved.lines() {
        let (chain, rule) = if let Some(table) = line.strip_prefix('*') {
            name = table.trim();
            continue;
        } else if let Some((chain, _)) = line.strip_prefix(':').and_then(|it| it.split_once(' ')) {
            (chain, None)
        } else if let Some((chain, rule)) =
            line.strip_prefix("-A ").and_then(|it| it.split_once(' '))
        {
            (chain, Some(rule.trim().to_owned()))
        } else {
            continue;
        };
        if is_engine_chain(chain) || BUILT_IN.contains(&chain) {
            let table = tables.entry(name.to_owned()).or_default();
            table.entry(chain.to_owned()).or_default().extend(rule);
        }
    }
    tables
}

/// Returns the engine's bridges: the interfaces that rules in the engine's own chains match on.
fn engine_bridges(tables: &BTreeMap<String, Table>) -> impl Iterator<Item = &str> {
    let all = tables.values().flat_map(rules);
    let own = all.filter(|(chain, _)| is_engine_chain(chain) && *chain != USER_CHAIN);
    own.flat_map(|(_, rule)| interfaces(rule))
        .filter(|name| *name != "lo")
}

/// Returns whether `live` has none of the permanent rules of `copy` (see `is_permanent`). Rules
/// that the engine has added since the flush are ignored. So is the jump to `DOCKER-USER`, which
/// the engine adds again with every new network.
fn is_flushed(copy: &Table, live: &Table) -> bool {
    let renewed = format!("-j {USER_CHAIN}");
    let permanent = rules(copy).filter(|(_, rule)| is_permanent(rule) && *rule != renewed);
    let mut permanent = permanent.peekable();
    permanent.peek().is_some() && !permanent.any(|(chain, rule)| has(live, chain, rule))
}

/// Replaces `copy` with `live`, but keeps the chains that a partial flush emptied.
fn merge(copy: &mut Table, mut live: Table) {
    // A different engine version has different chains and moves rules between them. An emptied
    // chain therefore indicates a flush only if no new engine chain has appeared.
    let mut own = live.keys().filter(|it| is_engine_chain(it));
    let is_same_layout = own.all(|chain| copy.contains_key(chain));
    for (chain, rules) in std::mem::take(copy) {
        let mut permanent = rules.iter().filter(|rule| is_permanent(rule)).peekable();
        let is_flushed =
            permanent.peek().is_some() && !permanent.any(|rule| has(&live, &chain, rule));
        if is_flushed && is_same_layout {
            live.insert(chain, rules);
        }
    }
    *copy = live;
}

/// Returns the `iptables-restore` input that adds to the table `name` the chains and rules that are
/// in `copy` but not in `live`.
fn script(name: &str, copy: &Table, live: &Table) -> String {
    let mut script = format!("*{name}\n");
    // Declaring a chain that exists would empty it.
    let missing = copy.keys().filter(|chain| !live.contains_key(*chain));
    for chain in missing.filter(|chain| is_engine_chain(chain)) {
        let _ = writeln!(script, ":{chain} - [0:0]");
    }
    for (chain, rules) in copy {
        // Insert the FORWARD rules at the top, as the engine does, so that they precede a final
        // REJECT of the host's firewall. Append to other chains, so that the operator's rules stay
        // first.
        let is_inserted = name == "filter" && chain == "FORWARD";
        for (position, rule) in (1..).zip(rules) {
            let is_present = has(live, chain, rule);
            if is_inserted {
                if is_present {
                    let _ = writeln!(script, "-D {chain} {rule}");
                }
                let _ = writeln!(script, "-I {chain} {position} {rule}");
            } else if !is_present {
                let _ = writeln!(script, "-A {chain} {rule}");
            }
        }
    }
    script + "COMMIT\n"
}

fn rules(table: &Table) -> impl Iterator<Item = (&str, &str)> {
    let chains = table.iter();
    chains.flat_map(|(chain, rules)| rules.iter().map(move |rule| (&**chain, &**rule)))
}

fn has(table: &Table, chain: &str, rule: &str) -> bool {
    let rules = table.get(chain);
    rules.is_some_and(|rules| rules.iter().any(|it| it == rule))
}

fn is_engine_chain(chain: &str) -> bool {
    chain == "DOCKER" || chain.starts_with("DOCKER-")
}

fn jumps_to_engine(rule: &str) -> bool {
    values(rule, "-j").any(is_engine_chain)
}

/// Returns whether this is the rule that Docker Engine 28 adds to stop other hosts from reaching a
/// port that is published on a loopback address.
fn guards_loopback(rule: &str) -> bool {
    rule.starts_with("-d 127.") && rule.contains("/32 ! -i lo ") && rule.ends_with(" -j DROP")
}

/// Returns whether the rule is permanent: it belongs to no single container, so the engine keeps it
/// when containers stop.
fn is_permanent(rule: &str) -> bool {
    let is_host = |address: &str| address.ends_with("/32") || address.ends_with("/128");
    jumps_to_engine(rule) || !(rule.contains("--dport") || values(rule, "-d").any(is_host))
}

fn interfaces(rule: &str) -> impl Iterator<Item = &str> {
    values(rule, "-i").chain(values(rule, "-o"))
}

/// The words that follow `option`.
fn values<'a>(rule: &'a str, option: &'a str) -> impl Iterator<Item = &'a str> {
    let pairs = rule.split(' ').zip(rule.split(' ').skip(1));
    pairs.filter_map(move |(word, next)| (word == option).then_some(next))
}

#[cfg(test)]
mod tests;
