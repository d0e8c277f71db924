//! Error types, one enum per public operation, so that callers can match on them.

use std::io;
use std::path::PathBuf;

use crate::member::{Member, MemberId};

/// An error starting a member.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot access {path}")]
    Io {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("{dir} is in use by another process")]
    InUse { dir: PathBuf },
    #[error("{path} has a format that this version does not support: {found}")]
    Format { path: PathBuf, found: String },
    #[error("{dir} belongs to member {found}, not to member {asked}")]
    WrongMember {
        dir: PathBuf,
        found: MemberId,
        asked: MemberId,
    },
    /// The disk lost data that this member had acknowledged.
    #[error(
        "{file} is damaged at offset {offset}: {what}. This member may have lost entries that it \
         had acknowledged, so it must not participate in this state. If the cluster has other members, \
         move the directory raft away and start again, so that it catches up from them; if it was \
         the only one, restore a backup"
    )]
    Damaged {
        file: PathBuf,
        offset: u64,
        what: String,
    },
    #[error("invalid Raft configuration: {0}")]
    Config(String),
    #[error("Raft stopped during startup: {0}")]
    Stopped(String),
}

/// An error initializing a single-member cluster.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum InitializeError {
    #[error("this member already belongs to a cluster")]
    AlreadyInitialized,
    #[error("the first member must be the local member, whose id is {0}")]
    NotThisMember(MemberId),
    #[error("timed out waiting for the single-member cluster to become writable")]
    TimedOut,
    #[error("Raft stopped while the cluster was being initialized: {0}")]
    Stopped(String),
}

/// An error proposing an entry.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ProposeError {
    /// Not applied. Retry on `leader` if it is known.
    #[error("this member is not the Raft leader")]
    NotLeader { leader: Option<Member> },
    /// Not applied: this leader has no quorum at the moment.
    #[error("no quorum: a majority of members is unreachable")]
    NoQuorum,
    /// Not applied: the queue was too long to accept the proposal in time.
    #[error("too many Raft proposals are pending; retry later")]
    Busy,
    /// The entry may have been applied, may be applied later, or may be lost. Read the state to
    /// find out.
    #[error("the outcome is unknown: the change may still be applied, so check before retrying")]
    Unknown,
    /// Not applied.
    #[error("proposal of {size} bytes exceeds the limit of {limit}")]
    TooLarge { size: usize, limit: usize },
    /// Not applied: this member stopped.
    #[error("Raft has stopped on this member")]
    Stopped,
}

/// An error establishing a linearizable read.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ReadError {
    #[error("this member is not the Raft leader")]
    NotLeader { leader: Option<Member> },
    #[error("no quorum: a majority of members is unreachable")]
    NoQuorum,
    #[error("timed out waiting for the state machine to apply the entry")]
    TimedOut,
    #[error("Raft has stopped on this member")]
    Stopped,
}

/// An error waiting for a condition.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum WaitError {
    #[error("timed out waiting for the entry to be applied")]
    TimedOut,
    #[error("Raft has stopped on this member")]
    Stopped,
}

/// An error changing the membership.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum MembershipError {
    #[error("this member is not the Raft leader")]
    NotLeader { leader: Option<Member> },
    #[error("no quorum: a majority of members is unreachable")]
    NoQuorum,
    #[error("member {0} is not in the Raft group")]
    UnknownMember(MemberId),
    #[error("member {0} exists with another name: ids are never reused")]
    IdInUse(MemberId),
    #[error("cannot remove the last voter of the Raft group; add another voter first")]
    LastVoter,
    /// The change would leave the cluster without a quorum, because the `silent` members are
    /// unresponsive.
    #[error("the change would leave no quorum: members {silent:?} are unreachable")]
    WouldLoseQuorum { silent: Vec<MemberId> },
    #[error("timed out waiting for member {0} to catch up with the leader's Raft log")]
    NotCaughtUp(MemberId),
    #[error("leadership transfer timed out")]
    TransferFailed,
    /// The change may have taken effect, or may still do so. Check the membership.
    #[error("the outcome is unknown: the change may still be applied, so check before retrying")]
    Unknown,
    #[error("the Raft membership change was refused: {0}")]
    Refused(String),
    #[error("Raft has stopped on this member")]
    Stopped,
}
