//! Translation of pod affinity, pod anti-affinity and topology spread constraints.

use serde_json::Value;
use swarmr_spec::extension::{AffinityRule, Strength};
use swarmr_spec::service::{PlacementPreference, SpreadOver};

use super::Pod;
use super::node_selection::{HOSTNAME, LABELS, attribute};
use crate::json::{is_zero, items, labels, text};

/// The most native rules into which one term with lists of values is expanded.
pub(crate) const MAX_RULES: usize = 32;

/// Returns the rules of affinity and of anti-affinity.
pub(super) fn of_pod(pod: &Pod<'_>) -> (Vec<AffinityRule>, Vec<AffinityRule>) {
    let lower = |name: &str, is_anti: bool| {
        let mut all = Vec::new();
        for (list, strength) in [
            (
                "requiredDuringSchedulingIgnoredDuringExecution",
                Strength::Required,
            ),
            (
                "preferredDuringSchedulingIgnoredDuringExecution",
                Strength::Preferred,
            ),
        ] {
            for term in items(&pod.spec["affinity"][name][list]).iter().map(term_of) {
                let found = rules(term, pod.namespace, &pod.metadata["labels"], is_anti);
                let found = found.into_iter().flatten();
                all.extend(found.map(|rule| AffinityRule { strength, ..rule }));
            }
        }
        all
    };
    (lower("podAffinity", false), lower("podAntiAffinity", true))
}

/// Returns the term of a required or of a weighted entry.
pub(crate) fn term_of(entry: &Value) -> &Value {
    entry.get("podAffinityTerm").unwrap_or(entry)
}

/// Returns the rules that together mean the same as a term, or `None` if there are no such rules.
pub(crate) fn rules(
    term: &Value,
    namespace: &str,
    own_labels: &Value,
    is_anti: bool,
) -> Option<Vec<AffinityRule>> {
    let selector = &term["labelSelector"];
    if selector.is_null() {
        // It matches no pod.
        return is_anti.then(Vec::new);
    }
    let is_local = term["namespaceSelector"].is_null()
        && items(&term["namespaces"]).iter().all(|it| it == namespace);
    if !is_local || !is_zero(&term["mismatchLabelKeys"]) {
        return None;
    }
    let topology = topology(&term["topologyKey"])?;
    let mut sets = vec![labels(&selector["matchLabels"])];
    for expression in items(&selector["matchExpressions"]) {
        let key = text(&expression["key"]);
        let values = items(&expression["values"]);
        // Keeping away from any of several values is keeping away from each.
        let most = if is_anti { MAX_RULES } else { 1 };
        if expression["operator"] != "In" || sets.len() * values.len() > most {
            return None;
        }
        let mut narrower = Vec::new();
        for (set, value) in sets
            .iter()
            .flat_map(|set| values.iter().map(move |it| (set, text(it))))
        {
            let mut set = set.clone();
            if set
                .entry(key.to_owned())
                .or_insert_with(|| value.to_owned())
                .as_str()
                == value
            {
                narrower.push(set);
            }
        }
        sets = narrower;
    }
    if sets.iter().any(|it| it.is_empty()) || (sets.is_empty() && !is_anti) {
        return None;
    }
    let own = items(&term["matchLabelKeys"]).iter().map(text);
    let own = own.filter_map(|key| Some((key.to_owned(), own_labels[key].as_str()?.to_owned())));
    let rules = sets.into_iter().map(|mut labels| {
        labels.extend(own.clone());
        AffinityRule {
            labels,
            topology: topology.clone(),
            strength: Strength::Required,
        }
    });
    Some(rules.collect())
}

fn topology(key: &Value) -> Option<String> {
    match attribute(text(key)) {
        key if key == HOSTNAME => Some("node.id".to_owned()),
        key => Some(key).filter(|it| it.starts_with(LABELS)),
    }
}

/// Spreading over nodes needs no preference, because the scheduler does that by default.
pub(super) fn spread_preferences(pod: &Value) -> Vec<PlacementPreference> {
    let constraints = items(&pod["topologySpreadConstraints"]).iter();
    let mut keys = Vec::from_iter(constraints.map(|it| attribute(text(&it["topologyKey"]))));
    keys.retain(|it| it.starts_with(LABELS));
    keys.dedup();
    let preference = |spread_descriptor| PlacementPreference {
        spread: Some(SpreadOver { spread_descriptor }),
    };
    keys.into_iter().map(preference).collect()
}
