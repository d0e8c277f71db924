//! Reads the output of `nft -j list`, which libnftables-json(5) describes. Pure.
//!
//! The types have only what decides the fate of a packet. The rest is `Other`, which may or may not match.

use serde::Deserialize;
use serde::de::IgnoredAny;

use super::ruleset::{BaseChain, Condition, Hook, Match, Rule, Table, Verdict};

/// The tables of swarmr and of the container engine.
const IGNORED_TABLES: [&str; 3] = ["ip swarmr", "inet swarmr", "ip docker-bridges"];

#[derive(Deserialize)]
struct Listing {
    nftables: Vec<Object>,
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Object {
    Chain {
        family: String,
        table: String,
        name: String,
        #[serde(rename = "type")]
        kind: Option<String>,
        hook: Option<String>,
        policy: Option<String>,
    },
    Rule {
        family: String,
        table: String,
        chain: String,
        expr: Vec<Statement>,
    },
    #[serde(untagged)]
    Other(IgnoredAny),
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Statement {
    Match {
        op: String,
        left: Field,
        right: Values,
    },
    Vmap {
        key: Field,
        data: VerdictMap,
    },
    Accept,
    Queue(IgnoredAny),
    Drop,
    Reject(IgnoredAny),
    Return,
    Jump {
        target: String,
    },
    Goto {
        target: String,
    },
    Counter(IgnoredAny),
    Log(IgnoredAny),
    #[serde(untagged)]
    Other(IgnoredAny),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum VerdictMap {
    Anonymous { set: Vec<(Values, Statement)> },
    Named(IgnoredAny),
}

/// The part of a packet that a rule compares.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Field {
    Payload {
        protocol: String,
        field: String,
    },
    Meta {
        key: String,
    },
    Ct {
        key: String,
    },
    Concat(Vec<Self>),
    #[serde(rename = "&")]
    Masked(Box<Self>, IgnoredAny),
    #[serde(untagged)]
    Other(IgnoredAny),
}

/// What a field is compared with.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Values {
    Set(Vec<Self>),
    Range(Box<Self>, Box<Self>),
    Prefix {
        addr: String,
    },
    Elem {
        val: Box<Self>,
    },
    #[serde(untagged)]
    Text(String),
    #[serde(untagged)]
    Number(u64),
    #[serde(untagged)]
    Flags(Vec<Self>),
    #[serde(untagged)]
    Other(IgnoredAny),
}

/// Returns the tables that see IPv4 packets. Each listing is one line, and other lines are skipped.
pub(super) fn parse(listings: &str) -> Vec<Table> {
    let listings = listings.lines().flat_map(serde_json::from_str::<Listing>);
    let mut tables = Vec::new();
    for object in listings.flat_map(|listing| listing.nftables) {
        match object {
            Object::Chain {
                family,
                table,
                name,
                kind,
                hook,
                policy,
            } => {
                let hook = match (kind.as_deref(), hook.as_deref()) {
                    (Some("filter"), Some("input")) => Hook::Input,
                    (Some("filter"), Some("forward")) => Hook::Forward,
                    _ => continue,
                };
                let table = table_named(&mut tables, format!("{family} {table}"));
                // iptables names its chains in upper case. Others were written with `nft`.
                if table.name != "ip filter" || name != name.to_uppercase() {
                    table.base_chains.push(BaseChain {
                        name,
                        hook,
                        drops_by_default: policy.as_deref() == Some("drop"),
                    });
                }
            }
            Object::Rule {
                family,
                table,
                chain,
                expr,
            } => {
                let table = table_named(&mut tables, format!("{family} {table}"));
                table.chains.entry(chain).or_default().extend(rules(&expr));
            }
            Object::Other(_) => {}
        }
    }
    tables.retain(|table| {
        let sees_ipv4 = table.name.starts_with("ip ") || table.name.starts_with("inet ");
        sees_ipv4 && !IGNORED_TABLES.contains(&table.name.as_str())
    });
    tables
}

fn table_named(tables: &mut Vec<Table>, name: String) -> &mut Table {
    let position = tables.iter().position(|table| table.name == name);
    let position = position.unwrap_or_else(|| {
        tables.push(Table {
            name,
            ..Table::default()
        });
        tables.len() - 1
    });
    &mut tables[position]
}

/// Converts one rule. A verdict map yields a rule for each element, and a rule without a verdict none.
fn rules(statements: &[Statement]) -> Vec<Rule> {
    let mut conditions = Vec::new();
    for statement in statements {
        if let Some(verdict) = statement.verdict() {
            return vec![Rule {
                conditions,
                verdict,
            }];
        }
        match statement {
            Statement::Match { op, left, right } => conditions.extend(left.conditions(op, right)),
            Statement::Vmap { key, data } => return data.rules(key, &conditions),
            Statement::Counter(_) | Statement::Log(_) => {}
            _ => conditions.push(Condition::Constant(Match::Maybe)),
        }
    }
    Vec::new()
}

impl Statement {
    fn verdict(&self) -> Option<Verdict> {
        Some(match self {
            Self::Accept | Self::Queue(_) => Verdict::Accept,
            Self::Drop | Self::Reject(_) => Verdict::Drop,
            Self::Return => Verdict::Return,
            Self::Jump { target } => Verdict::Jump(target.clone()),
            Self::Goto { target } => Verdict::Goto(target.clone()),
            _ => return None,
        })
    }
}

impl VerdictMap {
    fn rules(&self, key: &Field, before: &[Condition]) -> Vec<Rule> {
        let rule = |(values, statement): &(Values, Statement)| {
            Some(Rule {
                conditions: [before, &key.conditions("==", values)].concat(),
                verdict: statement.verdict()?,
            })
        };
        match self {
            Self::Anonymous { set } => set.iter().filter_map(rule).collect(),
            // Its elements are not listed, and any of them may accept.
            Self::Named(_) => Vec::from_iter(rule(&(Values::Other(IgnoredAny), Statement::Accept))),
        }
    }
}

impl Field {
    fn conditions(&self, operator: &str, values: &Values) -> Vec<Condition> {
        let comparison = self.compare(operator, values);
        let mut conditions = self.preconditions();
        conditions.push(comparison.unwrap_or(Condition::Constant(Match::Maybe)));
        conditions
    }

    /// Returns what must hold for a packet to have this field at all.
    fn preconditions(&self) -> Vec<Condition> {
        match self {
            Self::Payload { protocol, .. } => match protocol.as_str() {
                "tcp" | "udp" | "sctp" => vec![Condition::Protocol(vec![protocol.clone()])],
                "ip6" | "icmp" | "icmpv6" | "igmp" | "esp" | "ah" => {
                    vec![Condition::Constant(Match::No)]
                }
                _ => Vec::new(),
            },
            Self::Meta { key } | Self::Ct { key } if key == "mark" => vec![Condition::Marked],
            Self::Concat(parts) => parts.iter().flat_map(Self::preconditions).collect(),
            Self::Masked(field, _) => field.preconditions(),
            _ => Vec::new(),
        }
    }

    /// Returns `None` if the result is unknown.
    fn compare(&self, operator: &str, values: &Values) -> Option<Condition> {
        let is_negated = match operator {
            "==" | "in" => false,
            "!=" => true,
            _ => return None,
        };
        let name = match self {
            Self::Payload { protocol, field } => (protocol.as_str(), field.as_str()),
            Self::Meta { key } => ("meta", key.as_str()),
            Self::Ct { key } => ("ct", key.as_str()),
            _ => return None,
        };
        let values = values.texts()?;
        let texts = Vec::from_iter(values.iter().map(String::as_str));
        let condition = match name {
            ("tcp" | "udp" | "sctp" | "th", "dport") => Condition::ports(&texts),
            ("meta", "l4proto") | ("ip", "protocol") => Condition::Protocol(values),
            ("meta", "iif" | "iifname") => Condition::Interface(values),
            ("meta", "oif" | "oifname") => Condition::OutputInterface(values),
            ("ip", "saddr" | "daddr") => Condition::addresses(&texts),
            ("ct", "state" | "status") => Condition::states(&texts),
            ("meta", "nfproto") if texts == ["ipv4"] => Condition::Constant(Match::Yes),
            ("meta", "nfproto") if texts == ["ipv6"] => Condition::Constant(Match::No),
            _ => return None,
        };
        Some(condition.negated_if(is_negated))
    }
}

impl Values {
    /// Returns the values as [`Condition`] reads them, or `None` if some are unknown, as in a named set.
    fn texts(&self) -> Option<Vec<String>> {
        let text = match self {
            Self::Set(all) | Self::Flags(all) => {
                let texts: Option<Vec<_>> = all.iter().map(Self::texts).collect();
                return Some(texts?.concat());
            }
            Self::Elem { val } => return val.texts(),
            Self::Range(first, last) => [first.texts()?, last.texts()?].concat().join("-"),
            Self::Prefix { addr } => addr.clone(),
            Self::Text(text) if !text.starts_with('@') => text.clone(),
            Self::Number(number) => number.to_string(),
            Self::Text(_) | Self::Other(_) => return None,
        };
        Some(vec![text])
    }
}
