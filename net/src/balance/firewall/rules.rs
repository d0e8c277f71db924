//! The iptables rules that swarmr needs in other firewalls' chains, and their comparison with the
//! installed ones. Pure.

use std::collections::{BTreeMap, BTreeSet};

use crate::balance::marks::OWN_SERVICE;
use crate::balance::{Family, PortBinding};
use crate::overlay::{DesiredNetwork, DesiredOverlay};
use crate::tunnel;

const INPUT: &str = "INPUT";
const OUTPUT: &str = "OUTPUT";
const FORWARD: &str = "FORWARD";
/// The engine's chain for the administrator's rules, which it evaluates before its own.
pub(super) const USER_CHAIN: &str = "DOCKER-USER";
/// The first of the engine's own chains before version 28.
const ISOLATION_CHAIN: &str = "DOCKER-ISOLATION-STAGE-1";
/// The first of the engine's own chains from version 28.
const ENGINE_FORWARD_CHAIN: &str = "DOCKER-FORWARD";
/// The start of the chain that the engine's nftables backend has for each of its bridges.
const BRIDGE_CHAIN: &str = "chain filter-forward-in__";
/// The comment that identifies swarmr's rules in a chain.
pub(super) const COMMENT: &str = "swarmr";

/// The names of swarmr's bridges.
pub(super) type Bridges = BTreeSet<String>;

pub(super) fn bridges(family: Family, overlay: &DesiredOverlay) -> Bridges {
    let has_family = |it: &&DesiredNetwork| family == Family::V4 || it.subnet6.is_some();
    let networks = overlay.networks.iter().filter(has_family);
    networks.map(|network| network.bridge.clone()).collect()
}

/// The traffic of one address family that needs rules.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) bridges: Bridges,
    /// The VXLAN ports of encrypted networks.
    tunnelled_ports: BTreeSet<u16>,
    /// The published ports whose connections end at this host instead of being forwarded.
    relayed: BTreeSet<PortBinding>,
}

impl Traffic {
    pub(super) fn new(
        family: Family,
        overlay: &DesiredOverlay,
        relayed: &BTreeSet<PortBinding>,
    ) -> Self {
        let encrypted = overlay.networks.iter().filter(|network| {
            family == Family::V4 && network.underlay.as_deref() == Some(tunnel::DEVICE)
        });
        let relayed = relayed
            .iter()
            .filter(|binding| binding.accepts_family(family));
        Self {
            bridges: bridges(family, overlay),
            tunnelled_ports: encrypted.map(|network| network.port).collect(),
            relayed: relayed.copied().collect(),
        }
    }
}

/// One of swarmr's rules.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Rule {
    chain: String,
    /// The number of other programs' rules that precede it in its chain.
    after: usize,
    /// The rule as iptables lists it, without `-A CHAIN`.
    text: String,
}

/// The filter table of one address family.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct FilterTable {
    /// swarmr's rules, ordered by chain and then by position.
    pub(super) own: Vec<Rule>,
    /// The rules of other programs, by chain.
    foreign: BTreeMap<String, Vec<String>>,
    /// The built-in chains whose policy is not to accept.
    dropping: BTreeSet<String>,
    /// The bridges that the engine filters in its own nftables table, and that FORWARD would drop.
    engine_bridges: Bridges,
}

impl FilterTable {
    /// Parses the output of `iptables -S`.
    pub(super) fn parse(listing: &str) -> Self {
        let mut table = Self::default();
        let own_comment = format!("--comment {COMMENT} ");
        for line in listing.lines() {
            let mut words = line.trim().splitn(3, ' ');
            let (Some(command), Some(chain), Some(text)) =
                (words.next(), words.next(), words.next())
            else {
                continue;
            };
            if command == "-P" && text != "ACCEPT" {
                table.dropping.insert(chain.to_owned());
            } else if command == "-A" {
                let foreign = table.foreign.entry(chain.to_owned()).or_default();
                if text.contains(&own_comment) {
                    table.own.push(Rule {
                        chain: chain.to_owned(),
                        after: foreign.len(),
                        text: text.to_owned(),
                    });
                } else {
                    foreign.push(text.to_owned());
                }
            }
        }
        table.own.sort_by(|a, b| a.chain.cmp(&b.chain));
        table
    }

    pub(super) fn drops_forwarded_by_default(&self) -> bool {
        self.dropping.contains(FORWARD)
    }

    /// Returns whether FORWARD drops by default, and has none of the engine's rules. The jump to the
    /// user chain stays after a switch to the nftables backend.
    pub(super) fn drops_engine_traffic(&self) -> bool {
        self.drops_forwarded_by_default()
            && self.jump_to(ISOLATION_CHAIN).is_none()
            && self.jump_to(ENGINE_FORWARD_CHAIN).is_none()
    }

    /// Takes the bridges from a listing of the engine's nftables table.
    pub(super) fn read_engine_bridges(&mut self, listing: &str) {
        let lines = listing.lines();
        let names = lines.filter_map(|it| it.trim().strip_prefix(BRIDGE_CHAIN)?.strip_suffix(" {"));
        // iptables reads a final `+` as a wildcard.
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "._-".contains(it);
        let names = names.filter(|name| name.chars().all(is_plain));
        self.engine_bridges = names.map(str::to_owned).collect();
    }

    fn filters(&self, chain: &str) -> bool {
        self.dropping.contains(chain) || self.foreign.get(chain).is_some_and(|it| !it.is_empty())
    }

    /// Returns the position of the jump to `target` among the other programs' forwarding rules.
    fn jump_to(&self, target: &str) -> Option<usize> {
        let jump = format!("-j {target}");
        let mut rules = self.foreign.get(FORWARD)?.iter();
        rules.position(|rule| rule.ends_with(&jump))
    }

    /// Returns the rules that `traffic` needs in this table, in the order of `own`.
    pub(super) fn desired(&self, traffic: &Traffic) -> Vec<Rule> {
        let mut rules = Vec::new();
        let mut add = |chain: &str, after: usize, matches: &[String], target: &str| {
            rules.extend(matches.iter().map(|matches| Rule {
                chain: chain.to_owned(),
                after,
                text: format!("{matches} -m comment --comment {COMMENT} -j {target}"),
            }));
        };
        let bridges = || traffic.bridges.iter();
        let all_bridges = &traffic.bridges | &self.engine_bridges;
        if self.filters(INPUT) {
            add(INPUT, 0, &own_input(traffic), "ACCEPT");
        }
        if self.dropping.contains(OUTPUT) {
            // The proxy and the probes connect to tasks, and encrypted networks send through the tunnel.
            let tunnel = traffic.tunnelled_ports.first().map(|_| tunnel::DEVICE);
            let devices = bridges().map(String::as_str).chain(tunnel);
            add(
                OUTPUT,
                0,
                &Vec::from_iter(devices.map(|device| format!("-o {device}"))),
                "ACCEPT",
            );
        }
        if let Some(user_jump) = self.jump_to(USER_CHAIN) {
            let relayed = Vec::from_iter(traffic.relayed.iter().map(from_outside));
            add(INPUT, 0, &relayed, USER_CHAIN);

            // Traffic within a network precedes the administrator's rules. The engine moves its jump
            // to the top of FORWARD, and the administrator inserts at the top of the user chain, so
            // each copy covers the time until the other is put back.
            let within = Vec::from_iter(bridges().map(|it| format!("-i {it} -o {it}")));
            add(FORWARD, 0, &within, "ACCEPT");
            add(USER_CHAIN, 0, &within, "ACCEPT");

            // Load-balanced traffic follows the administrator's rules, and precedes the engine's.
            let balanced = both_directions(&traffic.bridges, " -m conntrack --ctstate DNAT");
            add(FORWARD, user_jump + 1, &balanced, "ACCEPT");
            // Older engines move their isolation rules ahead of those whenever they create a network,
            // and for a moment ahead of the administrator's too. Only then are these copies reached.
            if self.jump_to(ISOLATION_CHAIN).is_some() {
                add(ISOLATION_CHAIN, 0, &balanced, USER_CHAIN);
                add(ISOLATION_CHAIN, 0, &balanced, "ACCEPT");
            }
            if !self.engine_bridges.is_empty() {
                add(
                    FORWARD,
                    user_jump + 1,
                    &both_directions(&all_bridges, ""),
                    "ACCEPT",
                );
            }
        } else if self.filters(FORWARD) {
            // The engine has no rules for these bridges here, and its own table or swarmr's filters them.
            add(FORWARD, 0, &both_directions(&all_bridges, ""), "ACCEPT");
        }
        rules.sort_by(|a, b| a.chain.cmp(&b.chain));
        rules
    }

    /// Describes the repairs that `desired` needs. Rules that the engine has displaced without
    /// effect are not reported.
    pub(super) fn differences(&self, desired: &[Rule]) -> Vec<String> {
        let missing_from = |all: &[Rule], others: &[Rule], action: &str| -> Vec<String> {
            let others = BTreeSet::from_iter(others.iter().map(|it| (&it.chain, &it.text)));
            all.iter()
                .filter(|rule| !others.contains(&(&rule.chain, &rule.text)))
                .map(|rule| format!("{action} {}: {}", rule.chain, rule.text))
                .collect()
        };
        let mut found = missing_from(desired, &self.own, "restore rule in");
        found.extend(missing_from(&self.own, desired, "remove rule from"));
        if found.is_empty() && self.own.iter().any(|rule| self.is_misplaced(rule)) {
            found.push(format!("reorder the rules in {FORWARD}"));
        }
        found
    }

    /// Returns whether a rule for load-balanced traffic overrides the administrator's rules, or is
    /// overridden by the engine's.
    fn is_misplaced(&self, rule: &Rule) -> bool {
        let follows = |target| self.jump_to(target).is_some_and(|jump| jump < rule.after);
        rule.chain == FORWARD
            && rule.text.contains("--ctstate DNAT")
            && (!follows(USER_CHAIN) || follows(ENGINE_FORWARD_CHAIN))
    }

    /// Returns the `iptables-restore` input that atomically replaces swarmr's rules with `desired`.
    pub(super) fn change_to(&self, desired: &[Rule]) -> String {
        let mut script = String::from("*filter\n");
        for Rule { chain, text, .. } in &self.own {
            script.push_str(&format!("-D {chain} {text}\n"));
        }
        for rules in desired.chunk_by(|a, b| a.chain == b.chain) {
            for (index, Rule { chain, after, text }) in rules.iter().enumerate() {
                script.push_str(&format!("-I {chain} {} {text}\n", after + index + 1));
            }
        }
        script.push_str("COMMIT\n");
        script
    }
}

fn both_directions(bridges: &Bridges, suffix: &str) -> Vec<String> {
    let matches = |bridge: &String| ["-o", "-i"].map(|flag| format!("{flag} {bridge}{suffix}"));
    bridges.iter().flat_map(matches).collect()
}

/// Returns the matches for the packets to this host that swarmr's own table has already filtered.
fn own_input(traffic: &Traffic) -> Vec<String> {
    let tunnelled = traffic.tunnelled_ports.iter();
    let tunnelled =
        tunnelled.map(|port| format!("-i {} -p udp -m udp --dport {port}", tunnel::DEVICE));
    let marked = traffic.bridges.iter();
    let marked =
        marked.map(|it| format!("-i {it} -m mark --mark {OWN_SERVICE:#x}/{OWN_SERVICE:#x}"));
    tunnelled.chain(marked).collect()
}

/// Returns the match for connections to a port from anywhere but the host itself.
fn from_outside(binding: &PortBinding) -> String {
    let address = binding.address().map(ipnet::IpNet::from);
    let destination = address.map(|it| format!("-d {it} ")).unwrap_or_default();
    let PortBinding { protocol, port, .. } = binding;
    format!("{destination}! -i lo -p {protocol} -m {protocol} --dport {port}")
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;
    use crate::balance::Protocol;

    const ACCEPT: &str = "-m comment --comment swarmr -j ACCEPT";
    const DNAT: &str = "-m conntrack --ctstate DNAT";
    const ENGINE_28: &str =
        "-P FORWARD DROP\n-A FORWARD -j DOCKER-USER\n-A FORWARD -j DOCKER-FORWARD\n";

    fn network(bridge: &str) -> DesiredNetwork {
        DesiredNetwork {
            id: bridge.to_owned(),
            bridge: bridge.to_owned(),
            vni: 4097,
            port: 4789,
            local_vtep: Ipv4Addr::LOCALHOST,
            underlay: None,
            mtu: 1450,
            path_mtu: None,
            subnet: "10.0.1.0/24".parse().unwrap(),
            subnet6: None,
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            peers: Vec::new(),
            peer_sources: Vec::new(),
            remotes: Vec::new(),
            vips: Vec::new(),
            internal: false,
        }
    }

    fn traffic(network: DesiredNetwork, relayed: &[PortBinding]) -> Traffic {
        let overlay = DesiredOverlay {
            networks: vec![network],
        };
        Traffic::new(Family::V4, &overlay, &relayed.iter().copied().collect())
    }

    /// Returns the commands that install the rules in a table.
    fn commands(listing: &str, traffic: &Traffic) -> Vec<String> {
        let table = FilterTable::parse(listing);
        let script = table.change_to(&table.desired(traffic));
        let commands = script.lines().filter(|line| line.starts_with('-'));
        commands.map(str::to_owned).collect()
    }

    #[test]
    fn balanced_traffic_is_accepted_between_the_user_chain_and_the_engine() {
        assert_eq!(
            commands(ENGINE_28, &traffic(network("b"), &[])),
            [
                format!("-I DOCKER-USER 1 -i b -o b {ACCEPT}"),
                format!("-I FORWARD 1 -i b -o b {ACCEPT}"),
                format!("-I FORWARD 3 -o b {DNAT} {ACCEPT}"),
                format!("-I FORWARD 4 -i b {DNAT} {ACCEPT}"),
            ]
        );
    }

    #[test]
    fn older_engines_get_a_copy_in_their_isolation_chain() {
        let listing = "-A FORWARD -j DOCKER-USER\n-A FORWARD -j DOCKER-ISOLATION-STAGE-1\n";
        let to_user_chain = "-m comment --comment swarmr -j DOCKER-USER";
        assert_eq!(
            commands(listing, &traffic(network("b"), &[]))[..4],
            [
                format!("-I DOCKER-ISOLATION-STAGE-1 1 -o b {DNAT} {to_user_chain}"),
                format!("-I DOCKER-ISOLATION-STAGE-1 2 -i b {DNAT} {to_user_chain}"),
                format!("-I DOCKER-ISOLATION-STAGE-1 3 -o b {DNAT} {ACCEPT}"),
                format!("-I DOCKER-ISOLATION-STAGE-1 4 -i b {DNAT} {ACCEPT}"),
            ]
        );
    }

    #[test]
    fn a_drop_policy_spares_the_bridges_of_the_nftables_backend() {
        let engine = "table ip docker-bridges {\n\tchain filter-forward-in__docker0 {\n\t}\n\
                      \tchain filter-forward-out__docker0 {\n\t}\n}\n";
        for leftover in ["", "-A FORWARD -j DOCKER-USER\n"] {
            let mut table = FilterTable::parse(&format!("-P FORWARD DROP\n{leftover}"));
            assert!(table.drops_engine_traffic());
            table.read_engine_bridges(engine);
            let rules = table.desired(&traffic(network("b"), &[]));
            for matches in ["-i b", "-o b", "-i docker0", "-o docker0"] {
                let rule = Rule {
                    chain: FORWARD.to_owned(),
                    after: leftover.lines().count(),
                    text: format!("{matches} {ACCEPT}"),
                };
                assert!(rules.contains(&rule), "{rule:?} in {rules:?}");
            }
        }
        assert!(!FilterTable::parse(ENGINE_28).drops_engine_traffic());
    }

    #[test]
    fn relayed_ports_pass_the_user_chain() {
        let binding = PortBinding {
            host_ip: Some(Ipv4Addr::new(192, 0, 2, 1).into()),
            ..PortBinding::everywhere(Protocol::Tcp, 443)
        };
        assert_eq!(
            commands(ENGINE_28, &traffic(network("b"), &[binding]))[4],
            "-I INPUT 1 -d 192.0.2.1/32 ! -i lo -p tcp -m tcp --dport 443 \
             -m comment --comment swarmr -j DOCKER-USER"
        );
    }

    #[test]
    fn without_an_engine_only_a_filtering_host_gets_rules() {
        let encrypted = DesiredNetwork {
            underlay: Some(tunnel::DEVICE.to_owned()),
            ..network("b")
        };
        let traffic = traffic(encrypted, &[]);
        assert_eq!(
            commands("-P OUTPUT DROP\n", &traffic),
            [
                format!("-I OUTPUT 1 -o b {ACCEPT}"),
                format!("-I OUTPUT 2 -o swr-tunnel {ACCEPT}")
            ]
        );
        assert_eq!(
            commands("-P INPUT ACCEPT\n-N DOCKER-USER\n", &traffic),
            [""; 0]
        );
        assert_eq!(
            commands(
                "-P INPUT DROP\n-A FORWARD -j ufw-before-forward\n",
                &traffic
            ),
            [
                format!("-I FORWARD 1 -o b {ACCEPT}"),
                format!("-I FORWARD 2 -i b {ACCEPT}"),
                format!("-I INPUT 1 -i swr-tunnel -p udp -m udp --dport 4789 {ACCEPT}"),
                format!("-I INPUT 2 -i b -m mark --mark 0x1000/0x1000 {ACCEPT}"),
            ]
        );
    }

    #[test]
    fn rules_of_earlier_releases_are_replaced_and_others_are_kept() {
        let listing = format!(
            "-A DOCKER-USER -o b {DNAT} {ACCEPT}\n-A DOCKER-USER -s 192.0.2.0/24 -j DROP\n"
        );
        assert_eq!(
            commands(&listing, &Traffic::default()),
            [format!("-D DOCKER-USER -o b {DNAT} {ACCEPT}")]
        );
    }

    #[test]
    fn missing_and_misplaced_rules_are_reported() {
        let user = "-A FORWARD -j DOCKER-USER\n";
        let engine = "-A FORWARD -j DOCKER-FORWARD\n";
        let within = format!("-A FORWARD -i b -o b {ACCEPT}\n");
        let balanced =
            format!("-A FORWARD -o b {DNAT} {ACCEPT}\n-A FORWARD -i b {DNAT} {ACCEPT}\n");
        let differences = |forward: &[&str]| {
            let listing = format!("{}-A DOCKER-USER -i b -o b {ACCEPT}\n", forward.concat());
            let table = FilterTable::parse(&listing);
            table.differences(&table.desired(&traffic(network("b"), &[])))
        };
        assert_eq!(differences(&[&within, user, &balanced, engine]), [""; 0]);
        assert_eq!(differences(&[user, &within, &balanced, engine]), [""; 0]);
        let reorder = ["reorder the rules in FORWARD"];
        assert_eq!(differences(&[&within, &balanced, user, engine]), reorder);
        assert_eq!(differences(&[user, engine, &within, &balanced]), reorder);
        assert_eq!(
            differences(&[user, &balanced, engine]),
            [format!("restore rule in FORWARD: -i b -o b {ACCEPT}")]
        );
    }
}
