//! The server side of the protocol. Decodes requests from other members and passes them to
//! openraft.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use bytes::Bytes;
use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{Fatal, Infallible, RaftError};
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use openraft::{Instant as _, ServerState};
use tokio::sync::Notify;

use crate::clock;
use crate::codec::{
    self, AppendResponse, Candidacy, CodecError, LogStatus, Refusal, Request, RequestBody,
    Response, SnapshotChunk,
};
use crate::error::ReadError;
use crate::integrity::{Fit, SharedGuard};
use crate::leader_contact::LeaderContact;
use crate::log::LogReader;
use crate::member::MemberId;
use crate::read::Reader;
use crate::snapshot::{IncomingFile, SnapshotStore};
use crate::threads;
use crate::timing::AdaptiveTiming;
use crate::types::{Consensus, LeaderId, LogId, TypeConfig, Vote};

/// Handles incoming calls for one member.
pub(crate) struct Server {
    pub(crate) id: MemberId,
    pub(crate) consensus: Consensus,
    pub(crate) reader: Reader,
    pub(crate) log: LogReader,
    pub(crate) guard: SharedGuard,
    pub(crate) snapshots: Arc<SnapshotStore>,
    /// No vote is granted before this time. After a restart, a leader's lease may still rely on
    /// this member's earlier acknowledgement.
    pub(crate) no_votes_before: Instant,
    pub(crate) incoming: Arc<Mutex<Option<Incoming>>>,
    pub(crate) contact: Arc<Mutex<LeaderContact>>,
    /// Wakes the election timer when its deadline has moved forward.
    pub(crate) deadline_changed: Arc<Notify>,
    pub(crate) timing: AdaptiveTiming,
}

/// A snapshot that is being received.
pub(crate) struct Incoming {
    from: MemberId,
    transfer: u64,
    file: IncomingFile,
    /// Number of bytes received.
    bytes: u64,
}

/// Counts a leader's message as unanswered until it is dropped.
struct PendingResponseGuard<'a>(&'a Server);

impl<'a> PendingResponseGuard<'a> {
    fn new(server: &'a Server) -> Self {
        server.contact().unanswered += 1;
        Self(server)
    }
}

impl Drop for PendingResponseGuard<'_> {
    fn drop(&mut self) {
        self.0.contact().unanswered -= 1;
    }
}

impl Server {
    /// Handles one request. Malformed requests get a refusal.
    pub(crate) async fn serve(&self, request: Bytes) -> Bytes {
        let response = match codec::decode::<Request>(&request) {
            Ok(request) if request.to != self.id => {
                Response::Refused(Refusal::WrongMember(self.id))
            }
            Ok(request) => self.answer(request).await.unwrap_or_else(Response::Refused),
            Err(CodecError::Version(version)) => Response::Refused(Refusal::Version(version)),
            Err(CodecError::Malformed(_)) => Response::Refused(Refusal::Malformed),
        };
        codec::encode(&response).unwrap_or_default()
    }

    async fn answer(&self, request: Request) -> Result<Response, Refusal> {
        let consensus = &self.consensus;
        match request.ask {
            RequestBody::Append(append) => self.append(request.from, append, None).await,
            RequestBody::QuietHeartbeat { heartbeat, next_in } => {
                self.append(request.from, heartbeat, Some(next_in)).await
            }
            RequestBody::SupportsQuiescence => Ok(Response::Done),
            RequestBody::Wake => {
                self.wake();
                Ok(Response::Done)
            }
            RequestBody::Vote(vote) => Ok(Response::Vote(self.vote(request.from, vote).await?)),
            RequestBody::PreVote(vote) => Ok(Response::Vote(
                self.handle_pre_vote(request.from, vote).await?,
            )),
            RequestBody::Transfer(transfer) => {
                if !self.guard.get().has_whole_log() {
                    return Err(Refusal::LogMissing);
                }
                let response = consensus
                    .handle_transfer_leader(transfer)
                    .await
                    .map_err(stopped)?;
                Ok(Response::Transfer {
                    accepted: response.is_ok(),
                    reason: response.err().map_or_else(String::new, |e| e.to_string()),
                })
            }
            RequestBody::Snapshot(chunk) => self.receive_chunk(request.from, chunk).await,
            RequestBody::Probe => Ok(Response::Probe {
                flush: self.timing.flush_time(),
            }),
            RequestBody::ReadIndex => {
                self.wake();
                let index = self.reader.confirm().await;
                Ok(Response::ReadIndex(index.map_err(read_refusal)?))
            }
            RequestBody::Checkpoint => {
                self.wake();
                let checkpoint = self.reader.checkpoint().await;
                Ok(Response::Checkpoint(checkpoint.map_err(read_refusal)?))
            }
            RequestBody::LogStatus { index } => Ok(Response::LogStatus(self.log_status(index))),
            RequestBody::Introduce(caller) => {
                self.guard.update(|guard| guard.add_caller(caller));
                Ok(Response::Done)
            }
        }
    }

    fn log_status(&self, index: u64) -> LogStatus {
        let server = self.consensus.server_metrics().borrow_watched().clone();
        LogStatus {
            ballot: server.vote.leader_id,
            last_log: self.consensus.data_metrics().borrow_watched().last_log,
            membership: server.membership_config.membership().clone(),
            has_whole_log: self.guard.get().has_whole_log(),
            fingerprint: self.reader.fingerprints.at(index),
        }
    }

    /// Refuses a leader's message unless this member's log allows following it. `ids` are the
    /// entries of the leader's log that the message names.
    fn admit_leader(
        &self,
        ballot: LeaderId,
        ids: impl Iterator<Item = LogId>,
    ) -> Result<(), Refusal> {
        let fit = self.log.fit(ballot, ids);
        let has_leader =
            fit == Fit::Outdated && self.has_live_leader(&self.contact(), clock::now());
        let mut admitted = Ok(());
        self.guard
            .update(|guard| admitted = guard.admit_leader(ballot, fit, has_leader));
        admitted
    }

    /// See [`Raft::wake`](crate::Raft::wake).
    pub(crate) fn wake(&self) {
        self.wake_since(clock::now());
    }

    /// Like `wake`, but a follower counts the leader's silence from `since`.
    fn wake_since(&self, since: Instant) {
        self.timing.quiescence().wake();
        if self.contact().begin_check(since) {
            self.deadline_changed.notify_one();
        }
    }

    /// Handles a leader's append request. `quiet_for` is the silence that it announces.
    async fn append(
        &self,
        from: MemberId,
        append: AppendEntriesRequest<TypeConfig>,
        quiet_for: Option<Duration>,
    ) -> Result<Response, Refusal> {
        let ballot = append.vote.leader_id;
        let is_heartbeat = append.entries.is_empty();
        let entries = append.entries.iter().map(|entry| entry.log_id);
        let ids = append.prev_log_id.into_iter().chain(entries);
        let last = ids.clone().next_back();
        self.admit_leader(ballot, ids)?;
        if !self.contact().on_leader_message(from, clock::now()) {
            return Err(Refusal::NotNow);
        }
        let _unanswered = PendingResponseGuard::new(self);
        let response = self.consensus.append_entries(append).await;
        let response = AppendResponse::from(response.map_err(refusal)?);
        self.record_leader_message(from, &response, quiet_for);
        match response {
            AppendResponse::Success => self.guard.update(|guard| guard.matched(ballot, last)),
            // A heartbeat carries the ID of the last entry that this member acknowledged.
            AppendResponse::Conflict if is_heartbeat => {
                self.guard.update(|guard| guard.found_missing(ballot, last));
            }
            _ => {}
        }
        Ok(Response::Append(response))
    }

    /// Records the outcome of a leader's append request.
    fn record_leader_message(
        &self,
        from: MemberId,
        response: &AppendResponse,
        quiet_for: Option<Duration>,
    ) {
        let mut contact = self.contact();
        let now = clock::now();
        if matches!(response, AppendResponse::HigherVote(_)) {
            return contact.on_message_rejected(from, now);
        }
        if quiet_for.is_none() && contact.check_due().is_some() {
            self.deadline_changed.notify_one();
        }
        contact.on_message_accepted(from, now, quiet_for);
    }

    /// Handles a vote request, and refuses it if a leader's lease may rely on this member.
    /// openraft's own lease check would refuse votes for too long, because its lease equals its
    /// vote timeout. The request is therefore marked as a transfer from the leader that this
    /// member follows, which bypasses that check.
    async fn vote(
        &self,
        from: MemberId,
        request: Candidacy,
    ) -> Result<VoteResponse<TypeConfig>, Refusal> {
        let received_at = clock::now();
        self.wake_for_candidate();
        self.check_may_vote(&request)?;
        let followed = self.consensus.server_metrics().borrow_watched().vote;
        let as_transfer = VoteRequest {
            vote: request.vote,
            last_log_id: request.last_log_id,
            leadership_transfer_from: Some(followed),
        };
        let response = self.consensus.vote(as_transfer).await.map_err(refusal)?;
        if response.vote_granted {
            let mut contact = self.contact();
            // A leader's message that arrived meanwhile may have been acknowledged before the vote
            // was cast, which renews that leader's lease. Do not report the vote to the candidate
            // in that case.
            if !request.is_transfer && !contact.is_silent_since(received_at) {
                return Err(Refusal::NotNow);
            }
            contact.yield_to_candidate(from > self.id, clock::now() + self.timing.current().lease);
        }
        Ok(response)
    }

    /// Handles a pre-vote. Terms are ignored, because a candidate that is behind learns the current
    /// term when it requests real votes.
    async fn handle_pre_vote(
        &self,
        from: MemberId,
        request: Candidacy,
    ) -> Result<VoteResponse<TypeConfig>, Refusal> {
        self.wake_for_candidate();
        self.check_may_vote(&request)?;
        let last = request.last_log_id;
        let request = VoteRequest::new(request.vote, last);
        let mut response = self.consensus.pre_vote(request).await.map_err(refusal)?;
        response.vote_granted = last >= response.last_log_id;
        let mut contact = self.contact();
        if response.vote_granted {
            contact.yield_to_candidate(from > self.id, clock::now() + self.timing.current().lease);
        } else {
            contact.request_campaign();
            self.deadline_changed.notify_one();
        }
        Ok(response)
    }

    /// Ends a quiet period because another member campaigns. A follower then finds out for itself
    /// whether the leader is gone. It waits only half a lease for that, because the candidate has
    /// already waited a whole one.
    fn wake_for_candidate(&self) {
        let now = clock::now();
        let since = now.checked_sub(self.timing.current().lease / 2);
        self.wake_since(since.unwrap_or(now));
    }

    fn check_may_vote(&self, request: &Candidacy) -> Result<(), Refusal> {
        self.guard
            .get()
            .admit_candidate(request.vote.leader_id, request.last_log_id)?;
        let now = clock::now();
        let has_leader = !request.is_transfer && self.has_live_leader(&self.contact(), now);
        if now < self.no_votes_before || has_leader {
            return Err(Refusal::NotNow);
        }
        Ok(())
    }

    /// Returns whether the lease of a leader, which may be this member, has yet to expire.
    fn has_live_leader(&self, contact: &LeaderContact, now: Instant) -> bool {
        !contact.is_lease_expired(now, &self.timing.current())
            || self.is_active_leader(contact, now)
    }

    /// Returns whether this member is the leader and has a recent quorum acknowledgement, or has had
    /// no time to get one since it was elected or quiet.
    fn is_active_leader(&self, contact: &LeaderContact, now: Instant) -> bool {
        let timing = self.timing.current();
        let since_quiet = self.timing.quiescence().since_quiet();
        let was_quiet = since_quiet.is_some_and(|since| since < timing.lease);
        let metrics = self.consensus.metrics();
        let metrics = metrics.borrow_watched();
        let last_ack = metrics.last_quorum_acked.as_ref();
        metrics.state == ServerState::Leader
            && match last_ack {
                Some(at) => was_quiet || at.elapsed() < timing.lease,
                None => contact.may_be_newly_elected(now, &timing),
            }
    }

    pub(crate) fn contact(&self) -> MutexGuard<'_, LeaderContact> {
        self.contact.lock().expect("lock poisoned")
    }

    /// Stores a snapshot chunk, and installs the snapshot after the last one.
    async fn receive_chunk(
        &self,
        from: MemberId,
        chunk: SnapshotChunk,
    ) -> Result<Response, Refusal> {
        let vote = chunk.vote;
        self.admit_leader(vote.leader_id, std::iter::empty())?;
        let incoming = self.incoming.clone();
        let snapshots = self.snapshots.clone();
        let complete = blocking(move || {
            let mut incoming = incoming.lock().expect("lock poisoned");
            let next = receive(&mut incoming, &snapshots, from, &chunk)?;
            match incoming.take_if(|_| next >= chunk.total) {
                Some(complete) => snapshots.received(complete.file).map(Ok),
                None => Ok(Err(next)),
            }
        })
        .await?;
        let (meta, snapshot) = match complete {
            Ok(complete) => complete,
            Err(next) => return Ok(Response::SnapshotPiece { next }),
        };
        self.admit_leader(vote.leader_id, meta.last_log_id.into_iter())?;
        // A snapshot renews the leader's lease, as entries do.
        if !self.contact().on_leader_message(from, clock::now()) {
            return Err(Refusal::NotNow);
        }
        let _unanswered = PendingResponseGuard::new(self);
        if let Some(last) = meta.last_log_id {
            self.discard_superseded(vote, last).await?;
        }
        let response = self
            .consensus
            .install_full_snapshot(vote, openraft::Snapshot { meta, snapshot })
            .await
            .map_err(stopped)?;
        Ok(Response::SnapshotDone(response))
    }

    /// Discards the uncommitted entries that a snapshot's `last` rules out, because they precede it but
    /// have a later leader. openraft expects a snapshot to follow all that it replaces.
    async fn discard_superseded(&self, vote: Vote, last: LogId) -> Result<(), Refusal> {
        let first = self.log.first_after(last.leader_id);
        if let Some(index) = first.filter(|index| *index < last.index) {
            let conflicting = AppendEntriesRequest {
                vote,
                prev_log_id: Some(LogId { index, ..last }),
                entries: Vec::new(),
                leader_commit: None,
            };
            // The reply is the conflict that was asked for.
            let _ = self
                .consensus
                .append_entries(conflicting)
                .await
                .map_err(refusal)?;
        }
        Ok(())
    }
}

/// Returns the response of a member that has stopped.
pub(crate) fn refuse_as_stopped() -> Bytes {
    codec::encode(&Response::Refused(Refusal::Stopped)).unwrap_or_default()
}

/// Writes a chunk and returns the offset of the next one. Blocks on the disk.
fn receive(
    incoming: &mut Option<Incoming>,
    snapshots: &SnapshotStore,
    from: MemberId,
    chunk: &SnapshotChunk,
) -> io::Result<u64> {
    if chunk.offset == 0 {
        *incoming = Some(Incoming {
            from,
            transfer: chunk.transfer,
            file: snapshots.receive()?,
            bytes: 0,
        });
    }
    let expected = incoming.as_mut().filter(|incoming| {
        (incoming.from, incoming.transfer, incoming.bytes) == (from, chunk.transfer, chunk.offset)
    });
    let Some(incoming) = expected else {
        return Err(io::Error::other("snapshot chunk is out of order"));
    };
    incoming.file.append(&chunk.bytes)?;
    incoming.bytes += chunk.bytes.len() as u64;
    Ok(incoming.bytes)
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, Refusal> {
    threads::blocking(work)
        .await
        .map_err(|_| Refusal::Stopped)?
        .map_err(|error| Refusal::Failed(error.to_string()))
}

fn refusal(error: RaftError<TypeConfig, Infallible>) -> Refusal {
    match error {
        RaftError::Fatal(fatal) => stopped(fatal),
        RaftError::APIError(never) => match never {},
    }
}

fn read_refusal(error: ReadError) -> Refusal {
    match error {
        ReadError::NotLeader { leader } => Refusal::NotLeader { leader },
        ReadError::NoQuorum | ReadError::TimedOut => Refusal::NoQuorum,
        ReadError::Stopped => Refusal::Stopped,
    }
}

fn stopped(fatal: Fatal<TypeConfig>) -> Refusal {
    match fatal {
        Fatal::Stopped => Refusal::Stopped,
        other => Refusal::Failed(other.to_string()),
    }
}
