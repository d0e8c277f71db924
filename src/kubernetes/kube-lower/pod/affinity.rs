//! Translation of pod affinity, pod anti-affinity and topology spread constraints.

use swarmr_kube_model::{k8s, selector};
use swarmr_spec::extension::{AffinityRule, Strength};
use swarmr_spec::selector::{LabelSelector, Operator};
use swarmr_spec::service::{Labels, PlacementPreference, SpreadOver};

use super::Pod;
use super::node_selection::{HOSTNAME, LABELS, attribute};

/// The most native rules into which one term with lists of values is expanded.
pub(crate) const MAX_RULES: usize = 32;

/// Returns the rules of affinity and of anti-affinity.
pub(super) fn of_pod(pod: &Pod<'_>) -> (Vec<AffinityRule>, Vec<AffinityRule>) {
    let lower = |is_anti: bool| {
        let mut all = Vec::new();
        for (term, strength) in terms(pod.spec, is_anti) {
            let found = rules(term, pod.namespace, pod.metadata.labels(), is_anti);
            let found = found.into_iter().flatten();
            all.extend(found.map(|rule| AffinityRule { strength, ..rule }));
        }
        all
    };
    (lower(false), lower(true))
}

/// Returns the terms of a pod's affinity or anti-affinity.
pub(crate) fn terms(
    pod: k8s::PodSpec<'_>,
    is_anti: bool,
) -> impl Iterator<Item = (k8s::PodAffinityTerm<'_>, Strength)> {
    let affinity = if is_anti {
        // It has the same fields.
        k8s::PodAffinity::new(pod.affinity().pod_anti_affinity().json())
    } else {
        pod.affinity().pod_affinity()
    };
    let required = affinity.required_during_scheduling_ignored_during_execution();
    let preferred = affinity.preferred_during_scheduling_ignored_during_execution();
    let preferred = preferred.map(|it| (it.pod_affinity_term(), Strength::Preferred));
    required.map(|it| (it, Strength::Required)).chain(preferred)
}

/// Returns the rules that together mean the same as a term, or `None` if there are no such rules.
pub(crate) fn rules(
    term: k8s::PodAffinityTerm<'_>,
    namespace: &str,
    own_labels: k8s::Map<'_, &str>,
    is_anti: bool,
) -> Option<Vec<AffinityRule>> {
    if !term.label_selector().is_set() {
        // It matches no pod.
        return is_anti.then(Vec::new);
    }
    let is_local =
        !term.namespace_selector().is_set() && term.namespaces().all(|it| it == namespace);
    let mut selector = selector::from_json(term.label_selector()).ok()?;
    if !is_local || !term.mismatch_label_keys().is_empty() || selector.is_empty() {
        return None;
    }
    let topology = topology(term.topology_key())?;
    // Keeping away from any of several values is keeping away from each.
    let most = if is_anti { MAX_RULES } else { 1 };
    // Rules without expressions need only format level 3.
    let sets = match label_sets(&selector, most) {
        Some(sets) if is_anti || !sets.is_empty() => {
            selector.match_expressions.clear();
            sets
        }
        _ => vec![selector.match_labels],
    };
    let own = term.match_label_keys();
    let own = own.filter_map(|key| Some((key.to_owned(), own_labels.find(key)?.to_owned())));
    let rules = sets.into_iter().map(|mut labels| {
        labels.extend(own.clone());
        AffinityRule {
            labels,
            match_expressions: selector.match_expressions.clone(),
            topology: topology.clone(),
            strength: Strength::Required,
        }
    });
    Some(rules.collect())
}

/// Expands a selector into at most `most` sets of labels, one of which every selected pod has.
fn label_sets(selector: &LabelSelector, most: usize) -> Option<Vec<Labels>> {
    let mut sets = vec![selector.match_labels.clone()];
    for expression in &selector.match_expressions {
        if expression.operator != Operator::In || sets.len() * expression.values.len() > most {
            return None;
        }
        let mut narrower = Vec::new();
        for set in &sets {
            for value in &expression.values {
                let mut set = set.clone();
                let entry = set.entry(expression.key.clone());
                if entry.or_insert_with(|| value.clone()) == value {
                    narrower.push(set);
                }
            }
        }
        sets = narrower;
    }
    Some(sets)
}

fn topology(key: &str) -> Option<String> {
    match attribute(key) {
        key if key == HOSTNAME => Some("node.id".to_owned()),
        key => Some(key).filter(|it| it.starts_with(LABELS)),
    }
}

/// Spreading over nodes needs no preference, because the scheduler does that by default.
pub(super) fn spread_preferences(pod: k8s::PodSpec<'_>) -> Vec<PlacementPreference> {
    let constraints = pod.topology_spread_constraints();
    let mut keys = Vec::from_iter(constraints.map(|it| attribute(it.topology_key())));
    keys.retain(|it| it.starts_with(LABELS));
    keys.dedup();
    let preference = |spread_descriptor| PlacementPreference {
        spread: Some(SpreadOver { spread_descriptor }),
    };
    keys.into_iter().map(preference).collect()
}
