//! Converts the top-level `x-swarmr`: selector services and network policies.

use std::collections::BTreeSet;

use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::selector::{LabelSelector, SelectorServiceSpec};
use swarmr_spec::validate::{Problem, validate_network_policy, validate_selector_service};

use super::routes::routes;
use super::{Scope, networks};
use crate::fields::Fields;
use crate::node::{Node, Value};

/// Converts one selector service, and adds its network's name in the file to `used`.
pub(super) fn selector_service(
    scope: &Scope<'_>,
    name: &str,
    mut fields: Fields<'_>,
    used: &mut BTreeSet<String>,
) -> SelectorServiceSpec {
    let errors = scope.findings.error_count();
    let network = fields
        .text("network")
        .unwrap_or_else(|| networks::DEFAULT.to_owned());
    if !networks::is_defined(scope, &network) {
        fields.error(format!(
            "network {network:?} is not defined in the top-level \"networks\": define it there"
        ));
    }
    if scope.services.contains(name) {
        fields.error("a service has the same name: rename one of them");
    }
    let mut spec = SelectorServiceSpec {
        name: scope.scoped(name),
        labels: scope.with_stack_label(fields.pairs("labels")),
        selector: selector(&mut fields),
        network: networks::target(scope, &network),
        aliases: fields.strings("aliases"),
        ports: fields.parsed_each("ports", str::parse),
        headless: fields.boolean("headless").unwrap_or(false),
        publish_not_ready: fields.boolean("publish_not_ready").unwrap_or(false),
        sticky: fields.boolean("sticky").unwrap_or(false),
        ..SelectorServiceSpec::default()
    };
    if let Some(list) = fields.take("routes") {
        spec.routes = routes(scope, &format!("{}.routes", fields.at()), list);
    }
    for route in &mut spec.routes {
        route.rename_secrets(|name| scope.secrets.get(name).map(|it| it.name.clone()));
        route.rename_auth_service(|name| super::routes::auth_service(scope, name));
    }
    if !spec.aliases.iter().any(|alias| alias == name) {
        spec.aliases.push(name.to_owned());
    }
    used.insert(network);
    finish(scope, fields, errors, validate_selector_service(&spec));
    spec
}

pub(super) fn network_policy(
    scope: &Scope<'_>,
    name: &str,
    mut fields: Fields<'_>,
) -> NetworkPolicySpec {
    let errors = scope.findings.error_count();
    let [ingress, egress] = ["ingress", "egress"].map(|key| {
        let written = fields.peek(key).map(|node| node.value == Value::Null);
        if written == Some(true) {
            fields.error(format!(
                "{key}: expected a list of rules, or [] to allow nothing"
            ));
        }
        let rules = fields.parsed_each(key, str::parse);
        written.map(|_| rules)
    });
    let spec = NetworkPolicySpec {
        name: scope.scoped(name),
        labels: scope.with_stack_label(fields.pairs("labels")),
        selector: selector(&mut fields),
        ingress,
        egress,
        ..NetworkPolicySpec::default()
    };
    finish(scope, fields, errors, validate_network_policy(&spec));
    spec
}

/// Converts `selector`, which is a string in the flag's syntax or a map of labels.
fn selector(fields: &mut Fields<'_>) -> LabelSelector {
    if fields.peek("selector").and_then(Node::as_map).is_none() {
        return fields.parsed("selector", str::parse).unwrap_or_default();
    }
    LabelSelector {
        match_labels: fields.pairs("selector"),
        ..LabelSelector::default()
    }
}

/// Reports `problems`, unless they may follow from an error since the count was `errors`.
fn finish(scope: &Scope<'_>, fields: Fields<'_>, errors: usize, problems: Vec<Problem>) {
    if scope.findings.error_count() == errors {
        problems
            .iter()
            .for_each(|problem| fields.error(problem.to_string()));
    }
    fields.end();
}
