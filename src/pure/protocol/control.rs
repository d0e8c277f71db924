//! Request-response calls between nodes.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use swarmr_spec::import::ComposeProject;
use swarmr_spec::{Digest, NodeId, Timestamp};
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec::{self, DecodeError, EncodeError};
use swarmr_state::objects::standalone::{AttachRequest, AttachmentChanges};
use swarmr_state::{ClusterVersion, Op, Origin, Reply};

use crate::examination::DriftReport;
use crate::image::copies::StrandedImage;
use crate::image::{HeldImage, ImageProgress, NeededImages};
use crate::import::{ImportRequest, StackOutcome};
use crate::logs::{LogFilter, RetainedLog};
use crate::release::{ReleaseFacts, ReleaseQuery};
use crate::slot::{SlotRequest, SlotResponse};
use crate::upgrade::{ArtifactChunk, UpgradeReport, UpgradeStep};
use crate::volume::{DeletionRequest, HeldVolume};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlRequest {
    /// From a manager to a joining node: a reachability check.
    Ping,
    /// From a follower to the leader: propose this operation.
    Propose(Box<Op>),
    /// From any node to a manager: issue a certificate for the key in this request, with the role
    /// that the state records.
    Renew { csr_pem: String },
    /// From the leader to a new manager: start a Raft member with this ID, so that the leader can
    /// add it to the group. `level` is the cluster's format level.
    PrepareMember {
        raft_id: u64,
        #[serde(default)]
        level: ClusterVersion,
    },
    /// From a departing manager: check whether the sender is still in the Raft group. Only the
    /// leader can answer.
    IsMember { raft_id: u64 },
    /// From a node that leaves: demote the sender if it is a manager, which requires `force`, and
    /// mark it as having left.
    Leave { force: bool },
    /// From the leader to a manager of the old Raft group after a recovery: the group was replaced
    /// in `term`, so abandon it and follow these managers.
    Superseded {
        term: u64,
        managers: Vec<ManagerAddr>,
    },
    /// From any manager to the leader: transfer leadership to `to`.
    HandOver { to: NodeId },
    /// From a manager to any node: report how the recipient's networks differ from the desired
    /// state, and repair them if `mend` is set.
    Examine { mend: bool },
    /// From a manager to any node: list the images of its engine.
    Images,
    /// From a manager to any node: remove an image or one of its tags.
    RemoveImage { image: String },
    /// From a manager to any node: report which of these paths do not exist on its host.
    Missing { paths: Vec<String> },
    /// From the leader to a manager: upgrade the recipient's disk format to the level that the
    /// cluster is about to adopt. This is irreversible.
    PrepareLevel { level: ClusterVersion },
    /// From a follower to the leader: propose this operation on behalf of a client.
    ProposeFor { op: Box<Op>, origin: Box<Origin> },
    /// From any node: return the daemon's start ID, which distinguishes a node from a clone of it.
    Start,
    /// From a newly started manager: check whether the daemon that responds at the sender's
    /// recorded address has this start ID. If another daemon responds, the sender is a clone.
    FindMe { start: u64 },
    /// From the leader: the host described by `twin` runs with a copy of the recipient's disk.
    HasTwin { twin: String },
    /// From any node to a manager: drain the sender because its host is shutting down, and return
    /// the number of tasks left on it. The sender repeats the request until that is zero.
    ShutDown,
    /// From any node to a manager: reserve an address for a standalone container on the sender.
    ReserveAttachment(AttachRequest),
    /// From any node to a manager: record changes to the sender's standalone containers.
    ChangeAttachments(AttachmentChanges),
    /// From a manager to any node: list the named volumes of its engine.
    Volumes,
    /// From a manager to any node: remove a volume, unless a container uses it.
    RemoveVolume { name: String },
    /// From a follower to the leader: return the cluster's steady time.
    SteadyTime,
    /// From a follower to the leader: handle these encoded `Propose` and `ProposeFor` requests
    /// concurrently. At most [`PROPOSALS_MAX`].
    ProposeBatch(Vec<Bytes>),
    /// From a manager to a node: make a deletion final, or undo it.
    VolumeDeletion(DeletionRequest),
    /// From any node to a manager: list the images that services refer to.
    NeededImages,
    /// From a manager to a node: remove the images that the cluster has brought
    /// there and no longer needs, and list them.
    PruneImages { dry_run: bool },
    /// From a manager to a node: list the logs of removed containers.
    RetainedLogs(LogFilter),
    /// From a manager to a node: return a part of such a log.
    RetainedLogPart { container: String, number: u32 },
    /// From a manager to a node: perform a step of replacing its program.
    Upgrade(UpgradeStep),
    /// From a manager to a node: store a part of an artifact for that.
    StoreArtifact(ArtifactChunk),
    /// From a manager to a node: make room for a build of the image `name`.
    PrepareBuild { name: String },
    /// From a manager to a node: fetch an image from these nodes, and keep it.
    /// Other images are removed only for one that is required.
    CopyImage {
        reference: String,
        from: Vec<NodeId>,
        is_required: bool,
    },
    /// From a node that is about to leave to a manager: copy the images that only the sender has to
    /// other nodes, and list those that would still be lost.
    HandOverImages,
    /// From a manager that is no longer at its recorded address: find the daemon with this start ID
    /// at `addr` instead, and list the other managers that have moved.
    Moved { start: u64, addr: String },
    /// From a manager: return the ID that the Raft group has for the sender. Only the leader can
    /// answer.
    MemberId,
    /// From the leader to a manager: return a hash of the state at this log index, unless it has
    /// moved on.
    StateDigest { index: u64 },
    /// From the leader to a manager: its state differs from the majority's.
    Diverged,
    /// From a manager to a node: a query or an action with which a release keeps the data of slots.
    Slots(Box<SlotRequest>),
    /// From the leader to any node: report a fact that the verdict on a release depends on.
    InspectRelease(ReleaseQuery),
    /// From a manager to any node: perform a step of importing a Docker Compose project.
    Import(Box<ImportRequest>),
    /// From a node that has stopped such a project to a manager: report what has become of its stack.
    StackOutcome { stack: String },
    /// From a manager to a node: report how far the copy of this image is.
    ImageProgress { image: Digest },
}

/// Maximum number of requests in a [`ControlRequest::ProposeBatch`].
pub const PROPOSALS_MAX: usize = 128;

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum ControlResponse {
    Done,
    /// The reply, and the log index from which the change is visible.
    Proposed {
        reply: Reply,
        index: u64,
    },
    /// The recipient already runs a Raft member, with this ID.
    Prepared {
        raft_id: u64,
    },
    Member(bool),
    Examined(Box<DriftReport>),
    Images(Vec<HeldImage>),
    Renewed {
        chain_pem: String,
        roots_pem: String,
        /// Log index of the latest certificate change that the certificate reflects.
        #[serde(default)]
        since: u64,
    },
    NotLeader {
        leader: Option<NodeId>,
    },
    /// The request had no effect.
    Refused(String),
    /// The request may or may not have taken effect.
    Unknown(String),
    Missing(Vec<String>),
    Start(u64),
    Found(Found),
    /// Number of the requesting node's tasks that have not exited.
    TasksLeft(u64),
    Volumes(Vec<HeldVolume>),
    SteadyTime(Timestamp),
    /// The response to each request of a batch, in order.
    Batch(Vec<Self>),
    NeededImages(NeededImages),
    RetainedLogs(Vec<RetainedLog>),
    RetainedLogPart(Bytes),
    Upgrade(Box<UpgradeReport>),
    StrandedImages(Vec<StrandedImage>),
    /// The managers that answer at another address than their recorded one.
    Moves(Vec<ManagerAddr>),
    MemberId(Option<u64>),
    StateDigest(Option<u64>),
    Slots(SlotResponse),
    ReleaseFacts(ReleaseFacts),
    ComposeProject(Box<ComposeProject>),
    StackOutcome(StackOutcome),
    /// `None` if the node is not receiving the image.
    ImageProgress(Option<ImageProgress>),
}

/// The result of probing a node at its recorded address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    You,
    /// Another host responded, so the requester is a clone of it.
    Another {
        addr: String,
    },
    Nobody,
}

// The manager and the agent do not depend on each other. These methods are not generic, so the code
// for operations and their replies is compiled here, once for both.

impl ControlRequest {
    #[inline(never)]
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        codec::encode(self).map(Bytes::from)
    }

    #[inline(never)]
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}

impl ControlResponse {
    #[inline(never)]
    pub fn encode(&self) -> Result<Bytes, EncodeError> {
        codec::encode(self).map(Bytes::from)
    }

    #[inline(never)]
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        codec::decode(bytes)
    }
}
