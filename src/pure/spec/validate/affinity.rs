//! Validates affinity and anti-affinity rules.

use super::Findings;
use super::selector::check_selector;
use crate::extension::AffinityRule;
use crate::selector::LabelSelector;
use crate::topology::Topology;

pub(super) fn check_affinities(name: &str, rules: &[AffinityRule], findings: &mut Findings) {
    for (index, rule) in rules.iter().enumerate() {
        let expressions = LabelSelector {
            match_expressions: rule.match_expressions.clone(),
            ..LabelSelector::default()
        };
        check_selector(&format!("Swarmr.{name}[{index}]"), &expressions, findings);
        if rule.labels.is_empty() && expressions.is_empty() {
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
