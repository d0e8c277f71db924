//! Messages about volumes: a node's list of them, moves, backups and restores.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarmr_spec::protection::SnapshotCommand;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::objects::protection::{RepositoryAccess, SnapshotGroup};
use swarmr_state::objects::volume::Pass;

/// Maximum number of archive bytes in one message.
pub const ARCHIVE_CHUNK_BYTES: usize = 256 << 10;

/// A named volume in a node's engine.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeldVolume {
    pub name: String,
    pub driver: String,
    /// Whether the volume is network storage, so that its data is not on this node.
    pub shared: bool,
    pub mountpoint: String,
    pub labels: BTreeMap<String, String>,
    /// Total size of the volume's files in bytes. `None` if the node cannot read the volume, or
    /// could not compute the size in time.
    pub size: Option<u64>,
    /// The containers that mount it, stopped ones included.
    pub containers: Vec<VolumeUser>,
}

/// A container that mounts a volume.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VolumeUser {
    pub id: String,
    pub name: String,
    /// `None` for a standalone container.
    pub task: Option<TaskId>,
    /// Whether the container is running. Also true while it is paused or restarting.
    pub running: bool,
}

/// A request that concerns the data which a node keeps after a volume's deletion.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionRequest {
    /// Removes a volume without keeping its data.
    RemoveNow { name: String },
    /// Deletes data that was set aside.
    Purge { id: String },
    /// Brings data back under its name. If the volume exists and is not empty, that needs `replace`,
    /// and its present content is set aside.
    Undelete { id: String, replace: bool },
}

/// The first message of a stream for one copy pass of a volume move. The move's target node sends
/// it to the source node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferRequest {
    pub volume: String,
    pub id: u64,
    pub pass: Pass,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum TransferReply {
    /// The volume's settings. The rest of the stream is in the format of the `volume` crate.
    Accepted {
        labels: BTreeMap<String, String>,
        options: BTreeMap<String, String>,
    },
    Refused(TransferRefusal),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransferRefusal {
    pub reason: String,
    pub is_permanent: bool,
}

impl TransferRefusal {
    pub fn transient(reason: impl ToString) -> Self {
        Self {
            reason: reason.to_string(),
            is_permanent: false,
        }
    }

    pub const fn permanent(reason: String) -> Self {
        Self {
            reason,
            is_permanent: true,
        }
    }
}

/// A message of a backup or a restore, between a manager (M) and the volume's node (N).
///
/// Backup: M `Backup`, N `Ready`, M `Proceed`, N `Data`..., N `End`.
///
/// Restore: M `Restore`, N `Ready`, M `Data`..., M `End`, N `Ready` when it has extracted everything,
/// M `Proceed`, N `Proceed` when it has replaced the data, N `End` when it has cleaned up.
///
/// The manager stops services before its `Proceed`. The node can send `Error` in place of any message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveMessage {
    Backup {
        volume: String,
        quiesce: Quiesce,
    },
    Restore {
        volume: String,
        /// Whether the manager will stop the tasks that use the volume.
        stop: bool,
        /// Whether to restore even if the volume is not empty.
        force: bool,
        /// The ID of a kept snapshot, of which the replaced content becomes this volume's part, unless
        /// it has one. A missing volume is an empty part. Nodes below format level 6 ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        keep_as: Option<String>,
        /// The stack whose label the volume gets if it is new. Nodes below format level 6 ignore it.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stack: Option<String>,
    },
    Ready {
        /// For a backup, the names of some of the running containers that mount the volume.
        running: Vec<String>,
    },
    Proceed,
    Data(Bytes),
    End,
    Error(ArchiveError),
    /// Like `Restore`, but the node reads a backup from a repository. It sends `Progress` between its
    /// two `Ready`, in place of the manager's `Data` and `End`.
    RestoreBackup {
        volume: String,
        repository: Box<RepositoryAccess>,
        backup: String,
        stop: bool,
        force: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        keep_as: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stack: Option<String>,
    },
    /// Bytes restored so far. `total` is 0 if it is unknown.
    Progress {
        done: u64,
        total: u64,
    },
    /// Runs a command, which may be empty, in a drill's task. The node sends `Progress` until `Checked`.
    CheckTask {
        task: TaskId,
        command: SnapshotCommand,
    },
    Checked {
        /// Whether the main container has a health check, and passes it.
        is_healthy: bool,
        /// Why the command failed.
        error: Option<String>,
    },
    /// Asks whether a failover could promote a replica. The node sends `End`, or a `Conflict` if not. While
    /// it reads a large replica, it sends `Progress`.
    CheckReplica {
        volumes: Vec<String>,
        snapshot_at: Timestamp,
    },
    /// Asks what a kept snapshot of these volumes would cost. The node sends `Measured`. This message and
    /// the following ones are for nodes of format level 6.
    MeasureSnapshot {
        volumes: Vec<String>,
    },
    Measured(SnapshotCost),
    /// Captures all groups in one pause. The node sends `Ready` after each of four steps, and waits for
    /// `Proceed`: it copies while the containers run; catches up; pauses and copies the rest; and
    /// confirms that it is still paused, resumes and verifies. It then keeps the result, and sends `End`.
    /// It sends `Progress` while it works.
    Capture {
        id: String,
        groups: Vec<SnapshotGroup>,
        purpose: CapturePurpose,
        /// Whether the pause visits all files, and not only those for which a change was reported.
        walks_all: bool,
    },
    /// Like `RestoreBackup`, from this node's part of a kept snapshot, which stays.
    RestoreSnapshot {
        volume: String,
        snapshot: String,
        /// The volume's name in the snapshot.
        source: String,
        stop: bool,
        force: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        keep_as: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        stack: Option<String>,
    },
    /// Like `RestoreBackup`, from deleted data, which moves back into the volume. If that has happened
    /// already with the same `keep_as`, it succeeds without a change.
    RestoreDeleted {
        volume: String,
        id: String,
        stop: bool,
        force: bool,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        keep_as: Option<String>,
    },
    /// Like `Backup`, of this node's part of a kept snapshot.
    SendSnapshot {
        snapshot: String,
        volume: String,
    },
    /// May precede the first `Data` of a restore: the number of folders to remove from each path.
    StripComponents(u32),
    /// Swaps back what a restore has replaced and kept as `keep_as`, if anything. The node then sends
    /// `Ready` and `End`.
    UndoRestore {
        volume: String,
        keep_as: String,
    },
}

/// What a node does with a capture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum CapturePurpose {
    /// It keeps it as its part of a stack snapshot.
    Keep,
    /// The backup run that names its ID uploads it.
    Backup,
}

/// What a kept snapshot of some volumes would cost on their node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SnapshotCost {
    /// The number of files and directories.
    pub entries: u64,
    /// The size of the volumes whose file system has no reflinks.
    pub copied_bytes: u64,
    /// How many bytes it may take before the disk is low, if older snapshots are given up.
    pub room: u64,
    /// Whether any of the volumes is not empty.
    pub has_data: bool,
    /// Whether there were too many files to count in time.
    pub is_incomplete: bool,
}

/// How the containers that use a volume are kept from writing during a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Quiesce {
    No,
    /// The node pauses them.
    Pause,
    /// The manager stops their services.
    Stop,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ArchiveError {
    NotFound(String),
    /// The volume is in use, not empty, or of an unsupported kind.
    Conflict(String),
    /// The archive is malformed or truncated.
    Invalid(String),
    Failed(String),
}

impl From<std::io::Error> for ArchiveError {
    fn from(error: std::io::Error) -> Self {
        Self::Failed(error.to_string())
    }
}
