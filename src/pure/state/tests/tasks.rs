//! The effects of plans and reports on tasks.

use super::*;
use crate::command::{Change, TaskReport};
use crate::objects::node::NodeState;
use crate::objects::service::{Rollout, RolloutState};
use crate::objects::task::TaskState;

#[test]
fn stale_plan_changes_are_skipped() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    let version = log.state.service(service(1)).unwrap().spec_version;
    log.running(1, 1, 1);
    let assign = |id, on| Change::Assign {
        task: task(id),
        node: node(on),
    };
    let create = |id, spec_version| {
        let new = new_task(&log.state, id, 1, 1);
        Change::CreateTask(NewTask {
            spec_version,
            ..new
        })
    };
    let replace = |old| Change::ReplaceTask {
        old: task(old),
        old_desired: DesiredState::Shutdown,
        new: new_task(&log.state, 9, 1, 1),
    };
    let rollout = |version| Change::SetRollout {
        service: service(1),
        spec_version: version,
        rollout: Box::new(Rollout::started(
            RolloutState::Updating,
            version,
            Timestamp(0),
            "update in progress",
        )),
    };
    let mut of_another = new_task(&log.state, 8, 1, 1);
    of_another.id = task_of(2, 8);
    for stale in [
        create(1, version),
        Change::CreateTask(of_another),
        create(8, version + 1),
        replace(7),
        assign(1, 2),
        assign(7, 1),
        rollout(version + 1),
        Change::DeleteTask { task: task(7) },
        Change::SetDesired {
            task: task(7),
            desired: DesiredState::Remove,
        },
        Change::RollBack {
            service: service(1),
            spec_version: version + 1,
            message: String::new(),
        },
    ] {
        let mut log = log.clone();
        assert_eq!(log.plan(vec![stale.clone()]), 0, "{stale:?}");
    }
    let mut down = log.clone();
    down.observe(2, NodeState::Down);
    assert_eq!(down.plan(vec![create(8, version), assign(8, 2)]), 1);
    assert_eq!(log.plan(vec![create(8, version), assign(8, 2)]), 2);
}

#[test]
fn observed_and_desired_states_only_move_forward() {
    let mut log = Log::started();
    log.create(1, named("web"));
    log.running(1, 1, 1);
    let since = log.state.task(task(1)).unwrap().running_since;
    log.report(task(1), TaskState::Preparing);
    let found = log.state.task(task(1)).unwrap();
    assert_eq!(found.status.state, TaskState::Running);
    log.plan(vec![
        Change::SetDesired {
            task: task(1),
            desired: DesiredState::Shutdown,
        },
        Change::SetDesired {
            task: task(1),
            desired: DesiredState::Running,
        },
    ]);
    log.report(task(1), TaskState::Failed);
    log.report(task(1), TaskState::Running);
    let found = log.state.task(task(1)).unwrap();
    assert_eq!(found.desired, DesiredState::Shutdown);
    assert_eq!(found.status.state, TaskState::Failed);
    assert_eq!(found.running_since, since);
}

#[test]
fn a_task_shows_the_error_of_an_earlier_state_until_it_starts() {
    let mut log = Log::started();
    log.create(1, named("web"));
    log.placed(1, 1, 1, 1);
    for (state, err, expected) in [
        (TaskState::Ready, "", (TaskState::Ready, "")),
        (TaskState::Preparing, "waits", (TaskState::Ready, "waits")),
        (TaskState::Preparing, "", (TaskState::Ready, "")),
        (TaskState::Running, "", (TaskState::Running, "")),
        (TaskState::Preparing, "waits", (TaskState::Running, "")),
    ] {
        log.apply(Op::Report(vec![TaskReport {
            node: node(1),
            task: task(1),
            state,
            at: Timestamp(0),
            message: String::new(),
            err: err.to_owned(),
            container: None,
        }]));
        let status = &log.state.task(task(1)).unwrap().status;
        assert_eq!((status.state, status.err.as_str()), expected);
    }
}

#[test]
fn a_node_reports_its_own_tasks_only() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    log.running(1, 1, 1);
    log.apply(Op::Report(vec![TaskReport {
        node: node(2),
        task: task(1),
        state: TaskState::Failed,
        at: Timestamp(0),
        message: String::new(),
        err: String::new(),
        container: None,
    }]));
    let found = log.state.task(task(1)).unwrap();
    assert_eq!(found.status.state, TaskState::Running);
}

#[test]
fn unscheduled_task_ends_when_no_longer_desired() {
    let mut log = Log::started();
    log.create(1, named("web"));
    let new = new_task(&log.state, 1, 1, 1);
    log.plan(vec![Change::CreateTask(new)]);
    assert_eq!(log.state.unassigned().count(), 1);
    log.plan(vec![Change::SetDesired {
        task: task(1),
        desired: DesiredState::Shutdown,
    }]);
    assert!(log.state.task(task(1)).unwrap().has_ended());
    assert_eq!(log.state.unassigned().count(), 0);
}

#[test]
fn usage_follows_the_tasks() {
    let mut log = Log::started();
    let mut spec = publishing(named("web"), 8080, PublishMode::Host);
    spec.task_template.resources = Some(swarmr_spec::service::ResourceRequirements {
        reservations: Some(swarmr_spec::service::Resources {
            nano_cpus: 5,
            ..Default::default()
        }),
        ..Default::default()
    });
    log.create(1, spec);
    log.running(1, 1, 1);
    let usage = log.state.usage(node(1));
    assert_eq!((usage.active, usage.present, usage.nano_cpus), (1, 1, 5));
    assert_eq!(usage.host_ports.len(), 1);
    log.apply(Op::RemoveService { id: service(1) });
    let usage = log.state.usage(node(1));
    assert_eq!((usage.active, usage.present, usage.nano_cpus), (0, 1, 5));
    log.report(task(1), TaskState::Shutdown);
    assert_eq!(
        *log.state.usage(node(1)),
        crate::objects::usage::Usage::default()
    );
}

/// The allocator's next size class is 384 bytes, and a cluster may have a million tasks.
#[test]
fn a_task_with_its_reference_counts_fits_into_320_bytes() {
    assert!(size_of::<crate::Task>() + 2 * size_of::<usize>() <= 320);
}

#[test]
fn a_plan_has_the_same_effect_however_it_is_split() {
    let mut log = Log::started();
    log.worker(2);
    log.create(1, named("web"));
    log.create(2, publishing(named("routed"), 8080, PublishMode::Ingress));
    let create = |id, of, on| {
        Change::CreateTask(NewTask {
            node: Some(node(on)),
            ..new_task(&log.state, id, of, u64::try_from(id).unwrap())
        })
    };
    // Node 3 does not exist, the second service runs out of addresses, and IDs are repeated within
    // a batch and across batches.
    let mut changes: Vec<Change> = (0..150).map(|n| create(n % 140, 1, n % 3 + 1)).collect();
    changes.push(Change::DeleteTask { task: task(7) });
    changes.extend((0..40).map(|n| create(n, 2, n % 2 + 1)));
    changes.extend([create(7, 1, 1), create(8, 1, 1)]);

    let mut split = log.clone();
    let singly = changes.iter().map(|it| split.plan(vec![it.clone()]));
    assert_eq!(singly.sum::<u64>(), 182);
    assert_eq!(log.plan(changes), 182);
    let placements = |log: &Log| -> Vec<_> {
        let tasks = log.state.tasks();
        (tasks.map(|it| (it.id, it.node, it.attachments.clone()))).collect()
    };
    assert_eq!(placements(&log), placements(&split));
    assert_eq!(log.state.task_count(), 180);
    assert_eq!(log.state.usage(node(2)), split.state.usage(node(2)));
    assert_eq!(crate::store::check::check(&log.state), []);
}
