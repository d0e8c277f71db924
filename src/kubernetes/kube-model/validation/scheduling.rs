//! Validation of affinity, tolerations, taints and priority classes.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
const EFFECTS: &[&str] = &["NoSchedule", "PreferNoSchedule", "NoExecute"];

pub(super) fn affinity(affinity: Cursor<'_, '_>) {
    let node = affinity.get("nodeAffinity");
    node.optional(REQUIRED).into_iter().for_each(node_selector);
    for preference in node.get(PREFERRED).items() {
        weight(preference.get("weight"));
        node_term(preference.get("preference"));
    }
    for name in ["podAffinity", "podAntiAffinity"] {
        let rules = affinity.get(name);
        rules.get(REQUIRED).items().for_each(pod_term);
        for preference in rules.get(PREFERRED).items() {
            weight(preference.get("weight"));
            pod_term(preference.get("podAffinityTerm"));
        }
    }
}

pub(super) fn node_selector(selector: Cursor<'_, '_>) {
    let terms = selector.get("nodeSelectorTerms");
    if terms.count() == 0 {
        terms.required("must have at least one node selector term");
    }
    terms.items().for_each(node_term);
}

fn weight(weight: Cursor<'_, '_>) {
    if !matches!(weight.integer(), Some(1..=100)) {
        weight.invalid("must be in the range 1-100");
    }
}

fn node_term(term: Cursor<'_, '_>) {
    for expression in term.get("matchExpressions").items() {
        let operator = expression.get("operator");
        let values = expression.get("values");
        if matches!(operator.text(), "Gt" | "Lt") {
            if values.count() != 1 {
                values.required("must be specified single value when `operator` is 'Lt' or 'Gt'");
            }
        } else if !metadata::set_operator(operator.text(), values) {
            operator.invalid("not a valid selector operator");
        }
        expression.get("key").check(names::qualified_name);
    }
    for expression in term.get("matchFields").items() {
        let operator = expression.get("operator");
        let values = expression.get("values");
        if !matches!(operator.text(), "In" | "NotIn") {
            operator.invalid("not a valid selector operator");
        } else if values.count() != 1 {
            values.required(
                "must be only one value when `operator` is 'In' or 'NotIn' for node field selector",
            );
        }
        if expression.value["key"] != "metadata.name" {
            expression
                .get("key")
                .invalid("not a valid field selector key");
        }
    }
}

fn pod_term(term: Cursor<'_, '_>) {
    metadata::selector(term.get("labelSelector"));
    metadata::selector(term.get("namespaceSelector"));
    for namespace in term.get("namespaces").items() {
        term.named("namespace", namespace.value)
            .check(names::dns_label);
    }
    term.get("topologyKey").require_with("can not be empty");
    term.get("topologyKey").check(names::qualified_name);
}

pub(super) fn spread_constraints(list: Cursor<'_, '_>) {
    for constraint in list.items() {
        constraint
            .get("maxSkew")
            .at_least(1, "must be greater than zero");
        constraint
            .get("topologyKey")
            .require_with("can not be empty");
        (constraint.get("whenUnsatisfiable")).one_of(&["DoNotSchedule", "ScheduleAnyway"]);
        constraint
            .get("minDomains")
            .at_least(1, "must be greater than zero");
        metadata::selector(constraint.get("labelSelector"));
    }
}

pub(super) fn tolerations(list: Cursor<'_, '_>) {
    for toleration in list.items() {
        let operator = toleration.get("operator");
        let effect = toleration.get("effect");
        toleration.get("key").check_if_set(names::qualified_name);
        if !toleration.has("key") && operator.value != "Exists" {
            operator.invalid_as(
                operator.text(),
                "operator must be Exists when `key` is empty, which means \"match all values and \
                 all keys\"",
            );
        }
        if toleration.has("tolerationSeconds") && effect.value != "NoExecute" {
            let why = "effect must be 'NoExecute' when `tolerationSeconds` is set";
            effect.invalid_as(effect.text(), why);
        }
        let value = operator.with(&toleration.value["value"]);
        match operator.text() {
            "" | "Equal" => value.check(names::label_value),
            "Exists" if value.is_set() => {
                value.invalid("value must be empty when `operator` is 'Exists'");
            }
            _ => operator.one_of(&["Equal", "Exists"]),
        }
        effect.one_of(EFFECTS);
    }
}

pub(super) fn node(node: Cursor<'_, '_>) {
    let mut seen = BTreeSet::new();
    // Kubernetes reports taints under metadata.
    let taints = node.named("metadata.taints", &node.value["spec"]["taints"]);
    for taint in taints.items() {
        let key = taint.get("key");
        let effect = taint.get("effect");
        key.check(names::qualified_name);
        taint.get("value").check(names::label_value);
        if effect.require() {
            effect.one_of(EFFECTS);
        }
        if !seen.insert((key.text(), effect.text())) {
            taint.duplicate();
        }
    }
}

pub(super) fn priority_class(class: Cursor<'_, '_>, old: Option<&Value>) {
    let name = class.get("metadata.name");
    let value = class.get("value");
    match (name.text(), value.integer()) {
        ("system-node-critical", Some(2_000_001_000))
        | ("system-cluster-critical", Some(2_000_000_000)) => {}
        (text, _) if text.starts_with("system-") => name.forbidden(&format!(
            "priority class names with 'system-' prefix are reserved for system use only. error: \
             {text} is not a known system priority class"
        )),
        (_, Some(1_000_000_001..)) => {
            value.forbidden("maximum allowed value of a user defined priority is 1000000000");
        }
        _ => {}
    }
    if let Some(old) = old {
        if *value.value != old["value"] {
            value.forbidden("may not be changed in an update.");
        }
        class.immutable(old, &["preemptionPolicy"]);
    }
}
