//! Validates network policies.

use ipnet::IpNet;

use super::extension::check_unknown_fields;
use super::selector::{check_port, check_selector};
use super::service::check_service_name;
use super::workload::check_owned_name;
use super::{Findings, Problem, quoted};
use crate::extension::PortRef;
use crate::network_policy::{NetworkPolicySpec, PolicyPeer, PolicyPort, PolicyRule};

/// Maximum number of rules in a direction, and of peers, ports or exceptions in one list.
pub(super) const MAX_ENTRIES: usize = 100;
/// Maximum number of ranges, selectors and ports in a policy. Each becomes a rule in the kernel of
/// every node that runs a selected task.
pub(super) const MAX_TOTAL: usize = 1_000;

/// Returns all validation errors of a network policy.
pub fn validate_network_policy(spec: &NetworkPolicySpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    if spec.kubernetes {
        check_owned_name(&spec.name, &mut findings)
    } else {
        check_service_name(&spec.name, &spec.labels, &mut findings)
    }
    findings.labels(&spec.labels);
    check_unknown_fields("", &spec.other, &mut findings);
    check_selector("Selector", &spec.selector, &mut findings);
    if spec.ingress.is_none() && spec.egress.is_none() {
        findings.add(
            "Ingress",
            "neither Ingress nor Egress".to_owned(),
            "the policy would restrict nothing",
            "add a rule, or an empty list (--deny-ingress, --deny-egress) to allow nothing",
        );
    }
    for (direction, rules) in [("Ingress", &spec.ingress), ("Egress", &spec.egress)] {
        let rules = rules.as_deref().unwrap_or_default();
        findings.at_most(direction, rules.len(), MAX_ENTRIES);
        let total: usize = rules.iter().map(size).sum();
        if total > MAX_TOTAL {
            findings.add(
                direction,
                format!("{total} peers, exceptions and ports"),
                &format!("expected at most {MAX_TOTAL}"),
                "use wider ranges or selectors",
            );
        }
        for (index, rule) in rules.iter().enumerate() {
            check_rule(&format!("{direction}[{index}]"), rule, &mut findings);
        }
    }
    findings.problems
}

fn size(rule: &PolicyRule) -> usize {
    let peers = rule.peers.iter().map(|peer| 1 + peer.except.len());
    peers.sum::<usize>() + rule.ports.len()
}

fn check_rule(at: &str, rule: &PolicyRule, findings: &mut Findings) {
    check_unknown_fields(at, &rule.other, findings);
    findings.at_most(&format!("{at}.Peers"), rule.peers.len(), MAX_ENTRIES);
    findings.at_most(&format!("{at}.Ports"), rule.ports.len(), MAX_ENTRIES);
    for (index, peer) in rule.peers.iter().enumerate() {
        check_peer(&format!("{at}.Peers[{index}]"), peer, findings);
    }
    for (index, port) in rule.ports.iter().enumerate() {
        check_ports(&format!("{at}.Ports[{index}]"), port, findings);
    }
}

fn check_peer(at: &str, peer: &PolicyPeer, findings: &mut Findings) {
    check_unknown_fields(at, &peer.other, findings);
    if peer.kind_count() != 1 {
        findings.add(
            at,
            format!("{} kinds of peer", peer.kind_count()),
            "expected either selectors, or CIDR, or Nodes",
            "list each as a peer of its own, or omit Peers to allow any peer",
        );
    }
    for (name, selector) in [
        ("Selector", &peer.selector),
        ("NamespaceSelector", &peer.namespace_selector),
    ] {
        if let Some(selector) = selector {
            check_selector(&format!("{at}.{name}"), selector, findings);
        }
    }
    let range = peer
        .cidr
        .as_ref()
        .and_then(|cidr| cidr.parse::<IpNet>().ok());
    if let Some(cidr) = peer.cidr.as_ref().filter(|_| range.is_none()) {
        let fix = "use a range such as 10.0.0.0/8 or fd00::/8";
        findings.add(
            format!("{at}.CIDR"),
            quoted(cidr),
            "expected an address range",
            fix,
        );
        return;
    }
    findings.at_most(&format!("{at}.Except"), peer.except.len(), MAX_ENTRIES);
    for (index, text) in peer.except.iter().enumerate() {
        let is_inside = range
            .zip(text.parse::<IpNet>().ok())
            .is_some_and(|(range, part)| {
                range.contains(&part) && part.prefix_len() > range.prefix_len()
            });
        if !is_inside {
            let allowed = "expected a smaller address range inside CIDR";
            findings.add(format!("{at}.Except[{index}]"), quoted(text), allowed, "");
        }
    }
}

fn check_ports(at: &str, ports: &PolicyPort, findings: &mut Findings) {
    check_unknown_fields(at, &ports.other, findings);
    if let Some(port) = &ports.port {
        check_port(format!("{at}.Port"), port, findings);
    }
    if let Some(last) = ports.end_port
        && !matches!(ports.port, Some(PortRef::Number(first)) if first <= last)
    {
        let allowed = "a range needs a port number in Port that is not above EndPort";
        findings.add(format!("{at}.EndPort"), last.to_string(), allowed, "");
    }
}
