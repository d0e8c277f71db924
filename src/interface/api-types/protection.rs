//! The replicas and scheduled backups of a volume.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::protection::{self, BackupStatus, Replica};

use crate::destination::StoredBackup;
use crate::volume_archive::VolumeRestored;

/// The value in a [`VolumeUpdate`] that removes the volume's own setting.
pub const DEFAULT_SETTING: &str = "default";

/// The replicas of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeReplication {
    /// The policy in effect, such as `every=1m,copies=1`.
    pub policy: String,
    /// The number of replicas that the policy asks for.
    pub copies: u32,
    pub replicas: Vec<VolumeReplica>,
    /// Why the policy has no effect, or too few nodes hold a replica.
    #[serde(skip_serializing_if = "is_default")]
    pub problem: String,
}

impl VolumeReplication {
    /// Returns the time of the newest replica.
    pub fn newest(&self) -> Option<Timestamp> {
        self.replicas.iter().filter_map(|it| it.snapshot_at).max()
    }

    pub fn is_failing(&self) -> bool {
        !self.problem.is_empty() || self.replicas.iter().any(|it| !it.failure().is_empty())
    }
}

/// The replica on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeReplica {
    pub node: String,
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The replica has every write that was acknowledged before this time. Absent until the first
    /// copy is complete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub snapshot_at: Option<Timestamp>,
    /// Why the last attempt to update it failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub error: String,
    /// The bytes that its last update transferred.
    #[serde(default)]
    pub bytes_sent: u64,
    /// How long the containers were paused for its snapshot.
    #[serde(default)]
    pub pause: Nanos,
    /// Why it cannot be updated now.
    #[serde(default, skip_serializing_if = "is_default")]
    pub problem: String,
    /// Whether it is kept only until another node has a replica.
    #[serde(default, skip_serializing_if = "is_default")]
    pub retiring: bool,
    /// The ID of the last sync request that it has fulfilled.
    #[serde(default, skip_serializing_if = "is_default")]
    pub completed_sync: u64,
    /// The ID of the last sync request for which an attempt has failed.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed_sync: u64,
}

impl VolumeReplica {
    /// Returns why the replica is not being updated, or an empty string.
    pub fn failure(&self) -> &str {
        if self.problem.is_empty() {
            &self.error
        } else {
            &self.problem
        }
    }
}

/// The scheduled backups of a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeBackups {
    /// The policy in effect, such as `to=offsite,schedule=@daily`.
    pub policy: String,
    pub destination: String,
    pub state: BackupState,
}

/// The progress of the backups of a volume, or of the cluster's state.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct BackupState {
    /// When the run that has not succeeded yet came due. Absent if there is none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub due_since: Option<Timestamp>,
    /// The time of the newest backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_success: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_verified: Option<Timestamp>,
    /// Why the last attempt failed. It is repeated until it succeeds.
    #[serde(skip_serializing_if = "is_default")]
    pub error: String,
    /// A weakness of the last backup, which has nevertheless succeeded.
    #[serde(skip_serializing_if = "is_default")]
    pub warning: String,
    /// Why no attempt can be made now.
    #[serde(skip_serializing_if = "is_default")]
    pub problem: String,
    /// The ID of the last request that has succeeded.
    #[serde(skip_serializing_if = "is_default")]
    pub completed_run: u64,
    /// The ID of the last request for which an attempt has failed.
    #[serde(skip_serializing_if = "is_default")]
    pub failed_run: u64,
}

impl BackupState {
    pub const fn is_failing(&self) -> bool {
        !self.error.is_empty() || !self.problem.is_empty()
    }
}

impl From<&BackupStatus> for BackupState {
    fn from(status: &BackupStatus) -> Self {
        Self {
            due_since: status.run.map(|run| run.requested_at),
            last_success: status.last_success,
            last_verified: status.last_verified,
            error: status.error.clone().unwrap_or_default(),
            warning: status.warning.clone().unwrap_or_default(),
            problem: String::new(),
            completed_run: status.completed_run,
            failed_run: status.failed_run,
        }
    }
}

/// The body of `POST /swarmr/v1/volumes/NAME/update`. A field that is absent keeps its value.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct VolumeUpdate {
    /// A policy such as `every=1m,copies=1`, or `off`, or `default` to follow the volume's mounts
    /// or its claim.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicate: Option<String>,
    /// A policy such as `to=offsite,keep-daily=7`, or `off`, or `default` to follow the volume's
    /// mounts, its claim or the cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<String>,
}

/// An accepted request for a backup, or for an update of the replicas.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "SnapshotRequested")]
pub struct Requested {
    /// A later request has a greater ID, and its success counts for the earlier ones too.
    #[serde(rename = "ID")]
    pub id: u64,
    /// The volumes whose backups the request has started at one instant.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub volumes: Vec<String>,
}

/// The progress of a [`Requested`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RequestOutcome {
    /// It is not finished. The text is the reason, and may be empty.
    Waiting(String),
    /// An attempt has failed with this error, or none can be made.
    Failed(String),
    /// The backup, or the oldest replica, has this time.
    Succeeded(Timestamp),
}

impl Requested {
    /// Returns the progress of a backup, given its state as read after the request.
    pub fn backup_outcome(&self, state: &BackupState) -> RequestOutcome {
        match state.last_success {
            Some(time) if state.completed_run >= self.id => RequestOutcome::Succeeded(time),
            _ if state.failed_run >= self.id => RequestOutcome::Failed(state.error.clone()),
            _ if !state.problem.is_empty() => RequestOutcome::Failed(state.problem.clone()),
            _ if state.due_since.is_none() => RequestOutcome::Failed(
                "the run was cancelled, because its policy has changed".to_owned(),
            ),
            _ => RequestOutcome::Waiting(String::new()),
        }
    }

    /// Returns the progress of a sync, given the replicas as read after the request.
    pub fn sync_outcome(&self, replication: &VolumeReplication) -> RequestOutcome {
        let replicas = || replication.replicas.iter().filter(|it| !it.retiring);
        let pending: Vec<&VolumeReplica> = replicas()
            .filter(|it| it.completed_sync < self.id || it.snapshot_at.is_none())
            .collect();
        let has_failed = |it: &&&VolumeReplica| {
            !it.problem.is_empty() || (it.failed_sync >= self.id && !it.error.is_empty())
        };
        if let Some(replica) = pending.iter().find(has_failed) {
            return RequestOutcome::Failed(format!("node {}: {}", replica.node, replica.failure()));
        }
        if let Some(replica) = pending.first() {
            return RequestOutcome::Waiting(format!("copying to node {}", replica.node));
        }
        match replicas().filter_map(|it| it.snapshot_at).min() {
            Some(oldest) => RequestOutcome::Succeeded(oldest),
            None if replication.problem.is_empty() => {
                RequestOutcome::Waiting("choosing a node for the replica".to_owned())
            }
            None => RequestOutcome::Failed(replication.problem.clone()),
        }
    }
}

/// A failover that is possible now, or one that has been started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct FailoverPlan {
    /// All volumes that fail over together.
    pub volumes: Vec<String>,
    /// The services that mount them.
    pub services: Vec<String>,
    pub from: String,
    pub to: String,
    #[serde(rename = "ToID")]
    pub to_id: NodeId,
    /// The time of the replica. Later writes are lost.
    pub snapshot_at: Timestamp,
    /// The time from `SnapshotAt` until now, which is the most that can be lost.
    pub lost: Nanos,
    /// The time of a backup that has later writes than the replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub newer_backup: Option<Timestamp>,
}

/// The last failover of a volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct LastFailover {
    pub from: String,
    pub to: String,
    /// The time of the replica that was promoted.
    pub snapshot_at: Timestamp,
    pub at: Timestamp,
    pub automatic: bool,
    /// Whether the node has yet to put the replica in place.
    #[serde(default, skip_serializing_if = "is_default")]
    pub pending: bool,
}

/// The body of `POST /swarmr/v1/volumes/NAME/restore-backup`. Every field is optional.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
#[schemars(rename = "VolumeBackupRestore")]
pub struct BackupRestore {
    /// By default, the one in the backup policy of `Source`.
    #[serde(skip_serializing_if = "is_default")]
    pub destination: String,
    /// The volume that was backed up. By default, the one that is restored.
    #[serde(skip_serializing_if = "is_default")]
    pub source: String,
    /// Restores the newest backup that is not after this time: a Unix timestamp, an RFC 3339 time,
    /// or a duration before now such as 10m. By default, the newest.
    #[serde(skip_serializing_if = "is_default")]
    pub time: String,
    /// The ID of the backup, or its beginning, instead of `Time`.
    #[serde(rename = "ID", skip_serializing_if = "is_default")]
    pub id: String,
    /// By default, the node that the volume is bound to. If that has been removed or has lost the
    /// volume, a node on which its tasks can run.
    #[serde(skip_serializing_if = "is_default")]
    pub node: String,
    /// Stops the services that use the volume, and starts them afterwards.
    #[serde(skip_serializing_if = "is_default")]
    pub stop: bool,
    /// Restores even if the volume is not empty.
    #[serde(skip_serializing_if = "is_default")]
    pub force: bool,
    /// Restores even if a task writes to other volumes too, which keep their present data.
    #[serde(skip_serializing_if = "is_default")]
    pub only: bool,
}

/// A line of a restore's response. The last one is `Restored` or `Failed`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all_fields = "PascalCase")]
pub enum RestoreEvent {
    /// The backup and the node have been chosen.
    Started {
        backup: StoredBackup,
        node: String,
    },
    /// The bytes that the node has written. `Total` is 0 if it is not known.
    Progress {
        done: u64,
        total: u64,
    },
    Restored(VolumeRestored),
    /// `Status` is the HTTP status of the error.
    Failed {
        status: u16,
        message: String,
    },
}

pub(crate) fn render_replication(name: &str, state: &State) -> Option<VolumeReplication> {
    let policy = state.replication_policy(name)?;
    let protection = state.protection(name);
    let replicas = protection.iter().flat_map(|it| &it.replicas);
    let source_problem = source_problem(name, state);
    let render = |(node, replica): (&NodeId, &Replica)| VolumeReplica {
        node: state.volume_host(name, *node),
        node_id: *node,
        snapshot_at: replica.snapshot_at,
        error: replica.error.clone().unwrap_or_default(),
        bytes_sent: replica.bytes_sent,
        pause: replica.pause,
        problem: match state.node(*node) {
            Some(node) if node.responds() => source_problem.clone().unwrap_or_default(),
            _ => "the node does not respond".to_owned(),
        },
        retiring: replica.is_retiring,
        completed_sync: replica.completed_sync,
        failed_sync: replica.failed_sync,
    };
    let replicas: Vec<VolumeReplica> = replicas.map(render).collect();
    let problem = protection.and_then(|it| it.problem.clone());
    Some(VolumeReplication {
        policy: policy.to_string(),
        copies: policy.copies,
        problem: problem
            .or(source_problem.filter(|_| replicas.is_empty()))
            .unwrap_or_default(),
        replicas,
    })
}

pub fn render_backups(name: &str, state: &State) -> Option<VolumeBackups> {
    let policy = state.backup_policy(name)?;
    let status = state
        .protection(name)
        .map(|it| BackupState::from(&it.backup));
    let problem = match state.destination(&policy.destination) {
        Some(destination) => destination
            .why_read_only()
            .or_else(|| backup_problem(name, state))
            .unwrap_or_default(),
        None => format!("there is no destination {}", policy.destination),
    };
    Some(VolumeBackups {
        policy: policy.to_string(),
        destination: policy.destination,
        state: BackupState {
            problem,
            ..status.unwrap_or_default()
        },
    })
}

fn backup_problem(name: &str, state: &State) -> Option<String> {
    let Some(record) = state.unbound_protection(name) else {
        return source_problem(name, state);
    };
    let mut nodes = record.copies.keys().filter_map(|id| state.node(*id));
    let silent = nodes.find(|node| !node.responds())?;
    Some(format!(
        "node {}, which has a copy, does not respond",
        silent.description.hostname
    ))
}

/// Returns why no snapshot of the volume can be taken now.
fn source_problem(name: &str, state: &State) -> Option<String> {
    let Some(bound) = state.volume_node(name) else {
        return Some("the volume is not bound to a node".to_owned());
    };
    let problem = match state.node(bound).filter(|it| !it.status.has_left()) {
        None => "is no longer in the cluster",
        Some(node) if !node.responds() => "does not respond",
        Some(_) if state.is_volume_missing(name) => "has lost it",
        Some(_) => return None,
    };
    let hostname = state.volume_host(name, bound);
    Some(format!("the volume's node {hostname} {problem}"))
}

pub(crate) fn render_last_failover(name: &str, state: &State) -> Option<LastFailover> {
    let failover = state.protection(name)?.last_failover?;
    let binding = state.volume_binding(name);
    Some(LastFailover {
        from: state.volume_host(name, failover.from),
        to: state.volume_host(name, failover.to),
        snapshot_at: failover.snapshot_at,
        at: failover.at,
        automatic: failover.is_automatic,
        pending: binding.is_some_and(|it| it.promoted_snapshot.is_some()),
    })
}

/// Describes a failover that takes place at `now`.
pub fn render_failover(
    plan: &protection::FailoverPlan,
    now: Timestamp,
    state: &State,
) -> FailoverPlan {
    let users = plan.volumes.iter().flat_map(|it| state.volume_users(it));
    let services: BTreeSet<&str> = users.map(|(service, _)| service.name()).collect();
    let first = plan.volumes.first().map_or("", String::as_str);
    FailoverPlan {
        volumes: plan.volumes.clone(),
        services: services.into_iter().map(str::to_owned).collect(),
        from: state.volume_host(first, plan.from),
        to: state.volume_host(first, plan.to),
        to_id: plan.to,
        snapshot_at: plan.snapshot_at,
        lost: (now - plan.snapshot_at).max(Nanos(0)),
        newer_backup: plan
            .volumes
            .iter()
            .filter_map(|it| state.protection(it)?.backed_up_at())
            .max()
            .filter(|at| *at > plan.snapshot_at),
    }
}

/// Describes the last failover of a volume.
pub fn render_applied_failover(name: &str, state: &State) -> Option<FailoverPlan> {
    let protection = state.protection(name)?;
    let failover = protection.last_failover?;
    let plan = protection::FailoverPlan {
        volumes: protection.group(),
        from: failover.from,
        to: failover.to,
        snapshot_at: failover.snapshot_at,
    };
    Some(render_failover(&plan, failover.at, state))
}

#[cfg(test)]
mod tests {
    use super::*;

    const REQUEST: Requested = Requested {
        id: 20,
        volumes: Vec::new(),
    };

    #[test]
    fn only_a_run_from_after_the_request_decides_a_backup() {
        let mut state = BackupState {
            due_since: Some(Timestamp(9)),
            last_success: Some(Timestamp(5)),
            error: "wrong password".to_owned(),
            completed_run: 10,
            failed_run: 15,
            ..BackupState::default()
        };
        let waiting = RequestOutcome::Waiting(String::new());
        assert_eq!(REQUEST.backup_outcome(&state), waiting);
        state.failed_run = 20;
        let failed = RequestOutcome::Failed("wrong password".to_owned());
        assert_eq!(REQUEST.backup_outcome(&state), failed);
        state.completed_run = 21;
        let succeeded = RequestOutcome::Succeeded(Timestamp(5));
        assert_eq!(REQUEST.backup_outcome(&state), succeeded);
    }

    #[test]
    fn a_sync_waits_for_every_replica_that_stays() {
        let replica = |number: u8, completed_sync| VolumeReplica {
            node: format!("n{number}"),
            node_id: NodeId::from_bits(number.into()),
            snapshot_at: Some(Timestamp(number.into())),
            error: String::new(),
            bytes_sent: 0,
            pause: Nanos(0),
            problem: String::new(),
            retiring: false,
            completed_sync,
            failed_sync: 0,
        };
        let mut replication = VolumeReplication {
            replicas: vec![replica(1, 10), replica(2, 20)],
            ..VolumeReplication::default()
        };
        replication.replicas[0].error = "the disk is full".to_owned();
        let waiting = RequestOutcome::Waiting("copying to node n1".to_owned());
        assert_eq!(REQUEST.sync_outcome(&replication), waiting);
        replication.replicas[0].failed_sync = 20;
        let failed = RequestOutcome::Failed("node n1: the disk is full".to_owned());
        assert_eq!(REQUEST.sync_outcome(&replication), failed);
        replication.replicas[0].retiring = true;
        let succeeded = RequestOutcome::Succeeded(Timestamp(2));
        assert_eq!(REQUEST.sync_outcome(&replication), succeeded);
    }
}
