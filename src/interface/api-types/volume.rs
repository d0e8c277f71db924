//! The named volumes of all nodes.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::service::Labels;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::objects::volume::{
    self, BindCause, CopyRecord, DeletionReason, Pass, TransferStatus, VolumeMove,
};
use swarmr_state::{State, Task};

use crate::image::NodeError;
use crate::protection::{self, LastFailover, VolumeBackups, VolumeReplication};

/// `GET /swarmr/v1/volumes`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct VolumeList {
    pub volumes: Vec<Volume>,
    /// Nodes that did not report sizes. Their volumes are listed as last known.
    pub errors: Vec<NodeError>,
}

/// A volume name, with its copies on all nodes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Volume {
    pub name: String,
    /// The host name of the node that the volume is bound to. Empty if the volume is not bound.
    pub node: String,
    #[serde(rename = "NodeID", skip_serializing_if = "Option::is_none")]
    pub node_id: Option<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bound_by: Option<BindCause>,
    /// The services that mount the volume.
    pub services: Vec<String>,
    pub copies: Vec<VolumeCopy>,
    #[serde(rename = "Move", skip_serializing_if = "Option::is_none")]
    pub moving: Option<MoveProgress>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_move: Option<MoveOutcome>,
    /// Absent if the volume has no replication policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<VolumeReplication>,
    /// Absent if the volume has no backup policy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<VolumeBackups>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_failover: Option<LastFailover>,
}

impl Volume {
    /// Returns whether the node that the volume is bound to has been removed, or has lost it.
    pub fn is_lost(&self) -> bool {
        let mut statuses = self.copies.iter().map(|copy| copy.status);
        statuses.any(|status| matches!(status, CopyStatus::Missing | CopyStatus::Stranded))
    }
}

/// A volume on one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct VolumeCopy {
    pub node: String,
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    pub status: CopyStatus,
    /// Why the copy is outdated, if its node has reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<OutdatedReason>,
    pub driver: String,
    /// The size in bytes. Absent unless sizes were requested and the node could measure this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The volume's directory on the node. Like the labels, it is present only if sizes were
    /// requested.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub mountpoint: String,
    #[serde(default, skip_serializing_if = "Labels::is_empty")]
    pub labels: Labels,
    /// The tasks that mount this copy and have not ended, such as `db.1`.
    pub tasks: Vec<String>,
}

/// The status of one node's copy of a volume.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum CopyStatus {
    /// Tasks that mount the volume are bound to this copy's node.
    Bound,
    /// No task is bound to this copy.
    Unbound,
    /// The data is on network storage.
    Shared,
    /// The source of a move in progress.
    Moving,
    /// The target of a move in progress.
    Incoming,
    /// An unused copy that remains after a move, or after the binding was released.
    Outdated,
    /// The volume is bound to this node, but the node's engine no longer has it.
    Missing,
    /// Bound to a node that is no longer in the cluster.
    Stranded,
}

/// Why tasks no longer use a copy. A move overwrites only `moved` and `partial` copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OutdatedReason {
    /// It is the source of a finished move.
    Moved,
    /// The volume was released, or bound to another node.
    Released,
    /// An archive was restored into it.
    Restored,
    /// It is the target of a move that did not finish.
    Partial,
}

/// The data of a deleted volume, which its node still keeps. `GET /swarmr/v1/deleted-volumes`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct DeletedVolume {
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub node: String,
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    pub reason: DeletionReason,
    pub deleted_at: Timestamp,
    /// When the node purges the data, unless its disk runs low before.
    pub expires_at: Timestamp,
    /// The size in bytes, if the node could measure it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
}

/// Returns the deleted volumes of all nodes, newest first.
pub fn render_deleted(state: &State) -> Vec<DeletedVolume> {
    let retention = state.cluster().map(|it| it.spec.volume_retention());
    let mut volumes: Vec<DeletedVolume> = state
        .deleted_volumes()
        .map(|(node, deleted)| DeletedVolume {
            id: deleted.id.clone(),
            name: deleted.name.clone(),
            node: state.volume_host(&deleted.name, node),
            node_id: node,
            reason: deleted.reason,
            deleted_at: deleted.deleted_at,
            expires_at: deleted.deleted_at + retention.unwrap_or_default(),
            size: deleted.size,
        })
        .collect();
    volumes.sort_by_key(|volume| std::cmp::Reverse(volume.deleted_at));
    volumes
}

/// A move in progress.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct MoveProgress {
    #[serde(rename = "ID")]
    pub id: u64,
    pub from: String,
    pub to: String,
    pub phase: MovePhase,
    pub started_at: Timestamp,
    /// All volumes that move together.
    pub volumes: Vec<String>,
    /// Bytes copied so far in the current pass, summed over the volumes that are still being
    /// copied.
    pub copied: u64,
    pub total: u64,
    /// What the move waits for; empty if it is making progress.
    pub message: String,
}

/// The current phase of a volume move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum MovePhase {
    /// Copying while the tasks run.
    Copying,
    /// Waiting for the tasks to stop.
    Stopping,
    /// Copying the remaining changes after the tasks have stopped, and verifying the copy.
    Verifying,
}

/// How the last move ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct MoveOutcome {
    #[serde(rename = "ID")]
    pub id: u64,
    pub ended_at: Timestamp,
    /// Why the move failed. Empty if it succeeded.
    pub error: String,
}

/// Builds a volume's API representation from the replicated state, which has no sizes.
pub fn render(name: &str, state: &State) -> Volume {
    let tasks = state.volume_tasks(name).map(|(task, _)| &**task);
    let services = state.volume_users(name).into_iter();
    let users = Users {
        tasks: tasks.filter(|task| !task.has_ended()).collect(),
        services: services.map(|(service, _)| service.name()).collect(),
    };
    render_with(name, users, state)
}

/// Converts many volumes. Unlike [`render`] for each, it passes over the services and tasks once.
pub fn render_all<'a>(names: impl Iterator<Item = &'a str>, state: &State) -> Vec<Volume> {
    let mut users: BTreeMap<String, Users<'_>> = BTreeMap::new();
    for task in state
        .tasks()
        .filter(|it| it.node.is_some() && !it.has_ended())
    {
        let uses = state.task_volumes(task).into_iter();
        for name in uses.map(|used| used.name).collect::<BTreeSet<_>>() {
            users.entry(name).or_default().tasks.push(task);
        }
    }
    for service in state.services() {
        let uses = state.slot_volumes(service.id, &service.spec).into_iter();
        for used in uses.flatten() {
            let users = users.entry(used.name).or_default();
            users.services.insert(service.name());
        }
    }
    let render = |name: &str| render_with(name, users.remove(name).unwrap_or_default(), state);
    names.map(render).collect()
}

/// The unfinished tasks and the services that mount a volume.
#[derive(Default)]
struct Users<'a> {
    tasks: Vec<&'a Task>,
    services: BTreeSet<&'a str>,
}

fn render_with(name: &str, users: Users<'_>, state: &State) -> Volume {
    let record = state.volume(name);
    let binding = state.volume_binding(name);
    let mut nodes: Vec<NodeId> = state.volume_copies(name).collect();
    nodes.extend(binding.map(|it| it.node).filter(|it| !nodes.contains(it)));
    let mut copies: Vec<VolumeCopy> = nodes
        .into_iter()
        .map(|node| copy(name, node, state))
        .collect();
    copies.sort_by_key(|copy| copy.node_id);
    for task in users.tasks {
        let service = state.spec_of(task).map_or("", |spec| spec.name.as_str());
        if let Ok(position) = copies.binary_search_by_key(&task.node, |copy| Some(copy.node_id)) {
            copies[position]
                .tasks
                .push(format!("{service}.{}", task.slot));
        }
    }
    copies.iter_mut().for_each(|copy| copy.tasks.sort());
    copies.sort_by_key(|copy| {
        (
            Some(copy.node_id) != binding.map(|it| it.node),
            copy.node.clone(),
        )
    });
    let outcome = |result: &volume::MoveResult| MoveOutcome {
        id: result.id,
        ended_at: result.at,
        error: (result.error.clone())
            .or_else(|| result.return_reason.clone())
            .unwrap_or_default(),
    };
    Volume {
        name: name.to_owned(),
        node: binding.map_or_else(String::new, |it| state.volume_host(name, it.node)),
        node_id: binding.map(|it| it.node),
        bound_by: binding.map(|it| it.cause),
        services: users.services.into_iter().map(str::to_owned).collect(),
        copies,
        moving: state
            .volume_move(name)
            .map(|moving| progress(name, moving, state)),
        last_move: record.and_then(|it| it.last_move.as_ref()).map(outcome),
        replication: protection::render_replication(name, state),
        backups: protection::render_backups(name, state),
        last_failover: protection::render_last_failover(name, state),
    }
}

fn copy(name: &str, id: NodeId, state: &State) -> VolumeCopy {
    let node = state.node(id).filter(|node| !node.status.has_left());
    let listed = state
        .node(id)
        .and_then(|node| node.description.volume(name));
    let moving = state.volume_move(name);
    let is_primary = state.volume_node(name) == Some(id);
    let is_separate = state
        .volume(name)
        .is_some_and(|it| it.separate.values().any(|node| *node == Some(id)));
    let status = match () {
        () if moving.is_some_and(|it| it.from == id) => CopyStatus::Moving,
        () if moving.is_some_and(|it| it.to == id) => CopyStatus::Incoming,
        () if is_primary && node.is_none() => CopyStatus::Stranded,
        () if is_primary && state.is_volume_missing(name) => CopyStatus::Missing,
        () if is_primary || is_separate => CopyStatus::Bound,
        () if state.is_outdated_copy(name, id) => CopyStatus::Outdated,
        () if listed.is_some_and(|it| it.shared) => CopyStatus::Shared,
        () => CopyStatus::Unbound,
    };
    let reason = match listed.and_then(|it| it.record) {
        Some(CopyRecord::Moved) => Some(OutdatedReason::Moved),
        Some(CopyRecord::Released) => Some(OutdatedReason::Released),
        Some(CopyRecord::Restored) => Some(OutdatedReason::Restored),
        Some(CopyRecord::Partial) => Some(OutdatedReason::Partial),
        Some(CopyRecord::Current { .. } | CopyRecord::Sending { .. }) | None => None,
    };
    VolumeCopy {
        reason: reason.filter(|_| status == CopyStatus::Outdated),
        node: state.volume_host(name, id),
        node_id: id,
        status,
        driver: listed.map_or("local", |it| it.driver.as_str()).to_owned(),
        size: None,
        mountpoint: String::new(),
        labels: Labels::new(),
        tasks: Vec::new(),
    }
}

pub fn progress(name: &str, moving: &VolumeMove, state: &State) -> MoveProgress {
    let mut progress = MoveProgress {
        id: moving.id,
        from: state.volume_host(name, moving.from),
        to: state.volume_host(name, moving.to),
        phase: match state.move_pass(moving) {
            Some(Pass::Live) => MovePhase::Copying,
            None => MovePhase::Stopping,
            Some(Pass::Final) => MovePhase::Verifying,
        },
        started_at: moving.started_at,
        volumes: moving.volumes.keys().cloned().collect(),
        copied: 0,
        total: 0,
        message: String::new(),
    };
    for status in moving.volumes.values().flatten() {
        match status {
            TransferStatus::Progress { copied, total } => {
                progress.copied = progress.copied.saturating_add(*copied);
                progress.total = progress.total.saturating_add(*total);
            }
            TransferStatus::Retrying(error) | TransferStatus::Failed(error) => {
                progress.message = format!("retrying: {error}");
            }
            TransferStatus::Done => {}
        }
    }
    let nodes = [moving.from, moving.to]
        .into_iter()
        .filter_map(|id| state.node(id));
    for node in nodes.filter(|node| !node.responds()) {
        progress.message = format!(
            "waiting for node {}, which does not respond",
            node.description.hostname
        );
    }
    progress
}
