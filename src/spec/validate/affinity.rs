//! Validates affinity and anti-affinity rules.

use super::Findings;
use crate::extension::AffinityRule;
use crate::topology::Topology;

pub(super) fn check_affinities(name: &str, rules: &[AffinityRule], findings: &mut Findings) {
    for (index, rule) in rules.iter().enumerate() {
        if rule.labels.is_empty() {
            findings.add(
                format!("Swarmr.{name}[{index}].Labels"),
                "no label".to_owned(),
                "expected at least one label that selects services",
                "add a label, such as app=db",
            );
        }
        if Topology::parse(&rule.topology).is_none() {
            findings.add(
                format!("Swarmr.{name}[{index}].Topology"),
                format!("{:?}", rule.topology),
                &format!("expected {}", Topology::ALLOWED),
                "use a key such as node.labels.zone",
            );
        }
    }
}
