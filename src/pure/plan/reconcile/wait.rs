//! Reasons why a rollout or a job's next run is waiting.

use std::fmt;

use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::objects::dependency::Unmet;
use swarmr_state::objects::task::Slot;
use swarmr_state::objects::volume::VolumeWait;

/// Why the next step is not taken now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wait {
    /// The update's parallelism limit is reached, and these new tasks must start running first. The
    /// reason why each of them waits is in `Task::waiting`.
    InFlight(Vec<TaskId>),
    /// The update delay lasts until this time.
    Delay(Timestamp),
    /// All slots are replaced, and the last ones are monitored until this time.
    Monitor(Timestamp),
    /// A dependency that gates updates has not reached the required state.
    Dependency(Unmet),
    /// The step is complete and waits for promotion.
    Promotion { step: Stage },
    /// The step is complete, and the next one starts automatically at `until`.
    Step { step: Stage, until: Timestamp },
    /// A user paused the rollout and must resume it.
    PausedByUser,
    /// The rollout was paused for the given reason. The user must update, roll back or resume it.
    Paused(String),
    /// The service is stopped.
    Stopped,
    /// A job's next run is due at this time.
    NextRun(Timestamp),
    /// The user has suspended the schedule.
    Suspended,
    /// This version cannot parse the schedule, for the given reason.
    NoTimes(String),
    /// Tasks of replaced runs are still stopping.
    RunsStopping(Vec<TaskId>),
    /// The only node that a global job can run on is unavailable.
    Volume(Box<VolumeWait>),
    /// The rollout may make no further slot unavailable until this one is ready, or gone if it is
    /// being removed.
    Unavailable(Slot),
    /// Rebalancing would move a task, but a disruption budget or a quota forbids it.
    Rebalance(String),
    /// This task is a migration, which is not replaced before it has finished.
    Migration(TaskId),
}

/// The progress of a staged update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stage {
    /// The step's number, starting at 1.
    pub number: u64,
    pub of: u64,
    /// Number of slots, out of `total`, that may have the new spec.
    pub slots: u64,
    pub total: u64,
}

impl fmt::Display for Stage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "step {} of {} ({} of {} tasks)",
            self.number, self.of, self.slots, self.total
        )
    }
}

impl fmt::Display for Wait {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::InFlight(tasks) => {
                let plural = if tasks.len() == 1 { "" } else { "s" };
                write!(f, "waiting for {} task{plural} to run", tasks.len())
            }
            Self::Delay(until) => write!(f, "next step at {until}"),
            Self::Monitor(until) => write!(f, "monitoring for failures until {until}"),
            Self::Promotion { step } => write!(f, "waiting for promotion after {step}"),
            Self::Step { step, until } => write!(f, "{step} is complete; next step at {until}"),
            Self::PausedByUser => f.write_str("paused by the user"),
            Self::Stopped => f.write_str("the service is stopped"),
            Self::Dependency(unmet) => unmet.fmt(f),
            Self::Volume(wait) => wait.fmt(f),
            Self::Unavailable(slot) => write!(
                f,
                "waiting for slot {slot}, because no more tasks may be unavailable"
            ),
            Self::Rebalance(why) => write!(f, "cannot rebalance: {why}"),
            Self::Migration(task) => {
                write!(f, "waiting for the migration in task {task} to finish")
            }
            Self::Paused(why) => f.write_str(why),
            Self::NextRun(at) => write!(f, "next run at {at}"),
            Self::Suspended => f.write_str("the schedule is suspended"),
            Self::NoTimes(why) => write!(f, "cannot parse the schedule: {why}"),
            Self::RunsStopping(tasks) => {
                let plural = if tasks.len() == 1 { "" } else { "s" };
                write!(
                    f,
                    "waiting for {} task{plural} of previous runs to stop",
                    tasks.len()
                )
            }
        }
    }
}
