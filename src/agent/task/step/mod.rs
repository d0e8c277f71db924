//! Chooses a task's next action, as a pure function of its desired, observed and reported state.
//!
//! A worker calls [`step`], performs the action, inspects the container and repeats. [`TaskRecord`] is
//! the only persistent state, so a worker that restarts after a crash continues where the previous
//! one stopped.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use swarmr_runtime::{Health, Phase};
use swarmr_spec::Timestamp;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{ContainerStatus, EVICTED, PREPARED, TaskState};

use super::fence::Permit;
use super::pod::record::PodRecord;

/// A task's reported status, and the state that must survive an agent restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TaskRecord {
    pub(crate) state: TaskState,
    pub(crate) at: Timestamp,
    pub(crate) message: String,
    pub(crate) err: String,
    pub(crate) container: Option<ContainerStatus>,
    /// Why the container was stopped although it should have been running.
    #[serde(default, rename = "fate")]
    pub(crate) stop_reason: Option<String>,
    /// Number of completed init containers. After an agent restart, the engine's container list
    /// overrides this value; a completed init container is kept for that purpose until the next
    /// container is created.
    #[serde(default)]
    pub(crate) stage: u32,
    /// When the engine last sent the container a signal, or the host began to shut down. Only the
    /// copy in `TaskStatusTable` is kept up to date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) signalled_at: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) pod: Option<Box<PodRecord>>,
    /// A pod with a `stop_reason` ends as rejected instead of failed, because it could not be prepared.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_rejected: bool,
}

impl TaskRecord {
    pub(crate) fn new(at: Timestamp) -> Self {
        Self {
            state: TaskState::Assigned,
            at,
            message: "assigned".to_owned(),
            err: String::new(),
            container: None,
            stop_reason: None,
            stage: 0,
            signalled_at: None,
            pod: None,
            is_rejected: false,
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state > TaskState::Running
    }

    pub(crate) fn is_evicted(&self) -> bool {
        self.stop_reason
            .as_ref()
            .is_some_and(|it| it.starts_with(EVICTED))
    }

    /// Returns whether a container was started for the task. If so, the task must not be started
    /// again.
    pub(crate) fn was_started(&self) -> bool {
        self.state >= TaskState::Starting
    }
}

/// The observed state of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ObservedState {
    /// Not inspected yet, or invalidated by a later event.
    Unknown,
    Absent,
    Present(Phase),
}

/// The readiness of the networks that one task needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum NetworksReady {
    /// An engine network is missing, so the container cannot be created. Carries the reason, unless
    /// the network is simply still being created.
    Missing(Option<String>),
    /// Addresses and DNS names are not in effect yet. The container may be created, but not
    /// started.
    Behind(Option<String>),
    Ready,
}

/// All inputs of a step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StepInput<'a> {
    /// The desired state, or `None` if the task is no longer assigned.
    pub(crate) want: Option<DesiredPhase>,
    /// The restart delay has not elapsed.
    pub(crate) delayed: bool,
    pub(crate) observed: &'a ObservedState,
    pub(crate) record: &'a TaskRecord,
    pub(crate) networks: &'a NetworksReady,
    /// Whether this node may run the task. Always granted unless its service is strict.
    pub(crate) permit: Permit,
    /// The image has yet to be obtained.
    pub(crate) image_missing: bool,
    /// Whether the application listens on its published ports, or the wait for that has ended.
    pub(crate) open: bool,
    /// Set if the observed container, or the next one to create, is an init container.
    pub(crate) init: Option<Init<'a>>,
}

/// Identifies one of a task's init containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Init<'a> {
    pub(crate) name: &'a str,
    /// Its position, starting at 1.
    pub(crate) place: u32,
    pub(crate) total: usize,
}

/// The next action for a task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Observe,
    Report(StatusUpdate),
    /// Wait for the restart delay before preparing anything.
    Delay,
    Pull,
    Create,
    Start,
    /// Move on to the next container, because the init container has completed.
    Advance,
    /// Check whether the application listens on its published ports.
    Listen,
    Stop,
    /// Stop the container although it should be running, for this reason.
    GiveUp(&'static str),
    Remove,
    /// Wait until something changes. Carries the reason, if it should be reported.
    Wait(Option<String>),
    /// End the worker, because the task is no longer assigned and its container has been removed.
    Forget,
}

/// A new task status to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StatusUpdate {
    pub(crate) state: TaskState,
    /// The status message, in Docker's wording.
    pub(crate) message: Cow<'static, str>,
    pub(crate) err: String,
}

/// The error of a strict service's task that is stopped because the lease expired.
pub(crate) const LEASE_EXPIRED: &str =
    "fenced: no contact with a leader for 10 s, and the task must not run twice";
/// The error of a task that failed although its container exited with 0.
pub(crate) const INTERRUPTED: &str = "stopped by a shutdown or restart of the container engine";
/// The error of a container that is stopped because of the engine's health check.
pub(crate) const UNHEALTHY: &str = "unhealthy container";
/// The reason that a strict service's task waits for a lease.
pub(crate) const AWAITING_LEASE: &str =
    "waiting for a lease from the leader, because the task must not run twice";

fn report(state: TaskState, message: impl Into<Cow<'static, str>>) -> Step {
    Step::Report(StatusUpdate {
        state,
        message: message.into(),
        err: String::new(),
    })
}

fn failed(err: String) -> Step {
    Step::Report(StatusUpdate {
        state: TaskState::Failed,
        message: "started".into(),
        err,
    })
}

/// Returns the next action for a task.
pub(crate) fn step(input: &StepInput<'_>) -> Step {
    if *input.observed == ObservedState::Unknown {
        return Step::Observe;
    }
    match input.want {
        None => clean_up(input),
        Some(DesiredPhase::Removed) => remove(input),
        Some(DesiredPhase::Stopped) => stop(input),
        Some(DesiredPhase::Draining) if !input.record.was_started() && !is_running(input) => {
            // The task never received traffic, so there is nothing to drain.
            stop(input)
        }
        Some(DesiredPhase::Ready | DesiredPhase::Running | DesiredPhase::Draining) => run(input),
    }
}

fn is_running(input: &StepInput<'_>) -> bool {
    matches!(input.observed, ObservedState::Present(Phase::Running(_)))
}

fn clean_up(input: &StepInput<'_>) -> Step {
    match input.observed {
        ObservedState::Unknown => Step::Observe,
        ObservedState::Absent => Step::Forget,
        ObservedState::Present(Phase::Running(_)) => Step::Stop,
        ObservedState::Present(Phase::Created | Phase::Exited { .. }) => Step::Remove,
    }
}

fn remove(input: &StepInput<'_>) -> Step {
    match stop(input) {
        // Report the stop before removing the container, because the task's slot is free as soon as
        // the container has stopped.
        Step::Wait(_) if *input.observed != ObservedState::Absent => Step::Remove,
        step => step,
    }
}

fn stop(input: &StepInput<'_>) -> Step {
    if is_running(input) {
        Step::Stop
    } else if input.record.has_ended() {
        Step::Wait(None)
    } else {
        report(TaskState::Shutdown, "shutdown")
    }
}

fn run(input: &StepInput<'_>) -> Step {
    let record = input.record;
    if record.has_ended() {
        // A call that timed out may still have started the container.
        return if is_running(input) {
            Step::Stop
        } else {
            Step::Wait(None)
        };
    }
    if record.state < TaskState::Accepted {
        return report(TaskState::Accepted, "accepted");
    }
    if input.delayed
        && record.state < TaskState::Preparing
        && *input.observed == ObservedState::Absent
    {
        return Step::Delay;
    }
    if input.permit == Permit::Lost && is_running(input) {
        return match record.stop_reason {
            None => Step::GiveUp(LEASE_EXPIRED),
            Some(_) => Step::Stop,
        };
    }
    if let Some(init) = input.init {
        return run_init(input, init);
    }
    match input.observed {
        ObservedState::Unknown => Step::Observe,
        ObservedState::Absent if record.was_started() => {
            failed("the container was removed".to_owned())
        }
        ObservedState::Absent => prepare(input),
        ObservedState::Present(Phase::Created) => launch(input),
        ObservedState::Present(Phase::Running(health)) => monitor(input, *health),
        ObservedState::Present(Phase::Exited {
            code,
            out_of_memory,
            error,
        }) => end(record, *code, *out_of_memory, error),
    }
}

/// Runs an init container to completion, as part of preparing the task.
fn run_init(input: &StepInput<'_>, init: Init<'_>) -> Step {
    let Init { name, place, total } = init;
    let is_held = *input.observed == ObservedState::Present(Phase::Created)
        && input.want == Some(DesiredPhase::Ready);
    let message = if is_held {
        PREPARED.to_owned()
    } else {
        format!("preparing: init {place} of {total} {name}")
    };
    if input.record.state < TaskState::Preparing || input.record.message != message {
        return report(TaskState::Preparing, message);
    }
    match input.observed {
        ObservedState::Unknown => Step::Observe,
        ObservedState::Absent => prepare(input),
        // Do not start the init container yet: it could interfere with the task that this one
        // replaces, which is still running.
        ObservedState::Present(Phase::Created) if is_held => Step::Wait(None),
        ObservedState::Present(Phase::Created) => match input.networks {
            NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
                Step::Wait(reason.clone())
            }
            NetworksReady::Ready => start(input),
        },
        ObservedState::Present(Phase::Running(_)) => Step::Wait(Some(format!(
            "waiting for init container {name} to complete ({place} of {total})"
        ))),
        ObservedState::Present(Phase::Exited { code: 0, .. })
            if input.record.stop_reason.is_none() =>
        {
            Step::Advance
        }
        ObservedState::Present(Phase::Exited {
            code,
            out_of_memory,
            error,
        }) => Step::Report(StatusUpdate {
            state: TaskState::Failed,
            message: message.into(),
            err: format!(
                "init container {name}: {}",
                exit_text(
                    input.record.stop_reason.as_deref(),
                    *code,
                    *out_of_memory,
                    error
                )
            ),
        }),
    }
}

fn prepare(input: &StepInput<'_>) -> Step {
    if input.record.state < TaskState::Preparing {
        return report(TaskState::Preparing, "preparing");
    }
    match input.networks {
        NetworksReady::Missing(reason) => Step::Wait(reason.clone()),
        NetworksReady::Behind(_) | NetworksReady::Ready if input.image_missing => Step::Pull,
        NetworksReady::Behind(_) | NetworksReady::Ready => Step::Create,
    }
}

fn launch(input: &StepInput<'_>) -> Step {
    if input.record.state < TaskState::Ready {
        return report(TaskState::Ready, PREPARED);
    }
    if input.want == Some(DesiredPhase::Ready) {
        return Step::Wait(None);
    }
    match input.networks {
        NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
            Step::Wait(reason.clone())
        }
        NetworksReady::Ready
            if input.record.state < TaskState::Starting && input.permit == Permit::Granted =>
        {
            report(TaskState::Starting, "starting")
        }
        NetworksReady::Ready => start(input),
    }
}

fn start(input: &StepInput<'_>) -> Step {
    match input.permit {
        Permit::Granted => Step::Start,
        Permit::Awaited | Permit::Lost => Step::Wait(Some(AWAITING_LEASE.to_owned())),
    }
}

fn monitor(input: &StepInput<'_>, health: Health) -> Step {
    let record = input.record;
    if record.state < TaskState::Starting {
        return report(TaskState::Starting, "starting");
    }
    if record.stop_reason.is_some() {
        return Step::Stop;
    }
    match health {
        Health::Unhealthy => Step::GiveUp(UNHEALTHY),
        Health::Starting if record.state == TaskState::Starting => {
            Step::Wait(Some("waiting for its health check to pass".to_owned()))
        }
        Health::Starting => Step::Wait(None),
        Health::Unchecked | Health::Healthy if record.state == TaskState::Running => {
            Step::Wait(None)
        }
        Health::Unchecked | Health::Healthy => match input.networks {
            NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
                Step::Wait(reason.clone())
            }
            NetworksReady::Ready if !input.open => Step::Listen,
            NetworksReady::Ready => report(TaskState::Running, "started"),
        },
    }
}

fn end(record: &TaskRecord, code: i64, out_of_memory: bool, error: &str) -> Step {
    if record.stop_reason.is_none() && code == 0 {
        return report(TaskState::Complete, "finished");
    }
    failed(exit_text(
        record.stop_reason.as_deref(),
        code,
        out_of_memory,
        error,
    ))
}

pub(crate) fn exit_text(
    stop_reason: Option<&str>,
    code: i64,
    out_of_memory: bool,
    error: &str,
) -> String {
    if stop_reason == Some(INTERRUPTED) {
        return format!("task: {INTERRUPTED}");
    }
    let mut err = format!("task: non-zero exit ({code})");
    let memory = out_of_memory.then_some("killed because it used more memory than its limit");
    let error = Some(error).filter(|error| !error.is_empty());
    for detail in [stop_reason, memory, error].into_iter().flatten() {
        err.push_str(": ");
        err.push_str(detail);
    }
    err
}

#[cfg(test)]
mod tests;
