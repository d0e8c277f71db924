//! Tests of the rendered table. `net/tests` checks its effect on packets.

use super::render::render;
use super::*;
use crate::balance::render::tests::overlay;
use crate::balance::ruleset::Change;

fn ip(last: u8) -> Ipv4Addr {
    Ipv4Addr::new(10, 0, 1, last)
}

fn policy(name: &str, rule: DesiredRule) -> DesiredPolicy {
    DesiredPolicy {
        name: name.to_owned(),
        addresses: vec![ip(11)],
        ingress: Some(vec![rule]),
        egress: None,
    }
}

fn rendered(policies: Vec<DesiredPolicy>) -> crate::balance::Ruleset {
    let desired = DesiredPolicies {
        partition: None,
        policies,
        ..DesiredPolicies::default()
    };
    render(&overlay(), &desired)
}

#[test]
fn a_change_of_addresses_changes_only_elements() {
    let before = policy("db", DesiredRule::default());
    let mut after = policy(
        "db",
        DesiredRule {
            addresses: vec![ip(21)],
            ..DesiredRule::default()
        },
    );
    after.addresses = vec![ip(12)];
    let change = rendered(vec![after]).change_in("inet t", &rendered(vec![before]));
    let Change::Script(script) = change else {
        panic!("{change:?}");
    };
    assert!(script.contains("{ 10.0.1.21 }"), "{script}");
    let is_edit =
        |line: &str| line.starts_with("add element") || line.starts_with("delete element");
    assert!(script.lines().all(is_edit), "{script}");
}

#[test]
fn policies_with_one_name_have_their_own_sets() {
    let one = policy("db", DesiredRule::default());
    let mut other = one.clone();
    other.addresses = vec![ip(12)];
    let sets = rendered(vec![one, other]).collections;
    let selected = sets
        .iter()
        .filter(|(name, _)| name.starts_with("policy_db_"));
    let sizes: Vec<usize> = selected.map(|(_, set)| set.elements.len()).collect();
    assert_eq!(sizes.iter().filter(|it| **it == 1).count(), 2, "{sets:?}");
}

#[test]
fn a_name_cannot_break_out_of_its_rule() {
    let name = "a { }\nflush ruleset #\"";
    let script = rendered(vec![policy(name, DesiredRule::default())]).replacement_of("inet t");
    assert!(
        script.contains("@policy_a_____flush_ruleset____"),
        "{script}"
    );
    assert!(!script.contains("flush ruleset"));
}

#[test]
fn overlapping_ports_are_merged_and_an_empty_range_allows_nothing() {
    let accepted = |ports: &[(Protocol, u16, u16)]| {
        let ports = ports.iter().map(|&(protocol, first, last)| PortRange {
            protocol,
            first,
            last,
        });
        let rule = DesiredRule {
            nodes: true,
            ports: ports.collect(),
            ..DesiredRule::default()
        };
        let chains = rendered(vec![policy("db", rule)]).chains;
        let rules = chains["ingress_nodes"].rules.iter();
        let rules = rules.filter(|it| it.ends_with("accept"));
        let matches = rules.filter_map(|it| Some(it.split_once("_ip ")?.1.to_owned()));
        matches.collect::<Vec<_>>()
    };
    let tcp = Protocol::Tcp;
    let udp = Protocol::Udp;
    assert_eq!(
        accepted(&[
            (udp, 53, 53),
            (tcp, 85, 65535),
            (tcp, 80, 90),
            (tcp, 22, 22)
        ]),
        [
            "tcp dport { 22, 80-65535 } accept",
            "udp dport { 53 } accept"
        ]
    );
    assert_eq!(accepted(&[]), ["accept"]);
    assert_eq!(accepted(&[(tcp, 9, 8)]), [""; 0]);
}

#[test]
fn blocks_are_parsed_and_normalized() {
    let parse = |range: &str, except: &[&str]| {
        let except: Vec<String> = except.iter().map(|it| (*it).to_owned()).collect();
        AddressBlock::parse(range, &except).map(<(String, Vec<String>)>::from)
    };
    assert_eq!(
        parse("10.1.2.3/8", &["10.1.0.0/16", "10.1.2.3", "fd00::/8"]),
        Ok(("10.0.0.0/8".to_owned(), vec!["10.1.0.0/16".to_owned()]))
    );
    assert!(parse("10.0.0.0/33", &[]).is_err());
    assert!(parse("::/0", &["::/0 accept"]).is_err());
}
