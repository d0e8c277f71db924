//! Chooses the node whose copy of a volume is backed up or restored.

use swarmr_spec::NodeId;
use swarmr_state::State;

use crate::request::RequestError;

/// Chooses the node of a backup as [`locate`] does, unless its copy is in doubt.
pub(crate) fn backup_node(
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<NodeId, RequestError> {
    let node = locate(state, name, requested)?;
    let node = node.ok_or_else(|| RequestError::NotFound(format!("no such volume: {name}")))?;
    // The archive would look complete, but hold old or other data.
    let is_ambiguous = state.is_binding_stale(name)
        || state.is_volume_diverged(name)
        || state.is_volume_recreated(name);
    if is_ambiguous && requested.is_none_or(str::is_empty) {
        return Err(RequestError::Conflict(format!(
            "the copy that volume {name} is bound to may not have its latest data; see `swarmr status`, and \
             choose a copy with --node"
        )));
    }
    Ok(node)
}

/// Chooses the node of a restore as [`locate`] does, or else the cluster's only node.
pub(crate) fn restore_node(
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<NodeId, RequestError> {
    let only_node = state.nodes().next().filter(|_| state.nodes().count() == 1);
    let node = locate(state, name, requested)?.or(only_node.map(|node| node.id));
    node.ok_or_else(|| {
        RequestError::Invalid(format!(
            "no node has volume {name}; choose one for it with --node"
        ))
    })
}

pub(super) fn check_name(name: &str) -> Result<(), RequestError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    let has_valid_start = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    if !has_valid_start || !name.bytes().all(is_allowed) || name.len() > 255 {
        return Err(RequestError::Invalid(format!(
            "invalid volume name {name:?}: expected letters, digits, '_', '.' and '-', starting with a letter or digit"
        )));
    }
    Ok(())
}

/// Chooses the volume's node: the requested one, else the one that the volume is bound to, else
/// the only one that has the volume. Returns `None` if no node has it.
fn locate(
    state: &State,
    name: &str,
    requested: Option<&str>,
) -> Result<Option<NodeId>, RequestError> {
    check_name(name)?;
    if let Some(node) = requested.filter(|node| !node.is_empty()) {
        return Ok(Some(state.find_node(node)?.id));
    }
    if let Some(bound) = state.volume_node(name) {
        return Ok(Some(bound));
    }
    match state.volume_holders(name)[..] {
        [] => Ok(None),
        [only] => Ok(Some(only)),
        ref several => {
            let hosts: Vec<String> = several
                .iter()
                .map(|it| state.volume_host(name, *it))
                .collect();
            Err(RequestError::Invalid(format!(
                "volume {name} exists on the nodes {}; choose one with --node",
                hosts.join(", ")
            )))
        }
    }
}
