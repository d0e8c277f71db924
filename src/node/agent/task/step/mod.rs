//! Chooses a task's next action, as a pure function of its desired, observed and reported state.
//!
//! Containers start in their listed order, and an init container or a sidecar holds back those after
//! it. The main container and its peers stop first, then the sidecars in reverse, then the sandbox.

use std::borrow::Cow;

use swarmr_spec::extension::ContainerRole;
use swarmr_state::assignment::DesiredPhase;
use swarmr_state::objects::task::{PREPARED, TaskState};

use crate::task::fence::Permit;
use crate::task::record::TaskRecord;

/// The error of a strict service's task that is stopped because the lease expired.
const LEASE_EXPIRED: &str =
    "fenced: no contact with a leader for 10 s, and the task must not run twice";
/// The reason that a strict service's task waits for a lease.
const AWAITING_LEASE: &str =
    "waiting for a lease from the leader, because the task must not run twice";
pub(crate) const SANDBOX_DIED: &str = "the task's sandbox container stopped";

/// All inputs of a step.
#[derive(Debug, Clone, Copy)]
pub(crate) struct StepInput<'a> {
    /// The desired state, or `None` if the task is no longer assigned.
    pub(crate) want: Option<DesiredPhase>,
    /// The task's restart delay has not elapsed.
    pub(crate) delayed: bool,
    pub(crate) record: &'a TaskRecord,
    pub(crate) networks: &'a NetworksReady,
    pub(crate) permit: Permit,
    pub(crate) sandbox: SandboxState,
    /// Whether a dead sandbox is replaced. Otherwise the task fails.
    pub(crate) replaces_sandbox: bool,
    pub(crate) members: &'a [MemberState<'a>],
    /// The ephemeral containers, whose positions follow those of `members`.
    pub(crate) ephemeral: &'a [MemberState<'a>],
    /// Whether the wait for the published ports has ended.
    pub(crate) listens: bool,
    /// Whether any container of the task is left on the engine.
    pub(crate) has_containers: bool,
    /// Whether the main container and its peers may finish after one of them has failed for good, as
    /// in Kubernetes.
    pub(crate) outlives_failures: bool,
    /// Whether the containers before the main one run while the task is held, so that a client can
    /// attach to the main one before it starts.
    pub(crate) holds_only_main: bool,
    /// The task's status has no detail for each container, so its error must include that.
    pub(crate) is_plain: bool,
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

/// A new task status to report.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct StatusUpdate {
    pub(crate) state: TaskState,
    /// The status message, in Docker's wording.
    pub(crate) message: Cow<'static, str>,
    pub(crate) err: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SandboxState {
    Unneeded,
    Absent,
    Created,
    Running,
    Dead,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberState<'a> {
    pub(crate) name: &'a str,
    pub(crate) role: ContainerRole,
    pub(crate) wait_for: &'a [String],
    pub(crate) status: Status,
    pub(crate) has_run: bool,
    /// Why it is not ready, or why it failed.
    pub(crate) reason: Cow<'a, str>,
}

/// The state of one position in a pod.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Status {
    NeedsImage,
    /// It cannot be created now, such as for lack of a secret.
    Blocked,
    Absent,
    Created,
    /// It runs, but its hooks, its startup probe or the engine's health check have yet to pass.
    Starting,
    Unready,
    Ready,
    /// It runs, but has failed a check and must be stopped.
    MustStop,
    Stopping,
    /// It has exited, and its restart delay has not elapsed.
    BackingOff,
    RestartDue,
    Succeeded,
    Failed,
}

/// The next action for a task. Numbers are positions of its containers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Report(StatusUpdate),
    Delay,
    Pull(usize),
    CreateSandbox,
    StartSandbox,
    /// Make way for a new sandbox, in which the containers start over.
    ReplaceSandbox,
    Create(usize),
    Start(usize),
    /// Make way for a new container in the place of one that has exited.
    Restart(usize),
    /// Check whether the application listens on its published ports.
    Listen,
    /// Begin to stop a container, without waiting for it.
    Stop(usize, StopKind),
    StopSandbox,
    /// End the task although it should be running, with this error.
    Abort(String),
    Remove,
    /// Wait until something changes. Carries the reason, if it should be reported.
    Wait(Option<String>),
    Forget,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StopKind {
    /// The rest of the task keeps running.
    Alone,
    /// The task ends, and its containers share one grace period.
    InOrder,
    /// The task has lost its lease or its network, so there is no order and there are no hooks.
    Immediate,
}

impl Status {
    const fn runs(self) -> bool {
        matches!(
            self,
            Self::Starting | Self::Unready | Self::Ready | Self::MustStop | Self::Stopping
        )
    }
}

impl MemberState<'_> {
    /// Returns the reason, with the container's name unless it is the main one. Clients parse the
    /// reasons of init containers, in `current_init_container`.
    pub(crate) fn qualified_reason(&self) -> String {
        let Self { name, reason, .. } = self;
        match self.role {
            ContainerRole::Main => reason.to_string(),
            ContainerRole::Init => format!("init container {name}: {reason}"),
            ContainerRole::Sidecar | ContainerRole::Peer => format!("container {name}: {reason}"),
        }
    }

    const fn is_application(&self) -> bool {
        matches!(self.role, ContainerRole::Main | ContainerRole::Peer)
    }

    /// Returns whether the containers after this one have to wait for it.
    const fn blocks_successors(&self) -> bool {
        match self.role {
            ContainerRole::Init => !matches!(self.status, Status::Succeeded),
            ContainerRole::Sidecar => !matches!(self.status, Status::Unready | Status::Ready),
            ContainerRole::Main | ContainerRole::Peer => false,
        }
    }
}

impl<'a> StepInput<'a> {
    /// Returns whether the task's containers are being stopped for good.
    pub(crate) fn is_ending(&self) -> bool {
        let mut application = self.members.iter().filter(|it| it.is_application());
        let has_completed = application.all(|it| it.status == Status::Succeeded);
        !self.should_run()
            || self.record.has_ended()
            || self.record.stop_reason.is_some()
            || has_completed
    }

    /// Returns the first container that keeps the task from being ready.
    pub(crate) fn first_unready(&self) -> Option<&'a MemberState<'a>> {
        let mut active = self.active().map(|(_, member)| member);
        active.find(|it| match it.role {
            ContainerRole::Init => it.blocks_successors(),
            _ => it.status != Status::Ready,
        })
    }

    /// Returns all containers with their positions, including the ephemeral ones.
    fn all(&self) -> impl Iterator<Item = (usize, &'a MemberState<'a>)> + use<'a> {
        self.members.iter().chain(self.ephemeral).enumerate()
    }

    /// Returns whether the task has yet to join its networks, as it must again with a new sandbox.
    fn awaits_networks(&self) -> bool {
        self.record.state < TaskState::Running
            || matches!(self.sandbox, SandboxState::Absent | SandboxState::Created)
    }

    fn should_run(&self) -> bool {
        match self.want {
            Some(DesiredPhase::Ready | DesiredPhase::Running) => true,
            // A task that never received traffic has nothing to drain.
            Some(DesiredPhase::Draining) => self.record.was_started() || self.has_main_run(),
            Some(DesiredPhase::Stopped | DesiredPhase::Removed) | None => false,
        }
    }

    fn must_not_start(&self) -> bool {
        let is_main_next = || {
            self.find(Status::Created)
                .is_some_and(|(_, member)| member.role == ContainerRole::Main)
        };
        self.want == Some(DesiredPhase::Ready) && (!self.holds_only_main || is_main_next())
    }

    /// Returns whether the task has done all that it can before it is allowed to start.
    fn is_held(&self) -> bool {
        self.must_not_start()
            && self.find(Status::NeedsImage).is_none()
            && self.find(Status::Blocked).is_none()
            && (self.sandbox == SandboxState::Created || self.find(Status::Created).is_some())
    }

    fn has_main_run(&self) -> bool {
        let mut members = self.members.iter();
        members.any(|it| it.role == ContainerRole::Main && it.has_run)
    }

    /// Returns the position of the last container that has run. Those before it have let it start,
    /// whatever has become of them since.
    fn frontier(&self) -> usize {
        self.members.iter().rposition(|it| it.has_run).unwrap_or(0)
    }

    /// Returns the containers, except for the init containers that are known to have completed.
    fn active(&self) -> impl Iterator<Item = (usize, &'a MemberState<'a>)> + use<'a> {
        let frontier = self.frontier();
        let members = self.members.iter().enumerate();
        members
            .filter(move |(position, it)| it.role != ContainerRole::Init || *position >= frontier)
    }

    fn find(&self, status: Status) -> Option<(usize, &'a MemberState<'a>)> {
        self.active().find(|(_, member)| member.status == status)
    }

    /// Returns the container whose failure ends the task now.
    fn fatal_failure(&self) -> Option<&'a MemberState<'a>> {
        let (_, failed) = self.find(Status::Failed)?;
        let mut application = self.members.iter().filter(|it| it.is_application());
        let has_finished =
            application.all(|it| matches!(it.status, Status::Succeeded | Status::Failed));
        (has_finished || !self.outlives_failures || !failed.is_application()).then_some(failed)
    }

    /// Returns whether a container that `member` waits for is neither ready nor complete.
    fn has_unready_dependency(&self, member: &MemberState<'_>) -> bool {
        self.members.iter().any(|other| {
            member.wait_for.iter().any(|name| name == other.name)
                && !matches!(other.status, Status::Ready | Status::Succeeded)
        })
    }

    /// Returns the place of an init container among the others, such as `1 of 2`.
    fn init_position_text(&self, init: &MemberState<'_>) -> String {
        let inits = || {
            self.members
                .iter()
                .filter(|it| it.role == ContainerRole::Init)
        };
        let earlier = inits().take_while(|it| it.name != init.name).count();
        format!("{} of {}", earlier + 1, inits().count())
    }

    /// Returns `step` if the engine has the task's networks.
    fn if_networks_exist(&self, step: Step) -> Step {
        match self.networks {
            NetworksReady::Missing(reason) if self.awaits_networks() => Step::Wait(reason.clone()),
            _ => step,
        }
    }

    /// Returns `step` if the task's networks are in effect.
    fn if_networks_ready(&self, step: Step) -> Step {
        match self.networks {
            NetworksReady::Missing(reason) | NetworksReady::Behind(reason)
                if self.awaits_networks() =>
            {
                Step::Wait(reason.clone())
            }
            _ => step,
        }
    }

    /// Returns `step` if a container may be started.
    fn if_may_start(&self, step: Step) -> Step {
        if self.must_not_start() {
            return Step::Wait(None);
        }
        self.if_networks_ready(match self.permit {
            Permit::Granted => step,
            Permit::Awaited | Permit::Lost => Step::Wait(Some(AWAITING_LEASE.to_owned())),
        })
    }
}

fn report(state: TaskState, message: impl Into<Cow<'static, str>>) -> Step {
    Step::Report(StatusUpdate {
        state,
        message: message.into(),
        err: String::new(),
    })
}

/// Reports a plain task as failed, in Docker's wording.
fn report_exit(input: &StepInput<'_>, failed: &MemberState<'_>) -> Step {
    Step::Report(StatusUpdate {
        state: TaskState::Failed,
        message: match failed.role {
            ContainerRole::Init => input.record.message.clone().into(),
            _ => "started".into(),
        },
        err: failed.qualified_reason(),
    })
}

/// Returns the next action for a task.
pub(crate) fn next_step(input: &StepInput<'_>) -> Step {
    let state = input.record.state;
    if input.is_ending() {
        return stop(input).unwrap_or_else(|| end(input));
    }
    if state < TaskState::Accepted {
        return report(TaskState::Accepted, "accepted");
    }
    if input.delayed && state < TaskState::Preparing && !input.has_containers {
        return Step::Delay;
    }
    let mut members = input.members.iter();
    let runs = input.sandbox == SandboxState::Running || members.any(|it| it.status.runs());
    if input.permit == Permit::Lost && runs {
        return Step::Abort(LEASE_EXPIRED.to_owned());
    }
    if let Some(step) = progress(input) {
        return step;
    }
    if let Some(failed) = input.fatal_failure() {
        // A plain task has no other container to stop first.
        return if input.is_plain {
            report_exit(input, failed)
        } else {
            Step::Abort(failed.qualified_reason())
        };
    }
    if input.sandbox == SandboxState::Dead {
        return if input.replaces_sandbox {
            replace_sandbox(input)
        } else {
            Step::Abort(SANDBOX_DIED.to_owned())
        };
    }
    if let Some((position, _)) = input.all().find(|(_, it)| it.status == Status::MustStop) {
        return Step::Stop(position, StopKind::Alone);
    }
    // All images come first, so that they arrive while the task's predecessor is still serving.
    if let Some((position, _)) = input.find(Status::NeedsImage) {
        return input.if_networks_exist(Step::Pull(position));
    }
    match input.sandbox {
        SandboxState::Absent => input.if_networks_exist(Step::CreateSandbox),
        SandboxState::Created => input.if_may_start(Step::StartSandbox),
        _ => launch(input)
            .or_else(|| launch_ephemeral(input))
            .unwrap_or_else(|| serve(input)),
    }
}

/// Stops the containers that have lost their network with the sandbox, and then replaces that.
fn replace_sandbox(input: &StepInput<'_>) -> Step {
    let mut step = Step::ReplaceSandbox;
    for (position, member) in input.all().filter(|(_, it)| it.status.runs()) {
        if member.status != Status::Stopping {
            return Step::Stop(position, StopKind::Alone);
        }
        step = Step::Wait(None);
    }
    step
}

/// Starts the next ephemeral container. They wait for no other container, not even an init container.
fn launch_ephemeral(input: &StepInput<'_>) -> Option<Step> {
    let mut ephemeral = input.all().skip(input.members.len());
    ephemeral.find_map(|(position, member)| match member.status {
        Status::NeedsImage => Some(Step::Pull(position)),
        Status::Absent => Some(Step::Create(position)),
        Status::Created => Some(input.if_may_start(Step::Start(position))),
        _ => None,
    })
}

/// Returns the report that the task's state lags behind, if any.
fn progress(input: &StepInput<'_>) -> Option<Step> {
    let TaskRecord { state, message, .. } = input.record;
    if input.has_main_run() {
        return (*state < TaskState::Starting).then(|| report(TaskState::Starting, "starting"));
    }
    let created = input.find(Status::Created);
    if created.is_some_and(|(_, it)| it.role == ContainerRole::Main) {
        return (*state < TaskState::Ready).then(|| report(TaskState::Ready, PREPARED));
    }
    let mut active = input.active().map(|(_, member)| member);
    let current = match active.find(|it| it.role == ContainerRole::Init && it.blocks_successors()) {
        _ if input.is_held() => PREPARED.to_owned(),
        Some(init) => format!(
            "preparing: init {} {}",
            input.init_position_text(init),
            init.name
        ),
        None => "preparing".to_owned(),
    };
    let lags =
        *state < TaskState::Preparing || (*state == TaskState::Preparing && *message != current);
    lags.then(|| report(TaskState::Preparing, current))
}

/// Creates, starts or restarts the first container whose turn it is.
fn launch(input: &StepInput<'_>) -> Option<Step> {
    let frontier = input.frontier();
    let mut waiting = None;
    for (position, member) in input.active() {
        let is_unannounced = member.role == ContainerRole::Main && !input.record.was_started();
        let step = match member.status {
            Status::Absent | Status::Created if input.has_unready_dependency(member) => None,
            Status::Absent => Some(input.if_networks_exist(Step::Create(position))),
            Status::Created if is_unannounced => {
                Some(input.if_may_start(report(TaskState::Starting, "starting")))
            }
            Status::Created => Some(input.if_may_start(Step::Start(position))),
            Status::RestartDue => Some(Step::Restart(position)),
            _ => None,
        };
        match step {
            Some(wait @ Step::Wait(_)) => waiting = waiting.or(Some(wait)),
            Some(step) => return Some(step),
            None => {}
        }
        if position >= frontier && member.blocks_successors() {
            break;
        }
    }
    waiting
}

/// Reports the task as running when it is first ready.
fn serve(input: &StepInput<'_>) -> Step {
    let is_running = input.record.state == TaskState::Running;
    match input.first_unready() {
        Some(init) if input.is_plain && init.role == ContainerRole::Init && init.status.runs() => {
            Step::Wait(Some(format!(
                "waiting for init container {} to complete ({})",
                init.name,
                input.init_position_text(init)
            )))
        }
        // From then on, the reason is part of the task's detail instead of its error.
        Some(member) => Step::Wait((!is_running).then(|| member.qualified_reason())),
        None if !input.listens => input.if_networks_ready(Step::Listen),
        None if is_running => Step::Wait(None),
        None => input.if_networks_ready(report(TaskState::Running, "started")),
    }
}

/// Stops the next container, or returns `None` if none runs.
fn stop(input: &StepInput<'_>) -> Option<Step> {
    let kind = if input.permit == Permit::Lost || input.sandbox == SandboxState::Dead {
        StopKind::Immediate
    } else {
        StopKind::InOrder
    };
    let running: Vec<_> = input.all().filter(|(_, it)| it.status.runs()).collect();
    let Some(last) = running.last() else {
        return (input.sandbox == SandboxState::Running).then_some(Step::StopSandbox);
    };
    let goes_first =
        |it: &MemberState<'_>| kind == StopKind::Immediate || it.role != ContainerRole::Sidecar;
    let mut turn: Vec<_> = running.iter().filter(|(_, it)| goes_first(it)).collect();
    if turn.is_empty() {
        turn.push(last);
    }
    let next = turn.iter().find(|(_, it)| it.status != Status::Stopping);
    Some(next.map_or(Step::Wait(None), |(position, _)| {
        Step::Stop(*position, kind)
    }))
}

/// Reports the end of a task whose containers have stopped, and removes them if that is desired.
fn end(input: &StepInput<'_>) -> Step {
    let record = input.record;
    match (input.want, &record.stop_reason) {
        (None, _) if !input.has_containers => Step::Forget,
        (None, _) => Step::Remove,
        (Some(DesiredPhase::Removed), _) if record.has_ended() && input.has_containers => {
            Step::Remove
        }
        // Only their removal frees the containers' writable layers.
        _ if record.has_ended() && record.is_evicted() && input.has_containers => Step::Remove,
        _ if record.has_ended() => Step::Wait(None),
        _ if !input.should_run() => report(TaskState::Shutdown, "shutdown"),
        (_, None) => report(TaskState::Complete, "finished"),
        (_, Some(stop_reason)) => match input.find(Status::Failed) {
            // Its exit's error includes the reason.
            Some((_, failed)) if input.is_plain => report_exit(input, failed),
            _ => Step::Report(StatusUpdate {
                state: if record.is_rejected {
                    TaskState::Rejected
                } else {
                    TaskState::Failed
                },
                message: record.message.clone().into(),
                err: stop_reason.clone(),
            }),
        },
    }
}

#[cfg(test)]
mod plain_tests;
#[cfg(test)]
mod tests;
