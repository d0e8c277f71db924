//! A parser of the output of `nft list`. Pure.

use super::ruleset::{BaseChain, Condition, Hook, Match, Rule, Table, Verdict, words};

/// The tables of swarmr and of the container engine.
const IGNORED_TABLES: [&str; 3] = ["ip swarmr", "inet swarmr", "ip docker-bridges"];

/// Returns the tables that see IPv4 packets.
pub(super) fn parse(listing: &str) -> Vec<Table> {
    let mut tables: Vec<Table> = Vec::new();
    let mut chain = None;
    for line in listing.lines() {
        let words = words(line);
        match (words.as_slice(), tables.last_mut(), chain) {
            (["table", family, name, "{", ..], ..) => tables.push(Table {
                name: format!("{family} {name}"),
                ..Table::default()
            }),
            (["chain", name, "{", ..], ..) => chain = Some(*name),
            (["}"], ..) => chain = None,
            (["type", "filter", "hook", hook, ..], Some(table), Some(name)) => {
                let hook = match *hook {
                    "input" => Hook::Input,
                    "forward" => Hook::Forward,
                    _ => continue,
                };
                table.base_chains.push(BaseChain {
                    name: name.to_owned(),
                    hook,
                    drops_by_default: line.contains("policy drop;"),
                });
            }
            (words, Some(table), Some(name)) => {
                let chain = table.chains.entry(name.to_owned()).or_default();
                chain.extend(rules(words));
            }
            _ => {}
        }
    }
    for table in tables.iter_mut().filter(|it| it.name == "ip filter") {
        // iptables names its chains in upper case. Others were written with `nft`.
        table
            .base_chains
            .retain(|it| it.name != it.name.to_uppercase());
    }
    tables.retain(|table| {
        let sees_ipv4 = table.name.starts_with("ip ") || table.name.starts_with("inet ");
        sees_ipv4 && !IGNORED_TABLES.contains(&table.name.as_str())
    });
    tables
}

/// Parses one line. A verdict map yields one rule for each of its elements.
fn rules(words: &[&str]) -> Vec<Rule> {
    let Some(position) = words.iter().position(|it| *it == "vmap") else {
        return Vec::from_iter(rule(words));
    };
    let (key, map) = words.split_at(position);
    let [_, "{", elements @ ..] = map else {
        // The elements of a named map are not listed, and any of them may accept.
        return Vec::from_iter(rule(&[key, &["@", "accept"]].concat()));
    };
    let elements = elements.split_inclusive(|word| word.ends_with(','));
    let rules = elements.filter_map(|element| {
        let element = element.iter().filter(|word| **word != ":");
        let element = element.map(|word| word.trim_end_matches(','));
        rule(&Vec::from_iter(key.iter().copied().chain(element)))
    });
    rules.collect()
}

/// Returns `None` for a rule without a verdict.
fn rule<'a>(mut words: &'a [&'a str]) -> Option<Rule> {
    let mut conditions = Vec::new();
    let verdict = loop {
        words = match words {
            [] => return None,
            ["accept" | "queue", ..] => break Verdict::Accept,
            ["drop" | "reject", ..] => break Verdict::Drop,
            ["return", ..] => break Verdict::Return,
            ["jump", chain, ..] => break Verdict::Jump((*chain).to_owned()),
            ["goto", chain, ..] => break Verdict::Goto((*chain).to_owned()),
            ["counter", "packets", _, "bytes", _, rest @ ..]
            | ["prefix" | "level", _, rest @ ..]
            | ["counter" | "log" | "meta", rest @ ..] => rest,
            _ => parse_match(words, &mut conditions),
        };
    };
    Some(Rule {
        conditions,
        verdict,
    })
}

/// Adds the conditions of the match at the start of `words`, and returns the remaining words.
fn parse_match<'a>(words: &'a [&'a str], conditions: &mut Vec<Condition>) -> &'a [&'a str] {
    type ValueParser = fn(&[&str]) -> Condition;
    fn owned(values: &[&str]) -> Vec<String> {
        values.iter().map(|it| (*it).to_owned()).collect()
    }
    let (parse, rest): (ValueParser, _) = match words {
        [protocol @ ("tcp" | "udp" | "sctp"), field, rest @ ..] => {
            conditions.push(Condition::Protocol(owned(&[protocol])));
            if *field != "dport" {
                conditions.push(Condition::Constant(Match::Maybe));
                return rest;
            }
            (Condition::ports, rest)
        }
        ["th", "dport", rest @ ..] => (Condition::ports, rest),
        ["l4proto", rest @ ..] | ["ip", "protocol", rest @ ..] => {
            (|values| Condition::Protocol(owned(values)), rest)
        }
        ["iif" | "iifname" | "oif" | "oifname", rest @ ..] => {
            (|values| Condition::Interface(owned(values)), rest)
        }
        ["ip", "saddr" | "daddr", rest @ ..] => (Condition::addresses, rest),
        ["ct", "state" | "status", rest @ ..] => (Condition::states, rest),
        ["nfproto", "ipv4", rest @ ..] => return rest,
        ["nfproto", "ipv6", rest @ ..]
        | ["ip6" | "icmp" | "icmpv6" | "igmp" | "esp" | "ah", rest @ ..] => {
            conditions.push(Condition::Constant(Match::No));
            return rest;
        }
        ["mark", rest @ ..] => {
            conditions.push(Condition::Marked);
            return rest;
        }
        _ => {
            conditions.push(Condition::Constant(Match::Maybe));
            return words.get(1..).unwrap_or_default();
        }
    };
    let is_negated = rest.first() == Some(&"!=");
    let (values, rest) = values(&rest[usize::from(is_negated)..]);
    conditions.push(if values == ["."] {
        // The start of a concatenation.
        Condition::Constant(Match::Maybe)
    } else {
        parse(&values).negated_if(is_negated)
    });
    rest
}

/// Splits a value, a list or an anonymous set from the words that follow it.
fn values<'a>(words: &'a [&'a str]) -> (Vec<&'a str>, &'a [&'a str]) {
    let length = match words.first() {
        Some(&"{") => words
            .iter()
            .position(|it| *it == "}")
            .map_or(words.len(), |end| end + 1),
        first => usize::from(first.is_some()),
    };
    let (own, rest) = words.split_at(length);
    let values = own.iter().flat_map(|word| word.split(','));
    let values = values.filter(|it| !matches!(*it, "" | "{" | "}"));
    (values.map(|it| it.trim_matches('"')).collect(), rest)
}
