//! The events of builds, which leave nothing in the state but their audit records. Performs no I/O.

use swarmr_api_types::Event;
use swarmr_spec::build::namespace_of;
use swarmr_spec::namespace::NAME_LABEL;
use swarmr_spec::service::Labels;
use swarmr_state::command::BuildStage;
use swarmr_state::{Record, State};

use super::changes::{BUILD, new_event};

pub(super) fn between(previous: &State, state: &State) -> Vec<Event> {
    let known = previous.trail().head().number;
    if state.trail().head().number == known {
        return Vec::new();
    }
    let added = state.trail().after(known);
    added.filter_map(|it| event(&it.record, state)).collect()
}

fn event(record: &Record, state: &State) -> Option<Event> {
    let action = record.action.strip_prefix(BuildStage::ACTION_PREFIX)?;
    if record.refused.is_some() {
        return None;
    }
    let node = state.node(record.object.parse().ok()?);
    let hostname = node.map_or(&record.object, |node| &node.description.hostname);
    let (name, id) = record.name.split_once('@').unwrap_or((&record.name, ""));
    let attributes = [
        ("name", name),
        ("node", hostname.as_str()),
        ("image", id),
        (NAME_LABEL, namespace_of(name).unwrap_or_default()),
    ];
    let given = attributes.iter().filter(|(_, value)| !value.is_empty());
    let attributes: Labels = given
        .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
        .collect();
    Some(new_event(
        BUILD,
        action,
        name.to_owned(),
        record.at,
        attributes,
    ))
}
