//! Operations on volumes, which the cluster finishes by itself: `/swarmr/v1/volume-operations`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::nullable::is_default;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::State;
pub use swarmr_state::objects::volume::WorkErrorKind;
use swarmr_state::objects::volume::{self, RestoreSource, VolumeOperation, Work};

use crate::protection::BackupRestore;
use crate::release::ReleaseFailure;

/// Response header with the ID of the operation that stops the services for a tar archive.
pub const OPERATION_ID_HEADER: &str = "x-swarmr-volume-operation";

/// A restore, a move, a failover, or a backup that stops services.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
#[schemars(rename = "VolumeOperation")]
pub struct Operation {
    #[serde(rename = "ID")]
    pub id: u64,
    pub kind: OperationKind,
    /// Empty for an automatic failover.
    pub author: String,
    pub stacks: Vec<String>,
    pub volumes: Vec<OperationVolume>,
    pub requested_at: Timestamp,
    pub phase: OperationPhase,
    /// Whether a release of its stacks would be refused now.
    #[serde(skip_serializing_if = "is_default")]
    pub blocks_deployments: bool,
    /// What it does or waits for.
    #[serde(skip_serializing_if = "is_default")]
    pub message: String,
    /// The bytes that it has copied.
    #[serde(skip_serializing_if = "is_default")]
    pub done: u64,
    /// 0 if it is not known.
    #[serde(skip_serializing_if = "is_default")]
    pub total: u64,
    /// Why it has failed. It then still starts the services that it has stopped.
    #[serde(skip_serializing_if = "is_default")]
    pub error: String,
    /// The kind of `Error`, if the work has failed in a way that programs can act on.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error_kind: Option<WorkErrorKind>,
    /// The service that did not come back.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure: Option<ReleaseFailure>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The ID of the stack's snapshot that has what a restore replaced.
    #[serde(skip_serializing_if = "is_default")]
    pub replaced_snapshot: String,
    /// The release that began together with the restored data.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub release: Option<u64>,
}

/// What an operation does.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum OperationKind {
    Backup,
    #[default]
    Restore,
    Undelete,
    Move,
    Failover,
}

/// The phases of an operation, in their order.
#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum OperationPhase {
    /// A release or another operation of its stack has not finished.
    #[default]
    Waiting,
    /// The data is copied while the services run.
    Preparing,
    Stopping,
    Working,
    Starting,
    Ended,
}

/// One volume of an operation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
pub struct OperationVolume {
    pub name: String,
    /// The node that has the volume afterwards.
    pub node: String,
    #[serde(rename = "NodeID")]
    pub node_id: NodeId,
    /// The node that a move or a failover leaves.
    #[serde(default, skip_serializing_if = "is_default")]
    pub from: String,
    /// The ID of the backup, snapshot or deleted volume that is restored.
    #[serde(rename = "SourceID", default, skip_serializing_if = "is_default")]
    pub source_id: String,
    /// The time of the backup, snapshot or replica.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time: Option<Timestamp>,
    /// Whether a restore has replaced its content.
    #[serde(default, skip_serializing_if = "is_default")]
    pub replaced: bool,
}

/// The body of `POST /swarmr/v1/volume-operations`. Its fields are those of the requests for one volume.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all_fields = "PascalCase", deny_unknown_fields)]
pub enum OperationCreate {
    /// Restores all volumes or none, from backups of one instant.
    Restore {
        volumes: Vec<String>,
        #[serde(default)]
        backup: BackupRestore,
        /// How long each service may take to start. By default, 10 minutes.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<Nanos>,
    },
    Undelete {
        volume: String,
        #[serde(rename = "ID", default, skip_serializing_if = "Option::is_none")]
        id: Option<String>,
        #[serde(default)]
        force: bool,
    },
    Move {
        volume: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        node: Option<String>,
        #[serde(default)]
        force: bool,
    },
    Failover {
        volumes: Vec<VolumeFailover>,
        #[serde(default)]
        force: bool,
    },
    /// Moves the volumes off the nodes, one after the other, and then drains the nodes. If they have no
    /// volume to move, nothing is done.
    Drain {
        nodes: Vec<String>,
        /// As `drainTimeout` of a node's update.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        timeout: Option<Nanos>,
    },
}

/// The failover of a volume, and of those that are mounted together with it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default, deny_unknown_fields)]
pub struct VolumeFailover {
    pub name: String,
    /// By default, the node with the newest replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// Refuses an older replica.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_before: Option<Timestamp>,
}

impl OperationKind {
    pub fn of(work: &Work) -> Self {
        match work {
            Work::Archive { .. } => Self::Backup,
            Work::Restore(restore) => match restore.volumes.first().map(|it| &it.source) {
                Some(RestoreSource::Deleted { .. }) => Self::Undelete,
                _ => Self::Restore,
            },
            Work::Move { .. } => Self::Move,
            Work::Failover { .. } => Self::Failover,
        }
    }

    pub const fn word(self) -> &'static str {
        match self {
            Self::Backup => "backup",
            Self::Restore => "restore",
            Self::Undelete => "undelete",
            Self::Move => "move",
            Self::Failover => "failover",
        }
    }
}

impl Operation {
    /// Returns whether its work on the data is over, with or without success.
    pub fn has_worked(&self) -> bool {
        self.phase >= OperationPhase::Starting
    }

    pub fn has_ended(&self) -> bool {
        self.phase == OperationPhase::Ended
    }

    /// Returns whether a client can stop waiting. After a failure, the services may wait for a node that is gone.
    pub fn has_result(&self) -> bool {
        self.has_ended() || (self.has_worked() && !self.error.is_empty())
    }

    /// Returns its phase, or else `succeeded` or `failed`.
    pub fn status(&self) -> String {
        match self.phase {
            OperationPhase::Ended if self.error.is_empty() => "succeeded".to_owned(),
            OperationPhase::Ended => "failed".to_owned(),
            phase => crate::format::word(&phase),
        }
    }

    pub fn volume_names(&self) -> String {
        Vec::from_iter(self.volumes.iter().map(|it| it.name.as_str())).join(", ")
    }
}

/// Builds an operation's API representation. Its texts may name objects of any namespace.
pub fn render(operation: &VolumeOperation, state: &State, now: Timestamp) -> Operation {
    let spec = &operation.spec;
    let restore = spec.work.restore();
    let kept = restore.map(|it| &it.keep_as).filter(|id| {
        let mut stacks = spec.stacks.iter();
        stacks.any(|stack| state.stack_snapshot(stack, id).is_some())
    });
    let requested = restore.into_iter().flat_map(|it| &it.warnings);
    let mut rendered = Operation {
        id: operation.id,
        kind: OperationKind::of(&spec.work),
        author: spec.author.clone(),
        stacks: spec.stacks.iter().cloned().collect(),
        volumes: volumes(operation, state),
        requested_at: operation.requested_at,
        phase: match operation.phase {
            volume::OperationPhase::Waiting => OperationPhase::Waiting,
            volume::OperationPhase::Preparing => OperationPhase::Preparing,
            volume::OperationPhase::Stopping => OperationPhase::Stopping,
            volume::OperationPhase::Working => OperationPhase::Working,
            volume::OperationPhase::Starting => OperationPhase::Starting,
            volume::OperationPhase::Ended => OperationPhase::Ended,
        },
        blocks_deployments: operation.blocks_releases(),
        error: operation.error.clone().unwrap_or_default(),
        error_kind: operation.error_kind,
        failure: operation.failure.clone(),
        warnings: requested.chain(&operation.warnings).cloned().collect(),
        replaced_snapshot: kept.cloned().unwrap_or_default(),
        release: operation.release_number,
        ..Operation::default()
    };
    if !operation.has_ended() {
        rendered.message = state.operation_detail(operation, now);
    }
    if !rendered.has_worked() {
        add_progress(&mut rendered, operation, state);
    }
    rendered
}

fn volumes(operation: &VolumeOperation, state: &State) -> Vec<OperationVolume> {
    let on = |name: &String, node: NodeId| OperationVolume {
        name: name.clone(),
        node: state.volume_host(name, node),
        node_id: node,
        from: String::new(),
        source_id: String::new(),
        time: None,
        replaced: operation.replaced.contains(name),
    };
    let moved =
        |name: &String, from: NodeId, to: NodeId, time: Option<Timestamp>| OperationVolume {
            from: state.volume_host(name, from),
            time,
            ..on(name, to)
        };
    match &operation.spec.work {
        Work::Archive { volume, node } => vec![on(volume, *node)],
        Work::Restore(restore) => {
            Vec::from_iter(restore.volumes.iter().map(|it| OperationVolume {
                source_id: it.source.id().to_owned(),
                time: it.source.time(),
                ..on(&it.volume, it.node)
            }))
        }
        Work::Move { volumes, from, to } => {
            Vec::from_iter(volumes.iter().map(|name| moved(name, *from, *to, None)))
        }
        Work::Failover { groups, .. } => {
            let mut all = Vec::new();
            for group in groups {
                for name in &group.volumes {
                    all.push(moved(name, group.from, group.to, Some(group.snapshot_at)));
                }
            }
            all
        }
    }
}

/// The nodes report the progress of a move or a failover in the records of its volumes.
fn add_progress(rendered: &mut Operation, operation: &VolumeOperation, state: &State) {
    (rendered.done, rendered.total) = operation.transferred;
    let Some(first) = rendered.volumes.first() else {
        return;
    };
    let name = &first.name;
    let mut activity = match (rendered.kind, rendered.phase) {
        (OperationKind::Backup, _) => "writing the archive".to_owned(),
        (OperationKind::Move, OperationPhase::Preparing) => {
            format!("copying from {} to {}", first.from, first.node)
        }
        (OperationKind::Move, _) => "copying the changes and verifying".to_owned(),
        (OperationKind::Failover, _) => {
            format!("waiting for node {} to promote its replica", first.node)
        }
        (_, OperationPhase::Working) => "replacing the data".to_owned(),
        _ => format!("restoring the data on node {}", first.node),
    };
    let moving = state.volume_move(name);
    if let Some(moving) = moving.filter(|it| Some(it.id) == operation.move_id) {
        let progress = crate::volume::progress(name, moving, state);
        (rendered.done, rendered.total) = (progress.copied, progress.total);
        if !progress.message.is_empty() {
            activity = progress.message;
        }
    }
    if rendered.message.is_empty() {
        rendered.message = activity;
    }
}
