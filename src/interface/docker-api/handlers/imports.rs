//! Finds a Docker Compose project on the nodes, and passes the steps of its import on to one of them.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use hyper::StatusCode;
use swarmr_api_types::import::ProjectOnNode;
use swarmr_control::status::name;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::import::ImportRequest;
use swarmr_spec::import::{ComposeProject, ImportStep};
use swarmr_spec::remote::ClientRole;
use swarmr_spec::{NodeId, ServiceId, image};
use swarmr_state::assignment::AssignedLogin;
use swarmr_state::{Node, State};

use super::services::login;
use crate::HandlerResult;
use crate::context::Api;

/// Number of nodes that are asked concurrently.
const CONCURRENCY: usize = 64;
const STEP_DEADLINE: Duration = Duration::from_secs(10);
/// Deadline for fetching an image, or measuring directories.
const WORK_DEADLINE: Duration = Duration::from_secs(3600);

pub(crate) async fn survey(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    let directory = req.query.get("directory").unwrap_or_default();
    if !directory.is_empty() && api.caller.role() != ClientRole::Admin {
        return Err(ApiError::new(
            StatusCode::FORBIDDEN,
            "looking for a directory on the nodes requires the admin role",
        ));
    }
    let state = api.read().await?;
    let mut requests = Vec::new();
    for node in state.nodes().filter(|it| !it.status.has_left()) {
        requests.push(inspect(api, node.clone(), stack, directory));
    }
    let found = futures::stream::iter(requests).buffered(CONCURRENCY);
    let found: Vec<ProjectOnNode> = found.collect().await;
    reply::ok(&found)
}

async fn inspect(api: &Api, node: Arc<Node>, stack: &str, directory: &str) -> ProjectOnNode {
    let step = ImportStep::Inspect(directory.to_owned());
    let (mut project, error) = match send(api, &node, stack, step, None).await {
        Ok(project) => (project, None),
        Err(error) => (ComposeProject::default(), Some(error.body.message)),
    };
    if api.caller.role() != ClientRole::Admin {
        for container in &mut project.containers {
            container.variables.clear();
        }
    }
    ProjectOnNode {
        node_id: node.id,
        node: name(&node).to_owned(),
        takes_tasks: node.takes_tasks(),
        project,
        error,
    }
}

pub(crate) async fn step(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    // A step without a value is a string, which the decoder for objects would refuse.
    let step: ImportStep = serde_json::from_slice(&req.body)
        .map_err(|error| ApiError::bad_request(format!("invalid step: {error}")))?;
    let state = api.read().await?;
    let node = state.find_node(req.query.get("node").unwrap_or_default())?;
    let login = match &step {
        ImportStep::Fetch(reference) => credentials(req, &state, reference),
        ImportStep::Hold | ImportStep::Released => {
            return Err(ApiError::bad_request(
                "only a manager sends this step, for a release with the option ImportsFrom",
            ));
        }
        _ => None,
    };
    reply::ok(&send(api, node, stack, step, login).await?)
}

/// Fails unless the node still waits for the stack's release. It then keeps the project stopped for
/// longer than a proposal takes.
pub(crate) async fn hold(
    api: &Api,
    state: &State,
    node: NodeId,
    stack: &str,
) -> Result<(), ApiError> {
    if api.caller.role() != ClientRole::Admin {
        let message = "importing a Compose project requires the admin role";
        return Err(ApiError::new(StatusCode::FORBIDDEN, message));
    }
    let node = state.find_node(&node.to_string())?;
    send(api, node, stack, ImportStep::Hold, None).await?;
    Ok(())
}

/// Ends a [`hold`] early, so that a release that fails at once is undone at once.
pub(crate) async fn released(api: &Api, state: &State, node: NodeId, stack: &str) {
    if let Some(node) = state.node(node)
        && let Err(error) = send(api, node, stack, ImportStep::Released, None).await
    {
        tracing::info!(stack, why = %error.body.message, "cannot report the release of an import");
    }
}

async fn send(
    api: &Api,
    node: &Node,
    stack: &str,
    step: ImportStep,
    login: Option<AssignedLogin>,
) -> Result<ComposeProject, ApiError> {
    let deadline = match step {
        ImportStep::Fetch(_) | ImportStep::Begin(_) => WORK_DEADLINE,
        _ => STEP_DEADLINE,
    };
    let request = ImportRequest {
        project: stack.to_owned(),
        step,
        login,
    };
    let response = api.control.import(node, request, deadline).await;
    response.map_err(|error| {
        ApiError::new(
            StatusCode::CONFLICT,
            format!("node {}: {error}", name(node)),
        )
    })
}

/// Returns the client's credentials for an image's registry, or else the cluster's.
fn credentials(req: &BufferedRequest, state: &State, reference: &str) -> Option<AssignedLogin> {
    let registry = image::registry(reference);
    let own = login(&req.headers, reference).map(|it| it.auth);
    let logins = state.logins_of(ServiceId::from_bits(0), registry, own);
    logins.into_iter().flatten().next()
}
