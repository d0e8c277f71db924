//! Resolves the containers and execs of a caller whose roles are limited to namespaces. Only those
//! of its own tasks exist for it, and only the replicated state proves that a container is a task's.

use hyper::header::HeaderMap;
use hyper::{Method, StatusCode};
use swarmr_api_types::uri::{encode, segments};
use swarmr_http_server::error::ApiError;
use swarmr_spec::NodeId;
use swarmr_state::State;

use super::location::{self, ContainerLocation};
use super::{
    RESPONSE_START_DEADLINE, RemoteTarget, Target, ambiguous, read_exec, require_up, with_object,
};
use crate::context::Api;

/// Returns where a request goes, with the container's full ID in its path.
pub(super) async fn target(api: &Api, path: &str) -> Result<Target, ApiError> {
    let state = api.restrict(api.policy_state().await.state);
    let parts = segments(path);
    let (is_exec, reference) = match parts.as_slice() {
        [kind, reference, ..] => (kind == "exec", reference.as_str()),
        _ => return Err(ApiError::page_not_found()),
    };
    let missing = || {
        let kind = if is_exec {
            "exec instance"
        } else {
            "container"
        };
        ApiError::new(
            StatusCode::NOT_FOUND,
            format!("No such {kind}: {reference}"),
        )
    };
    let here = api.here().ok_or_else(missing)?;
    let (node, object) = if is_exec {
        read_exec(reference).unwrap_or_else(|| (here, reference.to_owned()))
    } else {
        match location::find(&state, None, reference) {
            ContainerLocation::Node(found) => (found.node, found.container),
            ContainerLocation::Ambiguous(matches) => return Err(ambiguous(reference, matches)),
            ContainerLocation::Missing => return Err(missing()),
        }
    };
    let node = state.node(node).ok_or_else(missing)?.clone();
    let remote = (node.id != here).then(|| api.engine.of_node(&node, api.control.clone()));
    let object = if !is_exec && is_of_task(&state, node.id, &object) {
        object
    } else {
        require_up(&node)?;
        let engine = remote.as_ref().unwrap_or(&api.engine);
        let path = format!("/{}/{}/json", parts[0], encode(&object));
        let request = engine.ask(
            Method::GET,
            &path,
            HeaderMap::new(),
            RESPONSE_START_DEADLINE,
        );
        let (_, found) = request.await?;
        let id = found[if is_exec { "ContainerID" } else { "Id" }].as_str();
        let id = id.filter(|id| is_of_task(&state, node.id, id));
        let id = id.ok_or_else(missing)?;
        if is_exec { object } else { id.to_owned() }
    };
    let path = with_object(&parts, &object);
    Ok(match remote {
        Some(_) => Target::Remote(RemoteTarget { node, path }),
        None => Target::Local(path),
    })
}

fn is_of_task(state: &State, node: NodeId, container: &str) -> bool {
    let mut tasks = state.tasks_on(node);
    tasks.any(|task| location::has_container(task, container))
}
