//! Validates affinity and anti-affinity rules.

use super::Findings;
use crate::extension::AffinityRule;
use crate::topology::Topology;

pub(super) fn check_affinities(name: &str, rules: &[AffinityRule], found: &mut Findings) {
    for (place, rule) in rules.iter().enumerate() {
        if rule.labels.is_empty() {
            found.add(
                format!("Swarmr.{name}[{place}].Labels"),
                "no label".to_owned(),
                "expected at least one label that selects services",
                "add a label, such as app=db",
            );
        }
        if Topology::parse(&rule.topology).is_none() {
            found.add(
                format!("Swarmr.{name}[{place}].Topology"),
                format!("{:?}", rule.topology),
                &format!("expected {}", Topology::ALLOWED),
                "use a key such as node.labels.zone",
            );
        }
    }
}
