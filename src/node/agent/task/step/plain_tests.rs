//! The steps of a plain task, whose messages and errors follow Docker's.

use DesiredPhase::{Draining, Removed, Stopped};
use Status::{Absent, Created, Failed, NeedsImage, Ready, Starting, Succeeded};
use TaskState::{Accepted, Assigned, Complete, Preparing, Running, Shutdown};
use swarmr_spec::Timestamp;

use super::*;

const STOP: Step = Step::Stop(0, StopKind::InOrder);

struct Task {
    want: Option<DesiredPhase>,
    record: TaskRecord,
    networks: NetworksReady,
    permit: Permit,
    /// The last is the main container, and the others are init containers.
    statuses: Vec<Status>,
    listens: bool,
}

fn task(state: TaskState, status: Status) -> Task {
    let mut record = TaskRecord::new(Timestamp(0));
    record.state = state;
    record.message = "preparing".to_owned();
    Task {
        want: Some(DesiredPhase::Running),
        record,
        networks: NetworksReady::Ready,
        permit: Permit::Granted,
        statuses: vec![status],
        listens: true,
    }
}

impl Task {
    fn with_desired(self, want: impl Into<Option<DesiredPhase>>) -> Self {
        Self {
            want: want.into(),
            ..self
        }
    }

    fn step(&self) -> Step {
        let containers = ["first", "second", "third"].into_iter().zip(&self.statuses);
        let members = containers.map(|(name, status)| MemberState {
            name,
            role: ContainerRole::Init,
            wait_for: &[],
            status: *status,
            has_run: !matches!(status, NeedsImage | Absent | Created),
            reason: "why".into(),
        });
        let mut members: Vec<_> = members.collect();
        members.last_mut().unwrap().role = ContainerRole::Main;
        next_step(&StepInput {
            want: self.want,
            delayed: false,
            record: &self.record,
            networks: &self.networks,
            permit: self.permit,
            sandbox: SandboxState::Unneeded,
            members: &members,
            listens: self.listens,
            has_containers: !matches!(self.statuses[0], NeedsImage | Absent),
            outlives_failures: false,
            holds_only_main: false,
            is_plain: true,
            ephemeral: &[],
            replaces_sandbox: false,
        })
    }
}

fn failure(message: &'static str, err: &str) -> Step {
    Step::Report(StatusUpdate {
        state: TaskState::Failed,
        message: message.into(),
        err: err.to_owned(),
    })
}

fn waits_for(reason: &str) -> Step {
    Step::Wait(Some(reason.to_owned()))
}

#[test]
fn advances_from_assigned_to_its_end() {
    for (state, status, expected) in [
        (Assigned, Absent, report(Accepted, "accepted")),
        (Accepted, Absent, report(Preparing, "preparing")),
        (Preparing, NeedsImage, Step::Pull(0)),
        (Preparing, Absent, Step::Create(0)),
        (Preparing, Created, report(TaskState::Ready, "prepared")),
        (
            TaskState::Ready,
            Created,
            report(TaskState::Starting, "starting"),
        ),
        (TaskState::Starting, Created, Step::Start(0)),
        (TaskState::Starting, Starting, waits_for("why")),
        (TaskState::Starting, Ready, report(Running, "started")),
        (TaskState::Starting, Failed, failure("started", "why")),
        (Running, Starting, Step::Wait(None)),
        (Running, Ready, Step::Wait(None)),
        (Running, Succeeded, report(Complete, "finished")),
        (Running, Failed, failure("started", "why")),
    ] {
        assert_eq!(task(state, status).step(), expected, "{state:?} {status:?}");
    }
}

#[test]
fn follows_its_desired_state() {
    let held = Some(DesiredPhase::Ready);
    let shutdown = || report(Shutdown, "shutdown");
    for (want, state, status, expected) in [
        (held, Preparing, Absent, Step::Create(0)),
        (held, TaskState::Ready, Created, Step::Wait(None)),
        (Some(Draining), Running, Ready, Step::Wait(None)),
        (Some(Draining), Running, Failed, failure("started", "why")),
        (Some(Draining), Preparing, Absent, shutdown()),
        (Some(Draining), TaskState::Ready, Created, shutdown()),
        (Some(Stopped), Running, Ready, STOP),
        (Some(Stopped), Running, Failed, shutdown()),
        (Some(Stopped), Shutdown, Failed, Step::Wait(None)),
        (Some(Stopped), TaskState::Ready, Created, shutdown()),
        (Some(Stopped), TaskState::Ready, Absent, shutdown()),
        (Some(Removed), Running, Ready, STOP),
        (Some(Removed), Running, Succeeded, shutdown()),
        (Some(Removed), Shutdown, Succeeded, Step::Remove),
        (Some(Removed), Shutdown, Absent, Step::Wait(None)),
        (None, Running, Ready, STOP),
        (None, Running, Succeeded, Step::Remove),
        (None, Preparing, Created, Step::Remove),
        (None, TaskState::Failed, Absent, Step::Forget),
    ] {
        let step = task(state, status).with_desired(want).step();
        assert_eq!(step, expected, "{want:?} {state:?} {status:?}");
    }
}

#[test]
fn never_runs_again_after_its_end() {
    for state in [Complete, Shutdown, TaskState::Failed, TaskState::Rejected] {
        for status in [Absent, Created, Failed] {
            assert_eq!(task(state, status).step(), Step::Wait(None));
        }
        assert_eq!(task(state, Ready).step(), STOP);
    }
}

#[test]
fn strict_task_runs_only_with_a_lease() {
    let step = |permit, task: Task| Task { permit, ..task }.step();
    for permit in [Permit::Awaited, Permit::Lost] {
        assert_eq!(
            step(permit, task(TaskState::Ready, Created)),
            waits_for(AWAITING_LEASE)
        );
    }
    assert_eq!(
        step(Permit::Awaited, task(Running, Ready)),
        Step::Wait(None)
    );
    assert_eq!(
        step(Permit::Lost, task(Running, Ready)),
        Step::Abort(LEASE_EXPIRED.to_owned())
    );
}

#[test]
fn aborted_task_stops_and_fails_with_its_exit_error() {
    let mut task = task(Running, Ready);
    task.record.stop_reason = Some(LEASE_EXPIRED.to_owned());
    assert_eq!(task.step(), STOP, "a renewed lease does not save it");
    task.statuses = vec![Failed];
    assert_eq!(task.step(), failure("started", "why"));
}

#[test]
fn waits_for_its_networks() {
    let step = |networks, task: Task| Task { networks, ..task }.step();
    let missing = NetworksReady::Missing(Some("subnet taken".to_owned()));
    let behind = || NetworksReady::Behind(None);
    assert_eq!(
        step(missing, task(Preparing, Absent)),
        waits_for("subnet taken")
    );
    assert_eq!(step(behind(), task(Preparing, Absent)), Step::Create(0));
    assert_eq!(
        step(behind(), task(TaskState::Ready, Created)),
        Step::Wait(None)
    );
    assert_eq!(
        step(behind(), task(TaskState::Starting, Ready)),
        Step::Wait(None)
    );
}

#[test]
fn is_not_running_before_its_application_listens() {
    let task = Task {
        listens: false,
        ..task(TaskState::Starting, Ready)
    };
    assert_eq!(task.step(), Step::Listen);
}

#[test]
fn init_container_completes_before_the_next() {
    const FIRST: &str = "preparing: init 1 of 2 first";
    let at = |status| {
        let mut task = task(Preparing, status);
        task.record.message = FIRST.to_owned();
        task.statuses.extend([Absent, Absent]);
        task
    };
    assert_eq!(at(Absent).step(), Step::Create(0));
    assert_eq!(at(Created).step(), Step::Start(0));
    assert_eq!(
        at(Ready).step(),
        waits_for("waiting for init container first to complete (1 of 2)")
    );
    assert_eq!(
        at(Succeeded).step(),
        report(Preparing, "preparing: init 2 of 2 second")
    );
    assert_eq!(
        at(Failed).step(),
        failure(FIRST, "init container first: why")
    );
    assert_eq!(
        at(Created).with_desired(DesiredPhase::Ready).step(),
        report(Preparing, PREPARED)
    );
    assert_eq!(at(Ready).with_desired(Stopped).step(), STOP);
}
