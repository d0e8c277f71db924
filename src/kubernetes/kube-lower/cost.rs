//! The cost of lowering an object, which is charged before anything is built.
//!
//! Lowering copies some values to each item of a list, and compares the items of some lists with
//! each other. Both grow with the product of two sizes, while the request grows with their sum.

use std::collections::BTreeMap;

use serde_json::Value;
use swarmr_kube_model::Kind;
use swarmr_kube_model::json::{entries, items, text};
use swarmr_kube_model::k8s;
use swarmr_spec::budget::{Budget, BudgetExceeded, OBJECT_BYTES, memory_of};

use crate::pod::affinity::{self, MAX_RULES};
use crate::pod::volumes::FileSource;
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
    let spec = k8s::Object::new(object).spec();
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
            let annotations = k8s::metadata(object).annotations().iter();
            let options = annotations
                .filter(|(key, _)| key.contains("ingress."))
                .map(|(_, value)| 4 * value.len());
            budget.charge_bytes(routes.saturating_mul(NATIVE_ITEM_BYTES + options.sum::<usize>()))
        }
        _ if is_workload => charge_pod(workload::template_of(kind, object), budget),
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

fn charge_pod(template: k8s::PodTemplateSpec<'_>, budget: &Budget) -> Result<(), BudgetExceeded> {
    let pod = template.spec();
    let shared = memory_of(pod.security_context().json());
    let mut sources = BTreeMap::new();
    for volume in pod.volumes() {
        let mounted = [
            volume.host_path().json(),
            volume.nfs().json(),
            volume.persistent_volume_claim().json(),
        ];
        sources.insert(
            volume.name(),
            mounted.into_iter().map(text_bytes).sum::<usize>(),
        );
        // Each file names its ConfigMap or Secret.
        for source in FileSource::of_volume(volume) {
            budget.charge_bytes(source.name.len().saturating_mul(source.items.len()))?;
        }
    }
    for container in pod.all_containers() {
        budget.charge_bytes(NATIVE_ITEM_BYTES + shared)?;
        for mount in container.volume_mounts() {
            let source = sources.get(mount.name()).unwrap_or(&0);
            budget.charge_bytes(NATIVE_ITEM_BYTES + source)?;
        }
    }
    for (term, _) in affinity::terms(pod, true).chain(affinity::terms(pod, false)) {
        charge_affinity(term, template.metadata().labels(), budget)?;
    }
    Ok(())
}

/// A term becomes one rule for each combination of values, and each is rebuilt for each expression.
fn charge_affinity(
    term: k8s::PodAffinityTerm<'_>,
    labels: k8s::Map<'_, &str>,
    budget: &Budget,
) -> Result<(), BudgetExceeded> {
    let selector = term.label_selector();
    let expressions = selector.match_expressions().len();
    let choices = selector
        .match_expressions()
        .map(|it| it.values().len().max(1));
    let rules = choices.fold(1, usize::saturating_mul).min(MAX_RULES);
    let own = term
        .match_label_keys()
        .map(|key| key.len() + labels.get(key).len());
    let rule_bytes = OBJECT_BYTES
        + memory_of(selector.match_labels().json())
        + own.sum::<usize>()
        + memory_of(term.match_label_keys().json());
    let keys = selector.match_labels().len() + expressions;
    budget.charge_bytes(memory_of(selector.json()))?;
    budget.charge_bytes(rules.saturating_mul(rule_bytes + OBJECT_BYTES * expressions))?;
    budget.charge_steps((4 * rules * keys).saturating_mul(expressions))
}

fn text_bytes(object: &Value) -> usize {
    entries(object).map(|(_, value)| text(value).len()).sum()
}
