//! Handlers for tasks. A client that waits for a service to converge lists its tasks five times a
//! second, so that list is served from the per-service index.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use swarmr_api_types as wire;
use swarmr_api_types::route::filters;
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::filters::Filters;
use swarmr_http_server::request::BufferedRequest;
use swarmr_http_server::{chunked, reply};
use swarmr_state::{State, Task};

use super::services::docker_wait;
use crate::HandlerResult;
use crate::context::Api;

const TASK_STATES: [&str; 14] = [
    "running",
    "shutdown",
    "accepted",
    "ready",
    "remove",
    "complete",
    "new",
    "pending",
    "assigned",
    "preparing",
    "starting",
    "failed",
    "rejected",
    "orphaned",
];

pub(crate) async fn list(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let mut filters = Filters::parse(req.query.get("filters"), filters::TASKS)?;
    filters.read_enum("desired-state", &TASK_STATES)?;
    let state = api.read().await?;
    let mut tasks = candidates(&state, &filters)?;
    let is_waiting = filters.has("_up-to-date");
    let is_docker_cli = docker_wait::is_docker_cli(&req.headers);
    if is_waiting {
        compute::run(|| retain_current(api, &state, &mut tasks)).await;
    }
    let tasks = tasks.into_iter().cloned().collect();
    let render = move |task: Arc<Task>| {
        fits(&task, &state, &filters).then(|| {
            let mut task = wire::task::render(&task, &state);
            if is_docker_cli {
                docker_wait::show_readiness(&mut task, is_waiting);
                if is_waiting {
                    docker_wait::await_rollback(&mut task, &state);
                }
            }
            task
        })
    };
    chunked::list(tasks, render).await
}

pub(crate) async fn inspect(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    let task = state.find_task(name)?;
    reply::ok(&wire::task::render(task, &state))
}

/// Returns the tasks of the requested services or nodes, or else all tasks.
fn candidates<'a>(state: &'a State, filters: &Filters) -> Result<Vec<&'a Arc<Task>>, ApiError> {
    let nodes = filters
        .values("node")
        .iter()
        .map(|name| state.find_node(name).map(|node| node.id))
        .collect::<Result<BTreeSet<_>, _>>()?;
    let services = filters
        .values("service")
        .iter()
        .map(|name| state.find_service(name).map(|service| service.id))
        .collect::<Result<BTreeSet<_>, _>>()?;
    let on_node =
        |task: &Task| nodes.is_empty() || task.node.is_some_and(|node| nodes.contains(&node));
    Ok(if !services.is_empty() {
        services
            .iter()
            .flat_map(|service| state.tasks_of(*service))
            .filter(|task| on_node(task))
            .collect()
    } else if !nodes.is_empty() {
        nodes
            .iter()
            .flat_map(|node| state.tasks_on(*node))
            .collect()
    } else {
        state.tasks().collect()
    })
}

fn fits(task: &Task, state: &State, filters: &Filters) -> bool {
    let service = state.service(task.service);
    let desired = wire::task::DesiredState::of(task);
    filters.fits("desired-state", |word| desired.word() == word)
        && filters.fits("runtime", |runtime| runtime == "container")
        && filters.matches_prefix("id", &task.id.to_string())
        && (!filters.has("name") || filters.matches_prefix("name", &wire::task::name(task, state)))
        && (!filters.has("label")
            || service
                .is_some_and(|service| filters.matches_swarm_labels("label", &service.spec.labels)))
}

/// Keeps only the up-to-date tasks, which a client counts while it waits for a service to converge.
fn retain_current(api: &Api, state: &State, tasks: &mut Vec<&Arc<Task>>) {
    let mut current = BTreeMap::new();
    tasks.retain(|task| {
        let current_ids = current.entry(task.service).or_insert_with(|| {
            let service = state.service(task.service);
            service.map(|service| api.control.current_tasks(state, service))
        });
        current_ids.as_ref().is_some_and(|it| it.contains(&task.id))
    });
}
