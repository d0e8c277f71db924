//! The kinds of alert, with their severities and the delays for raising and resolving them. IDs are
//! stable, because users' alerting rules depend on them.

use swarmr_spec::Nanos;
use swarmr_state::objects::alert::Severity::{self, Critical, Info, Warning};

#[derive(Debug, PartialEq, Eq)]
pub struct Kind {
    pub id: &'static str,
    pub severity: Severity,
    /// How long the condition must hold before the alert is raised.
    pub begins_after: Nanos,
    /// How long the condition must be absent before the alert is resolved. A shorter gap is
    /// ignored.
    pub ends_after: Nanos,
    /// Description for the list of alert kinds.
    pub means: &'static str,
}

macro_rules! kinds {
    ($($name:ident $id:literal $severity:ident $begins_after_s:literal $ends_after_s:literal $means:literal)+) => {
        $(pub const $name: &Kind = &Kind {
            id: $id,
            severity: $severity,
            begins_after: Nanos::from_secs($begins_after_s),
            ends_after: Nanos::from_secs($ends_after_s),
            means: $means,
        };)+

        /// Every kind of alert.
        pub const KINDS: &[&Kind] = &[$($name),+];
    };
}

kinds! {
    // Nothing can be committed without a quorum, so each manager reports this itself, immediately.
    QUORUM_LOST      "quorum-lost"      Critical 0      0
        "Too few managers answer: nothing can be changed. What runs goes on running."
    QUORUM_AT_RISK   "quorum-at-risk"   Critical 30     30
        "Managers are missing, and without one more nothing can be changed."
    DISK_FULL        "disk-full"        Critical 0      10
        "The disks of too many managers are nearly full: what takes room is refused."
    MANAGER_SILENT   "manager-silent"   Warning  60     30
        "A manager does not answer."
    NODE_DOWN        "node-down"        Warning  60     30
        "A worker does not respond."
    NODE_CUT_OFF     "node-cut-off"     Warning  60     30
        "A node did not hear of the cluster's new root and trusts no manager any more."
    CERTIFICATE      "certificate"      Warning  60     60
        "A node cannot renew its certificate, and is cut off when that expires."
    ROOT_HELD_UP     "root-held-up"     Warning  3600   60
        "The cluster's former root certificate cannot go, for a node knows no other."
    DISK_FILLING     "disk-filling"     Warning  60     300
        "A node's disk is nearly full."
    CLOCK_OFF        "clock-off"        Warning  60     60
        "A node's clock differs from the leader's: schedules and certificates go by it."
    KEY_EXPOSED      "key-exposed"      Warning  60     60
        "A key lies beside what it opens."
    TASKS_PENDING    "tasks-pending"    Warning  120    60
        "Tasks of a service do not run, for the reason that is given."
    CRASH_LOOP       "crash-loop"       Warning  60     300
        "Tasks of a service end again and again, each time soon after they were started."
    SERVICE_FLAPPING "service-flapping" Warning  0      600
        "Tasks of a service have failed often lately, though they run in between."
    ROLLOUT_STUCK    "rollout-stuck"    Warning  30     30
        "An update or rollback was paused, for too many new tasks failed or did not run in time."
    JOB_FAILED       "job-failed"       Warning  0      0
        "The last run of a job has failed."
    DRAIN_BLOCKED    "drain-blocked"    Warning  120    60
        "A drained node keeps tasks, for there is no other place for them."
    VOLUME_LOST      "volume-lost"      Critical 0      0
        "A bound volume has disappeared from its node, or its node was removed."
    VOLUME_LEFT_BEHIND "volume-left-behind" Warning 0   0
        "A replica moved to another node and started without the data of its local volume."
    NETWORK_FULL     "network-full"     Warning  60     600
        "A network has given out 80 % of its addresses."
    NETWORK_CONFLICT "network-conflict" Warning  60     60
        "A node cannot install a network, usually because its subnet overlaps the node's own."
    NETWORK_FAULT    "network-fault"    Warning  30     60
        "A node's data path is not working: probes of other nodes fail, or a port is not served."
    MANAGERS_MISSING "managers-missing" Warning  300    60
        "The cluster chooses its managers itself, and finds no node for one that is missing."
    BACKUP_OLD       "backup-old"       Warning  0      0
        "The cluster was not backed up for a week, or never since it was made."
    WEBHOOK_FAILING  "webhook-failing"  Warning  300    30
        "Events do not reach a webhook."
    VERSIONS_DIFFER  "versions-differ"  Info     86400  60
        "Nodes run different versions of swarmr: an upgrade was forgotten half-way."
}

impl Kind {
    /// Looks up a kind by its ID. Returns `None` for a kind from a newer release.
    pub fn of(id: &str) -> Option<&'static Self> {
        KINDS.iter().copied().find(|kind| kind.id == id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_kind_has_an_id_of_its_own() {
        for kind in KINDS {
            assert_eq!(Kind::of(kind.id), Some(*kind), "{}", kind.id);
            assert!(kind.means.ends_with('.'), "{}", kind.id);
        }
        assert_eq!(Kind::of("unheard-of"), None);
    }
}
