//! Translation of node selectors, node affinity and tolerations.

use std::collections::BTreeSet;

use swarmr_kube_model::k8s;
use swarmr_spec::extension::Toleration;
use swarmr_state::State;

pub(super) const HOSTNAME: &str = "node.hostname";
pub(super) const LABELS: &str = "node.labels.";
const ROLE: &str = "node.role";
/// A constraint that no node satisfies.
const NO_NODE: &str = "node.role notin (manager,worker)";

/// One condition on a node's attribute, with Kubernetes' operator.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Requirement {
    attribute: String,
    operator: String,
    values: Vec<String>,
}

/// Returns the native attribute from which a node's label or name is computed.
pub(super) fn attribute(label: &str) -> String {
    match label {
        "kubernetes.io/hostname" | "metadata.name" => HOSTNAME.to_owned(),
        "kubernetes.io/os" | "beta.kubernetes.io/os" => "node.platform.os".to_owned(),
        "kubernetes.io/arch" | "beta.kubernetes.io/arch" => "node.platform.arch".to_owned(),
        "node-role.kubernetes.io/control-plane" => ROLE.to_owned(),
        _ => format!("{LABELS}{label}"),
    }
}

pub(crate) fn is_computed_label(label: &str) -> bool {
    !attribute(label).starts_with(LABELS)
}

pub(super) fn constraints(pod: k8s::PodSpec<'_>, state: &State) -> Vec<String> {
    let name = Some(pod.node_name()).filter(|it| !it.is_empty());
    let selected = pod.node_selector().iter();
    let selected = selected.chain(name.map(|it| ("metadata.name", it)));
    let selected = selected.map(|(key, value)| Requirement {
        attribute: attribute(key),
        operator: "In".to_owned(),
        values: vec![value.to_owned()],
    });
    let required = pod
        .affinity()
        .node_affinity()
        .required_during_scheduling_ignored_during_execution();
    let required = merge_terms(required.node_selector_terms()).unwrap_or_default();
    let all = selected.chain(required);
    all.filter_map(|it| it.constraint(state)).collect()
}

/// Returns the constraints of a PersistentVolume's node affinity.
pub(crate) fn selector_constraints(selector: k8s::NodeSelector<'_>, state: &State) -> Vec<String> {
    let required = merge_terms(selector.node_selector_terms()).unwrap_or_default();
    let required = required.into_iter();
    required.filter_map(|it| it.constraint(state)).collect()
}

/// Returns the constraint that only the node with this name satisfies.
pub(crate) fn node_constraint(name: &str, state: &State) -> Option<String> {
    let requirement = Requirement {
        attribute: HOSTNAME.to_owned(),
        operator: "In".to_owned(),
        values: vec![name.to_owned()],
    };
    requirement.constraint(state)
}

/// Rewrites alternative terms as one list of requirements, if that is possible.
pub(crate) fn merge_terms<'a>(
    mut terms: k8s::List<'a, k8s::NodeSelectorTerm<'a>>,
) -> Option<BTreeSet<Requirement>> {
    // An empty term matches no node, so it adds nothing to other terms.
    let mut parsed = terms.clone().map(requirements).filter(|it| !it.is_empty());
    let Some(first) = parsed.next() else {
        let impossible = Requirement {
            attribute: HOSTNAME.to_owned(),
            operator: "DoesNotExist".to_owned(),
            values: Vec::new(),
        };
        return Some(BTreeSet::from_iter(terms.next().map(|_| impossible)));
    };
    parsed.try_fold(first, |merged, term| {
        if merged.is_subset(&term) {
            return Some(merged);
        }
        if term.is_subset(&merged) {
            return Some(term);
        }
        let different = Vec::from_iter(merged.symmetric_difference(&term));
        let [one, other] = different.as_slice() else {
            return None;
        };
        if one.attribute != other.attribute || one.operator != "In" || other.operator != "In" {
            return None;
        }
        let mut either = Requirement::clone(one);
        either.values.extend(other.values.iter().cloned());
        Some(
            merged
                .intersection(&term)
                .cloned()
                .chain([either])
                .collect(),
        )
    })
}

fn requirements(term: k8s::NodeSelectorTerm<'_>) -> BTreeSet<Requirement> {
    let all = term.match_expressions().chain(term.match_fields());
    let parse = |it: k8s::NodeSelectorRequirement<'_>| Requirement {
        attribute: attribute(it.key()),
        operator: it.operator().to_owned(),
        values: it.values().to_strings(),
    };
    all.map(parse).collect()
}

impl Requirement {
    /// Returns the native constraint, or `None` if every node satisfies the requirement.
    fn constraint(mut self, state: &State) -> Option<String> {
        let has_empty = self.values.iter().any(String::is_empty);
        self.values.retain(|it| !it.is_empty());
        if self.attribute == HOSTNAME {
            self.use_ids_if_ambiguous(state);
        }
        let attribute = &self.attribute;
        let values = self.values.join(",");
        let is_label = attribute.starts_with(LABELS);
        // Constraints cannot compare with the empty value, which marks a node by its key alone.
        let operator = match self.operator.as_str() {
            "In" if has_empty && (is_label || attribute == ROLE) => "Exists",
            "NotIn" if has_empty && (is_label || attribute == ROLE) => "DoesNotExist",
            operator => operator,
        };
        Some(match operator {
            "Exists" if attribute == ROLE => format!("{ROLE}==manager"),
            "DoesNotExist" if attribute == ROLE => format!("{ROLE}!=manager"),
            "NotIn" if attribute == ROLE || values.is_empty() => return None,
            "In" if attribute == ROLE || values.is_empty() => NO_NODE.to_owned(),
            "In" => format!("{attribute} in ({values})"),
            "NotIn" => format!("{attribute} notin ({values})"),
            "Exists" if is_label => format!("{attribute} exists"),
            "Exists" => return None,
            "DoesNotExist" if is_label => format!("{attribute} notexists"),
            "Gt" if is_label => format!("{attribute}>{values}"),
            "Lt" if is_label => format!("{attribute}<{values}"),
            _ => NO_NODE.to_owned(),
        })
    }

    /// Host names survive a node's rejoining, so IDs are used only if a host name would be wrong.
    fn use_ids_if_ambiguous(&mut self, state: &State) {
        let nodes = self
            .values
            .iter()
            .filter_map(|it| state.kubernetes_node(it));
        let nodes = Vec::from_iter(nodes);
        let is_ambiguous = nodes.iter().any(|node| {
            let name = state.kubernetes_node_name(node);
            let has_name = |hostname: &str| hostname.eq_ignore_ascii_case(&name);
            let mut all = state.nodes();
            all.any(|it| has_name(&it.description.hostname) != (it.id == node.id))
        });
        if is_ambiguous {
            self.attribute = "node.id".to_owned();
            self.values = nodes.iter().map(|it| it.id.to_string()).collect();
        }
    }
}

pub(crate) fn tolerations(pod: k8s::PodSpec<'_>) -> Vec<Toleration> {
    let convert = |it: k8s::Toleration<'_>| Toleration {
        key: it.key().to_owned(),
        value: (it.operator() != "Exists").then(|| it.value().to_owned()),
        effect: it.effect().parse().ok(),
        ..Toleration::default()
    };
    let own = pod
        .tolerations()
        .filter(|it| !swarmr_kube_model::tolerations::is_default(*it));
    own.map(convert).collect()
}
