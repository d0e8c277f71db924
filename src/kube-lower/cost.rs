//! The cost of lowering an object, which is charged before anything is built.
//!
//! Lowering copies some values to each item of a list, and compares the items of some lists with
//! each other. Both grow with the product of two sizes, while the request grows with their sum.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_spec::budget::{Budget, BudgetExceeded, OBJECT_BYTES, memory_of};

use crate::json::{all_containers, entries, items, text};
use crate::pod::affinity::{MAX_RULES, term_of};
use crate::workload;

/// The fields whose items are compared in pairs, also across the lists of that name in one object.
const COMPARED_LISTS: [&str; 15] = [
    "containers",
    "hosts",
    "initContainers",
    "items",
    "limits",
    "matchExpressions",
    "nodeSelectorTerms",
    "paths",
    "ports",
    "rules",
    "sources",
    "tls",
    "volumeClaimTemplates",
    "volumeMounts",
    "volumes",
];
/// An estimate of the native form of a container, a mount or a route, without its texts.
const NATIVE_ITEM_BYTES: usize = 4 * OBJECT_BYTES;

/// Charges `budget` for lowering a valid object.
pub fn charge(kind: Kind, object: &Value, budget: &Budget) -> Result<(), BudgetExceeded> {
    let is_workload = workload::kind_of(kind).is_some();
    if !is_workload && !matches!(kind, Kind::Service | Kind::Ingress | Kind::LimitRange) {
        return Ok(());
    }
    let spec = &object["spec"];
    // The native spec, the template's text and the parsed template are further copies.
    budget.charge_value(spec)?;
    let mut lengths = BTreeMap::new();
    count_items(spec, &mut lengths);
    budget.charge_steps(lengths.values().map(|it| it.saturating_mul(*it)).sum())?;
    match kind {
        Kind::Ingress => {
            // Each route has the options from the annotations, and its rule's host.
            let routes = ["paths", "rules"]
                .iter()
                .filter_map(|it| lengths.get(it))
                .sum::<usize>();
            let annotations = entries(&object["metadata"]["annotations"]);
            let options = annotations
                .filter(|(key, _)| key.contains("ingress."))
                .map(|(_, value)| 4 * text(value).len());
            budget.charge_bytes(routes.saturating_mul(NATIVE_ITEM_BYTES + options.sum::<usize>()))
        }
        Kind::Pod => charge_pod(object, budget),
        Kind::CronJob => charge_pod(&spec["jobTemplate"]["spec"]["template"], budget),
        _ if is_workload => charge_pod(&spec["template"], budget),
        _ => Ok(()),
    }
}

fn count_items<'a>(value: &'a Value, lengths: &mut BTreeMap<&'a str, usize>) {
    for item in items(value) {
        count_items(item, lengths);
    }
    for (name, value) in entries(value) {
        if COMPARED_LISTS.contains(&name.as_str()) {
            *lengths.entry(name).or_default() += items(value).len();
        }
        count_items(value, lengths);
    }
}

fn charge_pod(template: &Value, budget: &Budget) -> Result<(), BudgetExceeded> {
    let pod = &template["spec"];
    let shared = memory_of(&pod["securityContext"]);
    let mut sources = BTreeMap::new();
    for volume in items(&pod["volumes"]) {
        let mounted = ["hostPath", "nfs", "persistentVolumeClaim"]
            .iter()
            .map(|it| text_bytes(&volume[it]));
        sources.insert(text(&volume["name"]), mounted.sum::<usize>());
        // Each file names its ConfigMap or Secret.
        for holder in [volume]
            .into_iter()
            .chain(items(&volume["projected"]["sources"]))
        {
            for source in [&holder["configMap"], &holder["secret"]] {
                let name = text(&source["name"]).len() + text(&source["secretName"]).len();
                budget.charge_bytes(name.saturating_mul(items(&source["items"]).len()))?;
            }
        }
    }
    for container in all_containers(pod) {
        budget.charge_bytes(NATIVE_ITEM_BYTES + shared)?;
        for mount in items(&container["volumeMounts"]) {
            let source = sources.get(text(&mount["name"])).unwrap_or(&0);
            budget.charge_bytes(NATIVE_ITEM_BYTES + source)?;
        }
    }
    for (_, lists) in entries(&pod["affinity"]) {
        for term in entries(lists)
            .flat_map(|(_, list)| items(list))
            .map(term_of)
        {
            charge_affinity(term, &template["metadata"]["labels"], budget)?;
        }
    }
    Ok(())
}

/// A term becomes one rule for each combination of values, and each is rebuilt for each expression.
fn charge_affinity(term: &Value, labels: &Value, budget: &Budget) -> Result<(), BudgetExceeded> {
    let selector = &term["labelSelector"];
    let expressions = items(&selector["matchExpressions"]);
    let choices = expressions
        .iter()
        .map(|it| items(&it["values"]).len().max(1));
    let rules = choices.fold(1, usize::saturating_mul).min(MAX_RULES);
    let own = items(&term["matchLabelKeys"])
        .iter()
        .map(|key| text(key).len() + text(&labels[text(key)]).len());
    let rule_bytes = OBJECT_BYTES
        + memory_of(&selector["matchLabels"])
        + own.sum::<usize>()
        + memory_of(&term["matchLabelKeys"]);
    let keys = entries(&selector["matchLabels"]).count() + expressions.len();
    budget.charge_bytes(rules.saturating_mul(rule_bytes + OBJECT_BYTES * expressions.len()))?;
    budget.charge_steps((4 * rules * keys).saturating_mul(expressions.len()))
}

fn text_bytes(object: &Value) -> usize {
    entries(object).map(|(_, value)| text(value).len()).sum()
}
