//! The judgement of a service with one replica, for a release and for a command.

use serde_json::json;
use swarmr_spec::Nanos;

use super::*;
use crate::command::Change;
use crate::judge::convergence::{Phase, Settled};
use crate::objects::task::TaskState::{self, Complete, Failed, Running, Starting};

/// Returns the phase for a release, the phase for a command, and why the service has settled.
fn judge(
    spec: ServiceSpec,
    state: TaskState,
    seconds: i64,
) -> (&'static str, &'static str, Option<Settled>) {
    let mut log = Log::started();
    log.create(1, spec);
    log.placed(1, 1, 1, 1);
    log.report(task(1), state.min(Running));
    if state > Running {
        log.report(task(1), state);
        log.plan(vec![Change::SetDesired {
            task: task(1),
            desired: DesiredState::Shutdown,
        }]);
    }
    let now = Timestamp(log.now) + Nanos::from_secs(seconds);
    let service = log.state.service(service(1)).unwrap();
    let release = log.state.convergence(service, now);
    let command = log
        .state
        .command_convergence(service, &[Slot::Replica(1)].into(), now);
    (word(release.phase), word(command.phase), command.settled)
}

fn word(phase: Phase) -> &'static str {
    match phase {
        Phase::Converged(_) => "converged",
        Phase::Progressing => "progressing",
        Phase::Starting => "starting",
        Phase::Failed(_) => "failed",
        other => panic!("{other:?}"),
    }
}

fn worker(condition: &str) -> ServiceSpec {
    let mut spec = image(named("app"), "app:1");
    spec.task_template.restart_policy =
        serde_json::from_value(json!({"Condition": condition})).unwrap();
    spec
}

fn server(condition: &str) -> ServiceSpec {
    publishing(worker(condition), 8080, PublishMode::Host)
}

#[test]
fn the_phase_follows_from_the_spec_the_task_and_the_time() {
    let completed = Some(Settled::Completed);
    let failed = Some(Settled::Failed);
    let cases = [
        (worker("any"), Starting, 60, ("starting", "starting", None)),
        (
            worker("any"),
            Running,
            1,
            ("progressing", "progressing", None),
        ),
        (
            worker("any"),
            Running,
            5,
            ("progressing", "progressing", None),
        ),
        (worker("any"), Running, 6, ("converged", "converged", None)),
        (server("none"), Running, 6, ("converged", "converged", None)),
        (
            worker("none"),
            Complete,
            0,
            ("converged", "converged", completed),
        ),
        (
            worker("on-failure"),
            Complete,
            0,
            ("converged", "converged", completed),
        ),
        (
            server("none"),
            Complete,
            0,
            ("failed", "converged", completed),
        ),
        (
            worker("any"),
            Complete,
            0,
            ("failed", "converged", completed),
        ),
        (worker("none"), Failed, 0, ("failed", "failed", failed)),
        (
            server("on-failure"),
            Failed,
            0,
            ("failed", "failed", failed),
        ),
    ];
    for (row, (spec, state, seconds, expected)) in cases.into_iter().enumerate() {
        assert_eq!(judge(spec, state, seconds), expected, "row {row}");
    }
}

#[test]
fn a_service_without_tasks_is_starting_unless_it_is_global() {
    for (mode, phase, settled) in [
        (json!({"Replicated": {"Replicas": 1}}), "starting", None),
        (json!({"Replicated": {"Replicas": 0}}), "converged", None),
        (json!({"Global": {}}), "converged", Some(Settled::Idle)),
    ] {
        let mut spec = worker("any");
        spec.mode = serde_json::from_value(mode.clone()).unwrap();
        let mut log = Log::started();
        log.create(1, spec);
        let service = log.state.service(service(1)).unwrap();
        let found = log
            .state
            .command_convergence(service, &[].into(), Timestamp(log.now));
        assert_eq!(
            (word(found.phase), found.settled),
            (phase, settled),
            "{mode}"
        );
    }
}
