//! Batches proposals from many callers through one queue.
//!
//! One task submits all queued proposals as a batch, once the previous batch has completed or
//! [`MAX_BATCH_DELAY`] has elapsed. A task per batch delivers the replies. The log's writer batches the disk
//! writes again.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::BoxStream;
use openraft::errors::{ClientWriteError, Fatal, ForwardReason};
use openraft::raft::{WriteOption, WriteResult};
use openraft::type_config::TypeConfigExt as _;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot, watch};
use tokio::time::Instant;

use crate::burst_queue::{self, SendError};
use crate::config::Timing;
use crate::error::ProposeError;
use crate::quorum_contact;
use crate::read::leader_of;
use crate::status::Status;
use crate::timing::AdaptiveTiming;
use crate::types::{Consensus, Data, TypeConfig};

/// Maximum size of a proposal.
pub const MAX_PROPOSAL_BYTES: usize = 8 << 20;

/// Capacity of the proposal queue.
const QUEUE_CAPACITY: usize = 4096;

/// Maximum number of proposals, and of bytes, in one batch.
const BATCH: usize = 1024;
const BATCH_BYTES: usize = 4 << 20;

/// Maximum size of the proposals in flight, in units of 1 KiB.
const IN_FLIGHT_UNITS: usize = 64 << 10;
const UNIT_BYTES: usize = 1024;

/// Maximum time for which proposals wait for the previous batch to complete. Waiting costs little,
/// because a follower receives only one request with entries at a time anyway. It avoids small
/// batches, each of which costs a flush and several thread wake-ups. If disks or links are slower
/// than this, batches overlap.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(15);

/// Delay before resubmitting a batch to a leader that temporarily lacks a quorum.
const RETRY_PAUSE: Duration = Duration::from_millis(5);

/// A proposal that was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    pub index: u64,
    pub term: u64,
    /// The state machine's reply.
    pub reply: Bytes,
}

type Outcome = Result<Applied, ProposeError>;
type Results = BoxStream<'static, Result<WriteResult<TypeConfig>, Fatal<TypeConfig>>>;

/// The callers' end of the proposal queue.
#[derive(Clone, Debug)]
pub(crate) struct Proposer {
    queue: burst_queue::Sender<Proposal>,
    timing: AdaptiveTiming,
}

#[derive(Debug)]
struct Proposal {
    data: Bytes,
    reply: oneshot::Sender<Outcome>,
}

/// The task that drains the queue.
pub(crate) struct ProposeTask {
    queue: burst_queue::Receiver<Proposal>,
    batch_context: BatchContext,
    /// While true, no batch is submitted, because leadership is being transferred.
    paused: watch::Receiver<bool>,
    in_flight: Arc<Semaphore>,
}

/// The context for submitting a batch and collecting its results.
#[derive(Clone)]
struct BatchContext {
    consensus: Consensus,
    timing: AdaptiveTiming,
    status: watch::Receiver<Status>,
}

impl Proposer {
    pub(crate) fn new(
        consensus: Consensus,
        timing: AdaptiveTiming,
        status: watch::Receiver<Status>,
        paused: watch::Receiver<bool>,
    ) -> (Self, ProposeTask) {
        let (queue, receiver) = burst_queue::channel(QUEUE_CAPACITY);
        let proposer = Self {
            queue,
            timing: timing.clone(),
        };
        let task = ProposeTask {
            queue: receiver,
            batch_context: BatchContext {
                consensus,
                timing,
                status,
            },
            paused,
            in_flight: Arc::new(Semaphore::new(IN_FLIGHT_UNITS)),
        };
        (proposer, task)
    }

    /// Commits `data` and returns the state machine's reply.
    pub(crate) async fn propose(&self, data: Bytes) -> Outcome {
        if data.len() > MAX_PROPOSAL_BYTES {
            return Err(ProposeError::TooLarge {
                size: data.len(),
                limit: MAX_PROPOSAL_BYTES,
            });
        }
        let (reply, outcome) = oneshot::channel();
        let proposal = Proposal { data, reply };
        let time_limit = || self.timing.current().quorum_timeout();
        match self.queue.send(proposal, time_limit).await {
            Ok(()) => {}
            Err(SendError::Closed) => return Err(ProposeError::Stopped),
            Err(SendError::Full) => return Err(ProposeError::Busy),
        }
        // The sender is dropped only when the member stops, and the proposal's outcome is then
        // unknown.
        outcome.await.unwrap_or(Err(ProposeError::Unknown))
    }
}

impl ProposeTask {
    pub(crate) async fn run(mut self) {
        let mut waiting = Vec::new();
        loop {
            if waiting.is_empty() {
                let Some(burst) = self.queue.receive(BATCH).await else {
                    return;
                };
                waiting = burst;
            }
            let batch = take_batch(&mut waiting);
            if self.paused.wait_for(|paused| !paused).await.is_err() {
                return;
            }
            let bytes: usize = batch.iter().map(|proposal| proposal.data.len()).sum();
            let units = (bytes / UNIT_BYTES + batch.len()).min(IN_FLIGHT_UNITS);
            let units = u32::try_from(units).expect("bounded by the constant above");
            let Ok(permit) = self.in_flight.clone().acquire_many_owned(units).await else {
                return;
            };
            let Ok(results) = self.batch_context.submit(&batch).await else {
                for proposal in batch {
                    proposal.respond(Err(ProposeError::Stopped));
                }
                continue;
            };
            let delivery = TypeConfig::spawn(
                self.batch_context
                    .clone()
                    .deliver_results(batch, results, permit),
            );
            // The batch's task keeps running after the timeout.
            let _ = tokio::time::timeout(MAX_BATCH_DELAY, delivery).await;
        }
    }
}

/// Takes up to one batch of proposals from the front of `waiting`.
fn take_batch(waiting: &mut Vec<Proposal>) -> Vec<Proposal> {
    let mut bytes = 0;
    let fitting = waiting.iter().take_while(|proposal| {
        let first = bytes == 0;
        bytes += proposal.data.len() + 1;
        first || bytes <= BATCH_BYTES
    });
    let count = fitting.count();
    let rest = waiting.split_off(count);
    std::mem::replace(waiting, rest)
}

impl BatchContext {
    /// Submits a batch. Returns `None` if it was not submitted, because this leader has no quorum.
    async fn submit(&self, batch: &[Proposal]) -> Result<Option<Results>, Fatal<TypeConfig>> {
        if !quorum_contact::wake_for_write(&self.consensus, &self.timing).await {
            return Ok(None);
        }
        let data: Vec<Data> = batch.iter().map(|p| Data(p.data.clone())).collect();
        self.consensus
            .client_write_many(data, WriteOption::default())
            .await
            .map(Some)
    }

    /// Waits for the results of a batch and delivers them to the proposers.
    async fn deliver_results(
        self,
        mut batch: Vec<Proposal>,
        mut results: Option<Results>,
        _permit: OwnedSemaphorePermit,
    ) {
        let began = Instant::now();
        loop {
            let refused = match results {
                Some(results) => self.collect(batch, results, began).await,
                None => batch,
            };
            if refused.is_empty() {
                return;
            }
            // These proposals were not appended, because the leader's lease has expired. Retry them
            // for a while, because the lease may be renewed shortly.
            if began.elapsed() >= self.timing.current().election_max {
                for proposal in refused {
                    proposal.respond(Err(ProposeError::NoQuorum));
                }
                return;
            }
            tokio::time::sleep(RETRY_PAUSE).await;
            batch = refused;
            results = match self.submit(&batch).await {
                Ok(results) => results,
                Err(_) => {
                    for proposal in batch {
                        proposal.respond(Err(ProposeError::Stopped));
                    }
                    return;
                }
            };
        }
    }

    /// Replies to a batch's proposals, and returns those that were refused because the lease had
    /// expired.
    async fn collect(
        &self,
        batch: Vec<Proposal>,
        mut results: Results,
        began: Instant,
    ) -> Vec<Proposal> {
        let mut refused = Vec::new();
        let mut waiting = batch.into_iter();
        let mut lost = std::pin::pin!(leadership_lost(self.status.clone(), &self.timing));
        let mut late = std::pin::pin!(self.timing.expired(began, Timing::quorum_timeout));
        while waiting.len() > 0 {
            let result = tokio::select! {
                // A fixed polling order keeps simulations deterministic.
                biased;
                result = results.next() => result,
                () = &mut lost => None,
                () = &mut late => None,
            };
            let Some(proposal) = waiting.next() else {
                break;
            };
            match result {
                Some(Ok(Ok(written))) => proposal.respond(Ok(Applied {
                    index: written.log_id.index,
                    term: written.log_id.leader_id.term,
                    reply: written.response.0,
                })),
                Some(Ok(Err(ClientWriteError::ForwardToLeader(forward))))
                    if forward.reason == ForwardReason::LeaseExpired =>
                {
                    refused.push(proposal);
                }
                Some(Ok(Err(ClientWriteError::ForwardToLeader(forward)))) => {
                    proposal.respond(Err(ProposeError::NotLeader {
                        leader: leader_of(forward),
                    }));
                }
                // The entry was appended and then discarded or abandoned. Another leader may still
                // commit it.
                Some(Ok(Err(_)) | Err(_)) => proposal.respond(Err(ProposeError::Unknown)),
                None => {
                    proposal.respond(Err(ProposeError::Unknown));
                    for proposal in waiting.by_ref() {
                        proposal.respond(Err(ProposeError::Unknown));
                    }
                }
            }
        }
        refused
    }
}

impl Proposal {
    fn respond(self, outcome: Outcome) {
        // The caller may have stopped waiting.
        let _ = self.reply.send(outcome);
    }
}

/// Completes three maximum election timeouts after this member loses leadership. The new leader
/// usually commits the old leader's pending entries, and the delay lets their proposers receive
/// that result.
async fn leadership_lost(mut status: watch::Receiver<Status>, timing: &AdaptiveTiming) {
    loop {
        let _ = status.wait_for(|status| !status.is_leader()).await;
        tokio::time::sleep(timing.current().election_max * 3).await;
        // The status may have lagged behind an election that this member had just won.
        if !status.borrow().is_leader() {
            return;
        }
    }
}
