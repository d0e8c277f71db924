//! Chooses a task's next action, as a pure function of its desired, observed and reported state.
//!
//! A worker calls [`step`], performs the action, inspects the container and repeats. [`Facts`] is
//! the only persistent state, so a worker that restarts after a crash continues where the previous
//! one stopped.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};
use swarmr_runtime::{Health, Phase};
use swarmr_spec::Timestamp;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{ContainerStatus, TaskState};

use super::fence::Permit;

/// A task's reported status, and the state that must survive an agent restart.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Facts {
    pub(crate) state: TaskState,
    pub(crate) at: Timestamp,
    pub(crate) message: String,
    pub(crate) err: String,
    pub(crate) container: Option<ContainerStatus>,
    /// Why the container was stopped although it should have been running.
    #[serde(default)]
    pub(crate) fate: Option<String>,
    /// Number of completed init containers. The engine is authoritative, because the last init
    /// container is kept until the next container is created.
    #[serde(default)]
    pub(crate) stage: u32,
    /// When the engine last sent the container a signal, or the host began to shut down. Only the
    /// copy in `Board` is kept up to date.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) signalled_at: Option<Timestamp>,
}

impl Facts {
    pub(crate) fn new(at: Timestamp) -> Self {
        Self {
            state: TaskState::Assigned,
            at,
            message: "assigned".to_owned(),
            err: String::new(),
            container: None,
            fate: None,
            stage: 0,
            signalled_at: None,
        }
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.state > TaskState::Running
    }

    /// Returns whether a container was started for the task, which must then not be started again.
    pub(crate) fn was_started(&self) -> bool {
        self.state >= TaskState::Starting
    }
}

/// The observed state of a task's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sight {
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
pub(crate) struct Situation<'a> {
    /// The desired state, or `None` if the task is no longer assigned.
    pub(crate) want: Option<DesiredPhase>,
    /// The restart delay has not elapsed.
    pub(crate) delayed: bool,
    pub(crate) sight: &'a Sight,
    pub(crate) facts: &'a Facts,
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
    Tell(News),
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
    /// Finish, because the task is no longer assigned and nothing of it remains.
    Forget,
}

/// A new task status to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct News {
    pub(crate) state: TaskState,
    /// The status message, in Docker's wording.
    pub(crate) message: Cow<'static, str>,
    pub(crate) err: String,
}

/// The error of a strict service's task that is stopped because the lease expired.
const UNHEARD: &str = "no word from a leader for 10 s, and it must not run twice";
/// The error of a task that failed although its container exited with 0.
pub(crate) const INTERRUPTED: &str = "stopped by a shutdown or restart of the container engine";
/// The reason that a strict service's task waits for a lease.
const UNPERMITTED: &str = "waiting for a word from a leader: it must not run twice";

fn tell(state: TaskState, message: impl Into<Cow<'static, str>>) -> Step {
    Step::Tell(News {
        state,
        message: message.into(),
        err: String::new(),
    })
}

fn failed(err: String) -> Step {
    Step::Tell(News {
        state: TaskState::Failed,
        message: "started".into(),
        err,
    })
}

/// Returns the next action for a task.
pub(crate) fn step(situation: &Situation<'_>) -> Step {
    if *situation.sight == Sight::Unknown {
        return Step::Observe;
    }
    match situation.want {
        None => vanish(situation),
        Some(DesiredPhase::Removed) => remove(situation),
        Some(DesiredPhase::Stopped) => stop(situation),
        Some(DesiredPhase::Draining)
            if !situation.facts.was_started() && !is_running(situation) =>
        {
            // The task never received traffic, so there is nothing to drain.
            stop(situation)
        }
        Some(DesiredPhase::Ready | DesiredPhase::Running | DesiredPhase::Draining) => {
            run(situation)
        }
    }
}

fn is_running(situation: &Situation<'_>) -> bool {
    matches!(situation.sight, Sight::Present(Phase::Running(_)))
}

fn vanish(situation: &Situation<'_>) -> Step {
    match situation.sight {
        Sight::Unknown => Step::Observe,
        Sight::Absent => Step::Forget,
        Sight::Present(Phase::Running(_)) => Step::Stop,
        Sight::Present(Phase::Created | Phase::Exited { .. }) => Step::Remove,
    }
}

fn remove(situation: &Situation<'_>) -> Step {
    match stop(situation) {
        // Report the stop before removing the container, because the slot is free as soon as it has
        // stopped.
        Step::Wait(_) if *situation.sight != Sight::Absent => Step::Remove,
        step => step,
    }
}

fn stop(situation: &Situation<'_>) -> Step {
    if is_running(situation) {
        Step::Stop
    } else if situation.facts.has_ended() {
        Step::Wait(None)
    } else {
        tell(TaskState::Shutdown, "shutdown")
    }
}

fn run(situation: &Situation<'_>) -> Step {
    let facts = situation.facts;
    if facts.has_ended() {
        // A call that timed out may still have started the container.
        return if is_running(situation) {
            Step::Stop
        } else {
            Step::Wait(None)
        };
    }
    if facts.state < TaskState::Accepted {
        return tell(TaskState::Accepted, "accepted");
    }
    if situation.delayed && facts.state < TaskState::Preparing && *situation.sight == Sight::Absent
    {
        return Step::Delay;
    }
    if situation.permit == Permit::Lost && is_running(situation) {
        return match facts.fate {
            None => Step::GiveUp(UNHEARD),
            Some(_) => Step::Stop,
        };
    }
    if let Some(init) = situation.init {
        return run_init(situation, init);
    }
    match situation.sight {
        Sight::Unknown => Step::Observe,
        Sight::Absent if facts.was_started() => failed("the container was removed".to_owned()),
        Sight::Absent => prepare(situation),
        Sight::Present(Phase::Created) => launch(situation),
        Sight::Present(Phase::Running(health)) => tend(situation, *health),
        Sight::Present(Phase::Exited {
            code,
            out_of_memory,
            error,
        }) => end(facts, *code, *out_of_memory, error),
    }
}

/// Runs an init container to completion, as part of preparing the task.
fn run_init(situation: &Situation<'_>, init: Init<'_>) -> Step {
    let Init { name, place, total } = init;
    let message = format!("preparing: init {place} of {total} {name}");
    if situation.facts.state < TaskState::Preparing || situation.facts.message != message {
        return tell(TaskState::Preparing, message);
    }
    match situation.sight {
        Sight::Unknown => Step::Observe,
        Sight::Absent => prepare(situation),
        // Do not start yet: it could interfere with the previous task, which is still running.
        Sight::Present(Phase::Created) if situation.want == Some(DesiredPhase::Ready) => {
            Step::Wait(None)
        }
        Sight::Present(Phase::Created) => match situation.networks {
            NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
                Step::Wait(reason.clone())
            }
            NetworksReady::Ready => start(situation),
        },
        Sight::Present(Phase::Running(_)) => Step::Wait(Some(format!(
            "waiting for init container {name} to end ({place} of {total})"
        ))),
        Sight::Present(Phase::Exited { code: 0, .. }) if situation.facts.fate.is_none() => {
            Step::Advance
        }
        Sight::Present(Phase::Exited {
            code,
            out_of_memory,
            error,
        }) => Step::Tell(News {
            state: TaskState::Failed,
            message: message.into(),
            err: format!(
                "init container {name}: {}",
                exit_text(
                    situation.facts.fate.as_deref(),
                    *code,
                    *out_of_memory,
                    error
                )
            ),
        }),
    }
}

fn prepare(situation: &Situation<'_>) -> Step {
    if situation.facts.state < TaskState::Preparing {
        return tell(TaskState::Preparing, "preparing");
    }
    match situation.networks {
        NetworksReady::Missing(reason) => Step::Wait(reason.clone()),
        NetworksReady::Behind(_) | NetworksReady::Ready if situation.image_missing => Step::Pull,
        NetworksReady::Behind(_) | NetworksReady::Ready => Step::Create,
    }
}

fn launch(situation: &Situation<'_>) -> Step {
    if situation.facts.state < TaskState::Ready {
        return tell(TaskState::Ready, "prepared");
    }
    if situation.want == Some(DesiredPhase::Ready) {
        return Step::Wait(None);
    }
    match situation.networks {
        NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
            Step::Wait(reason.clone())
        }
        NetworksReady::Ready
            if situation.facts.state < TaskState::Starting
                && situation.permit == Permit::Granted =>
        {
            tell(TaskState::Starting, "starting")
        }
        NetworksReady::Ready => start(situation),
    }
}

fn start(situation: &Situation<'_>) -> Step {
    match situation.permit {
        Permit::Granted => Step::Start,
        Permit::Awaited | Permit::Lost => Step::Wait(Some(UNPERMITTED.to_owned())),
    }
}

fn tend(situation: &Situation<'_>, health: Health) -> Step {
    let facts = situation.facts;
    if facts.state < TaskState::Starting {
        return tell(TaskState::Starting, "starting");
    }
    if facts.fate.is_some() {
        return Step::Stop;
    }
    match health {
        Health::Unhealthy => Step::GiveUp("unhealthy container"),
        Health::Starting if facts.state == TaskState::Starting => {
            Step::Wait(Some("waiting for its health check to pass".to_owned()))
        }
        Health::Starting => Step::Wait(None),
        Health::Unchecked | Health::Healthy if facts.state == TaskState::Running => {
            Step::Wait(None)
        }
        Health::Unchecked | Health::Healthy => match situation.networks {
            NetworksReady::Missing(reason) | NetworksReady::Behind(reason) => {
                Step::Wait(reason.clone())
            }
            NetworksReady::Ready if !situation.open => Step::Listen,
            NetworksReady::Ready => tell(TaskState::Running, "started"),
        },
    }
}

fn end(facts: &Facts, code: i64, out_of_memory: bool, error: &str) -> Step {
    if facts.fate.is_none() && code == 0 {
        return tell(TaskState::Complete, "finished");
    }
    failed(exit_text(facts.fate.as_deref(), code, out_of_memory, error))
}

fn exit_text(fate: Option<&str>, code: i64, out_of_memory: bool, error: &str) -> String {
    if fate == Some(INTERRUPTED) {
        return format!("task: {INTERRUPTED}");
    }
    let mut err = format!("task: non-zero exit ({code})");
    let memory = out_of_memory.then_some("killed because it used more memory than its limit");
    let error = Some(error).filter(|error| !error.is_empty());
    for detail in [fate, memory, error].into_iter().flatten() {
        err.push_str(": ");
        err.push_str(detail);
    }
    err
}

#[cfg(test)]
mod tests;
