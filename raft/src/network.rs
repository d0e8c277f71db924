//! The client side of the protocol. Encodes openraft's requests and sends them through the
//! application's [`Transport`].

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures::future::{BoxFuture, Either};
use futures::stream::BoxStream;
use futures::{FutureExt as _, Stream};
use openraft::RaftNetworkFactory;
use openraft::RaftNetworkV2;
use openraft::alias::SnapshotOf;
use openraft::errors::{RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption};
use openraft::raft::{
    AppendEntriesRequest, AppendResult, SnapshotResponse, TransferLeaderRequest,
    TransferLeaderResponse, VoteRequest, VoteResponse,
};
use tokio::sync::watch;

use crate::appends;
use crate::codec::{self, AppendResponse, Refusal, Request, RequestBody, Response, SnapshotChunk};
use crate::config::Timing;
use crate::integrity::Integrity;
use crate::member::{Member, MemberId};
use crate::snapshot::SnapshotFile;
use crate::status::Status;
use crate::threads;
use crate::timing::AdaptiveTiming;
use crate::transport::{CallKind, Transport, TransportError};
use crate::types::{Contact, Entry, Payload, TypeConfig, Vote};

/// Size of a snapshot chunk.
const CHUNK_BYTES: usize = 1 << 20;

/// Creates links to other members.
#[derive(Clone)]
pub(crate) struct Network {
    from: MemberId,
    timing: AdaptiveTiming,
    transport: Arc<dyn Transport>,
    transfers: Arc<AtomicU64>,
    /// The source of members' current addresses, which are looked up on each call. openraft creates
    /// a `Link` once and does not recreate it when an address changes.
    status: watch::Receiver<Status>,
    /// The highest index whose commit notification another member is waiting for.
    announced: watch::Sender<u64>,
    /// See `quorum_contact::pauses_heartbeats`.
    heartbeats_paused: Arc<AtomicBool>,
    /// The members that refused the last request for their support because of their logs.
    abstaining: Arc<Mutex<BTreeMap<MemberId, Integrity>>>,
}

/// The client for one type of traffic to one member: replication, heartbeats or snapshots.
pub(crate) struct Link {
    network: Network,
    to: Member,
    /// The `CallKind` of this link's append requests, which distinguishes replication from
    /// heartbeats.
    appends: CallKind,
}

/// An error calling another member.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CallError {
    #[error(transparent)]
    Transport(#[from] TransportError),
    #[error(transparent)]
    Codec(#[from] codec::CodecError),
    #[error("the Raft request was refused: {0}")]
    Refused(Refusal),
    #[error("the response does not match the request")]
    Mismatch,
    #[error("cannot read the snapshot")]
    Snapshot(#[source] std::io::Error),
}

impl Network {
    pub(crate) fn new(
        from: MemberId,
        timing: AdaptiveTiming,
        transport: Arc<dyn Transport>,
        status: watch::Receiver<Status>,
    ) -> Self {
        Self {
            from,
            timing,
            transport,
            transfers: Arc::default(),
            status,
            announced: watch::Sender::new(0),
            heartbeats_paused: Arc::default(),
            abstaining: Arc::default(),
        }
    }

    /// See [`Transport::align`].
    pub(crate) fn align(&self, delay: Duration) -> Duration {
        self.transport.align(delay)
    }

    pub(crate) fn pause_heartbeats(&self, are_paused: bool) {
        self.heartbeats_paused.store(are_paused, Ordering::Relaxed);
    }

    pub(crate) fn are_heartbeats_paused(&self) -> bool {
        self.heartbeats_paused.load(Ordering::Relaxed)
    }

    /// See [`Raft::announce`](crate::Raft::announce).
    pub(crate) fn announce(&self, index: u64) {
        self.announced.send_if_modified(|highest| {
            let is_higher = index > *highest;
            *highest = index.max(*highest);
            is_higher
        });
    }

    /// Like `call`, and has the member measured again if the outcome suggests that it has changed.
    pub(crate) async fn ask(
        &self,
        to: &Member,
        kind: CallKind,
        ask: RequestBody,
        deadline: Duration,
    ) -> Result<Response, CallError> {
        let outcome = self.call(to, kind, ask, deadline).await;
        match outcome {
            Ok(_) | Err(CallError::Refused(_)) => self.timing.on_call(to.id, false),
            Err(CallError::Transport(TransportError::TimedOut)) => self.timing.on_call(to.id, true),
            Err(_) => {}
        }
        if kind != CallKind::Other && self.record_abstention(to.id, &outcome) {
            self.introduce(to, deadline).await;
        }
        outcome
    }

    pub(crate) fn abstaining(&self) -> BTreeMap<MemberId, Integrity> {
        self.abstaining.lock().expect("lock poisoned").clone()
    }

    /// Returns whether a member has refused its support because of its log.
    fn record_abstention(&self, member: MemberId, outcome: &Result<Response, CallError>) -> bool {
        let mut abstaining = self.abstaining.lock().expect("lock poisoned");
        let integrity = match outcome {
            Err(CallError::Refused(Refusal::LogMissing)) => Integrity::CatchingUp,
            Err(CallError::Refused(Refusal::Disputed)) => Integrity::Disputed,
            _ => {
                abstaining.remove(&member);
                return false;
            }
        };
        abstaining.insert(member, integrity);
        true
    }

    async fn introduce(&self, to: &Member, deadline: Duration) {
        let own = self.status.borrow().member(self.from).cloned();
        if let Some(own) = own {
            let request = RequestBody::Introduce(own);
            // The next refusal repeats it.
            let _ = self.call(to, CallKind::Other, request, deadline).await;
        }
    }

    /// Sends a request to a member and waits for the response until the deadline.
    pub(crate) async fn call(
        &self,
        to: &Member,
        kind: CallKind,
        ask: RequestBody,
        deadline: Duration,
    ) -> Result<Response, CallError> {
        let request = codec::encode(&Request {
            to: to.id,
            from: self.from,
            ask,
        })?;
        let call = {
            let status = self.status.borrow();
            let to = status.member(to.id).unwrap_or(to);
            self.transport.call(to, kind, request, deadline)
        };
        let response = call.await?;
        match codec::decode(&response)? {
            Response::Refused(refusal) => Err(CallError::Refused(refusal)),
            response => Ok(response),
        }
    }

    fn link(&self, id: MemberId, contact: &Contact, appends: CallKind) -> Link {
        Link {
            network: self.clone(),
            to: contact.member(id),
            appends,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Link;

    async fn new_client(&mut self, target: MemberId, node: &Contact) -> Link {
        self.link(target, node, CallKind::Append)
    }

    async fn new_heartbeat_client(&mut self, target: MemberId, node: &Contact) -> Link {
        self.link(target, node, CallKind::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: MemberId, node: &Contact) -> Link {
        self.link(target, node, CallKind::Snapshot)
    }
}

impl Link {
    fn timing(&self) -> Timing {
        self.network.timing.for_peer(self.to.id)
    }

    async fn ask(
        &self,
        kind: CallKind,
        ask: RequestBody,
        deadline: Duration,
    ) -> Result<Response, CallError> {
        self.network.ask(&self.to, kind, ask, deadline).await
    }

    /// Waits until `Network::announce` has been called with an index greater than `index`.
    pub(crate) async fn wait_announced_after(&self, index: u64) {
        let mut announced = self.network.announced.subscribe();
        // This cannot fail, because the link itself holds a sender.
        let _ = announced.wait_for(|highest| *highest > index).await;
    }

    pub(crate) async fn append(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        let previous = request.prev_log_id;
        let last = appends::last(&request);
        let response = self.append_call(request).await?;
        let result = response.into_result(previous, last);
        result.ok_or_else(|| unreachable(CallError::Mismatch))
    }

    async fn append_call(
        &self,
        request: AppendEntriesRequest<TypeConfig>,
    ) -> Result<AppendResponse, RPCError<TypeConfig>> {
        if self.appends == CallKind::Heartbeat
            && let Some(next_in) = self.network.timing.quiescence().quiet_interval()
        {
            return self.quiet_heartbeat(request, next_in).await;
        }
        let deadline = match self.appends {
            CallKind::Heartbeat => self.timing().lease,
            _ => {
                let bytes = request.entries.iter().map(payload_bytes).sum();
                self.timing().append_deadline(bytes)
            }
        };
        let answer = self
            .ask(self.appends, RequestBody::Append(request), deadline)
            .await
            .map_err(unreachable)?;
        match answer {
            Response::Append(response) => Ok(response),
            _ => Err(unreachable(CallError::Mismatch)),
        }
    }

    /// Sends a heartbeat that announces silence for `next_in`. The leader stays quiet only if it
    /// succeeds.
    async fn quiet_heartbeat(
        &self,
        heartbeat: AppendEntriesRequest<TypeConfig>,
        next_in: Duration,
    ) -> Result<AppendResponse, RPCError<TypeConfig>> {
        let timing = &self.network.timing;
        let request = RequestBody::QuietHeartbeat { heartbeat, next_in };
        let deadline = self.timing().lease;
        let outcome = self.ask(CallKind::Heartbeat, request, deadline).await;
        if !matches!(outcome, Ok(Response::Append(AppendResponse::Success))) {
            timing.quiescence().wake();
        }
        match outcome.map_err(unreachable)? {
            Response::Append(response) => Ok(response),
            _ => Err(unreachable(CallError::Mismatch)),
        }
    }

    async fn vote_call(
        &self,
        ask: RequestBody,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        // A vote waits for the voter's disk, which may be slower than this member knows yet.
        let deadline = self.timing().bulk_deadline();
        let answer = self.ask(CallKind::Vote, ask, deadline).await;
        match answer.map_err(unreachable)? {
            Response::Vote(response) => Ok(response),
            _ => Err(unreachable(CallError::Mismatch)),
        }
    }

    /// Sends a snapshot in chunks, each from the offset that the receiver returned.
    async fn send_snapshot(
        &self,
        vote: Vote,
        snapshot: &SnapshotFile,
    ) -> Result<SnapshotResponse<TypeConfig>, CallError> {
        let transfer = self.network.transfers.fetch_add(1, Ordering::Relaxed);
        let total = snapshot.bytes();
        let mut offset = 0;
        loop {
            let file = snapshot.clone();
            let bytes = threads::blocking(move || file.piece(offset, CHUNK_BYTES))
                .await
                .flatten()
                .map_err(CallError::Snapshot)?;
            let last = offset + bytes.len() as u64 == total;
            let piece = SnapshotChunk {
                vote,
                transfer,
                offset,
                total,
                bytes: bytes.into(),
            };
            // After the last chunk the receiver installs the snapshot, which takes extra time.
            let installed_bytes = if last { total } else { 0 };
            let deadline = self.timing().snapshot_deadline(installed_bytes);
            match self
                .ask(CallKind::Snapshot, RequestBody::Snapshot(piece), deadline)
                .await?
            {
                Response::SnapshotPiece { next } if next > offset && !last => offset = next,
                Response::SnapshotDone(response) if last => return Ok(response),
                _ => return Err(CallError::Mismatch),
            }
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Link {
    type SnapshotData = SnapshotFile;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult<TypeConfig>, RPCError<TypeConfig>> {
        self.append(request).await
    }

    fn stream_append<'s, S>(
        &'s mut self,
        requests: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, appends::AppendResult>, RPCError<TypeConfig>>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + Send + Unpin + 'static,
    {
        std::future::ready(Ok(appends::send(self, requests))).boxed()
    }

    async fn vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.vote_call(RequestBody::Vote(request.into())).await
    }

    async fn pre_vote(
        &mut self,
        request: VoteRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<VoteResponse<TypeConfig>, RPCError<TypeConfig>> {
        self.vote_call(RequestBody::PreVote(request.into())).await
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: SnapshotOf<TypeConfig, SnapshotFile>,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let send = std::pin::pin!(self.send_snapshot(vote, &snapshot.snapshot));
        let cancel = std::pin::pin!(cancel);
        match futures::future::select(send, cancel).await {
            Either::Left((Ok(response), _)) => Ok(response),
            Either::Left((Err(error), _)) => {
                tracing::warn!(to = self.to.id, %error, "sending a snapshot failed");
                Err(StreamingError::Unreachable(Unreachable::new(&error)))
            }
            Either::Right((closed, _)) => Err(StreamingError::Closed(closed)),
        }
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, RPCError<TypeConfig>> {
        let response = self
            .ask(
                CallKind::Other,
                RequestBody::Transfer(request),
                self.timing().election_max,
            )
            .await
            .map_err(unreachable)?;
        match response {
            Response::Transfer { accepted, reason } => {
                if !accepted {
                    tracing::warn!(to = self.to.id, reason, "a leader transfer was refused");
                }
                Ok(Ok(()))
            }
            _ => Err(unreachable(CallError::Mismatch)),
        }
    }

    /// Returns an exponential backoff, so that retries are quick after a short outage and rare
    /// during a long one.
    fn backoff(&self) -> Option<Backoff> {
        let timing = self.timing();
        let first = timing.heartbeat / 2;
        let last = timing.election_max;
        Some(Backoff::new((0..).map(move |attempt: u32| {
            (first * 2u32.saturating_pow(attempt.min(16))).min(last)
        })))
    }
}

fn payload_bytes(entry: &Entry) -> usize {
    match &entry.payload {
        Payload::Normal(data) => data.0.len(),
        Payload::Blank | Payload::Membership(_) => 0,
    }
}

/// Maps any error to `Unreachable`, the only one after which openraft backs off.
fn unreachable(error: CallError) -> RPCError<TypeConfig> {
    RPCError::Unreachable(Unreachable::new(&error))
}
