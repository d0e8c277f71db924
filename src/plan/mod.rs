//! The orchestrator and scheduler: a function from `State` and the time to a list of `Change`s.
//! Layer: pure.
//!
//! The leader loop calls [`Agenda::pass`] whenever the state changes or a timer expires. It
//! proposes the changes as one command, waits until that is applied, and repeats until a pass finds
//! nothing to do. Between passes, the planner keeps only its work queue and caches. All progress of
//! restarts and rollouts is in the state, so a new leader continues where the old one stopped and
//! makes the same decisions.

mod agenda;
mod autopilot;
mod autoscale;
mod board;
mod convergence;
mod deadline;
mod demand;
mod depends;
mod desk;
mod enforce;
mod explain;
mod field;
mod filters;
mod flight;
mod gate;
mod global;
mod job;
mod judge;
mod kinship;
mod moves;
mod neighbours;
mod node_loss;
mod obstacles;
mod place;
mod plugins;
mod reap;
mod rebalance;
mod rehearse;
mod remedy;
mod replicas;
mod restart;
mod rollout;
mod room;
mod roster;
mod spread;
mod steps;
mod stopped;
mod view;
mod volumes;
mod wait;

pub use agenda::{Agenda, Plan};
pub use autopilot::{Outlook, Voters, choose_managers};
pub use autoscale::{Advice, Figures, Measured, Need, Restraint, autoscale, wake};
pub use convergence::{Settled, current_tasks, settled};
pub use explain::{Explanation, WaitingTasks, explain};
pub use obstacles::{Obstacle, Verdict};
pub use rehearse::{Rehearsal, Step, rehearse};
pub use remedy::{Fix, Remedy};
pub use wait::{Stage, Wait};

use crate::spec::{Mode, ServiceId, Timestamp};
use crate::state::{Change, State};
use board::Board;
use desk::Desk;
use judge::Judgement;

/// Returns what a service's rollout or a job's next run is waiting for, or nothing if there is
/// none. It is derived from the state, so any manager can answer. A task's own reason is in
/// `Task::waiting`.
pub fn waits(state: &State, service: ServiceId, now: Timestamp) -> Vec<Wait> {
    let now = now.max(state.clock());
    look(state, service, now, &mut Board::new(state)).waits
}

/// The result of reconciling one service.
#[derive(Debug, Default)]
struct Look {
    changes: Vec<Change>,
    /// When to reconcile again if the state does not change.
    wake_at: Option<Timestamp>,
    waits: Vec<Wait>,
}

/// Reconciles one service. The order of the steps matters, because each sees the changes of those
/// before it.
fn look(state: &State, service: ServiceId, now: Timestamp, board: &mut Board<'_>) -> Look {
    let Some(mut desk) = Desk::of(state, service, now) else {
        return reap::remains(state, service, now);
    };
    if node_loss::settle_displaced(&mut desk) {
        return desk.close();
    }
    if desk.service.stopped {
        stopped::settle(&mut desk);
        return desk.close();
    }
    enforce::reject_misplaced(&mut desk, board);
    if judge::count_failures(&mut desk) == Judgement::RollBack {
        // The remaining steps would act on a spec that is about to be replaced.
        return desk.close();
    }
    let slots = match &desk.service.spec.mode {
        Mode::Replicated(_) => Some(replicas::settle(&mut desk)),
        Mode::Global(_) => Some(global::settle(&mut desk)),
        Mode::ReplicatedJob(_) | Mode::GlobalJob(_) => None,
    };
    if volumes::bind(&mut desk) {
        // Everything else depends on the new bindings.
        return desk.close();
    }
    volumes::evict(&mut desk);
    match slots {
        Some(slots) => {
            moves::settle(&mut desk, &slots);
            rollout::step(&mut desk, &slots);
            moves::step(&mut desk, board, &slots);
            rebalance::step(&mut desk, board, &slots);
            restart::repair(&mut desk, &slots);
        }
        None => job::step(&mut desk, board),
    }
    place::place(&mut desk, board);
    gate::open(&mut desk);
    desk.say_what_tasks_wait_for();
    reap::forget(&mut desk);
    job::forget(&mut desk);
    desk.close()
}
