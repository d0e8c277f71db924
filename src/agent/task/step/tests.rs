use super::*;

const CREATED: Phase = Phase::Created;
const RUNNING: Phase = Phase::Running(Health::Unchecked);

fn exited(code: i64) -> Phase {
    Phase::Exited {
        code,
        out_of_memory: false,
        error: String::new(),
    }
}

fn record(state: TaskState) -> TaskRecord {
    TaskRecord {
        state,
        ..TaskRecord::new(Timestamp(0))
    }
}

fn next(want: impl Into<Option<DesiredPhase>>, observed: ObservedState, state: TaskState) -> Step {
    next_with(want, observed, &record(state), &NetworksReady::Ready)
}

fn next_with(
    want: impl Into<Option<DesiredPhase>>,
    observed: ObservedState,
    record: &TaskRecord,
    networks: &NetworksReady,
) -> Step {
    step(&StepInput {
        delayed: false,
        want: want.into(),
        observed: &observed,
        record,
        networks,
        image_missing: false,
        open: true,
        init: None,
        permit: Permit::Granted,
    })
}

fn next_permitted(permit: Permit, observed: ObservedState, record: &TaskRecord) -> Step {
    step(&StepInput {
        delayed: false,
        want: Some(DesiredPhase::Running),
        observed: &observed,
        record,
        networks: &NetworksReady::Ready,
        image_missing: false,
        open: true,
        init: None,
        permit,
    })
}

#[test]
fn at_most_once_task_runs_only_with_leader_confirmation() {
    use ObservedState::Present;
    let ready = record(TaskState::Ready);
    let running = record(TaskState::Running);
    for permit in [Permit::Awaited, Permit::Lost] {
        let next = next_permitted(permit, Present(CREATED), &ready);
        assert_eq!(next, Step::Wait(Some(AWAITING_LEASE.to_owned())));
    }
    let next = |permit, record: &TaskRecord| next_permitted(permit, Present(RUNNING), record);
    assert_eq!(next(Permit::Awaited, &running), Step::Wait(None));
    assert_eq!(next(Permit::Lost, &running), Step::GiveUp(LEASE_EXPIRED));
    let doomed = TaskRecord {
        stop_reason: Some(LEASE_EXPIRED.to_owned()),
        ..running
    };
    // Once it is being stopped, a renewed lease does not save it.
    for permit in [Permit::Lost, Permit::Granted] {
        assert_eq!(next(permit, &doomed), Step::Stop);
    }
}

fn told(step: &Step) -> Option<(TaskState, &str)> {
    match step {
        Step::Report(news) => Some((news.state, news.err.as_str())),
        _ => None,
    }
}

#[test]
fn task_advances_from_assigned_to_running_step_by_step() {
    use ObservedState::{Absent, Present};
    use TaskState::*;
    let rows = [
        (Absent, Assigned, report(Accepted, "accepted")),
        (Absent, Accepted, report(Preparing, "preparing")),
        (Absent, Preparing, Step::Create),
        (Present(CREATED), Preparing, report(Ready, "prepared")),
        (Present(CREATED), Ready, report(Starting, "starting")),
        (Present(CREATED), Starting, Step::Start),
        (Present(RUNNING), Starting, report(Running, "started")),
        (Present(RUNNING), Running, Step::Wait(None)),
        (Present(exited(0)), Running, report(Complete, "finished")),
    ];
    for (observed, state, want) in rows {
        assert_eq!(
            next(DesiredPhase::Running, observed.clone(), state),
            want,
            "{observed:?} at {state:?}"
        );
    }
}

#[test]
fn a_task_that_is_to_be_ready_is_created_and_parked() {
    let parked = next(
        DesiredPhase::Ready,
        ObservedState::Present(CREATED),
        TaskState::Ready,
    );
    assert_eq!(parked, Step::Wait(None));
    let created = next(
        DesiredPhase::Ready,
        ObservedState::Absent,
        TaskState::Preparing,
    );
    assert_eq!(created, Step::Create);
}

#[test]
fn unknown_state_is_observed_first() {
    for want in [
        None,
        Some(DesiredPhase::Running),
        Some(DesiredPhase::Stopped),
    ] {
        assert_eq!(
            next(want, ObservedState::Unknown, TaskState::Running),
            Step::Observe
        );
    }
}

#[test]
fn an_image_that_the_engine_lacks_is_pulled_before_the_next_try() {
    let step = step(&StepInput {
        delayed: false,
        init: None,
        want: Some(DesiredPhase::Running),
        observed: &ObservedState::Absent,
        record: &record(TaskState::Preparing),
        networks: &NetworksReady::Behind(None),
        image_missing: true,
        open: true,
        permit: Permit::Granted,
    });
    assert_eq!(step, Step::Pull);
}

#[test]
fn nothing_is_created_before_its_networks_and_nothing_started_before_its_tables() {
    let reason = Some("subnet taken".to_owned());
    let missing = NetworksReady::Missing(reason.clone());
    let behind = NetworksReady::Behind(None);
    let at = |state, observed, networks| {
        next_with(DesiredPhase::Running, observed, &record(state), networks)
    };
    assert_eq!(
        at(TaskState::Preparing, ObservedState::Absent, &missing),
        Step::Wait(reason)
    );
    assert_eq!(
        at(TaskState::Preparing, ObservedState::Absent, &behind),
        Step::Create
    );
    assert_eq!(
        at(TaskState::Ready, ObservedState::Present(CREATED), &behind),
        Step::Wait(None)
    );
    // An adopted container is not reported as running until the network tables are in effect.
    assert_eq!(
        at(
            TaskState::Starting,
            ObservedState::Present(RUNNING),
            &behind
        ),
        Step::Wait(None)
    );
}

#[test]
fn a_task_with_a_health_check_runs_when_it_is_healthy_and_fails_when_it_is_not() {
    let at = |state, health| {
        next(
            DesiredPhase::Running,
            ObservedState::Present(Phase::Running(health)),
            state,
        )
    };
    let reason = Some("waiting for its health check to pass".to_owned());
    assert_eq!(
        at(TaskState::Starting, Health::Starting),
        Step::Wait(reason)
    );
    assert_eq!(at(TaskState::Running, Health::Starting), Step::Wait(None));
    assert_eq!(
        at(TaskState::Starting, Health::Healthy),
        report(TaskState::Running, "started")
    );
    for state in [TaskState::Starting, TaskState::Running] {
        assert_eq!(
            at(state, Health::Unhealthy),
            Step::GiveUp("unhealthy container")
        );
    }
    let doomed = TaskRecord {
        stop_reason: Some("unhealthy container".to_owned()),
        ..record(TaskState::Running)
    };
    let after = |phase| {
        next_with(
            DesiredPhase::Running,
            ObservedState::Present(phase),
            &doomed,
            &NetworksReady::Ready,
        )
    };
    assert_eq!(after(Phase::Running(Health::Unhealthy)), Step::Stop);
    // A clean exit after SIGTERM is still a failure.
    assert_eq!(
        told(&after(exited(0))),
        Some((
            TaskState::Failed,
            "task: non-zero exit (0): unhealthy container"
        ))
    );
}

#[test]
fn an_exit_that_is_not_zero_is_a_failure_with_its_causes() {
    let plain = next(
        DesiredPhase::Running,
        ObservedState::Present(exited(3)),
        TaskState::Running,
    );
    assert_eq!(
        told(&plain),
        Some((TaskState::Failed, "task: non-zero exit (3)"))
    );
    let killed = Phase::Exited {
        code: 137,
        out_of_memory: true,
        error: String::new(),
    };
    let killed = next(
        DesiredPhase::Running,
        ObservedState::Present(killed),
        TaskState::Running,
    );
    assert!(told(&killed).unwrap().1.contains("memory"), "{killed:?}");
}

#[test]
fn a_task_is_never_run_twice() {
    let removed = next(
        DesiredPhase::Running,
        ObservedState::Absent,
        TaskState::Running,
    );
    assert_eq!(told(&removed).unwrap().0, TaskState::Failed);
    for state in [
        TaskState::Complete,
        TaskState::Shutdown,
        TaskState::Failed,
        TaskState::Rejected,
    ] {
        for observed in [
            ObservedState::Absent,
            ObservedState::Present(CREATED),
            ObservedState::Present(exited(1)),
        ] {
            assert_eq!(
                next(DesiredPhase::Running, observed, state),
                Step::Wait(None)
            );
        }
        assert_eq!(
            next(
                DesiredPhase::Running,
                ObservedState::Present(RUNNING),
                state
            ),
            Step::Stop
        );
    }
}

#[test]
fn draining_task_keeps_running_and_an_unstarted_one_ends() {
    let serving = next(
        DesiredPhase::Draining,
        ObservedState::Present(RUNNING),
        TaskState::Running,
    );
    assert_eq!(serving, Step::Wait(None));
    for (observed, state) in [
        (ObservedState::Absent, TaskState::Preparing),
        (ObservedState::Present(CREATED), TaskState::Ready),
    ] {
        let ended = next(DesiredPhase::Draining, observed, state);
        assert_eq!(told(&ended).unwrap().0, TaskState::Shutdown);
    }
    let ended = next(
        DesiredPhase::Draining,
        ObservedState::Present(exited(1)),
        TaskState::Running,
    );
    assert_eq!(told(&ended).unwrap().0, TaskState::Failed);
}

#[test]
fn a_stopped_task_keeps_its_container_and_a_removed_one_does_not() {
    use ObservedState::{Absent, Present};
    use TaskState::{Ready, Running, Shutdown};
    let shutdown = report(Shutdown, "shutdown");
    let rows = [
        (DesiredPhase::Stopped, Present(RUNNING), Running, Step::Stop),
        (
            DesiredPhase::Stopped,
            Present(exited(143)),
            Running,
            shutdown.clone(),
        ),
        (
            DesiredPhase::Stopped,
            Present(exited(143)),
            Shutdown,
            Step::Wait(None),
        ),
        (
            DesiredPhase::Stopped,
            Present(CREATED),
            Ready,
            shutdown.clone(),
        ),
        (DesiredPhase::Stopped, Absent, Ready, shutdown.clone()),
        (DesiredPhase::Removed, Present(RUNNING), Running, Step::Stop),
        (
            DesiredPhase::Removed,
            Present(exited(0)),
            Running,
            shutdown.clone(),
        ),
        (
            DesiredPhase::Removed,
            Present(exited(0)),
            Shutdown,
            Step::Remove,
        ),
        (DesiredPhase::Removed, Absent, Shutdown, Step::Wait(None)),
        (DesiredPhase::Removed, Absent, Ready, shutdown),
    ];
    for (want, observed, state, expected) in rows {
        assert_eq!(
            next(want, observed.clone(), state),
            expected,
            "{want:?} {observed:?} {state:?}"
        );
    }
}

#[test]
fn of_a_forgotten_task_nothing_stays() {
    use ObservedState::{Absent, Present};
    for state in [TaskState::Preparing, TaskState::Running, TaskState::Failed] {
        assert_eq!(next(None, Present(RUNNING), state), Step::Stop);
        assert_eq!(next(None, Present(exited(0)), state), Step::Remove);
        assert_eq!(next(None, Present(CREATED), state), Step::Remove);
        assert_eq!(next(None, Absent, state), Step::Forget);
    }
}

#[test]
fn no_traffic_before_the_application_listens() {
    let record = record(TaskState::Starting);
    let at = |health, state, open| {
        step(&StepInput {
            delayed: false,
            init: None,
            want: Some(DesiredPhase::Running),
            observed: &ObservedState::Present(Phase::Running(health)),
            record: &TaskRecord {
                state,
                ..record.clone()
            },
            networks: &NetworksReady::Ready,
            image_missing: false,
            open,
            permit: Permit::Granted,
        })
    };
    let started = report(TaskState::Running, "started");
    assert_eq!(
        at(Health::Unchecked, TaskState::Starting, false),
        Step::Listen
    );
    assert_eq!(at(Health::Unchecked, TaskState::Starting, true), started);
    assert_eq!(
        at(Health::Healthy, TaskState::Starting, false),
        Step::Listen
    );
    assert_eq!(at(Health::Healthy, TaskState::Starting, true), started);
    assert_eq!(
        at(Health::Unchecked, TaskState::Running, false),
        Step::Wait(None)
    );
}

#[test]
fn an_init_container_runs_to_its_end_before_the_next() {
    use ObservedState::{Absent, Present};
    const DOING: &str = "preparing: init 1 of 2 migrate";
    let at = |want: DesiredPhase, observed: &ObservedState, state, message: &str| {
        let record = TaskRecord {
            message: message.to_owned(),
            ..record(state)
        };
        step(&StepInput {
            delayed: false,
            permit: Permit::Granted,
            want: Some(want),
            observed,
            record: &record,
            networks: &NetworksReady::Ready,
            image_missing: false,
            open: false,
            init: Some(Init {
                name: "migrate",
                place: 1,
                total: 2,
            }),
        })
    };
    let preparing = |want, observed| at(want, &observed, TaskState::Preparing, DOING);
    assert_eq!(
        at(
            DesiredPhase::Running,
            &Absent,
            TaskState::Accepted,
            "accepted"
        ),
        report(TaskState::Preparing, DOING)
    );
    assert_eq!(preparing(DesiredPhase::Running, Absent), Step::Create);
    assert_eq!(
        preparing(DesiredPhase::Running, Present(CREATED)),
        Step::Start
    );
    let reason = Some("waiting for init container migrate to complete (1 of 2)".to_owned());
    assert_eq!(
        preparing(DesiredPhase::Running, Present(RUNNING)),
        Step::Wait(reason)
    );
    assert_eq!(
        preparing(DesiredPhase::Running, Present(exited(0))),
        Step::Advance
    );
    // An init container waits and stops together with its task.
    assert_eq!(
        preparing(DesiredPhase::Ready, Present(CREATED)),
        report(TaskState::Preparing, PREPARED)
    );
    assert_eq!(
        preparing(DesiredPhase::Stopped, Present(RUNNING)),
        Step::Stop
    );
    let failed = preparing(DesiredPhase::Running, Present(exited(3)));
    assert_eq!(
        told(&failed),
        Some((
            TaskState::Failed,
            "init container migrate: task: non-zero exit (3)"
        ))
    );
}
