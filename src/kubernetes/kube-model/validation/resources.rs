//! Validation of requests and limits, of quotas and of limit ranges.

use std::collections::BTreeSet;

use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names};
use crate::json::text;
use crate::quantity::Quantity;

const COUNTS: &str = "pods services replicationcontrollers resourcequotas secrets configmaps \
                      persistentvolumeclaims services.nodeports services.loadbalancers";
const AMOUNTS: &str = "cpu memory ephemeral-storage storage requests.cpu requests.memory \
                       requests.storage requests.ephemeral-storage limits.cpu limits.memory \
                       limits.ephemeral-storage";

fn is_in(list: &str, name: &str) -> bool {
    list.split(' ').any(|it| it == name)
}

fn is_extended(name: &str) -> bool {
    name.contains('/') && !name.contains("kubernetes.io/")
}

fn resource_name(name: &str) -> Vec<String> {
    let mut problems = names::qualified_name(name);
    let is_standard = is_in(AMOUNTS, name) || is_in(COUNTS, name) || name.contains("hugepages-");
    if problems.is_empty() && !is_standard && !name.contains('/') {
        problems.push("must be a standard resource type or fully qualified".to_owned());
    }
    problems
}

fn container_resource_name(name: &str) -> Vec<String> {
    let mut problems = resource_name(name);
    let is_standard = is_in("cpu memory ephemeral-storage", name) || name.starts_with("hugepages-");
    if !is_standard && !name.contains('/') {
        problems.push("must be a standard resource for containers".to_owned());
    }
    problems
}

fn amount(name: &str, amount: Cursor<'_, '_>) {
    amount.non_negative();
    let is_fraction = amount.quantity().is_some_and(|it| it.milli() % 1000 != 0);
    if is_fraction && (is_extended(name) || is_in(COUNTS, name)) {
        amount.invalid("must be an integer");
    }
}

pub(super) fn requirements(resources: Cursor<'_, '_>) {
    let limits = resources.get("limits");
    let requests = resources.get("requests");
    for (name, value) in limits.entries().chain(requests.entries()) {
        value.check_text(name, container_resource_name);
        amount(name, value);
    }
    for (name, request) in requests.entries() {
        let is_exact = is_extended(name) || name.starts_with("hugepages-");
        let relation = match Quantity::from_json(&limits.value[name]) {
            None if is_exact => {
                limits.required("Limit must be set for non overcommitable resources");
                continue;
            }
            Some(limit) if is_exact && request.quantity() != Some(limit) => "equal to",
            Some(limit) if request.quantity() > Some(limit) => "less than or equal to",
            _ => continue,
        };
        let limit = text(&limits.value[name]);
        let why = format!("must be {relation} {name} limit of {limit}");
        requests.invalid_as(request.text(), &why);
    }
}

pub(super) fn quota(spec: Cursor<'_, '_>, old: Option<&Value>) {
    let hard = spec.get("hard");
    for (name, value) in hard.entries() {
        value.check_text(name, resource_name);
        if !name.contains('/') && (name == "storage" || !resource_name(name).is_empty()) {
            value.invalid_as(name, "must be a standard resource for quota");
        }
        amount(name, value);
    }
    let expressions = spec.get("scopeSelector.matchExpressions");
    for expression in expressions.items() {
        let expression = expressions.with(expression.value);
        let operator = expression.get("operator");
        if !metadata::set_operator(operator.text(), expression.get("values")) {
            operator.invalid("not a valid selector operator");
        }
    }
    if let Some(old) = old {
        spec.immutable(old, &["scopes"]);
    }
}

pub(super) fn limit_range(spec: Cursor<'_, '_>) {
    let mut types = BTreeSet::new();
    for item in spec.get("limits").items() {
        let kind = item.get("type");
        if !is_in("Pod Container PersistentVolumeClaim", kind.text()) && !kind.text().contains('/')
        {
            kind.invalid("must be a standard limit type or fully qualified");
        }
        kind.unique(&mut types);
        if kind.value == "Pod" {
            for name in ["default", "defaultRequest"] {
                (item.get(name)).forbid("may not be specified when `type` is 'Pod'");
            }
        }
        if kind.value == "PersistentVolumeClaim"
            && !item.has("min.storage")
            && !item.has("max.storage")
        {
            let why =
                "either minimum or maximum storage value is required, but neither was provided";
            item.get("limits").required(why);
        }
        let rule = match kind.text() {
            "Pod" | "Container" => container_resource_name,
            _ => resource_name,
        };
        for list in [
            "max",
            "min",
            "default",
            "defaultRequest",
            "maxLimitRequestRatio",
        ] {
            for (name, value) in item.get(list).entries() {
                value.check_text(name, rule);
            }
        }
        limit_order(item);
    }
}

fn limit_order(item: Cursor<'_, '_>) {
    // The lower and the upper bound with their nouns, and the one that is reported.
    for (low, low_noun, high, high_noun, blamed) in [
        ("min", "min", "max", "max", "min"),
        (
            "min",
            "min",
            "defaultRequest",
            "default request",
            "defaultRequest",
        ),
        (
            "defaultRequest",
            "default request",
            "max",
            "max",
            "defaultRequest",
        ),
        (
            "defaultRequest",
            "default request",
            "default",
            "default limit",
            "defaultRequest",
        ),
        ("min", "min", "default", "default", "default"),
        ("default", "default", "max", "max", "default"),
    ] {
        for (name, value) in item.get(blamed).entries() {
            let bounds = [low, high].map(|it| Quantity::from_json(&item.value[it][name]));
            if let [Some(low), Some(high)] = bounds
                && low > high
            {
                value.invalid(&format!(
                    "{low_noun} value {low} is greater than {high_noun} value {high}"
                ));
            }
        }
    }
    for (_, ratio) in item.get("maxLimitRequestRatio").entries() {
        if ratio.quantity() < Some(Quantity::from_milli(1000)) {
            ratio.invalid(&format!("ratio {} is less than 1", ratio.text()));
        }
    }
}
