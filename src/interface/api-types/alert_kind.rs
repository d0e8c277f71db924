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
    /// How long the condition must be absent before the alert is resolved. If the condition returns
    /// sooner, the alert keeps firing.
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
        "Too few managers are reachable, so the cluster accepts no changes. Running tasks are not affected."
    QUORUM_AT_RISK   "quorum-at-risk"   Critical 30     30
        "Some managers are unreachable, and one more failure would lose the quorum."
    MANAGERS_DISAGREE "managers-disagree" Critical 0    0
        "A manager's history differs from its leader's, so it serves nothing."
    CHANGES_LOST     "changes-lost"     Critical 0      0
        "In the last day, a node has shown that the managers went back in time and lost acknowledged changes."
    MANAGER_DIVERGED "manager-diverged" Warning  0      0
        "A manager's state differed from the majority's. It has caught up, and keeps its old log."
    MANAGER_CATCHING_UP "manager-catching-up" Warning 60 0
        "A manager's disk has lost entries, so it does not count for the quorum."
    NODE_OUT_OF_STEP "node-out-of-step" Warning  10     10
        "A node refuses or does not apply its tasks, or another host has a copy of its disk."
    DISK_FULL        "disk-full"        Critical 0      10
        "Too many managers have nearly full disks, so changes that need disk space are rejected."
    LOOP_FAILING     "loop-failing"     Critical 10     30
        "The leader or another node keeps failing at part of its work, such as scheduling a service or writing the audit log."
    MANAGER_SILENT   "manager-silent"   Warning  60     30
        "A manager is unreachable."
    NODE_DOWN        "node-down"        Warning  60     30
        "A worker is down or unreachable."
    ENGINE_DOWN      "engine-down"      Warning  0      10
        "A node's container engine is down or does not answer, so the node takes no tasks."
    DISK_PRESSURE    "disk-pressure"    Warning  0      30
        "A node is low on disk space or inodes, so it gets new tasks only if no other node can take them."
    MEMORY_PRESSURE  "memory-pressure"  Warning  0      30
        "A node is low on memory, so it gets new tasks only if no other node can take them."
    CPU_PRESSURE     "cpu-pressure"     Warning  0      300
        "A node's cores have been busy for most of a minute, and its tasks wait for them."
    NODE_CUT_OFF     "node-cut-off"     Warning  60     30
        "A node missed an emergency root CA rotation and no longer trusts any manager."
    CERTIFICATE      "certificate"      Warning  60     60
        "A node cannot renew its certificate, and will be unable to connect once it expires."
    ROOT_HELD_UP     "root-held-up"     Warning  3600   60
        "A root CA rotation cannot complete, because a node still depends on the old root certificate."
    DISK_FILLING     "disk-filling"     Warning  60     300
        "A node's disk is nearly full."
    CLOCK_OFF        "clock-off"        Warning  60     60
        "A node's clock differs from the leader's. Job schedules and certificates depend on accurate clocks."
    KEY_EXPOSED      "key-exposed"      Warning  60     60
        "An encryption key is stored next to the data that it protects."
    TASKS_PENDING    "tasks-pending"    Warning  120    60
        "Tasks of a service are not running. The alert includes the reason."
    TASKS_FAILED     "tasks-failed"     Warning  0      0
        "Tasks of a service have failed, and its restart policy does not restart them."
    CRASH_LOOP       "crash-loop"       Warning  60     300
        "Tasks of a service repeatedly fail soon after they start."
    TASKS_NOT_READY  "tasks-not-ready"  Warning  120    60
        "Tasks of a service are not ready, so they receive no traffic. The alert includes the reason."
    REFERENCE_MISSING "reference-missing" Warning 120   0
        "A service refers by name to a secret or config that does not exist, so its new tasks cannot start."
    QUOTA_REACHED    "quota-reached"    Warning  120    60
        "Tasks of a service wait because its namespace has used up its quota."
    SELECTOR_EMPTY   "selector-empty"   Warning  120    60
        "A selector service has no ready member, so connections to it fail."
    SERVICE_FLAPPING "service-flapping" Warning  0      600
        "Tasks of a service have failed frequently in the last 10 minutes, although they run between failures."
    CPU_LIMIT        "cpu-limit"        Warning  0      300
        "A task has used 90% of its CPU limit, or was throttled, for most of a minute."
    MEMORY_LIMIT     "memory-limit"     Warning  0      600
        "A task uses 90% of its memory limit, not counting the page cache, or had an OOM kill."
    ROLLOUT_STUCK    "rollout-stuck"    Warning  30     30
        "An update or rollback was paused because too many new tasks failed, or new tasks have missed its progress deadline."
    JOB_FAILED       "job-failed"       Warning  0      0
        "The last run of a job has failed."
    DRAIN_BLOCKED    "drain-blocked"    Warning  120    60
        "A draining node still has tasks, because no other node can run them or a disruption budget keeps them there."
    VOLUME_LOST      "volume-lost"      Critical 0      0
        "A bound volume has disappeared from its node, its node was removed, or a restored state binds an outdated copy."
    RESTORE_FAILED   "restore-failed"   Critical 0      0
        "A restore has replaced data and then failed, and a service that needs the data is not back."
    VOLUME_LEFT_BEHIND "volume-left-behind" Warning 0   0
        "A replica moved to another node and started without the data of its local volume."
    VOLUME_PURGED    "volume-purged"    Warning  0      0
        "A node that is low on disk space has purged the content that a restore replaced, so the restore cannot be undone."
    REPLICA_FAILING  "replica-failing"  Warning  60     30
        "A volume's replica cannot be updated, or its replication policy cannot take effect. The alert includes the reason."
    REPLICA_OVERDUE  "replica-overdue"  Warning  0      30
        "A volume's replica is older than three intervals, so a failover would lose more writes than intended."
    BACKUP_FAILING   "backup-failing"   Warning  60     0
        "A scheduled backup of a volume or of the cluster's state fails, or cannot start. The alert includes the reason."
    BACKUP_OVERDUE   "backup-overdue"   Warning  60     0
        "A volume or the cluster's state has not been backed up for three scheduled times."
    BACKUP_UNVERIFIED "backup-unverified" Warning 60    0
        "The backups of a volume or of the cluster's state have not been verified for three scheduled times."
    DRILL_FAILED     "drill-failed"     Warning  0      0
        "The last drill of a stack has failed, so its backups may not restore. The alert includes the reason."
    NETWORK_FULL     "network-full"     Warning  60     600
        "At least 80% of a network's addresses are allocated."
    NETWORK_CONFLICT "network-conflict" Warning  60     60
        "A node cannot install a network, usually because its subnet overlaps the node's own."
    NETWORK_FAULT    "network-fault"    Warning  30     60
        "A node's data path is not working: probes of other nodes fail, or a port is not served."
    PROXY_FAILING    "proxy-failing"    Warning  30     60
        "A node's proxy cannot serve HTTP routes, for example because another program uses its port."
    FLOATING_IP_UNHELD "floating-ip-unheld" Critical 10 10
        "No node holds a floating IP address, so requests to it fail."
    FLOATING_IP_DUPLICATE "floating-ip-duplicate" Critical 15 30
        "Several nodes hold the same floating IP address, usually because a firewall drops VRRP."
    FLOATING_IP_FAILING "floating-ip-failing" Warning 10 30
        "A node cannot run keepalived, or the command that moves a floating IP address fails there."
    KEEPALIVED_MISSING "keepalived-missing" Warning 30 0
        "A node could hold a floating IP address, but lacks keepalived."
    ROUTE_ERRORS     "route-errors"     Warning  60     60
        "On at least one node, 10% or more of the responses of a service's route have a 5xx status."
    ROUTE_SLOW       "route-slow"       Warning  30     120
        "On at least one node, 1% or more of the requests of a service's route take far longer than usual, or time out."
    ROUTE_WITHOUT_BACKENDS "route-without-backends" Warning 60 30
        "A service has a route but no ready task, or an Ingress lacks its Service or port, so requests fail."
    CERTIFICATE_FAILING "certificate-failing" Warning 60 0
        "The certificate of a route cannot be issued or renewed. The alert includes the reason."
    CERTIFICATE_EXPIRING "certificate-expiring" Warning 30 0
        "The certificate of a route expires within 14 days, and has less than a sixth of its lifetime left."
    CERTIFICATE_EXPIRED "certificate-expired" Critical 0 0
        "The certificate of a route has expired, so clients refuse to connect."
    MANAGERS_MISSING "managers-missing" Warning  300    60
        "Autopilot cannot find a node to replace a missing manager."
    BACKUP_OLD       "backup-old"       Warning  0      0
        "The cluster has not been backed up for more than a week."
    WEBHOOK_FAILING  "webhook-failing"  Warning  300    30
        "Events cannot be delivered to a webhook."
    VERSIONS_DIFFER  "versions-differ"  Info     86400  60
        "Nodes run different versions of swarmr, probably because an upgrade was not completed."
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
