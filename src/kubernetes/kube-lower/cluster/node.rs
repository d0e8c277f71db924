//! Translation of a Node's labels, taints and cordoning.

use serde_json::Value;
use swarmr_kube_model::Status;
use swarmr_kube_model::k8s;
use swarmr_spec::taint::{LABEL_PREFIX, Taint};
use swarmr_spec::validate::validate_node;
use swarmr_spec::{Availability, NodeSpec};
use swarmr_state::Op;

use crate::json::changes;
use crate::lowering::Lowering;
use crate::pod::node_selection::is_computed_label;
use crate::problems;

/// Applies the differences between a node's view and the object, because the view has computed parts.
pub(crate) fn write(
    lowering: &mut Lowering<'_>,
    object: &Value,
    view: Option<&Value>,
) -> Result<(), Status> {
    let (Some(node), Some(view)) = (lowering.state.kubernetes_node(&lowering.name), view) else {
        return Err(lowering.forbidden("nodes are added with swarmr join"));
    };
    let view = k8s::Node::new(view);
    let object = k8s::Node::new(object);
    let mut spec = node.spec.clone();
    for (key, value) in changes(
        view.metadata().labels().json(),
        object.metadata().labels().json(),
    ) {
        let path = format!("metadata.labels[{key}]");
        if is_computed_label(key) {
            return Err(lowering.refused(
                path,
                "this label is computed from the node; use another key",
            ));
        }
        if key.starts_with(LABEL_PREFIX) {
            return Err(lowering.refused(
                path,
                "swarmr stores taints in such labels; use kubectl taint",
            ));
        }
        match value {
            Some(value) => spec.labels.insert(key.to_owned(), value.to_owned()),
            None => spec.labels.remove(key),
        };
    }
    change_taints(&mut spec, &taints(view), &taints(object));
    let is_cordoned = |node: k8s::Node<'_>| node.spec().unschedulable();
    spec.availability = match (is_cordoned(view), is_cordoned(object), spec.availability) {
        (false, true, Availability::Active) => Availability::Pause,
        (true, false, _) => Availability::Active,
        (.., unchanged) => unchanged,
    };
    if spec == node.spec {
        return Ok(());
    }
    let problems = validate_node(&spec);
    if !problems.is_empty() {
        return Err(lowering.invalid(problems::by_prefix(&problems, &[("", "spec.taints")])));
    }
    lowering.emit(Op::UpdateNode {
        id: node.id,
        version: node.meta.version,
        spec,
        drain_limit: None,
    });
    Ok(())
}

fn taints(node: k8s::Node<'_>) -> Vec<Taint> {
    let convert = |it: k8s::Taint<'_>| Taint {
        key: it.key().to_owned(),
        value: it.value().to_owned(),
        effect: it.effect().parse().unwrap_or_default(),
    };
    node.spec().taints().map(convert).collect()
}

fn change_taints(spec: &mut NodeSpec, old: &[Taint], new: &[Taint]) {
    for removed in old.iter().filter(|it| !new.contains(it)) {
        spec.labels.remove(&removed.label().0);
    }
    let added = new.iter().filter(|it| !old.contains(it));
    spec.labels.extend(added.map(Taint::label));
}

pub(crate) fn remove(lowering: &mut Lowering<'_>) {
    if let Some(node) = lowering.state.kubernetes_node(&lowering.name) {
        let id = node.id;
        let force = false;
        lowering.emit(Op::RemoveNode { id, force });
    }
}
