//! Why a drill fails.

use swarmr_state::Rejected;

/// The viewers of the stack see its text.
#[derive(Debug, thiserror::Error)]
pub(super) enum DrillError {
    /// This says nothing about the backups, so the drill stays due.
    #[error("the drill was interrupted: {0}")]
    Interrupted(String),
    #[error(transparent)]
    Rejected(#[from] Rejected),
    #[error(
        "no volume of the stack has a backup with data; set a policy, and run `swarmr backup run`"
    )]
    NothingToRestore,
    #[error(
        "volume {0} has no backup policy; set one with `swarmr volume update {0} --backup to=DESTINATION`, or `--backup off` if its data may be lost"
    )]
    NoPolicy(String),
    #[error(
        "the newest backup of volume {0} is empty; if that is right, give its service an x-swarmr.backup_test.command"
    )]
    EmptyBackup(String),
    #[error("cannot find the newest backups: {0}")]
    Listing(String),
    #[error(
        "no node can take a copy of {services} with {mebibytes} MiB of data; it must be active and upgraded, meet their constraints, and have the disk space"
    )]
    NoNode { services: String, mebibytes: u64 },
    #[error("cannot restore the backup of volume {volume}: {reason}")]
    Restore { volume: String, reason: String },
    #[error(
        "service {0} has neither a health check nor a check command, so nothing shows that it can use its data; add x-swarmr.backup_test.command"
    )]
    NoCheck(String),
    #[error("the copy of service {service} {problem}")]
    Service { service: String, problem: String },
    #[error("a node is still stopping its tasks or deleting its volumes")]
    CleanupTimedOut,
    #[error("node {hostname}: {reason}")]
    Node { hostname: String, reason: String },
}
