//! Validates label selectors and selector services.

use std::collections::BTreeSet;

use super::extension::check_unknown_fields;
use super::routes::check_selector_routes;
use super::service::check_service_name;
use super::workload::check_owned_name;
use super::{Findings, Problem, is_dns_label, quoted};
use crate::extension::{NamedPort, PortRef};
use crate::network::is_nodes_own;
use crate::remote::is_host;
use crate::selector::{
    LABEL_CHARACTERS, LabelSelector, ManualEndpoint, Operator, SelectorServiceSpec, is_label_text,
};
use crate::service::Protocol;

/// Maximum number of terms in a selector and of values in a term. Managers evaluate selectors for
/// every task.
pub(super) const MAX_TERMS: usize = 64;
pub(super) const MAX_PORTS: usize = 100;
pub(super) const MAX_ALIASES: usize = 32;

pub(super) const PORT_NAME: &str =
    "expected a port name of up to 63 lower-case letters, digits and '-', with at least one letter";

/// Returns all validation errors of a selector service.
pub fn validate_selector_service(spec: &SelectorServiceSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    if spec.kubernetes {
        check_owned_name(&spec.name, &mut findings)
    } else {
        check_service_name(&spec.name, &spec.labels, &mut findings)
    }
    findings.labels(&spec.labels);
    check_unknown_fields("", &spec.other, &mut findings);
    check_selector("Selector", &spec.selector, &mut findings);
    if spec.selector.is_empty() && !spec.kubernetes {
        let allowed = "expected at least one label that selects tasks";
        findings.add(
            "Selector",
            "nothing".to_owned(),
            allowed,
            "add a label, such as app=web",
        );
    }
    if spec.network.is_empty() || is_nodes_own(&spec.network) {
        let allowed = "expected the name or ID of an overlay network";
        findings.add(
            "Network",
            quoted(&spec.network),
            allowed,
            "name a network of the selected tasks",
        );
    }
    findings.at_most("Aliases", spec.aliases.len(), MAX_ALIASES);
    for (index, alias) in spec.aliases.iter().enumerate() {
        if !is_host(alias) || alias.parse::<std::net::IpAddr>().is_ok() {
            findings.add(
                format!("Aliases[{index}]"),
                quoted(alias),
                "expected a DNS name",
                "",
            );
        }
    }
    if spec.headless && spec.sticky && !spec.kubernetes {
        findings.add(
            "Sticky",
            "a headless selector service".to_owned(),
            "its clients choose a member themselves",
            "remove one of the two settings",
        );
    }
    check_destination(spec, &mut findings);
    check_ports(spec, &mut findings);
    check_selector_routes(spec, &mut findings);
    findings.problems
}

/// Checks the settings that decide what the name and the address lead to.
fn check_destination(spec: &SelectorServiceSpec, findings: &mut Findings) {
    let is_alias = !spec.external_name.is_empty();
    findings.at_most("Endpoints", spec.endpoints.len(), ManualEndpoint::MAX);
    let settings = [
        ("ExternalName", is_alias),
        ("ApiServer", spec.api_server),
        ("Endpoints", !spec.endpoints.is_empty()),
    ];
    for (field, is_set) in settings {
        if is_set && !spec.kubernetes {
            let allowed = "only a Kubernetes Service can have this setting";
            findings.add(field, "a selector service".to_owned(), allowed, "remove it");
        }
    }
    let target = spec.external_name.strip_suffix('.');
    if is_alias && !is_host(target.unwrap_or(&spec.external_name)) {
        let got = quoted(&spec.external_name);
        findings.add("ExternalName", got, "expected a DNS name", "");
    }
    if let Some(address) = spec.address.filter(|_| !spec.wants_vip()) {
        findings.add(
            "Address",
            address.to_string(),
            "a headless selector service or an external name has no virtual IP",
            "remove one of the two settings",
        );
    }
}

fn check_ports(spec: &SelectorServiceSpec, findings: &mut Findings) {
    findings.at_most("Ports", spec.ports.len(), MAX_PORTS);
    let mut ports = BTreeSet::new();
    let mut names = BTreeSet::new();
    let mut published = BTreeSet::new();
    for (index, port) in spec.ports.iter().enumerate() {
        let at = format!("Ports[{index}]");
        check_unknown_fields(&at, &port.other, findings);
        check_port(format!("{at}.Port"), &PortRef::Number(port.port), findings);
        if let Some(target) = &port.target {
            check_port(format!("{at}.Target"), target, findings);
        }
        if port.protocol == Protocol::Sctp {
            findings.add(
                format!("{at}.Protocol"),
                "sctp".to_owned(),
                "expected tcp or udp",
                "",
            );
        }
        if !ports.insert((port.protocol, port.port)) {
            findings.repeated(format!("{at}.Port"), port.port.to_string(), "port");
        }
        // Kubernetes also accepts names without a letter, such as `80-8080`.
        let is_label = spec.kubernetes && is_dns_label(&port.name);
        if !port.name.is_empty() && !is_label && !NamedPort::is_name(&port.name) {
            findings.add(format!("{at}.Name"), quoted(&port.name), PORT_NAME, "");
        } else if !port.name.is_empty() && !names.insert(&port.name) {
            findings.repeated(format!("{at}.Name"), quoted(&port.name), "port name");
        }
        let Some(number) = port.published else {
            continue;
        };
        let field = format!("{at}.Published");
        if !spec.wants_vip() {
            let allowed = "a headless selector service has no address to publish";
            findings.add(
                field,
                number.to_string(),
                allowed,
                "remove one of the two settings",
            );
        } else if number != 0 && !published.insert((port.protocol, number)) {
            findings.repeated(field, number.to_string(), "published port");
        }
    }
}

/// Checks the form of a port number or name.
pub(super) fn check_port(field: String, port: &PortRef, findings: &mut Findings) {
    match port {
        PortRef::Number(0) => findings.add(field, "0".to_owned(), "expected 1 to 65535", ""),
        PortRef::Name(name) if !NamedPort::is_name(name) => {
            findings.add(
                field,
                quoted(name),
                PORT_NAME,
                "write a port number without quotes",
            );
        }
        _ => {}
    }
}

pub(super) fn check_selector(at: &str, selector: &LabelSelector, findings: &mut Findings) {
    check_unknown_fields(at, &selector.other, findings);
    let terms = selector.match_labels.len() + selector.match_expressions.len();
    findings.at_most(at, terms, MAX_TERMS);
    for (key, value) in &selector.match_labels {
        check_term(
            &format!("{at}.MatchLabels"),
            key,
            std::slice::from_ref(value),
            findings,
        );
    }
    for (index, term) in selector.match_expressions.iter().enumerate() {
        let at = format!("{at}.MatchExpressions[{index}]");
        check_unknown_fields(&at, &term.other, findings);
        check_term(&at, &term.key, &term.values, findings);
        findings.at_most(&format!("{at}.Values"), term.values.len(), MAX_TERMS);
        if matches!(term.operator, Operator::In | Operator::NotIn) == term.values.is_empty() {
            findings.add(
                format!("{at}.Values"),
                format!("{} values for {:?}", term.values.len(), term.operator),
                "In and NotIn need values, and Exists and DoesNotExist take none",
                "",
            );
        }
    }
}

fn check_term(at: &str, key: &str, values: &[String], findings: &mut Findings) {
    if key.is_empty() {
        findings.add(
            at,
            "an empty key".to_owned(),
            "expected the name of a label",
            "",
        );
    }
    let texts = [key].into_iter().chain(values.iter().map(String::as_str));
    for text in texts.filter(|text| !is_label_text(text)) {
        let allowed = format!("expected {LABEL_CHARACTERS}");
        findings.add(at, quoted(text), &allowed, "select by another label");
    }
}
