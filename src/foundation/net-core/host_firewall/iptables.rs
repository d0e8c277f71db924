//! A parser of the output of `iptables -S`. Pure.

use super::ruleset::{BaseChain, Condition, Hook, Match, Rule, Table, Verdict};

/// The modules whose options are all understood, or that match every packet.
const KNOWN_MODULES: [&str; 9] = [
    "addrtype",
    "comment",
    "conntrack",
    "mark",
    "multiport",
    "sctp",
    "state",
    "tcp",
    "udp",
];

pub(super) fn parse(listing: &str) -> Table {
    let mut table = Table::default();
    for line in listing.lines() {
        match words(line).as_slice() {
            ["-P", name, policy] => {
                let hook = match *name {
                    "INPUT" => Hook::Input,
                    "FORWARD" => Hook::Forward,
                    _ => continue,
                };
                table.base_chains.push(BaseChain {
                    name: (*name).to_owned(),
                    hook,
                    drops_by_default: *policy != "ACCEPT",
                });
            }
            ["-N", name] => {
                table.chains.entry((*name).to_owned()).or_default();
            }
            ["-A", name, options @ ..] => {
                let chain = table.chains.entry((*name).to_owned()).or_default();
                chain.extend(rule(options));
            }
            _ => {}
        }
    }
    table
}

/// Returns `None` for a rule without a target.
fn rule(words: &[&str]) -> Option<Rule> {
    let mut conditions = Vec::new();
    let mut words = words.iter().copied().peekable();
    loop {
        let is_negated = words.next_if_eq(&"!").is_some();
        let option = words.next()?;
        let value = words
            .next_if(|it| !it.starts_with(['-', '!']))
            .unwrap_or_default();
        let values = Vec::from_iter(value.split(','));
        let condition = match option {
            "-j" | "-g" => {
                let verdict = match value {
                    "ACCEPT" => Verdict::Accept,
                    "DROP" | "REJECT" => Verdict::Drop,
                    "RETURN" => Verdict::Return,
                    _ if option == "-g" => Verdict::Goto(value.to_owned()),
                    _ => Verdict::Jump(value.to_owned()),
                };
                return Some(Rule {
                    conditions,
                    verdict,
                });
            }
            "--comment" => continue,
            "-m" if KNOWN_MODULES.contains(&value) => continue,
            "-p" => Condition::Protocol(vec![value.to_owned()]),
            "--dport" | "--dports" => Condition::ports(&values),
            "--ctorigdstport" => Condition::original_ports(&values),
            "--ctdir" if value == "ORIGINAL" => Condition::Constant(Match::Yes),
            "--ctdir" if value == "REPLY" => Condition::Constant(Match::No),
            "-i" => Condition::Interface(vec![value.replace('+', "*")]),
            "-o" => Condition::OutputInterface(vec![value.replace('+', "*")]),
            "-s" | "-d" => Condition::addresses(&values),
            "--ctstate" | "--state" => Condition::states(&values),
            "--mark" => Condition::Marked,
            "--dst-type" if values.contains(&"LOCAL") => Condition::Constant(Match::Yes),
            "--dst-type" => Condition::Constant(Match::No),
            _ => Condition::Constant(Match::Maybe),
        };
        conditions.push(condition.negated_if(is_negated));
    }
}

/// Splits a rule at spaces, except inside double quotes.
fn words(rule: &str) -> Vec<&str> {
    let mut is_quoted = false;
    let words = rule.split(|char: char| {
        is_quoted ^= char == '"';
        char.is_whitespace() && !is_quoted
    });
    words.filter(|word| !word.is_empty()).collect()
}
