//! Tests of the rule syntax.

use serde_json::json;

use super::PolicyRule;

#[test]
fn a_rule_has_the_peers_and_ports_of_its_terms() {
    for (text, expected) in [
        ("all", json!({})),
        ("tasks", json!({"Peers": [{"Selector": {}}]})),
        (
            "tasks=app=web;namespace=shop",
            json!({"Peers": [{"Selector": {"MatchLabels": {"app": "web"}},
                "NamespaceSelector": {"MatchLabels": {"swarmr.namespace": "shop"}}}]}),
        ),
        (
            "cidr=fd00::/8;except=fd01::/16",
            json!({"Peers": [{"CIDR": "fd00::/8", "Except": ["fd01::/16"]}]}),
        ),
        (
            "nodes;port=8000-8100;port=dns-1/udp;port=*/udp",
            json!({"Peers": [{"Nodes": true}], "Ports": [{"Protocol": "tcp", "Port": 8000, "EndPort": 8100},
                {"Protocol": "udp", "Port": "dns-1"}, {"Protocol": "udp"}]}),
        ),
    ] {
        let rule: PolicyRule = text.parse().unwrap();
        assert_eq!((json!(rule), rule.to_string().as_str()), (expected, text));
    }
}

#[test]
fn a_mistake_never_becomes_a_rule_that_allows_more() {
    for text in [
        "",
        ";",
        "all;port=80",
        "task=a",
        "nodes;tasks",
        "except=10.0.0.0/8",
        "cidr=10.0.0.1",
        "port=",
        "port=2-1",
        "namespace=",
        "nodes=false",
    ] {
        assert!(text.parse::<PolicyRule>().is_err(), "{text}");
    }
}
