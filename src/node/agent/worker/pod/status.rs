//! Derives a pod's state and its reported detail from its record.

use std::borrow::Cow;
use std::time::Duration;

use swarmr_runtime::Phase;
use swarmr_spec::extension::ContainerRole;
use swarmr_state::encoding::messages::{AWAITING_HEALTH, AWAITING_PORT};
use swarmr_state::objects::task::{ContainerPhase, ContainerReport, ContainerStatus, TaskDetail};
use tokio::time::Instant;

use super::blocked::Blocked;
use super::{MemberRuntime, PodWorker};
use crate::task::pod::Member;
use crate::task::pod::record::MemberRecord;
use crate::task::step::{MemberState, SandboxState, Status, StepInput};

/// Minimum interval between reports that do not change the task's state. Each is a write to the
/// managers' log, and readiness can change as often as a probe runs.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

impl PodWorker {
    pub(super) fn sandbox_state(&self) -> SandboxState {
        let has_run = self
            .pod
            .members
            .iter()
            .any(MemberRecord::has_run_in_sandbox);
        match self.pod.sandbox.as_ref().map(|sandbox| &sandbox.phase) {
            _ if self.sandbox.is_none() => SandboxState::Unneeded,
            Some(Phase::Running(_)) => SandboxState::Running,
            Some(Phase::Exited { .. }) => SandboxState::Dead,
            _ if has_run && self.pod.shares_namespaces => SandboxState::Dead,
            Some(Phase::Created) => SandboxState::Created,
            None => SandboxState::Absent,
        }
    }

    pub(super) fn member_states(&self) -> Vec<MemberState<'_>> {
        let all = self.members.iter().zip(&self.pod.members).zip(&self.live);
        let states = all.map(|((member, record), live)| {
            let status = status(record, live);
            MemberState {
                name: &member.name,
                role: member.role,
                wait_for: &member.wait_for,
                status,
                has_run: record.has_run_in_sandbox(),
                reason: reason(member.role, status, record, live),
            }
        });
        states.collect()
    }

    /// Returns the detail to report, or `None` while the task's readiness is unknown. The managers
    /// then keep what they know.
    pub(super) fn detail(&self, input: &StepInput<'_>) -> Option<TaskDetail> {
        let is_ending = input.is_ending();
        let all = || input.members.iter().zip(&self.pod.members);
        let mut serving = all().filter(|(state, _)| state.role != ContainerRole::Init);
        let may_be_ready = serving.all(|(_, record)| record.is_ready() != Some(false));
        let reason = match input.first_unready() {
            _ if is_ending => "the task is stopping or has stopped".to_owned(),
            Some(_) if may_be_ready => return None,
            Some(member) => member.qualified_reason(),
            None if self.pod.listens => String::new(),
            None if self.has_adopted => return None,
            None => match self.base.readiness.waiting_reason() {
                Some(reason) => reason.to_owned(),
                None => format!("{AWAITING_PORT} ports"),
            },
        };
        let is_init = |it: &Member| matches!(it.role, ContainerRole::Init | ContainerRole::Sidecar);
        let waiting = if self.members.iter().any(is_init) {
            "PodInitializing"
        } else {
            "ContainerCreating"
        };
        let states = input.members.iter().chain(input.ephemeral);
        let mut reports =
            states
                .zip(&self.pod.members)
                .zip(&self.live)
                .map(|((state, record), live)| {
                    let mut report = report(state, record, is_ending);
                    report.code = code(report.phase, record, live, waiting).to_owned();
                    report
                });
        Some(TaskDetail {
            sequence: 0,
            ready: reason.is_empty(),
            reason,
            containers: reports.by_ref().take(input.members.len()).collect(),
            ephemeral_containers: reports.collect(),
        })
    }

    /// Saves the pod's record, and reports its status if that has changed.
    pub(super) fn publish(&mut self, detail: Option<TaskDetail>) {
        let main = &self.pod.members[self.main()];
        let record = &mut self.base.record;
        record.pod = Some(Box::new(self.pod.clone()));
        if !record.has_ended() {
            let before = record.container.take().unwrap_or_default();
            let previous = main.previous.as_ref().map(|it| it.id.clone());
            let current = main.current.as_ref().map(|it| it.status());
            let mut status = ContainerStatus {
                id: current
                    .as_ref()
                    .map(|it| it.id.clone())
                    .or(previous)
                    .unwrap_or_default(),
                pid: current.map_or(0, |it| it.pid),
                exit_code: main.exit.as_ref().map_or(0, |exit| exit.code),
                ..before.clone()
            };
            if let Some(mut detail) = detail {
                detail.sequence = before.detail.as_ref().map_or(0, |it| it.sequence);
                status.detail = Some(Box::new(detail));
                // The saved record may be lost or behind the last report, so a worker's first detail
                // is numbered by the clock, as are all changes. The status table keeps the numbers
                // rising if the clock is set back.
                let is_first = !std::mem::replace(&mut self.has_published_detail, true);
                let is_changed = is_first || status != before;
                if let Some(detail) = status.detail.as_mut().filter(|_| is_changed) {
                    let microseconds = self.base.shared.clock.now().0 / 1_000;
                    detail.sequence = u64::try_from(microseconds).unwrap_or(0);
                }
            }
            record.container = Some(status);
        }
        let now = Instant::now();
        let at = match self.reported_at {
            Some(pending) if pending > now => pending,
            Some(last) => now.max(last + REPORT_INTERVAL),
            None => now,
        };
        let statuses = &self.base.shared.statuses;
        if statuses.put_deferred(self.base.task, record, Some(at)) {
            self.reported_at = Some(at);
        }
    }
}

fn status(record: &MemberRecord, live: &MemberRuntime) -> Status {
    let is_terminating = record.exit.is_some() || record.checks.stop_reason.is_some();
    match &record.exit {
        // It counts as running until the call returns, so that its result is never taken for that
        // of a later container.
        _ if live.is_stopping => Status::Stopping,
        _ if record.runs() && is_terminating => Status::MustStop,
        Some(exit) if exit.restart_at.is_some() => match live.restart_at {
            Some(_) => Status::BackingOff,
            None => Status::RestartDue,
        },
        Some(exit) if exit.error.is_some() => Status::Failed,
        Some(_) => Status::Succeeded,
        None if record.is_ready() == Some(true) => Status::Ready,
        None if record.runs() => {
            if record.checks.has_started && !record.awaits_health() {
                Status::Unready
            } else {
                Status::Starting
            }
        }
        None if live.pull.is_some() => Status::Blocked,
        None if live.blocked.as_ref().is_some_and(|it| !it.is_due()) => Status::Blocked,
        None if record.current.is_some() => Status::Created,
        None if live.needs_image => Status::NeedsImage,
        None => Status::Absent,
    }
}

fn reason<'a>(
    role: ContainerRole,
    status: Status,
    record: &'a MemberRecord,
    live: &'a MemberRuntime,
) -> Cow<'a, str> {
    if let Some(exit) = &record.exit {
        let how = exit.error.as_deref().unwrap_or("completed");
        return match exit.restart_at {
            Some(at) => format!("restarting at {}, last exit: {how}", at.whole_seconds()).into(),
            None => how.into(),
        };
    }
    if let Some(blocked) = live.blocked.as_ref().filter(|_| !record.runs()) {
        return blocked.reason().into();
    }
    let checks = &record.checks;
    Cow::Borrowed(match status {
        Status::NeedsImage | Status::Blocked => "waiting for its image",
        Status::Absent | Status::Created => "waiting to be started",
        Status::MustStop | Status::Stopping => checks.stop_reason.as_deref().unwrap_or("stopping"),
        _ if role == ContainerRole::Init => "waiting for it to complete",
        Status::Ready => "",
        _ if !checks.reason.is_empty() => &checks.reason,
        _ if record.awaits_health() => live.recovery_reason.as_deref().unwrap_or(AWAITING_HEALTH),
        _ => "starting",
    })
}

/// Returns Kubernetes' word for the state of a container. `waiting` is that of one whose turn has
/// not come.
fn code(
    phase: ContainerPhase,
    record: &MemberRecord,
    live: &MemberRuntime,
    waiting: &'static str,
) -> &'static str {
    match (phase, &record.exit) {
        (ContainerPhase::Running, _) => "",
        (ContainerPhase::Exited, Some(exit)) => exit.word(),
        (_, Some(exit)) if exit.restart_at > Some(exit.at) => "CrashLoopBackOff",
        _ => live.blocked.as_ref().map_or(waiting, Blocked::code),
    }
}

fn report(state: &MemberState<'_>, record: &MemberRecord, is_ending: bool) -> ContainerReport {
    let exit = record.exit.as_ref();
    let restarts = exit.is_some_and(|it| it.restart_at.is_some()) && !is_ending;
    let dead = record.as_previous();
    let current = record.current.as_ref().map(|it| it.id.as_str().into());
    let previous = record.previous.as_ref().map(|it| it.id.clone());
    ContainerReport {
        name: state.name.to_owned(),
        role: state.role,
        id: current.or(previous).unwrap_or_default(),
        phase: match exit {
            _ if record.runs() => ContainerPhase::Running,
            Some(_) if !restarts => ContainerPhase::Exited,
            _ => ContainerPhase::Waiting,
        },
        ready: match state.role {
            ContainerRole::Init => state.status == Status::Succeeded,
            _ => state.status == Status::Ready,
        },
        reason: match &dead {
            Some(dead) if !restarts => dead.reason.clone(),
            _ => state.reason.to_string(),
        },
        restarts: record.restarts,
        started_at: record.started_at,
        exit_code: exit.map(|it| it.code),
        previous: dead
            .filter(|_| restarts)
            .or_else(|| record.previous.clone()),
        code: String::new(),
        started: record.runs() && record.checks.has_started,
        finished_at: exit.map(|it| it.at),
        image_id: record.image_id.clone(),
        message: exit
            .filter(|_| !restarts)
            .map(|it| it.message.clone())
            .unwrap_or_default(),
    }
}
