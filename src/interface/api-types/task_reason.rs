//! The meaning of a task's `Err`, for programs.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_state::encoding::messages::ReportedReason;
use swarmr_state::objects::task::Waiting;
use swarmr_state::objects::volume::VolumeProblem;

/// Why a task waits or has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TaskReason {
    /// It waits for a node, including the one that holds its volume, or for its namespace's quota.
    Unschedulable,
    RestartDelay,
    /// It is in a restart delay after several consecutive restarts.
    CrashLoop,
    /// The previous task of its slot has not stopped yet.
    AwaitingPredecessor,
    AwaitingHealth,
    AwaitingPort,
    /// It runs nevertheless.
    Warning,
    PullFailed,
    /// Its volume's failover cannot finish.
    UnusableReplica,
    Evicted,
    /// A reason of a later release.
    #[serde(other)]
    Unknown,
}

impl TaskReason {
    pub(crate) fn of(task: &swarmr_state::Task) -> Option<Self> {
        match task.waiting.as_deref() {
            Some(waiting) if task.status.err.is_empty() => Self::of_waiting(waiting),
            _ => task.reported_reason().map(Self::from),
        }
    }

    fn of_waiting(waiting: &Waiting) -> Option<Self> {
        match waiting {
            Waiting::Volume(wait)
                if matches!(
                    wait.problem,
                    VolumeProblem::Moving { .. } | VolumeProblem::NoNode
                ) =>
            {
                None
            }
            Waiting::NoSuitableNode(_)
            | Waiting::Quota(_)
            | Waiting::Volume(_)
            | Waiting::NodeDown(_) => Some(Self::Unschedulable),
            Waiting::RestartDelay(_) => Some(Self::RestartDelay),
            Waiting::CrashLoop(_) => Some(Self::CrashLoop),
            Waiting::Predecessor(_) => Some(Self::AwaitingPredecessor),
            _ => None,
        }
    }

    /// Decodes an error in the words of 0.3.0, whose managers send no reason.
    pub fn decode(error: &str) -> Option<Self> {
        const BEGINNINGS: [(&str, TaskReason); 6] = [
            ("no suitable node", TaskReason::Unschedulable),
            ("quota ", TaskReason::Unschedulable),
            ("its node is down", TaskReason::Unschedulable),
            ("restart delay", TaskReason::RestartDelay),
            ("restarting at", TaskReason::CrashLoop),
            ("waiting for task ", TaskReason::AwaitingPredecessor),
        ];
        let awaits_volume = error.starts_with("volume ") && !error.contains(" is moving from ");
        let waiting = BEGINNINGS
            .into_iter()
            .find_map(|(beginning, reason)| error.starts_with(beginning).then_some(reason));
        waiting
            .or_else(|| ReportedReason::decode(error).map(Self::from))
            .or(awaits_volume.then_some(Self::Unschedulable))
    }
}

impl From<ReportedReason> for TaskReason {
    fn from(reason: ReportedReason) -> Self {
        match reason {
            ReportedReason::Evicted => Self::Evicted,
            ReportedReason::AwaitingPort => Self::AwaitingPort,
            ReportedReason::AwaitingHealth => Self::AwaitingHealth,
            ReportedReason::Warning => Self::Warning,
            ReportedReason::PullFailed => Self::PullFailed,
            ReportedReason::UnusableReplica => Self::UnusableReplica,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::TaskReason::{self, *};

    #[test]
    fn the_errors_of_the_previous_release_are_decoded() {
        for (error, reason) in [
            (
                "no suitable node (the cluster has no node)",
                Some(Unschedulable),
            ),
            (
                "volume data is on node n2, which is down: wait",
                Some(Unschedulable),
            ),
            ("volume data is moving from node n2 to n3: wait", None),
            (
                "restart delay until 2026-01-01T00:00:00Z",
                Some(RestartDelay),
            ),
            (
                "restarting at 12:00, 3rd time in a row, last exit: cannot pull image",
                Some(CrashLoop),
            ),
            ("waiting for task abc to stop", Some(AwaitingPredecessor)),
            ("waiting for tasks on node n1 to stop and make room", None),
            (
                "container side: cannot pull image web: denied",
                Some(PullFailed),
            ),
            (
                "volume data: the replica is unusable, because of x",
                Some(UnusableReplica),
            ),
            ("task: non-zero exit (1)", None),
            ("", None),
        ] {
            assert_eq!(TaskReason::decode(error), reason, "{error}");
        }
    }
}
