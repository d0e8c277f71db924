//! Firewall reloads, which remove our rules and the engine's.

use std::net::Ipv4Addr;

use crate::containers::{Server, read_response};
use crate::lab::{WAIT, exec, ip};
use crate::nodes::{APP, ENGINES, Nodes};
use crate::reach::{Kind, Probe, check};

const OUTSIDE: Ipv4Addr = Ipv4Addr::new(192, 168, 77, 99);

/// The rules of iptables, without the two kinds that are not restored: the
/// engine's hairpin rules and its default content of `DOCKER-USER`.
fn iptables_rules(netns: &str) -> Vec<String> {
    let tables = ["filter", "nat", "raw"].map(|it| exec(netns, "iptables", &format!("-t {it} -S")));
    let rules = tables.iter().flat_map(|table| table.lines());
    let rules = rules.filter(|it| it.starts_with("-A ") && *it != "-A DOCKER-USER -j RETURN");
    let rules = rules.filter(|it| !it.ends_with("--dport 80 -j MASQUERADE"));
    rules.map(str::to_owned).collect()
}

#[test]
fn outbound_traffic_needs_no_engine_rule_and_an_operators_snat_wins() {
    let mut nodes = Nodes::new();
    let task = nodes.add_task(0, &[APP], 11);
    let _server = Server::start(&nodes.lab.outside(), 9100, "outside");
    nodes.load_engine_rules(ENGINES[0]);
    nodes.apply(|_| {});
    let host = nodes.lab.hosts[0].netns.clone();
    exec(&host, "nft", "flush ruleset");
    nodes.lab.hosts[0].reconcile();
    assert_eq!(read_response(&task, OUTSIDE, 9100), "outside 192.168.77.1");
    let mut rules = iptables_rules(&host);
    rules.retain(|rule| !rule.contains("--comment swarmr"));
    assert_eq!(rules, [""; 0], "no copy was requested");
    assert!(exec(&host, "iptables", "-S FORWARD").starts_with("-P FORWARD DROP"));
    ip(&host, "addr add 192.168.77.50/24 dev eth0");
    let snat = "-t nat -A POSTROUTING -s 10.0.1.0/24 -o eth0 -j SNAT --to 192.168.77.50";
    exec(&host, "iptables", snat);
    assert_eq!(read_response(&task, OUTSIDE, 9100), "outside 192.168.77.50");
}

/// An engine with the nftables backend has no rules in iptables. A switch to it leaves the jump to `DOCKER-USER`.
#[test]
fn a_drop_policy_does_not_cut_off_the_bridges_of_the_nftables_backend() {
    for leftovers in [&[][..], &["-N DOCKER-USER", "-A FORWARD -j DOCKER-USER"]] {
        let mut nodes = Nodes::new();
        let task = nodes.add_task(0, &[APP], 11);
        let plain = nodes.add_plain();
        let _server = Server::start(&nodes.lab.outside(), 80, "outside");
        let host = nodes.lab.hosts[0].netns.clone();
        for rule in [
            "add table ip docker-bridges",
            "add chain ip docker-bridges filter-forward-in__docker0",
            "add chain ip docker-bridges nat-POSTROUTING { type nat hook postrouting priority srcnat ; }",
            "add rule ip docker-bridges nat-POSTROUTING ip saddr 172.17.0.0/16 masquerade",
        ] {
            exec(&host, "nft", rule);
        }
        exec(&host, "iptables", "-P FORWARD DROP");
        for rule in leftovers {
            exec(&host, "iptables", rule);
        }
        nodes.apply(|desired| desired.restore_engine_rules = true);
        check(&[
            Probe::new(&task, Kind::Tcp, (OUTSIDE, 80), true),
            Probe::new(&plain, Kind::Tcp, (OUTSIDE, 80), true),
        ]);
        assert!(exec(&host, "iptables", "-S FORWARD").starts_with("-P FORWARD DROP"));
    }
}

#[test]
fn the_engines_rules_are_restored_after_every_kind_of_flush() {
    for engine in ENGINES {
        let mut nodes = Nodes::new();
        let task = nodes.add_task(0, &[APP], 11);
        let plain = nodes.add_plain();
        let outside = nodes.lab.outside();
        let _servers = [&task, &outside].map(|netns| Server::start(netns, 80, "a"));
        nodes.load_engine_rules(engine);
        nodes.apply(|desired| desired.restore_engine_rules = true);
        let host = &mut nodes.lab.hosts[0];
        let before = iptables_rules(&host.netns);
        for (program, flushes) in [
            ("iptables", &["-F"][..]),
            ("iptables", &["-t nat -F POSTROUTING", "-t nat -F"]),
            ("nft", &["flush ruleset"]),
        ] {
            for flush in flushes {
                exec(&host.netns, program, flush);
                host.reconcile();
            }
            assert_eq!(iptables_rules(&host.netns), before, "{flushes:?}");
            check(&[
                Probe::new(&task, Kind::Tcp, (OUTSIDE, 80), true),
                Probe::new(&plain, Kind::Tcp, (OUTSIDE, 80), true),
                Probe::new(&outside, Kind::Tcp, (host.address, 8001), true),
            ]);
        }
        let repaired = host.repaired();
        for table in ["filter", "nat"] {
            let what = format!("restore the Docker engine's rules in table {table} (IPv4)");
            assert_eq!(repaired.iter().filter(|it| **it == what).count(), 2);
        }
        assert_eq!(host.compare(), [""; 0]);
    }
}

/// `eventually` gives up before the comparison that runs every 30 s.
#[test]
fn a_flush_is_noticed_without_a_request() {
    let mut nodes = Nodes::new();
    nodes.load_engine_rules(ENGINES[1]);
    nodes.apply(|desired| desired.restore_engine_rules = true);
    let host = &nodes.lab.hosts[0].netns;
    let before = iptables_rules(host);
    exec(host, "nft", "flush ruleset");
    WAIT.block_until("both rulesets are back", || {
        exec(host, "nft", "list tables").contains("ip6 swarmr") && iptables_rules(host) == before
    });
}

#[test]
fn a_flush_before_the_start_is_reported_if_there_is_no_copy() {
    for (program, flush) in [("nft", "flush ruleset"), ("iptables", "-F")] {
        let mut nodes = Nodes::new();
        nodes.load_engine_rules(ENGINES[1]);
        nodes.apply(|desired| desired.restore_engine_rules = true);
        nodes.lab.hosts[0].stop();
        exec(&nodes.lab.hosts[0].netns, program, flush);
        nodes.apply(|desired| desired.restore_engine_rules = true);
        let is_reported = |nodes: &mut Nodes, host: usize| {
            let found = nodes.lab.hosts[host].compare();
            found.iter().any(|it| it.contains("no copy"))
        };
        assert!(is_reported(&mut nodes, 0), "{flush}");
        assert!(!is_reported(&mut nodes, 1), "its engine never had rules");
        nodes.load_engine_rules(ENGINES[1]);
        assert!(!is_reported(&mut nodes, 0), "the engine has restarted");
    }
}
