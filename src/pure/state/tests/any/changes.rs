//! Generates arbitrary planner changes, valid or not.

use super::super::*;
use super::{pick, small_id, version};
use crate::command::{Change, ServiceAction};
use crate::objects::service::{Hold, Rollout, RolloutState};
use crate::objects::task::{TaskState, Waiting};

pub(super) const STATES: [TaskState; 13] = [
    TaskState::New,
    TaskState::Pending,
    TaskState::Assigned,
    TaskState::Accepted,
    TaskState::Preparing,
    TaskState::Ready,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Failed,
    TaskState::Rejected,
    TaskState::Orphaned,
];

fn desired(seed: u8) -> DesiredState {
    pick(
        &[
            DesiredState::Ready,
            DesiredState::Running,
            DesiredState::Shutdown,
            DesiredState::Remove,
        ],
        seed,
    )
}

pub(super) fn some_id(seed: u8) -> TaskId {
    task_of(small_id(seed, 4), small_id(seed / 4, 6))
}

fn some_task(state: &State, seeds: [u8; 6]) -> NewTask {
    let [id, of, slot, version, desired_seed, gate] = seeds;
    let mut new = new_task(state, 1, small_id(of, 4), u64::from(slot % 3));
    // Sometimes use an ID that may belong to another service.
    new.id = if of % 8 == 0 {
        some_id(id)
    } else {
        task_of(small_id(of, 4), small_id(id, 6))
    };
    if version % 8 == 0 {
        new.spec_version = u64::from(version);
    }
    new.desired = desired(desired_seed);
    new.gate.after = (gate % 2 == 0).then(|| some_id(gate));
    new.node = (gate % 3 == 1).then(|| node(small_id(gate, 5)));
    new
}

pub(super) fn some_change(state: &State, kind: u8, seeds: [u8; 6]) -> Change {
    let [a, b, c, ..] = seeds;
    let one = some_id(a);
    let of = service(small_id(a, 4));
    let current = state.service(of).map(|service| service.spec_version);
    match kind % 10 {
        0 | 1 => Change::CreateTask(some_task(state, seeds)),
        2 => Change::ReplaceTask {
            old: some_id(b ^ c),
            old_desired: desired(b),
            new: some_task(state, seeds),
        },
        3 | 4 => Change::Assign {
            task: one,
            node: node(small_id(b, 5)),
        },
        5 => Change::SetDesired {
            task: one,
            desired: desired(b),
        },
        6 => Change::SetState {
            task: one,
            state: pick(&STATES, b),
            message: "message".to_owned(),
            err: "error".to_owned(),
        },
        7 => Change::SetWaiting {
            task: one,
            waiting: (b % 2 == 0).then(|| Box::new(Waiting::Predecessor(some_id(c)))),
        },
        8 => Change::DeleteTask { task: one },
        _ if b % 2 == 0 => Change::RollBack {
            service: of,
            spec_version: version(current, c),
            message: "message".to_owned(),
        },
        _ => Change::SetRollout {
            service: of,
            spec_version: version(current, c),
            rollout: Box::new(Rollout {
                slots: 1,
                hold: (a % 2 == 0).then_some(Hold::Promotion),
                ..Rollout::started(
                    RolloutState::Updating,
                    u64::from(c),
                    Timestamp(0),
                    "update in progress",
                )
            }),
        },
    }
}

pub(super) fn some_service_action(state: &State, seeds: [u8; 6]) -> ServiceAction {
    let [a, b, ..] = seeds;
    match a % 7 {
        0 => ServiceAction::Promote {
            from: u64::from(b % 3),
            to_the_end: b.is_multiple_of(5),
        },
        1 => ServiceAction::Pause,
        2 => ServiceAction::Resume,
        3 => ServiceAction::RollBackTo {
            revision: u64::from(b % 5),
        },
        4 => ServiceAction::Restart {
            seen: state.index().saturating_sub(u64::from(b)),
        },
        5 => ServiceAction::Stop,
        _ => ServiceAction::Start,
    }
}
