//! Checks the requests that bind a volume to a node, or move it to one.

use swarmr_spec::NodeId;
use swarmr_state::objects::volume::VolumeAction;
use swarmr_state::{Op, Rejected, State};

use crate::compute;
use crate::request::{RequestContext, RequestError};

const NAME_BYTES_MAX: usize = 255;

/// Returns the first of `candidates` on which the volume's tasks can run.
pub async fn choose_target(
    api: &RequestContext,
    name: &str,
    candidates: Vec<NodeId>,
) -> Result<NodeId, RequestError> {
    let state = api.control.local_state();
    let mut first_rejection = None;
    for to in candidates {
        let action = VolumeAction::Move { to };
        // The refusal describes services, so the caller must be allowed to move their volume.
        api.authorize(&Op::ChangeVolume {
            name: name.to_owned(),
            action,
        })?;
        match compute::dry_run(|| api.control.check_move(&state, name, to)).await {
            Ok(()) => return Ok(to),
            Err(rejection) => first_rejection = first_rejection.or(Some(rejection)),
        }
    }
    Err(match first_rejection {
        Some(rejection) => api.conceal_rejection(rejection).into(),
        None => RequestError::Invalid("there is no node to move the volume to".to_owned()),
    })
}

/// Checks a request to bind a volume to `node`. A volume can be bound before it exists, which
/// selects its node in advance. If the data is only on other nodes, binding requires `force`.
pub fn check_binding(
    state: &State,
    name: &str,
    node: NodeId,
    force: bool,
) -> Result<(), RequestError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"_.-".contains(&byte);
    if name.len() > NAME_BYTES_MAX
        || !name.starts_with(|it: char| it.is_ascii_alphanumeric())
        || !name.bytes().all(is_allowed)
    {
        return Err(RequestError::Invalid(format!(
            "invalid volume name: expected up to {NAME_BYTES_MAX} letters, digits, '_', '.' and '-', starting with a letter or digit"
        )));
    }
    let copies: Vec<NodeId> = state.volume_copies(name).collect();
    let data = state.volume_node(name).or(copies.first().copied());
    match data.filter(|data| *data != node && !copies.contains(&node) && !force) {
        None => Ok(()),
        Some(data) => {
            let target = state.volume_host(name, node);
            let data = state.volume_host(name, data);
            let problem = format!(
                "node {target} has no copy of it, and its data is on node {data}. Run `swarmr volume move {name} \
                 {target}`, or give --force to start on an empty volume"
            );
            Err(Rejected::Volume {
                name: name.to_owned(),
                problem,
            }
            .into())
        }
    }
}
