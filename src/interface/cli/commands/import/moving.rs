//! Moves services, one at a time, between Docker Swarm and swarmr on the same hosts.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::Value;
use swarmr_api_types::doctor::NodeReport;
use swarmr_client::{ClientError, api};
use swarmr_compose::import::{
    ImportAction, Kind, Move, Plan, Swarm, Task, constrained_to, parked, unparked,
};
use swarmr_spec::Nanos;
use tokio::time::Instant;

use super::create::Importer;
use crate::connect::context::Context;
use crate::output::SafeText;
use crate::output::failure::{Exit, Failure};

const POLL_PERIOD: Duration = Duration::from_millis(200);
/// Default timeout for a service's tasks to stop or start. It exceeds any common grace period.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10 * 60);
/// Timeout for all nodes to bind a port that Docker has released.
const PORT_TIMEOUT: Duration = Duration::from_secs(30);
/// Deadline for all nodes to check and repair their networks.
const DOCTOR_DEADLINE: Duration = Duration::from_secs(90);
/// Maximum attempts at an update that conflicts with concurrent updates.
const ATTEMPTS: usize = 8;

/// Moves the services in order and stops at the first failure. The rest keep running in Docker
/// Swarm.
pub(super) async fn move_all(
    importer: &Importer<'_>,
    docker_swarm: &Context,
    plan: &Plan,
    moves: &[Move],
) -> Result<(), Failure> {
    for step in moves {
        let name = &step.service;
        move_one(importer, docker_swarm, plan, step).await.map_err(|failure| {
            let earlier = SafeText::lines_of(&failure.next);
            failure.next(earlier.then(&format!(
                "Use \"--undo {name}\" instead of \"--move {name}\" to revert the move, or repeat the command \
                 to resume it."
            )))
        })?;
        importer.context.say(&format!("service {name} was moved"));
    }
    Ok(())
}

async fn move_one(
    importer: &Importer<'_>,
    docker_swarm: &Context,
    plan: &Plan,
    step: &Move,
) -> Result<(), Failure> {
    let time_limit = importer.timeout.map_or(DEFAULT_TIMEOUT, Nanos::to_std);
    if step.stops_first.is_some() {
        stop(docker_swarm, &step.service, time_limit).await?;
    }
    start(importer, plan, &step.service).await?;
    if step.stops_first.is_none() {
        stop(docker_swarm, &step.service, time_limit).await?;
    }
    if step.ports.is_empty() {
        Ok(())
    } else {
        wait_for_ports(importer.context, &step.ports).await
    }
}

/// Creates the service in swarmr, unless an earlier import did, and waits until it runs.
async fn start(importer: &Importer<'_>, plan: &Plan, name: &str) -> Result<(), Failure> {
    let mut items = plan.items.iter();
    let item = items.find(|it| it.kind == Kind::Service && it.name == name);
    let id = match item.map(|it| (it, &it.fate)) {
        Some((item, ImportAction::Made(body))) => importer.service(item, body).await?,
        _ => {
            let request = api::services::inspect(name).decode_as();
            let service: Value = importer.context.call(request).await?;
            id_of(&service).to_owned()
        }
    };
    importer.wait(name, &id).await
}

/// Stops all tasks of a Docker Swarm service and waits for them to exit.
async fn stop(docker_swarm: &Context, name: &str, time_limit: Duration) -> Result<(), Failure> {
    let id = change(docker_swarm, name, parked).await?;
    wait_for_tasks(docker_swarm, &id, time_limit, "have not stopped", |tasks| {
        !tasks.iter().any(Task::is_there)
    })
    .await
}

/// Updates a Docker Swarm service if `edit` returns a new spec. Returns the service's ID.
async fn change(
    docker_swarm: &Context,
    name: &str,
    edit: impl Fn(&Value) -> Option<Value>,
) -> Result<String, Failure> {
    for attempt in 1.. {
        let request = api::services::inspect(name).decode_as();
        let service: Value = docker_swarm.call(request).await?;
        let id = id_of(&service);
        let Some(spec) = edit(&service["Spec"]) else {
            return Ok(id.to_owned());
        };
        let version = service["Version"]["Index"].to_string();
        let request = api::services::update(id).version(&version).json(&spec);
        match docker_swarm.client.execute(request).await {
            Ok(()) => return Ok(id.to_owned()),
            Err(ClientError::Refused { message, .. })
                if message.contains("out of sequence") && attempt < ATTEMPTS => {}
            Err(error) => return Err(error.into()),
        }
    }
    Err(Failure::error(format!(
        "cannot update {name}: too many concurrent updates"
    )))
}

fn id_of(service: &Value) -> &str {
    service["ID"].as_str().unwrap_or_default()
}

/// Polls until the service's tasks satisfy `predicate`.
async fn wait_for_tasks(
    context: &Context,
    service: &str,
    time_limit: Duration,
    timeout_message: &str,
    predicate: impl Fn(&[Task]) -> bool,
) -> Result<(), Failure> {
    let started = Instant::now();
    loop {
        // Filter locally, because the API rejects a filter that names a removed service.
        let mut tasks: Vec<Task> = context.call(api::tasks::list().decode_as()).await?;
        tasks.retain(|task| task.service_id == service);
        if predicate(&tasks) {
            return Ok(());
        }
        if started.elapsed() >= time_limit {
            let message = format!("timed out: tasks of the service {timeout_message}");
            return Err(Failure::new(Exit::TimedOut, message));
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Triggers network repairs until all nodes have bound the ports that Docker released.
async fn wait_for_ports(context: &Context, ports: &[u16]) -> Result<(), Failure> {
    let client = context.client.with_deadline(DOCTOR_DEADLINE);
    let started = Instant::now();
    loop {
        let request = api::networks::doctor().query(&[("mend", "true")]);
        let nodes: Vec<NodeReport> = serde_json::from_slice(&client.call_bytes(request).await?)
            .map_err(|error| Failure::error(format!("cannot decode the response: {error}")))?;
        let mut remaining = nodes.iter().flat_map(|it| &it.examination.remaining);
        let is_ours = |what: &str| {
            let mut ports = ports.iter();
            ports.any(|port| what.contains(&format!("port {port}/")))
        };
        let Some(drift) = remaining.find(|it| it.part == "port" && is_ours(&it.what)) else {
            return Ok(());
        };
        if started.elapsed() >= PORT_TIMEOUT {
            return Err(Failure::new(
                Exit::Conflict,
                format!("a node cannot publish a port yet: {}", drift.what),
            ));
        }
        tokio::time::sleep(POLL_PERIOD).await;
    }
}

/// Removes the services from swarmr and restarts their tasks in Docker Swarm.
pub(super) async fn undo(
    context: &Context,
    docker_swarm: &Context,
    services: &BTreeSet<String>,
    dry_run: bool,
    timeout: Option<Nanos>,
) -> Result<(), Failure> {
    let time_limit = timeout.map_or(DEFAULT_TIMEOUT, Nanos::to_std);
    for name in services {
        let request = api::services::inspect(name).decode_as();
        let service: Value = docker_swarm.call(request).await?;
        if unparked(&service["Spec"]).is_none() {
            context.say(&format!("service {name} was not moved"));
            continue;
        }
        context.print(&format!(
            "< service {name}: is removed from swarmr, then starts in Docker Swarm\n"
        ))?;
        let node = super::volumes::bound_node(context, name).await?;
        if let Some(node) = &node {
            context.print(&format!(
                "    changed: it is constrained to {node}, which has its volumes\n"
            ))?;
        }
        if dry_run {
            continue;
        }
        // Add the constraint first. After the removal, an interrupted undo could not find out which
        // node has the data.
        if let Some(node) = &node {
            change(docker_swarm, name, |spec| {
                Some(constrained_to(spec.clone(), node))
            })
            .await?;
        }
        let request = api::services::inspect(name).decode_as::<Value>();
        match context.call(request).await {
            Ok(swarmr_service) => {
                let id = id_of(&swarmr_service);
                context.client.execute(api::services::remove(id)).await?;
                wait_for_tasks(context, id, time_limit, "have not stopped", |tasks| {
                    !tasks.iter().any(Task::is_there)
                })
                .await?;
            }
            Err(failure) if failure.exit == Exit::NotFound => {}
            Err(failure) => return Err(failure),
        }
        let id = change(docker_swarm, name, unparked).await?;
        let request = api::services::inspect(&id).decode_as();
        let service: Value = docker_swarm.call(request).await?;
        let replicas = service["Spec"]["Mode"]["Replicated"]["Replicas"].as_u64();
        let desired = usize::try_from(replicas.unwrap_or(1)).unwrap_or(usize::MAX);
        wait_for_tasks(docker_swarm, &id, time_limit, "are not running", |tasks| {
            let running = tasks.iter().filter(|it| it.status.state == "running");
            running.count() >= desired
        })
        .await?;
        context.say(&format!("service {name} was moved back"));
    }
    Ok(())
}

/// Removes the moved services from Docker Swarm.
pub(super) async fn finish(
    context: &Context,
    docker_swarm: &Context,
    swarm: &Swarm,
    dry_run: bool,
) -> Result<(), Failure> {
    let (moved, remaining): (Vec<_>, Vec<_>) = swarm
        .services
        .iter()
        .partition(|service| swarmr_compose::import::is_parked(&service.spec));
    for service in &moved {
        context.print(&format!(
            "- service {} in Docker Swarm\n",
            service.spec.name
        ))?;
        if !dry_run {
            let request = api::services::remove(&service.id);
            docker_swarm.client.execute(request).await?;
        }
    }
    context.say(&match remaining.len() {
        0 => "Docker Swarm has no other services: run \"docker swarm leave --force\" on each node to shut it down"
            .to_owned(),
        remaining => format!("{remaining} services were not moved and remain in Docker Swarm"),
    });
    Ok(())
}
