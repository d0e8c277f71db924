//! A task's `Swarmr` field: its readiness, its containers, its preemption and the meaning of its error.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::extension::ContainerRole;
use swarmr_spec::nullable::is_default;
use swarmr_state::State;
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, TaskState};

use crate::task_reason::TaskReason;

/// The detail of a log line that names its container, with `all-containers=true`.
pub const CONTAINER_DETAIL: &str = swarmr_spec::container::LABEL_CONTAINER;

/// The detail of a log line that names its task, as in `web.1`, if its container was removed.
pub const TASK_NAME_DETAIL: &str = "com.docker.swarm.task.name";

/// Number of restarts from which a container that waits for the next one is in a crash loop.
pub const CRASH_LOOP_RESTARTS: u32 = 2;

/// Returns the init container that is running or has failed, according to a task's `Err`. A task that
/// does not report each of its containers has no other record of whose status it holds.
pub fn current_init_container(err: &str) -> Option<&str> {
    let reason = err.strip_prefix("waiting for ").unwrap_or(err);
    let rest = reason.strip_prefix("init container ")?;
    rest.split([' ', ':']).next()
}

/// Task information that Docker's API does not have.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskExtension {
    /// Whether the task is running and all its long-running containers are ready.
    pub ready: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub not_ready_reason: String,
    /// The meaning of `Status.Err`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<TaskReason>,
    /// Whether the task was stopped to free capacity for a task of higher priority.
    #[serde(skip_serializing_if = "is_default")]
    pub preempted: bool,
    /// The name of the service that preempted it, if that exists and the caller may see it.
    #[serde(skip_serializing_if = "is_default")]
    pub preempted_by: String,
    /// In start order.
    #[serde(skip_serializing_if = "is_default")]
    pub containers: Vec<TaskContainerStatus>,
}

/// One container of a task.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct TaskContainerStatus {
    pub name: String,
    pub role: ContainerRole,
    /// Empty until the container is created.
    #[serde(rename = "ContainerID")]
    pub container_id: String,
    pub state: ContainerPhase,
    pub ready: bool,
    /// Why it is waiting or is not ready.
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    /// How often it was restarted in place.
    pub restarts: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub started_at: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub exit_code: Option<i64>,
    /// The container that the last restart replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<PreviousContainer>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct PreviousContainer {
    #[serde(rename = "ContainerID")]
    pub container_id: String,
    pub exit_code: i64,
    #[serde(skip_serializing_if = "is_default")]
    pub reason: String,
    pub finished_at: Timestamp,
}

/// Returns a task's containers that keep exiting and wait for their next restart in place.
pub fn crash_looping(task: &swarmr_state::Task) -> impl Iterator<Item = &ContainerReport> {
    let live = task
        .detail()
        .filter(|_| task.is_wanted() && !task.has_ended());
    let containers = live.into_iter().flat_map(|detail| &detail.containers);
    containers.filter(|it| it.phase == ContainerPhase::Waiting && keeps_failing(it))
}

/// Returns whether a container was restarted repeatedly, the last time after a failure. One that exits
/// with 0 and is started again does what its restart policy asks for.
pub fn keeps_failing(container: &ContainerReport) -> bool {
    let previous = container.previous.as_ref().map(|it| it.exit_code);
    container.restarts >= CRASH_LOOP_RESTARTS && container.exit_code.or(previous) != Some(0)
}

pub(crate) fn preemptor<'a>(task: &swarmr_state::Task, state: &'a State) -> Option<&'a str> {
    Some(state.service(**task.preempted_by.as_ref()?)?.name())
}

/// Returns `None` for a task that Docker's fields describe completely.
pub(crate) fn render(task: &swarmr_state::Task, state: &State) -> Option<TaskExtension> {
    let detail = task.detail();
    let reason = TaskReason::of(task);
    if detail.is_none() && task.preempted_by.is_none() && reason.is_none() {
        return None;
    }
    let ready = task.status.state == TaskState::Running && task.is_ready();
    let unready = detail.filter(|_| !ready && !task.has_ended());
    let containers = detail.into_iter().flat_map(|detail| &detail.containers);
    Some(TaskExtension {
        ready,
        not_ready_reason: unready.map_or_else(String::new, |it| it.reason.clone()),
        reason,
        preempted: task.preempted_by.is_some(),
        preempted_by: preemptor(task, state).unwrap_or_default().to_owned(),
        containers: containers
            .map(|report| container(report, task.has_ended()))
            .collect(),
    })
}

/// The managers can end a task without a report from its agent, so `has_ended` takes precedence.
fn container(report: &ContainerReport, has_ended: bool) -> TaskContainerStatus {
    TaskContainerStatus {
        name: report.name.clone(),
        role: report.role,
        container_id: report.id.to_string(),
        state: match report.phase {
            ContainerPhase::Running if has_ended => ContainerPhase::Exited,
            phase => phase,
        },
        ready: report.ready && !has_ended,
        reason: report.reason.clone(),
        restarts: report.restarts,
        started_at: report.started_at,
        exit_code: report.exit_code,
        previous: report.previous.as_ref().map(|it| PreviousContainer {
            container_id: it.id.to_string(),
            exit_code: it.exit_code,
            reason: it.reason.clone(),
            finished_at: it.finished_at,
        }),
    }
}
