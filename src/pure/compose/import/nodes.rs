//! Plans the import of node labels. Nodes are matched by host name.

use serde_json::json;
use swarmr_spec::shell::quote;
use swarmr_spec::{Availability, NodeSpec};

use super::plan::{EXISTS, ImportAction, Item, Kind, Note, join_abbreviated};
use super::swarm::{Node, Swarm};

/// Returns one item for each node that has labels or is not active, sorted by host name.
pub(super) fn items(source: &Swarm, destination: &Swarm) -> Vec<Item> {
    let mut nodes: Vec<&Node> = source.nodes.iter().collect();
    nodes.sort_by(|left, right| left.description.hostname.cmp(&right.description.hostname));
    nodes
        .into_iter()
        .filter_map(|node| item(node, destination))
        .collect()
}

fn item(node: &Node, destination: &Swarm) -> Option<Item> {
    let name = &node.description.hostname;
    let mut notes = Vec::new();
    let availability = node.spec.availability;
    if availability != Availability::Active {
        notes.push(Note::Mind(format!(
            "its availability in Docker Swarm is {availability}; to match it, run \"swarmr node \
             {availability} {}\"",
            quote(name)
        )));
    }
    if node.spec.labels.is_empty() && notes.is_empty() {
        return None;
    }
    Some(Item {
        kind: Kind::Node,
        name: name.clone(),
        fate: fate(node, destination, &mut notes),
        notes,
    })
}

fn fate(node: &Node, destination: &Swarm, notes: &mut Vec<Note>) -> ImportAction {
    let name = &node.description.hostname;
    let Some(existing) = destination
        .nodes
        .iter()
        .find(|it| it.description.hostname == *name)
    else {
        return ImportAction::LeftOut(
            "the cluster has no node with that name yet: join it and import again".to_owned(),
        );
    };
    let source = &node.spec.labels;
    let now = &existing.spec.labels;
    let others = source
        .iter()
        .filter(|(key, value)| now.get(*key).is_some_and(|it| it != *value));
    let others: Vec<&String> = others.map(|(key, _)| key).collect();
    if !others.is_empty() {
        notes.push(Note::Dropped(format!(
            "{}: the node has different values here, which are kept",
            join_abbreviated(&others)
        )));
    }
    if source.keys().all(|key| now.contains_key(key)) {
        return ImportAction::Stays(EXISTS.to_owned());
    }
    let mut labels = source.clone();
    labels.extend(now.clone());
    let spec = NodeSpec {
        labels,
        ..existing.spec.clone()
    };
    ImportAction::Made(json!({"ID": existing.id, "Version": existing.version.index, "Spec": spec}))
}
