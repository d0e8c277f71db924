//! Tests of the lines and verdicts that service snapshots produce.

use super::*;

const MONITOR: Duration = Duration::from_secs(5);

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn task(slot: u64, state: &str) -> TaskView {
    TaskView {
        slot: slot.to_string(),
        desired: "running".into(),
        state: state.into(),
        error: String::new(),
        reason: None,
    }
}

fn replicas(expected: u64, states: &[&str]) -> Snapshot {
    Snapshot {
        name: "web".into(),
        goal: Goal::Replicas(expected),
        update: None,
        monitor: MONITOR,
        paused_before: None,
        convergence: None,
        settled: None,
        run: None,
        tasks: (1..)
            .zip(states)
            .map(|(slot, state)| task(slot, state))
            .collect(),
    }
}

fn with_update(snapshot: Snapshot, state: &str, message: &str) -> Snapshot {
    Snapshot {
        update: Some(Update {
            state: state.into(),
            awaits_promotion: false,
            message: message.into(),
        }),
        ..snapshot
    }
}

fn texts(view: &View) -> Vec<String> {
    view.lines
        .iter()
        .map(|line| format!("{}: {}", line.id, line.text))
        .collect()
}

#[test]
fn a_service_must_stay_converged_for_its_monitor_time() {
    let mut tracker = Tracker::new(false);
    let view = tracker.evaluate(&replicas(2, &["preparing"]), at(0));
    assert_eq!(view.wait_status, WaitStatus::Waiting);
    assert_eq!(
        texts(&view),
        [
            "overall progress: 0 out of 2 tasks",
            "1/2: preparing",
            "2/2: "
        ]
    );
    assert_eq!(view.lines[1].bar, Some((6, 9)));
    let up = replicas(2, &["running", "running"]);
    let view = tracker.evaluate(&up, at(1));
    assert_eq!(view.wait_status, WaitStatus::Waiting);
    assert_eq!(
        texts(&view)[3],
        "verify: Waiting 5 seconds to verify that tasks are stable..."
    );
    assert_eq!(
        tracker.evaluate(&up, at(5)).wait_status,
        WaitStatus::Waiting
    );
    let view = tracker.evaluate(&up, at(6));
    assert_eq!(view.wait_status, WaitStatus::Converged);
    assert_eq!(texts(&view)[3], "verify: Service web converged");
}

#[test]
fn the_manager_decides_when_a_service_has_converged() {
    for (convergence, state, seconds, expected) in [
        (Convergence::Converged, "running", 5, WaitStatus::Converged),
        (Convergence::Converged, "starting", 5, WaitStatus::Converged),
        (Convergence::Converged, "running", 4, WaitStatus::Waiting),
        (Convergence::Progressing, "running", 60, WaitStatus::Waiting),
        (Convergence::Migrating, "running", 60, WaitStatus::Waiting),
        (Convergence::Unknown, "running", 60, WaitStatus::Waiting),
    ] {
        let snapshot = Snapshot {
            convergence: Some(convergence),
            ..replicas(1, &[state])
        };
        let mut tracker = Tracker::new(false);
        tracker.evaluate(&snapshot, at(0));
        let view = tracker.evaluate(&snapshot, at(seconds));
        assert_eq!(
            view.wait_status, expected,
            "{convergence:?} {state} {seconds}"
        );
    }
}

#[test]
fn a_failure_while_verifying_restarts_the_wait() {
    let mut tracker = Tracker::new(false);
    let up = replicas(1, &["running"]);
    tracker.evaluate(&up, at(0));
    let view = tracker.evaluate(&replicas(1, &["failed"]), at(4));
    assert_eq!(view.wait_status, WaitStatus::Waiting);
    assert_eq!(texts(&view)[2], "verify: Detected task failure");
    assert_eq!(
        tracker.evaluate(&up, at(6)).wait_status,
        WaitStatus::Waiting
    );
    assert_eq!(
        tracker.evaluate(&up, at(10)).wait_status,
        WaitStatus::Waiting
    );
    assert_eq!(
        tracker.evaluate(&up, at(11)).wait_status,
        WaitStatus::Converged
    );
}

#[test]
fn a_paused_update_ends_the_wait_at_once() {
    let mut tracker = Tracker::new(false);
    let view = tracker.evaluate(
        &with_update(
            replicas(1, &["failed"]),
            "paused",
            "update paused due to failure",
        ),
        at(0),
    );
    assert_eq!(
        view.wait_status,
        WaitStatus::Paused("update paused due to failure".into())
    );
    let view = tracker.evaluate(
        &with_update(replicas(1, &[]), "rollback_paused", "m"),
        at(0),
    );
    assert_eq!(view.wait_status, WaitStatus::RollbackPaused("m".into()));
}

#[test]
fn step_awaiting_promotion_is_not_a_failure() {
    let mut at_step = with_update(
        replicas(1, &["running"]),
        "paused",
        "update waits for promotion after step 1 of 2",
    );
    at_step.update.as_mut().unwrap().awaits_promotion = true;
    let view = Tracker::new(false).evaluate(&at_step, at(0));
    let message = "update waits for promotion after step 1 of 2";
    assert_eq!(
        view.wait_status,
        WaitStatus::AwaitsPromotion(message.into())
    );
}

#[test]
fn an_automatic_rollback_is_a_failure() {
    let mut tracker = Tracker::new(false);
    let back = with_update(
        replicas(1, &["running"]),
        "rollback_started",
        "update failed",
    );
    let view = tracker.evaluate(&back, at(0));
    assert_eq!(
        texts(&view)[0],
        "overall progress: rolling back update: 1 out of 1 tasks"
    );
    assert!(texts(&view).contains(&"rollback: update failed".to_owned()));
    assert_eq!(
        tracker.evaluate(&back, at(9)).wait_status,
        WaitStatus::Waiting
    );
    let done = with_update(
        replicas(1, &["running"]),
        "rollback_completed",
        "rollback completed",
    );
    assert_eq!(
        tracker.evaluate(&done, at(10)).wait_status,
        WaitStatus::RolledBack("rollback completed".into())
    );
}

#[test]
fn a_requested_rollback_is_a_success() {
    let mut tracker = Tracker::new(true);
    let done = with_update(replicas(1, &["running"]), "rollback_completed", "m");
    tracker.evaluate(&done, at(0));
    assert_eq!(
        tracker.evaluate(&done, at(5)).wait_status,
        WaitStatus::Converged
    );
}

#[test]
fn update_in_progress_does_not_count_as_converged() {
    let mut tracker = Tracker::new(false);
    let updating = with_update(replicas(1, &["running"]), "updating", "update in progress");
    tracker.evaluate(&updating, at(0));
    assert_eq!(
        tracker.evaluate(&updating, at(6)).wait_status,
        WaitStatus::Waiting
    );
    let done = with_update(replicas(1, &["running"]), "completed", "update completed");
    assert_eq!(
        tracker.evaluate(&done, at(7)).wait_status,
        WaitStatus::Converged
    );
}

#[test]
fn an_unschedulable_task_shows_its_reason() {
    let mut tracker = Tracker::new(false);
    let mut snapshot = replicas(2, &["running", "pending"]);
    snapshot.tasks[1].error = "no suitable node (insufficient resources on 3 nodes)".into();
    snapshot.tasks[1].reason = Some(TaskReason::Unschedulable);
    let view = tracker.evaluate(&snapshot, at(0));
    assert_eq!(view.wait_status, WaitStatus::Waiting);
    assert_eq!(
        texts(&view)[2],
        "2/2: no suitable node (insufficient resources on 3 nodes)"
    );
    assert!(
        tracker
            .unschedulable_reason()
            .unwrap()
            .starts_with("no suitable node")
    );
    tracker.evaluate(&replicas(2, &["running", "running"]), at(1));
    assert_eq!(tracker.unschedulable_reason(), None);
}

#[test]
fn desired_task_represents_its_slot() {
    let mut tracker = Tracker::new(false);
    let mut snapshot = replicas(1, &["running"]);
    snapshot.tasks.push(TaskView {
        desired: "shutdown".into(),
        state: "failed".into(),
        error: "exit 1".into(),
        reason: None,
        slot: "1".into(),
    });
    let view = tracker.evaluate(&snapshot, at(0));
    assert_eq!(texts(&view)[0], "overall progress: 1 out of 1 tasks");
    assert_eq!(texts(&view)[1], "1/1: running");
}

#[test]
fn many_tasks_share_a_line() {
    let states = vec!["running"; 60];
    let mut snapshot = replicas(60, &states);
    snapshot.tasks[3].error = "boom".into();
    snapshot.tasks[3].state = "failed".into();
    snapshot.tasks[4] = snapshot.tasks[3].clone();
    snapshot.tasks[4].slot = "5".into();
    let view = Tracker::new(false).evaluate(&snapshot, at(0));
    assert_eq!(
        texts(&view),
        ["overall progress: 58 out of 60 tasks", "boom: 2 tasks"]
    );
}

#[test]
fn job_converges_when_its_run_completes() {
    let job = |total, states: &[&str], state: &str, failed| Snapshot {
        goal: Goal::Completions(total),
        run: Some(RunView {
            number: 3,
            state: state.into(),
            failed,
            message: "exit 1".into(),
        }),
        ..replicas(0, states)
    };
    let wait_status = |snapshot| Tracker::new(false).evaluate(&snapshot, at(0)).wait_status;
    assert_eq!(
        wait_status(job(2, &["complete", "running"], "running", 0)),
        WaitStatus::Waiting
    );
    assert_eq!(
        wait_status(job(1, &["complete"], "completed", 0)),
        WaitStatus::Converged
    );
    assert_eq!(
        wait_status(job(2, &["complete"], "completed", 0)),
        WaitStatus::Waiting
    );
    assert_eq!(
        wait_status(job(2, &["complete", "failed"], "failed", 1)),
        WaitStatus::RunEnded(
            "run 3 failed: 1 task did not succeed and will not be retried: exit 1".into()
        )
    );
    assert_eq!(
        wait_status(job(2, &[], "replaced", 0)),
        WaitStatus::RunEnded("run 3 was replaced by a newer run".into())
    );
}

#[test]
fn progress_goal_depends_on_service_mode() {
    let with = |goal, states: &[&str]| Snapshot {
        goal,
        ..replicas(0, states)
    };
    let first = |goal, states: &[&str]| {
        let view = Tracker::new(false).evaluate(&with(goal, states), at(0));
        texts(&view)[0].clone()
    };
    assert_eq!(
        first(Goal::EveryNode, &[]),
        "overall progress: waiting for new tasks"
    );
    assert_eq!(
        first(Goal::EveryNode, &["running", "starting"]),
        "overall progress: 1 out of 2 tasks"
    );
    assert_eq!(
        first(Goal::Completions(3), &["complete", "running"]),
        "job progress: 1 out of 3 complete"
    );
    let none = with(Goal::Replicas(0), &[]);
    let mut tracker = Tracker::new(false);
    tracker.evaluate(&none, at(0));
    assert_eq!(
        tracker.evaluate(&none, at(5)).wait_status,
        WaitStatus::Converged
    );
}
