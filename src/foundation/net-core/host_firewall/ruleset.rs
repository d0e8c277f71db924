//! Filter rules in a form that iptables and nftables share, and their evaluation. Pure.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use super::Port;

/// The kernel's limit on nested jumps in nftables.
const JUMPS_MAX: usize = 16;
/// Prefixes of the interfaces on which no other machine's packets arrive.
const LOCAL_INTERFACES: [&str; 6] = ["docker", "br-", "swr-", "swx-", "veth", "virbr"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Hook {
    Input,
    Forward,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interface<'a> {
    /// Any interface that leads to other machines.
    External,
    Named(&'a str),
}

/// The first IPv4 packet of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Packet<'a> {
    /// `None` for VRRP, which has no ports.
    port: Option<Port>,
    /// The port that the client has addressed, if that is known.
    original_port: Option<u16>,
    interface: Interface<'a>,
    /// The interface by which it leaves if it is forwarded. `None` if that is some bridge of this host.
    output: Option<Interface<'a>>,
    /// Whether swarmr's rules have translated its destination and marked it.
    pub is_redirected: bool,
}

impl<'a> Packet<'a> {
    /// If the packet is forwarded, it leaves by its input interface.
    pub const fn to(port: Port, interface: Interface<'a>) -> Self {
        Self {
            port: Some(port),
            original_port: None,
            interface,
            output: Some(interface),
            is_redirected: false,
        }
    }

    /// A client's packet for the port `published`, on its way to the port `target` of a task.
    pub(super) const fn published(published: u16, target: Port, device: &'a str) -> Self {
        Self {
            port: Some(target),
            original_port: Some(published),
            interface: Interface::Named(device),
            output: None,
            is_redirected: true,
        }
    }

    pub(super) const VRRP: Self = Self {
        port: None,
        original_port: None,
        interface: Interface::External,
        output: Some(Interface::External),
        is_redirected: false,
    };
}

/// Whether a rule applies to a packet, ordered so that the minimum is the conjunction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Match {
    No,
    Maybe,
    Yes,
}

impl Match {
    const fn of(matches: bool) -> Self {
        if matches { Self::Yes } else { Self::No }
    }

    const fn negated(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Maybe => Self::Maybe,
            Self::Yes => Self::No,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Condition {
    /// The result is the same for all packets that are evaluated.
    Constant(Match),
    Not(Box<Self>),
    /// Protocol names.
    Protocol(Vec<String>),
    DestinationPort(Vec<RangeInclusive<u16>>),
    /// The destination port before its translation.
    OriginalPort(Vec<RangeInclusive<u16>>),
    /// Interface names, which may end in `*`.
    Interface(Vec<String>),
    OutputInterface(Vec<String>),
    Translated,
    Marked,
}

impl Condition {
    pub(super) fn negated_if(self, is_negated: bool) -> Self {
        if is_negated {
            Self::Not(Box::new(self))
        } else {
            self
        }
    }

    /// Parses ports and ranges. Anything else may be any port.
    pub(super) fn ports(values: &[&str]) -> Self {
        let range = |text: &&str| {
            let (first, last) = text.split_once(['-', ':']).unwrap_or((text, text));
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        let ranges: Option<Vec<_>> = values.iter().map(range).collect();
        ranges.map_or(Self::Constant(Match::Maybe), Self::DestinationPort)
    }

    /// Like [`Self::ports`], for the destination port before its translation.
    pub(super) fn original_ports(values: &[&str]) -> Self {
        match Self::ports(values) {
            Self::DestinationPort(ranges) => Self::OriginalPort(ranges),
            unknown => unknown,
        }
    }

    /// Parses a list of connection states.
    pub(super) fn states(values: &[&str]) -> Self {
        let has = |state: &str| values.iter().any(|it| it.eq_ignore_ascii_case(state));
        if has("new") {
            Self::Constant(Match::Yes)
        } else if has("dnat") {
            Self::Translated
        } else if has("untracked") {
            // VXLAN packets are untracked.
            Self::Constant(Match::Maybe)
        } else {
            Self::Constant(Match::No)
        }
    }

    /// Parses a list of source or destination addresses.
    pub(super) fn addresses(values: &[&str]) -> Self {
        let is_special = |it: &&str| {
            ["127.", "224.", "239.", "255."]
                .iter()
                .any(|start| it.starts_with(start))
        };
        let are_special = values.iter().all(is_special);
        Self::Constant(if are_special { Match::No } else { Match::Maybe })
    }

    fn evaluate(&self, packet: &Packet<'_>) -> Match {
        match self {
            Self::Constant(result) => *result,
            Self::Not(condition) => condition.evaluate(packet).negated(),
            Self::Protocol(names) => Match::of(match packet.port {
                Some(port) => names.contains(&port.protocol.to_string()),
                None => names.iter().any(|it| it == "vrrp" || it == "112"),
            }),
            Self::DestinationPort(ranges) => {
                let is_listed = |port: Port| ranges.iter().any(|it| it.contains(&port.number));
                Match::of(packet.port.is_some_and(is_listed))
            }
            Self::OriginalPort(ranges) => packet.original_port.map_or(Match::Maybe, |port| {
                Match::of(ranges.iter().any(|it| it.contains(&port)))
            }),
            Self::Interface(patterns) => match_any_interface(patterns, packet.interface),
            Self::OutputInterface(patterns) => packet
                .output
                .map_or(Match::Maybe, |it| match_any_interface(patterns, it)),
            Self::Translated => Match::of(packet.is_redirected),
            Self::Marked if packet.is_redirected => Match::Maybe,
            Self::Marked => Match::No,
        }
    }
}

fn match_any_interface(patterns: &[String], interface: Interface<'_>) -> Match {
    let results = patterns.iter().map(|it| match_interface(it, interface));
    results.max().unwrap_or(Match::No)
}

fn match_interface(pattern: &str, interface: Interface<'_>) -> Match {
    match interface {
        Interface::Named(name) => Match::of(match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => name == pattern,
        }),
        Interface::External if pattern == "lo" => Match::No,
        Interface::External if LOCAL_INTERFACES.iter().any(|it| pattern.starts_with(it)) => {
            Match::No
        }
        Interface::External => Match::Maybe,
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    Drop,
    Return,
    Jump(String),
    Goto(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    pub(super) conditions: Vec<Condition>,
    pub(super) verdict: Verdict,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct BaseChain {
    pub(super) name: String,
    pub(super) hook: Hook,
    pub(super) drops_by_default: bool,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Table {
    /// The family and the name of an nftables table. Empty for the filter table of iptables.
    pub(super) name: String,
    pub(super) base_chains: Vec<BaseChain>,
    pub(super) chains: BTreeMap<String, Vec<Rule>>,
}

/// The ways in which a packet can leave a chain without being dropped.
#[derive(Debug, Clone, Copy, Default)]
struct Exits {
    accepted: bool,
    returned: bool,
}

impl Table {
    pub(super) const fn is_iptables(&self) -> bool {
        self.name.is_empty()
    }

    /// Returns whether a base chain certainly drops a packet.
    pub(super) fn blocks(&self, chain: &BaseChain, packet: &Packet<'_>) -> bool {
        let exits = self.exits(&chain.name, packet, 0, &mut BTreeMap::new());
        !exits.accepted && (chain.drops_by_default || !exits.returned)
    }

    /// `known` holds the results of the chains that were visited, so that each is evaluated once.
    fn exits<'a>(
        &'a self,
        chain: &'a str,
        packet: &Packet<'_>,
        depth: usize,
        known: &mut BTreeMap<&'a str, Exits>,
    ) -> Exits {
        if let Some(exits) = known.get(chain) {
            return *exits;
        }
        // A target that is no chain, such as LOG, has no verdict.
        let rules = self.chains.get(chain).filter(|_| depth <= JUMPS_MAX);
        let mut exits = Exits::default();
        let mut reaches_end = true;
        for rule in rules.into_iter().flatten() {
            let results = rule.conditions.iter().map(|it| it.evaluate(packet));
            let applies = results.min().unwrap_or(Match::Yes);
            if applies == Match::No {
                continue;
            }
            let mut continues = applies == Match::Maybe;
            match &rule.verdict {
                Verdict::Accept => exits.accepted = true,
                Verdict::Drop => {}
                Verdict::Return => exits.returned = true,
                Verdict::Jump(target) => {
                    let inner = self.exits(target, packet, depth + 1, known);
                    exits.accepted |= inner.accepted;
                    continues |= inner.returned;
                }
                Verdict::Goto(target) => {
                    let inner = self.exits(target, packet, depth + 1, known);
                    exits.accepted |= inner.accepted;
                    exits.returned |= inner.returned;
                }
            }
            if !continues {
                reaches_end = false;
                break;
            }
        }
        exits.returned |= reaches_end;
        known.insert(chain, exits);
        exits
    }
}
