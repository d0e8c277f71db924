//! Refuses a route that asks a running authentication service on a closed port. Only a starting task is
//! checked for its ports, so the update would succeed while the route refuses every request.

use std::collections::BTreeSet;
use std::time::Duration;

use hyper::header::HeaderMap;
use swarmr_http_server::error::ApiError;
use swarmr_spec::{Nanos, ServiceSpec};
use swarmr_state::objects::service::Rollout;
use swarmr_state::{State, Task};
use tokio::time::timeout;

use super::docker_wait::is_docker_cli;
use crate::context::Api;
use crate::engine::connect;

/// Deadline for one check. A port whose task has not answered by then is accepted.
const DEADLINE: Duration = Duration::from_secs(3);
/// How long a task that was not checked for its ports may still be loading.
const LONGEST_STARTUP: Nanos = Nanos::from_secs(60);

/// Checks the spec of a request to create or update one service, and returns warnings.
pub(super) async fn check_request(
    api: &Api,
    headers: &HeaderMap,
    spec: &ServiceSpec,
) -> Result<Vec<String>, ApiError> {
    // Docker's CLI writes a stack's services one by one, and may update the other one next.
    if is_docker_cli(headers) && spec.stack().is_some() {
        return Ok(Vec::new());
    }
    check(api, &[spec]).await
}

/// Checks specs that are written together, and returns warnings.
pub(crate) async fn check(api: &Api, specs: &[&ServiceSpec]) -> Result<Vec<String>, ApiError> {
    let routes = specs.iter().flat_map(|spec| spec.routes());
    let ports: BTreeSet<(String, u16)> = routes
        .filter_map(|route| route.forward_auth.map(|auth| (auth.service, auth.port)))
        .filter(|(name, _)| specs.iter().all(|spec| spec.name != *name))
        .collect();
    let mut warnings = Vec::new();
    for (name, port) in ports {
        let state = api.local_state();
        let Some(service) = state.service_named(&name) else {
            continue;
        };
        if service.spec.is_workload()
            || service.rollout.as_ref().is_some_and(Rollout::is_unfinished)
            || is_in_use(&state, &name, port)
        {
            continue;
        }
        let tasks = state.tasks_of(service.id).filter(|task| task.is_serving());
        let Some(oldest) = tasks.min_by_key(|task| task.running_since) else {
            continue;
        };
        if timeout(DEADLINE, is_closed(api, oldest, port)).await != Ok(Some(true)) {
            continue;
        }
        let problem = format!(
            "the authentication service {name} does not listen on port {port}, so its route would refuse all requests"
        );
        let now = api.control.cluster_time(&state);
        let is_young = oldest
            .running_since
            .is_none_or(|since| now < since + LONGEST_STARTUP);
        if is_young && !state.serves_routes(&service.spec) {
            warnings.push(format!("{problem}; it may still be starting"));
        } else {
            return Err(ApiError::bad_request(format!(
                "{problem}: correct the port of forward-auth, or update {name} first"
            )));
        }
    }
    Ok(warnings)
}

/// An outage of the authentication service must not block other changes to the routes that use it.
fn is_in_use(state: &State, name: &str, port: u16) -> bool {
    let users = state.protected_services().filter(|(auth, _)| *auth == name);
    users
        .flat_map(|(_, user)| user.spec.routes())
        .filter_map(|route| route.forward_auth)
        .any(|auth| auth.service == name && auth.port == port)
}

async fn is_closed(api: &Api, task: &Task, port: u16) -> Option<bool> {
    let container = task.status.container.as_ref()?.id.to_string();
    if task.node == api.here() {
        return Some(connect::is_refused(&api.engine, &container, port).await);
    }
    let node = api.control.local_state().node(task.node?)?.clone();
    let engine = api.engine.of_node(&node, api.control.clone());
    Some(connect::is_refused(&engine, &container, port).await)
}
