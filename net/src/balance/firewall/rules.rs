//! The iptables rules that swarmr's bridges need, and their comparison with the installed ones.
//! Pure.

use std::collections::BTreeSet;

use crate::balance::Family;
use crate::balance::marks::OWN_SERVICE;
use crate::overlay::{DesiredNetwork, DesiredOverlay};

/// The engine's chain for third-party rules.
pub(super) const ENGINE_CHAIN: &str = "DOCKER-USER";
/// The chains that may contain swarmr's rules.
pub(super) const CHAINS: [&str; 3] = ["INPUT", "FORWARD", ENGINE_CHAIN];
/// The comment that identifies swarmr's rules in a chain.
pub(super) const COMMENT: &str = "swarmr";

/// The names of swarmr's bridges.
pub(super) type Bridges = BTreeSet<String>;

/// The current iptables state of one address family.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ObservedRules {
    /// swarmr's rules, each prefixed with the name of its chain.
    pub(super) own: Vec<String>,
    /// The first chain that filters forwarded packets, if any does.
    forward: Option<&'static str>,
    /// Whether packets for the host itself are filtered.
    input: bool,
}

pub(super) fn bridges(family: Family, overlay: &DesiredOverlay) -> Bridges {
    let speaks = |it: &&DesiredNetwork| family == Family::V4 || it.subnet6.is_some();
    let networks = overlay.networks.iter().filter(speaks);
    networks.map(|network| network.bridge.clone()).collect()
}

/// Returns the rules for `bridges`, each prefixed with the name of its chain, in the order and
/// syntax in which iptables lists them.
pub(super) fn rules(bridges: &Bridges, standing: &ObservedRules) -> Vec<String> {
    let end = format!("-m comment --comment {COMMENT} -j ACCEPT");
    let mut rules = Vec::new();
    let all = || bridges.iter();
    if standing.input {
        // Accept only what swarmr's table has marked. The host's firewall handles the rest.
        let marked = format!("-m mark --mark {OWN_SERVICE:#x}/{OWN_SERVICE:#x}");
        rules.extend(all().map(|bridge| format!("INPUT -i {bridge} {marked} {end}")));
    }
    if standing.forward == Some(ENGINE_CHAIN) {
        // Traffic between containers of one network, on this host or another.
        rules.extend(all().map(|bridge| format!("{ENGINE_CHAIN} -i {bridge} -o {bridge} {end}")));
        for bridge in all() {
            // Load-balanced packets and their replies. The engine filters the rest.
            for way in ["-o", "-i"] {
                let state = "-m conntrack --ctstate DNAT";
                rules.push(format!("{ENGINE_CHAIN} {way} {bridge} {state} {end}"));
            }
        }
    } else if let Some(chain) = standing.forward {
        // The engine's chain is not in use, so accept all traffic of these bridges. No other
        // firewall has rules for them, and swarmr's own table filters their traffic.
        for bridge in all() {
            rules.push(format!("{chain} -i {bridge} {end}"));
            rules.push(format!("{chain} -o {bridge} {end}"));
        }
    }
    rules
}

pub(super) fn differences(observed: &[String], desired: &[String]) -> Vec<String> {
    let told = |verb: &str, rule: &String| {
        let (chain, rule) = rule.split_once(' ').unwrap_or(("", rule));
        format!("{verb} {chain}: {rule}")
    };
    let lacking = desired.iter().filter(|rule| !observed.contains(rule));
    let lacking = lacking.map(|rule| told("restore rule in", rule));
    let unexpected = observed.iter().filter(|rule| !desired.contains(rule));
    let unexpected = unexpected.map(|rule| told("remove rule from", rule));
    let mut found: Vec<String> = lacking.chain(unexpected).collect();
    if found.is_empty() && observed != desired {
        found.push(format!("reorder the rules in {ENGINE_CHAIN}"));
    }
    found
}

/// Parses the listings of `CHAINS`.
pub(super) fn read(listings: [&str; 3]) -> ObservedRules {
    let own = |line: &str| {
        let rule = line.strip_prefix("-A ")?;
        let ours = format!("--comment {COMMENT} ");
        rule.contains(&ours).then(|| rule.trim().to_owned())
    };
    let filters = |listing: &str| {
        let mut lines = listing.lines();
        lines.any(|line| match line.strip_prefix("-P ") {
            Some(policy) => !policy.ends_with(" ACCEPT"),
            None => line.starts_with("-A ") && own(line).is_none(),
        })
    };
    let [input, forward, _] = listings;
    let calls = format!(" -j {ENGINE_CHAIN}");
    ObservedRules {
        own: listings
            .iter()
            .flat_map(|it| it.lines())
            .filter_map(own)
            .collect(),
        forward: if forward.lines().any(|line| line.ends_with(&calls)) {
            Some(ENGINE_CHAIN)
        } else {
            filters(forward).then_some("FORWARD")
        },
        input: filters(input),
    }
}

/// Returns the `iptables-restore` input that atomically replaces `observed` with `desired`.
pub(super) fn change(observed: &[String], desired: &[String]) -> String {
    let mut script = String::from("*filter\n");
    for rule in observed {
        script.push_str(&format!("-D {rule}\n"));
    }
    for chain in CHAINS {
        let rules = desired.iter().filter_map(|rule| rule.split_once(' '));
        let rules = rules.filter(|(its, _)| *its == chain);
        for (position, (_, rule)) in (1..).zip(rules) {
            script.push_str(&format!("-I {chain} {position} {rule}\n"));
        }
    }
    script.push_str("COMMIT\n");
    script
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use super::*;

    fn network(bridge: &str, internal: bool) -> DesiredNetwork {
        DesiredNetwork {
            id: bridge.to_owned(),
            bridge: bridge.to_owned(),
            vni: 4097,
            port: 4789,
            local_vtep: Ipv4Addr::LOCALHOST,
            underlay: None,
            mtu: 1450,
            subnet: "10.0.1.0/24".parse().unwrap(),
            subnet6: None,
            gateway: Ipv4Addr::new(10, 0, 1, 1),
            peers: Vec::new(),
            peer_sources: Vec::new(),
            remotes: Vec::new(),
            vips: Vec::new(),
            internal,
        }
    }

    fn standing(forward: Option<&'static str>, input: bool) -> ObservedRules {
        ObservedRules {
            own: Vec::new(),
            forward,
            input,
        }
    }

    #[test]
    fn every_bridge_is_open_to_itself_and_to_translated_connections() {
        let mut desired = DesiredOverlay {
            networks: vec![network("b", false), network("a", true)],
        };
        let end = "-m comment --comment swarmr -j ACCEPT";
        let engine = standing(Some(ENGINE_CHAIN), false);
        assert_eq!(rules(&bridges(Family::V6, &desired), &engine), [""; 0]);
        desired.networks[1].subnet6 = Some("fd00::/64".parse().unwrap());
        assert_eq!(
            rules(&bridges(Family::V6, &desired), &engine),
            [
                format!("DOCKER-USER -i a -o a {end}"),
                format!("DOCKER-USER -o a -m conntrack --ctstate DNAT {end}"),
                format!("DOCKER-USER -i a -m conntrack --ctstate DNAT {end}"),
            ]
        );
        assert_eq!(
            rules(&bridges(Family::V4, &desired), &engine),
            [
                format!("DOCKER-USER -i a -o a {end}"),
                format!("DOCKER-USER -i b -o b {end}"),
                format!("DOCKER-USER -o a -m conntrack --ctstate DNAT {end}"),
                format!("DOCKER-USER -i a -m conntrack --ctstate DNAT {end}"),
                format!("DOCKER-USER -o b -m conntrack --ctstate DNAT {end}"),
                format!("DOCKER-USER -i b -m conntrack --ctstate DNAT {end}"),
            ]
        );
    }

    #[test]
    fn without_an_engine_the_hosts_own_filter_is_opened() {
        let bridges = BTreeSet::from(["b".to_owned()]);
        let end = "-m comment --comment swarmr -j ACCEPT";
        assert_eq!(rules(&bridges, &standing(None, false)), [""; 0]);
        assert_eq!(
            rules(&bridges, &standing(Some("FORWARD"), true)),
            [
                format!("INPUT -i b -m mark --mark 0x1000/0x1000 {end}"),
                format!("FORWARD -i b {end}"),
                format!("FORWARD -o b {end}"),
            ]
        );
    }

    #[test]
    fn foreign_filter_rules_are_detected() {
        let own = "-A INPUT -i b -m comment --comment swarmr -j ACCEPT\n";
        let quiet = ["-P INPUT ACCEPT\n", "-P FORWARD ACCEPT\n", ""];
        assert_eq!(read(quiet), standing(None, false));
        let only_ours = format!("-P INPUT ACCEPT\n{own}");
        let seen = read([&only_ours, quiet[1], ""]);
        assert_eq!((seen.input, seen.own.len()), (false, 1));
        let firewall = "-P FORWARD DROP\n-A FORWARD -j ufw-before-forward\n";
        let seen = read(["-P INPUT DROP\n", firewall, "-N DOCKER-USER\n"]);
        assert_eq!(seen, standing(Some("FORWARD"), true));
        let engine = format!("{firewall}-A FORWARD -j DOCKER-USER\n");
        assert_eq!(read(["", &engine, ""]), standing(Some(ENGINE_CHAIN), false));
    }

    #[test]
    fn differences_are_reported_per_rule() {
        let rules = |names: &[&str]| {
            let named = names.iter().map(|name| format!("DOCKER-USER {name}"));
            named.collect::<Vec<_>>()
        };
        let compare =
            |observed: &[&str], desired: &[&str]| differences(&rules(observed), &rules(desired));
        assert!(compare(&["a", "b"], &["a", "b"]).is_empty());
        assert_eq!(
            compare(&["a", "c"], &["a", "b"]),
            [
                "restore rule in DOCKER-USER: b",
                "remove rule from DOCKER-USER: c"
            ]
        );
        assert_eq!(
            compare(&["b", "a"], &["a", "b"]),
            ["reorder the rules in DOCKER-USER"]
        );
    }

    #[test]
    fn only_our_own_rules_are_touched() {
        let listing = "-N DOCKER-USER\n\
                       -A DOCKER-USER -s 192.0.2.0/24 -j DROP\n\
                       -A DOCKER-USER -i old -o old -m comment --comment swarmr -j ACCEPT\n\
                       -A DOCKER-USER -j RETURN\n";
        let observed = read(["", "", listing]).own;
        let desired = ["INPUT -i new", "DOCKER-USER -i new", "DOCKER-USER -o new"];
        assert_eq!(
            change(&observed, &desired.map(str::to_owned)),
            "*filter\n\
             -D DOCKER-USER -i old -o old -m comment --comment swarmr -j ACCEPT\n\
             -I INPUT 1 -i new\n\
             -I DOCKER-USER 1 -i new\n\
             -I DOCKER-USER 2 -o new\n\
             COMMIT\n"
        );
    }
}
