//! Volume operations: restores, moves, failovers and backups that stop services. From format level 6.
//!
//! | Phase | What happens | Ended by |
//! |---|---|---|
//! | `Waiting` | An earlier operation or a release has its turn. | The planner |
//! | `Preparing` | The data is downloaded or copied while the services run. | The planner, once the work is prepared and no job uses the volumes |
//! | `Stopping` | The members are held, dependants first. | The planner |
//! | `Working` | The data is read, replaced or handed over. | Whoever does the work |
//! | `Starting` | Each member is released once those that it depends on are back. | The planner's verdict |
//!
//! - The members are recorded before the first one stops, and exactly those run afterwards.
//! - A restore or a backup stops nothing if a member could not start again (`judge/restart.rs`).
//! - An operation that has stopped anything passes through `Starting`, whether or not its work succeeded.
//! - If a failed restore of several volumes has left any replaced, it ends with its members stopped.
//! - A drain passes through the phases once for each of its moves.
//! - Jobs are repeated only if the data was replaced.
//! - A step that does not fit the phase is ignored, so every step may be repeated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::secret::SecretPayload;
use swarmr_spec::{Nanos, NodeId, ServiceId, TaskId, Timestamp};

use super::VolumeAction;
use crate::State;
use crate::objects::release_progress::ReleaseFailure;
use crate::objects::service::Service;

/// One operation, from its request until some time after its end.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct VolumeOperation {
    /// Starts at 1.
    pub id: u64,
    pub spec: OperationSpec,
    /// The release that begins together with the services, if the data was replaced.
    pub release: Option<Arc<OperationRelease>>,
    /// The number that this release got.
    pub release_number: Option<u64>,
    pub requested_at: Timestamp,
    pub phase: OperationPhase,
    /// When the phase began, or the last member was released.
    pub since: Timestamp,
    pub is_prepared: bool,
    pub is_cancelled: bool,
    pub members: Members,
    /// The ID of the move that does its work.
    pub move_id: Option<u64>,
    /// The volumes that have their new content.
    pub replaced: BTreeSet<String>,
    /// The bytes that the worker has staged, and their total, which is 0 if it is not known.
    pub transferred: (u64, u64),
    pub warnings: Vec<String>,
    /// Why it has failed. It may still be starting its members.
    pub error: Option<String>,
    /// The service that did not come back.
    pub failure: Option<ReleaseFailure>,
    /// The kind of `error`, if the work has failed in a way that programs can act on.
    #[serde(default)]
    pub error_kind: Option<WorkErrorKind>,
}

/// Why the work of an operation has failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum WorkErrorKind {
    Invalid,
    NotFound,
    Conflict,
    /// A node or a destination did not respond.
    Unreachable,
}

/// What was requested.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationSpec {
    /// The caller's name, as in the audit log. Empty for an automatic failover.
    pub author: String,
    pub work: Work,
    /// The stacks whose services mount its volumes.
    pub stacks: BTreeSet<String>,
    /// The manager that holds a client's stream, and does the work in place of the leader. The operation
    /// fails with it.
    pub manager: Option<NodeId>,
    /// How long each member may take to start. A migration has no limit.
    pub timeout: Option<Nanos>,
    /// Makes it a series of moves, of which `work` and `stacks` describe the present one.
    #[serde(default)]
    pub drain: Option<Drain>,
}

/// Moves the volumes off some nodes, one after the other, and then drains the nodes. The first failure
/// ends it, and leaves their availability as it is, so that the tasks can run there again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drain {
    pub nodes: BTreeSet<NodeId>,
    /// The time that the remaining tasks get, from the end of the last move.
    pub limit: Option<Nanos>,
    /// The moves that have not begun.
    pub queue: Vec<QueuedMove>,
    /// The nodes that the present move may choose from.
    pub targets: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueuedMove {
    pub volume: String,
    pub stacks: BTreeSet<String>,
    /// The nodes on which its tasks could run at the time of the request.
    pub targets: Vec<NodeId>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Work {
    /// Writes a tar archive.
    Archive {
        volume: String,
        node: NodeId,
    },
    Restore(Restore),
    Move {
        /// The first is the one that was named. `apply` adds the others of its group.
        volumes: Vec<String>,
        from: NodeId,
        to: NodeId,
    },
    Failover {
        groups: Vec<GroupFailover>,
        force: bool,
    },
}

/// Replaces the content of all of its volumes, or of none.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Restore {
    pub volumes: Vec<VolumeRestore>,
    /// Whether a volume that is not empty may be replaced.
    pub force: bool,
    /// The ID of the snapshot that keeps the replaced content.
    pub keep_as: String,
    /// Whether all of its stacks stop, and not only the volumes' users and their dependants. Their jobs
    /// start no task meanwhile.
    pub stops_stacks: bool,
    /// Whether the migrations of those stacks are stopped too, instead of being left to finish.
    pub stops_migrations: bool,
    /// The migrations that run again, unless a release takes their place.
    pub rerun: BTreeSet<ServiceId>,
    /// The jobs that must complete before any member starts, except those that they depend on. If one
    /// does not, these members stay stopped. The operation's release may create the jobs.
    pub first: BTreeSet<ServiceId>,
    /// What the user must know about the data and the jobs that were chosen.
    pub warnings: Vec<String>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeRestore {
    pub volume: String,
    pub node: NodeId,
    pub source: RestoreSource,
}

/// In each, `volume` is the name under which the data was saved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum RestoreSource {
    /// A tar archive that a client sends.
    Upload,
    Backup {
        destination: String,
        volume: String,
        id: String,
        time: Timestamp,
    },
    Snapshot {
        id: String,
        volume: String,
        node: NodeId,
        time: Timestamp,
    },
    /// Data in the trash of the volume's node.
    Deleted { id: String },
}

/// The failover of volumes that tasks mount together.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupFailover {
    pub volumes: Vec<String>,
    pub from: NodeId,
    pub to: NodeId,
    /// The request is refused if the replica is older.
    pub snapshot_at: Timestamp,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OperationRelease {
    /// Encoded like a staged commit, because it consists of commands.
    pub encoded: SecretPayload,
    /// The migrations that run again although the release does not run them.
    pub rerun: BTreeSet<ServiceId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum OperationPhase {
    Waiting,
    Preparing,
    Stopping,
    Working,
    Starting,
    Ended,
}

/// What ran when an operation began to stop it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Members {
    pub services: BTreeMap<ServiceId, Member>,
    /// Only its document can stop a Kubernetes workload, so these pods are deleted instead. Their node
    /// holds their successors back.
    pub pods: BTreeSet<TaskId>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub role: MemberRole,
    pub stage: MemberStage,
    /// Whether it cannot serve meanwhile: none of its tasks can run, or it requires such a service.
    pub is_down: bool,
    /// Whether the operation waits for it. One that cannot work for another reason is only released.
    pub is_awaited: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberRole {
    /// All of its tasks stop.
    Stopped,
    /// Its tasks that mount the volumes follow them to another node.
    Moved,
    /// It keeps running. If it exits meanwhile, it is started again.
    Watched,
    /// A job that runs again.
    Repeated,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum MemberStage {
    Running,
    Held,
    Released,
    Serving,
}

/// The content of [`crate::Op::ChangeOperation`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "`Op` boxes the whole change")]
pub enum OperationChange {
    /// Replies with the operation's ID as the version. The request for a move that is unnecessary replies
    /// with `Done`.
    Request {
        spec: OperationSpec,
        /// It supersedes the stack's unfinished release at once.
        release: Option<Arc<OperationRelease>>,
        /// Only for a failover, whose services are down already.
        members: Members,
    },
    Cancel {
        id: u64,
    },
    /// Only managers propose these.
    Advance {
        id: u64,
        step: OperationStep,
    },
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum OperationStep {
    /// Ends `Waiting`.
    Begin,
    /// From the worker.
    Progress {
        done: u64,
        total: u64,
    },
    /// From the worker.
    Warn(String),
    /// From the worker: all data is staged.
    Prepared,
    /// Releases the members and returns to `Preparing`, unless a restore is `Working`. A new worker
    /// proposes it, because the staged data went with its predecessor.
    Retry,
    Stop(Members),
    /// Takes members to a later stage.
    Turn(MemberStage, BTreeSet<ServiceId>),
    /// Ends `Stopping`.
    Work,
    /// From the worker: a volume has its new content, or its previous one again.
    Replaced {
        volume: String,
        is_replaced: bool,
    },
    /// Ends the work in any phase before `Starting`.
    Finish {
        error: Option<String>,
    },
    /// The verdict.
    End {
        error: Option<String>,
        failure: Option<ReleaseFailure>,
    },
    /// The verdict on a move after which a member did not start. The volumes move back if they can.
    Return {
        error: String,
        failure: ReleaseFailure,
    },
    /// From the worker: ends a restore that could not swap these volumes back. They count as replaced.
    Abandon {
        error: String,
        uncertain: BTreeSet<String>,
    },
    /// Like `Finish`, with an error of a known kind.
    Fail {
        error: String,
        kind: WorkErrorKind,
    },
    /// All of the restore's first jobs have completed.
    AcceptCopy,
}

impl Work {
    /// Returns the copies whose tasks must stop.
    pub fn copies(&self) -> Vec<(&str, NodeId)> {
        fn on(volumes: &[String], node: NodeId) -> impl Iterator<Item = (&str, NodeId)> {
            volumes.iter().map(move |name| (name.as_str(), node))
        }
        match self {
            Self::Archive { volume, node } => vec![(volume.as_str(), *node)],
            Self::Restore(restore) => {
                let volumes = restore.volumes.iter();
                volumes.map(|it| (it.volume.as_str(), it.node)).collect()
            }
            Self::Move { volumes, from, .. } => on(volumes, *from).collect(),
            Self::Failover { groups, .. } => {
                let groups = groups.iter();
                groups.flat_map(|it| on(&it.volumes, it.from)).collect()
            }
        }
    }

    pub fn volumes(&self) -> BTreeSet<String> {
        let copies = self.copies().into_iter();
        copies.map(|(name, _)| name.to_owned()).collect()
    }

    pub const fn restore(&self) -> Option<&Restore> {
        match self {
            Self::Restore(restore) => Some(restore),
            _ => None,
        }
    }

    /// Returns whether the volumes change their node. The nodes do such work by their assignments.
    pub const fn changes_node(&self) -> bool {
        matches!(self, Self::Move { .. } | Self::Failover { .. })
    }

    pub const fn noun(&self) -> &'static str {
        match self {
            Self::Archive { .. } => "backup",
            Self::Restore(_) => "restore",
            Self::Move { .. } => "move",
            Self::Failover { .. } => "failover",
        }
    }
}

impl VolumeRestore {
    /// Returns the action whose checks it must pass.
    pub const fn action(&self) -> VolumeAction {
        match self.source {
            RestoreSource::Deleted { .. } => VolumeAction::Undelete { node: self.node },
            _ => VolumeAction::Restore { node: self.node },
        }
    }
}

impl RestoreSource {
    /// Empty for an upload.
    pub fn id(&self) -> &str {
        match self {
            Self::Upload => "",
            Self::Backup { id, .. } | Self::Snapshot { id, .. } | Self::Deleted { id } => id,
        }
    }

    /// Returns when the data was saved, if that is known.
    pub const fn time(&self) -> Option<Timestamp> {
        match self {
            Self::Backup { time, .. } | Self::Snapshot { time, .. } => Some(*time),
            Self::Upload | Self::Deleted { .. } => None,
        }
    }
}

impl OperationPhase {
    pub const fn word(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Preparing => "preparing",
            Self::Stopping => "stopping",
            Self::Working => "working",
            Self::Starting => "starting",
            Self::Ended => "ended",
        }
    }
}

impl Member {
    pub const fn new(role: MemberRole) -> Self {
        Self {
            role,
            stage: MemberStage::Running,
            is_down: false,
            is_awaited: true,
        }
    }
}

impl VolumeOperation {
    pub fn has_ended(&self) -> bool {
        self.phase == OperationPhase::Ended
    }

    /// Returns whether releases of its stacks must wait. One may supersede it once it is starting.
    pub fn blocks_releases(&self) -> bool {
        match self.spec.work {
            Work::Archive { .. } | Work::Restore(_) => self.phase < OperationPhase::Starting,
            Work::Move { .. } => {
                (OperationPhase::Stopping..OperationPhase::Starting).contains(&self.phase)
            }
            Work::Failover { .. } => false,
        }
    }
}

impl State {
    pub fn operation(&self, id: u64) -> Option<&Arc<VolumeOperation>> {
        self.operations
            .get(&id)
            .or_else(|| self.ended_operations.get(&id))
    }

    /// Returns the operations that have ended since an earlier state.
    pub fn operations_ended_since<'a>(
        &'a self,
        previous: &'a Self,
    ) -> impl Iterator<Item = &'a Arc<VolumeOperation>> {
        let ended = self.ended_operations.values();
        ended.filter(|it| !previous.ended_operations.contains_key(&it.id))
    }

    /// Returns what a change requests, or what the operation that it is about was requested to do.
    pub fn changed_operation<'a>(
        &'a self,
        change: &'a OperationChange,
    ) -> Option<&'a OperationSpec> {
        match change {
            OperationChange::Request { spec, .. } => Some(spec),
            OperationChange::Cancel { id } | OperationChange::Advance { id, .. } => {
                Some(&self.operation(*id)?.spec)
            }
        }
    }

    /// Returns those that have not ended, oldest first.
    pub fn active_operations(&self) -> impl Iterator<Item = &Arc<VolumeOperation>> {
        self.operations.values()
    }

    /// Returns the recent ones that have ended, and then the active ones.
    pub fn operations(&self) -> impl Iterator<Item = &Arc<VolumeOperation>> {
        self.ended_operations
            .values()
            .chain(self.operations.values())
    }

    /// Returns the operation that does the move with this ID.
    pub fn operation_of_move(&self, move_id: u64) -> Option<&Arc<VolumeOperation>> {
        self.active_operations()
            .find(|it| it.move_id == Some(move_id))
    }

    /// Returns the active operations of which a service is a member.
    pub fn memberships(
        &self,
        service: ServiceId,
    ) -> impl Iterator<Item = (&VolumeOperation, Member)> {
        self.active_operations()
            .filter_map(move |it| Some((&**it, *it.members.services.get(&service)?)))
    }

    /// Returns the operation that keeps all tasks of a service from running.
    pub fn stopping_operation(&self, service: ServiceId) -> Option<&VolumeOperation> {
        self.memberships(service)
            .find(|(_, it)| it.role == MemberRole::Stopped && it.stage == MemberStage::Held)
            .map(|(operation, _)| operation)
    }

    /// Returns whether a service's routes show the maintenance page because of an operation.
    pub fn is_in_maintenance_for_operation(&self, service: &Service) -> bool {
        self.memberships(service.id).any(|(operation, member)| {
            operation.phase >= OperationPhase::Stopping
                && member.is_down
                && member.stage < MemberStage::Serving
        })
    }
}
