//! Decodes the stored messages that carry a fact which has no field. Released programs have written and
//! read these words, so they are a format and cannot be reworded. No other code looks into these messages.

/// The beginning of the error of a task that its node has stopped for using too much disk space.
pub const EVICTED: &str = "evicted: ";
/// How the error of a task begins that is starting and has a closed port.
pub const AWAITING_PORT: &str = "waiting for the application to listen on its";
/// How the error of a task begins whose image could not be obtained.
pub const PULL_FAILED: &str = "cannot pull image";
/// Part of the error of a task that waits for a failover which cannot finish.
pub const UNUSABLE_REPLICA: &str = "the replica is unusable";
/// Part of the error of a task that its node refuses to start, because of another writer of its data.
pub const OUTSIDE_WRITER: &str = "a container outside the cluster is writing to";
/// The status message of a task that has all that it needs in order to start.
pub const PREPARED: &str = "prepared";
/// The status message of a running task that its node has paused because it is idle.
pub const PAUSED: &str = "paused";
/// The error of a task that is starting, and whose health check has not passed yet.
pub const AWAITING_HEALTH: &str = "waiting for its health check to pass";
/// How the error of a task begins that runs nevertheless.
pub const WARNING: &str = "warning: ";
/// The reason in the audit record of an access to a container, below format level 6.
pub(crate) const NOT_REFUSED: &str = "not refused, but format level 5 has no other record for it";

/// The meaning of the error that a node has reported for a task.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportedReason {
    Evicted,
    AwaitingPort,
    AwaitingHealth,
    Warning,
    PullFailed,
    UnusableReplica,
}

impl ReportedReason {
    pub fn decode(error: &str) -> Option<Self> {
        // The last two can follow the name of a container or a volume.
        let matches = [
            (error.starts_with(EVICTED), Self::Evicted),
            (error.starts_with(AWAITING_PORT), Self::AwaitingPort),
            (error.starts_with(AWAITING_HEALTH), Self::AwaitingHealth),
            (error.starts_with(WARNING), Self::Warning),
            (error.contains(PULL_FAILED), Self::PullFailed),
            (error.contains(UNUSABLE_REPLICA), Self::UnusableReplica),
        ];
        matches
            .into_iter()
            .find_map(|(is_match, reason)| is_match.then_some(reason))
    }
}

/// Returns whether a rollout's message names an unmet dependency, which has no field below format level 6.
pub(crate) fn names_dependency(message: &str, noun: &str) -> bool {
    let rest = message.strip_prefix(noun);
    rest.is_some_and(|rest| rest.starts_with(" is waiting for "))
}

/// Returns the cause in the message of an automatic rollback, if it has one.
pub fn rollback_cause(message: &str) -> Option<&str> {
    message.strip_prefix("update rolled back because ")
}

/// Returns whether a task's error is one that no retry repairs, because the user must stop a container.
pub(crate) fn names_outside_writer(error: &str) -> bool {
    error.contains(OUTSIDE_WRITER)
}
