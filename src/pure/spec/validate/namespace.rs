//! Validates namespaces.

use std::collections::BTreeSet;

use super::container::check_amounts;
use super::extension::check_unknown_fields;
use super::{Findings, MAX_LABEL_LENGTH, Problem, is_dns_label, is_name_char, quoted};
use crate::namespace::{MAX_NAME_LENGTH, NAME_LABEL, NamespaceSpec, QuotaResource};
use crate::network::is_nodes_own;

const MAX_WEIGHT: u32 = 1_000_000;
const MAX_COPY_SOURCES: usize = 100;
pub(super) const MAX_SHARED_NETWORKS: usize = 100;

/// Returns all validation errors of a namespace.
pub fn validate_namespace(spec: &NamespaceSpec) -> Vec<Problem> {
    let mut findings = Findings::default();
    if !is_dns_label(&spec.name) || spec.name.len() > MAX_NAME_LENGTH {
        findings.name(
            "Name",
            &spec.name,
            |char| matches!(char, 'a'..='z' | '0'..='9' | '-'),
            &format!(
                "expected 1 to {MAX_NAME_LENGTH} lower-case letters, digits and '-', beginning and \
                 ending with a letter or digit"
            ),
        );
    }
    findings.labels(&spec.labels);
    if spec.labels.contains_key(NAME_LABEL) {
        let allowed = "this label is reserved, and always holds the namespace's name";
        findings.add("Labels", quoted(NAME_LABEL), allowed, "remove it");
    }
    check_unknown_fields("", &spec.other, &mut findings);
    check_unknown_fields("Quota", &spec.quota.other, &mut findings);
    for resource in QuotaResource::ALL {
        if let Some(limit) = spec.quota.limit(resource).filter(|limit| *limit < 0) {
            let got = format!("{resource}={}", resource.format(limit));
            findings.add("Quota", got, "expected 0 or more", "omit it for no limit");
        }
    }
    if let Some(weight) = spec.weight.filter(|it| !(1..=MAX_WEIGHT).contains(it)) {
        let allowed = format!("expected 1 to {MAX_WEIGHT}");
        findings.add("Weight", weight.to_string(), &allowed, "the default is 1");
    }
    check_defaults(spec, &mut findings);
    findings.at_most(
        "SharedNetworks",
        spec.shared_networks.len(),
        MAX_SHARED_NETWORKS,
    );
    let mut seen = BTreeSet::new();
    for (index, name) in spec.shared_networks.iter().enumerate() {
        let allowed =
            if !(1..=MAX_LABEL_LENGTH).contains(&name.len()) || !name.chars().all(is_name_char) {
                "expected the name of a network"
            } else if is_nodes_own(name) {
                "the networks host, bridge and none cannot be shared"
            } else if !seen.insert(name) {
                "each network can be listed only once"
            } else {
                continue;
            };
        findings.add(
            format!("SharedNetworks[{index}]"),
            quoted(name),
            allowed,
            "remove it",
        );
    }
    findings.at_most("CopySources", spec.copy_sources.len(), MAX_COPY_SOURCES);
    for (index, name) in spec.copy_sources.iter().enumerate() {
        if !(1..=MAX_LABEL_LENGTH).contains(&name.len()) || !name.chars().all(is_name_char) {
            findings.add(
                format!("CopySources[{index}]"),
                quoted(name),
                "expected the name of a stack",
                "remove it",
            );
        }
    }
    findings.problems
}

fn check_defaults(spec: &NamespaceSpec, findings: &mut Findings) {
    let limits = spec.default_limits.clone().unwrap_or_default();
    let reserved = spec.default_reservations.clone().unwrap_or_default();
    for (field, amounts) in [
        ("DefaultLimits", &limits),
        ("DefaultReservations", &reserved),
    ] {
        check_amounts(field, amounts, findings);
        if let Some(resource) = amounts.generic_resources.first() {
            let field = format!("{field}.GenericResources");
            findings.add(
                field,
                resource.to_string(),
                "generic resources have no default",
                "remove them",
            );
        }
    }
    if limits.pids < 0 {
        findings.add(
            "DefaultLimits.Pids",
            limits.pids.to_string(),
            "expected 0 (no limit) or more",
            "",
        );
    }
    if reserved.pids != 0 {
        let got = reserved.pids.to_string();
        let allowed = "processes are limited, not reserved";
        findings.add(
            "DefaultReservations.Pids",
            got,
            allowed,
            "move it to DefaultLimits",
        );
    }
    for (name, resource, limit, reserved) in [
        (
            "NanoCPUs",
            QuotaResource::Cpu,
            limits.nano_cpus,
            reserved.nano_cpus,
        ),
        (
            "MemoryBytes",
            QuotaResource::Memory,
            limits.memory_bytes,
            reserved.memory_bytes,
        ),
    ] {
        if limit > 0 && reserved > limit {
            findings.add(
                format!("DefaultReservations.{name}"),
                resource.format(reserved),
                &format!("it exceeds the default limit of {}", resource.format(limit)),
                "lower the reservation or raise the limit",
            );
        }
    }
}
