//! Calls between nodes, one question and one answer each.

use serde::{Deserialize, Serialize};

use super::examination::Examination;
use super::image::HeldImage;
use super::volume::HeldVolume;
use crate::spec::NodeId;
use crate::state::assignment::ManagerAddr;
use crate::state::standalone::{AttachRequest, AttachmentChanges};
use crate::state::{Level, Op, Origin, Reply};

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Ask {
    /// Is somebody there? Asked by a manager of a node that wants to be admitted.
    Ping,
    /// From a manager that does not lead: propose this for me.
    Propose(Box<Op>),
    /// From any node: a certificate for the key in this request, with the role the state says.
    Renew { csr_pem: String },
    /// From the leader to a new manager: start Raft under this id; you are about to be added to a
    /// cluster of that level.
    PrepareMember {
        raft_id: u64,
        #[serde(default)]
        level: Level,
    },
    /// From a manager that is to be none: am I still in the Raft group? Only the leader knows.
    IsMember { raft_id: u64 },
    /// From a manager that shuts down or leaves: take me out of the voters (or the cluster).
    Leave { force: bool },
    /// From the leader to a manager of a group that lost its quorum for good: it goes on without you
    /// since this term, with these managers. Forget yours.
    Superseded {
        term: u64,
        managers: Vec<ManagerAddr>,
    },
    /// From any manager to the leader: let that one lead.
    HandOver { to: NodeId },
    /// From a manager to any node: how do your networks compare with what is wanted? Mend them, too.
    Examine { mend: bool },
    /// From a manager to any node: which images does your engine have?
    Images,
    /// From a manager to any node: take this image, or this name of it, away.
    RemoveImage { image: String },
    /// From a manager to any node: which of these paths are not on your machine?
    Missing { paths: Vec<String> },
    /// From the leader to a manager: the cluster is about to rise to that level. Write your disk in it: there
    /// is no way back.
    PrepareLevel { level: Level },
    /// From a manager that does not lead: propose this for me, for whom a client asked it.
    ProposeFor { op: Box<Op>, origin: Box<Origin> },
    /// From any node: which start of your daemon is this? No two machines answer the same.
    Start,
    /// From a manager that has just started: does this start answer you where you know me?
    FindMe { start: u64 },
    /// From the leader: another machine, which is described so, runs with a copy of your disk.
    HasTwin { twin: String },
    /// From any node: my machine is being shut down. Have my tasks go elsewhere; how many are left? Asked again
    /// until there are none.
    ShutDown,
    /// From any node to a manager: reserve an address for a standalone container of this node.
    ReserveAttachment(AttachRequest),
    /// From any node to a manager: changes to the standalone containers of this node.
    ChangeAttachments(AttachmentChanges),
    /// From a manager to any node: list the named volumes of its engine.
    Volumes,
    /// From a manager to any node: remove a volume, unless a container uses it.
    RemoveVolume { name: String },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Answer {
    Done,
    /// The reply, and the log index after which it shows.
    Proposed {
        reply: Reply,
        index: u64,
    },
    /// It runs already, under this id.
    Prepared {
        raft_id: u64,
    },
    Member(bool),
    Examined(Box<Examination>),
    Images(Vec<HeldImage>),
    Renewed {
        chain_pem: String,
        roots_pem: String,
        /// The log index of the newest change to certificates that it follows.
        #[serde(default)]
        since: u64,
    },
    NotLeader {
        leader: Option<NodeId>,
    },
    /// Nothing was done.
    Refused(String),
    /// It may or may not have been done.
    Unknown(String),
    Missing(Vec<String>),
    Start(u64),
    Found(Found),
    /// Those of the node that asks which have not ended.
    TasksLeft(u64),
    Volumes(Vec<HeldVolume>),
}

/// Who answers where a node is known to be.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    You,
    /// Another machine: whoever asks runs with a copy of its disk.
    Another {
        addr: String,
    },
    Nobody,
}
