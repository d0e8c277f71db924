//! The wire format of calls between members. Only this module depends on the serialization library.
//! Frames are never stored, and both sides check the leading version byte.

use std::time::Duration;

use bincode::config::{Configuration, Limit, LittleEndian, Varint};
use bytes::Bytes;
use openraft::raft::{
    AppendEntriesRequest, AppendError, AppendResult, SnapshotResponse, TransferLeaderRequest,
    VoteRequest, VoteResponse,
};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::member::{Member, MemberId};
use crate::types::{LeaderId, LogId, Membership, TypeConfig, Vote};

/// Incremented whenever the frame layout changes. A variant that is appended to an enum needs no new
/// version, because an older member refuses it as malformed.
pub(crate) const VERSION: u8 = 1;

/// Maximum frame size. Fits an append request (1 MiB, or one entry of up to 8 MiB) with headroom.
pub(crate) const FRAME_BYTES: usize = 16 << 20;

type Settings = Configuration<LittleEndian, Varint, Limit<FRAME_BYTES>>;

const SETTINGS: Settings = bincode::config::standard().with_limit::<FRAME_BYTES>();

/// A request from one member to another.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Request {
    /// The intended recipient. The receiver checks it, because the address may have been reassigned
    /// to another member.
    pub(crate) to: MemberId,
    pub(crate) from: MemberId,
    pub(crate) ask: RequestBody,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum RequestBody {
    Append(AppendEntriesRequest<TypeConfig>),
    Vote(Candidacy),
    PreVote(Candidacy),
    Transfer(TransferLeaderRequest<TypeConfig>),
    Snapshot(SnapshotChunk),
    ReadIndex,
    /// Measures the round trip. The response does not wait for the disk.
    Probe,
    /// Sent only by a leader of 0.3.0, which does not become quiet without an answer.
    SupportsQuiescence,
    /// A heartbeat after which the leader may be silent for `next_in`.
    QuietHeartbeat {
        heartbeat: AppendEntriesRequest<TypeConfig>,
        next_in: Duration,
    },
    /// Ends a quiet period. The leader sends a heartbeat at once, and followers expect one.
    Wake,
    /// Like `ReadIndex`, for a [`Checkpoint`].
    Checkpoint,
    /// Asks for the member's [`LogStatus`], with its fingerprint at `index`.
    LogStatus {
        index: u64,
    },
    /// Gives the caller's address to a member that has refused it, and may not know it.
    Introduce(Member),
}

/// A request for a vote or a pre-vote. openraft's own type has a layout that 0.3.0 cannot read.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Candidacy {
    pub(crate) vote: Vote,
    pub(crate) last_log_id: Option<LogId>,
    /// Whether the leader has asked the candidate to take over, which ends that leader's lease.
    pub(crate) is_transfer: bool,
}

impl From<VoteRequest<TypeConfig>> for Candidacy {
    fn from(request: VoteRequest<TypeConfig>) -> Self {
        Self {
            vote: request.vote,
            last_log_id: request.last_log_id,
            is_transfer: request.leadership_transfer_from.is_some(),
        }
    }
}

/// The outcome of an append request, without the log IDs that the sender knows.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum AppendResponse {
    Success,
    /// No member sends this, but the later variants are numbered after it.
    PartialSuccess(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

impl From<AppendResult<TypeConfig>> for AppendResponse {
    fn from(result: AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(vote),
        }
    }
}

impl AppendResponse {
    /// Returns the result of a request that follows `previous` and ends at `last`, or `None` if
    /// this cannot be the response to it.
    pub(crate) fn into_result(
        self,
        previous: Option<LogId>,
        last: Option<LogId>,
    ) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::PartialSuccess(taken) => Ok(taken),
            Self::Conflict => Err(AppendError::Conflict {
                log_id: previous?,
                hint: None,
            }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A read index that a quorum has confirmed.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct Checkpoint {
    pub(crate) ballot: LeaderId,
    pub(crate) index: u64,
    /// The leader's fingerprint at `index`.
    pub(crate) fingerprint: Option<u64>,
}

/// How far a member's votes and its log go.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct LogStatus {
    pub(crate) ballot: LeaderId,
    pub(crate) last_log: Option<LogId>,
    pub(crate) membership: Membership,
    pub(crate) has_whole_log: bool,
    pub(crate) fingerprint: Option<u64>,
}

/// A chunk of a snapshot file. Chunks are sent in order, one at a time.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotChunk {
    /// The vote of the sending leader.
    pub(crate) vote: Vote,
    /// Identifies the transfer that this chunk belongs to.
    pub(crate) transfer: u64,
    pub(crate) offset: u64,
    pub(crate) total: u64,
    pub(crate) bytes: Bytes,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Response {
    Append(AppendResponse),
    Vote(VoteResponse<TypeConfig>),
    Transfer {
        accepted: bool,
        reason: String,
    },
    /// The chunk was stored. `next` is the offset of the next one.
    SnapshotPiece {
        next: u64,
    },
    SnapshotDone(SnapshotResponse<TypeConfig>),
    ReadIndex(u64),
    Refused(Refusal),
    /// `flush` is the member's estimate of its own flush time.
    Probe {
        flush: Duration,
    },
    /// The response to a request that has no result.
    Done,
    Checkpoint(Checkpoint),
    LogStatus(LogStatus),
}

/// The reason why a member refused a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("the receiving member cannot decode the Raft request")]
    Malformed,
    #[error("unsupported Raft protocol version {0}: run compatible releases on all members")]
    Version(u8),
    #[error("the Raft request reached member {0}, but was addressed to another member")]
    WrongMember(MemberId),
    #[error(
        "the member cannot accept the request yet: another leader's lease may still be valid, or an election is in progress"
    )]
    NotNow,
    #[error("the receiving member is not the Raft leader")]
    NotLeader { leader: Option<Member> },
    #[error("no quorum: the Raft leader cannot reach a majority of members")]
    NoQuorum,
    #[error(
        "Raft is no longer running on the receiving member: it is shutting down or has failed; see its log"
    )]
    Stopped,
    #[error("the receiving member failed to handle the Raft request: {0}")]
    Failed(String),
    #[error("the receiving member has lost entries, and waits for the other members")]
    LogMissing,
    #[error("the receiving member's history differs from the sender's")]
    Disputed,
}

/// An error encoding or decoding a frame.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum CodecError {
    #[error("unsupported Raft protocol version {0}: run compatible releases on all members")]
    Version(u8),
    #[error("malformed Raft message: {0}")]
    Malformed(String),
}

pub(crate) fn encode<T: Serialize>(frame: &T) -> Result<Bytes, CodecError> {
    let mut bytes = vec![VERSION];
    bincode::serde::encode_into_std_write(frame, &mut bytes, SETTINGS)
        .map_err(|error| CodecError::Malformed(error.to_string()))?;
    Ok(bytes.into())
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CodecError> {
    let malformed = |what: &str| CodecError::Malformed(what.to_owned());
    let (version, body) = bytes.split_first().ok_or_else(|| malformed("empty"))?;
    if *version != VERSION {
        return Err(CodecError::Version(*version));
    }
    let (frame, used) = bincode::serde::decode_from_slice(body, SETTINGS)
        .map_err(|error| malformed(&error.to_string()))?;
    if used == body.len() {
        Ok(frame)
    } else {
        Err(malformed("trailing bytes"))
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftVote as _;
    use proptest::prelude::*;

    use super::*;
    use crate::types::{Data, Entry, LeaderId, Payload, log_id};

    fn append() -> Request {
        Request {
            to: 2,
            from: 1,
            ask: RequestBody::Append(AppendEntriesRequest {
                vote: Vote::from_leader_id(
                    LeaderId {
                        term: 3,
                        node_id: 1,
                    },
                    true,
                ),
                prev_log_id: Some(log_id(2, 1, 6)),
                entries: vec![Entry {
                    log_id: log_id(3, 1, 7),
                    payload: Payload::Normal(Data(Bytes::from_static(b"hi"))),
                }],
                leader_commit: None,
            }),
        }
    }

    #[test]
    fn append_wire_format_is_stable() {
        let bytes = encode(&append()).unwrap();
        let expected = [
            1, // version
            2, 1, // to, from
            0, // append
            3, 1, 1, // vote: term, leader, committed
            1, 2, 1, 6, // previous entry: some, term, leader, index
            1, // one entry
            3, 1, 7, // its term, leader, index
            1, 2, b'h', b'i', // data
            0,    // no commit position
        ];
        assert_eq!(&bytes[..], &expected[..]);
    }

    #[test]
    fn election_wire_format_is_stable() {
        let vote = Vote::new(4, 1);
        let last = Some(log_id(3, 2, 7));
        let leader = Vote::new_committed(3, 2);
        for (from, flag) in [(None, 0), (Some(leader), 1)] {
            let mut request = VoteRequest::<TypeConfig>::new(vote, last);
            request.leadership_transfer_from = from;
            let bytes = encode(&RequestBody::Vote(request.into())).unwrap();
            assert_eq!(bytes[..], [1, 1, 4, 1, 0, 1, 3, 2, 7, flag]);
        }
        let bytes = encode(&Response::Vote(VoteResponse::new(vote, last, true))).unwrap();
        assert_eq!(bytes[..], [1, 1, 4, 1, 0, 1, 1, 3, 2, 7]);
        let transfer = TransferLeaderRequest::new(leader, 1, last);
        let bytes = encode(&RequestBody::Transfer(transfer)).unwrap();
        assert_eq!(bytes[..], [1, 3, 3, 2, 1, 1, 1, 3, 2, 7]);
    }

    #[test]
    fn append_response_wire_format_is_stable() {
        let previous = log_id(2, 1, 6);
        let last = Some(log_id(3, 1, 7));
        let conflict = AppendError::Conflict {
            log_id: previous,
            hint: None,
        };
        let cases: [(AppendResult<TypeConfig>, &[u8]); 3] = [
            (Ok(last), &[1, 0, 0]),
            (Err(conflict), &[1, 0, 2]),
            (
                Err(AppendError::HigherVote(Vote::new(4, 2))),
                &[1, 0, 3, 4, 2, 0],
            ),
        ];
        for (result, expected) in cases {
            let response = AppendResponse::from(result.clone());
            assert_eq!(encode(&Response::Append(response)).unwrap(), expected);
            assert_eq!(response.into_result(Some(previous), last), Some(result));
        }
        assert_eq!(AppendResponse::Conflict.into_result(None, last), None);
    }

    #[test]
    fn frame_round_trips() {
        let bytes = encode(&append()).unwrap();
        let back: Request = decode(&bytes).unwrap();
        assert_eq!(format!("{back:?}"), format!("{:?}", append()));
    }

    #[test]
    fn version_mismatch_is_reported() {
        let mut bytes = encode(&append()).unwrap().to_vec();
        bytes[0] = 9;
        assert_eq!(
            decode::<Request>(&bytes).unwrap_err(),
            CodecError::Version(9)
        );
    }

    #[test]
    fn oversized_length_is_rejected_before_allocation() {
        // A refusal whose message claims to be 2^40 bytes long.
        let mut bytes = vec![VERSION, 6, 7, 253];
        bytes.extend_from_slice(&(1u64 << 40).to_le_bytes());
        let error = decode::<Response>(&bytes).err().unwrap();
        assert!(matches!(error, CodecError::Malformed(_)), "{error:?}");
    }

    proptest! {
        #[test]
        fn decoding_arbitrary_bytes_never_panics(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
            let mut framed = vec![VERSION];
            framed.extend(bytes);
            let _ = decode::<Request>(&framed);
            let _ = decode::<Response>(&framed);
        }
    }
}
