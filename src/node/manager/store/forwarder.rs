//! Combines a follower's concurrent proposals into one call to the leader.
//!
//! No proposal waits for an earlier call. A batch holds those that became ready at the same time.

use std::sync::Arc;
use std::task::{Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use swarmr_net::quic::Pool;
use swarmr_protocol::control::{ControlRequest, ControlResponse, PROPOSALS_MAX};
use swarmr_raft::{Raft, wake_after_burst};
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use super::Leader;
use crate::peers::{PeerCallError, ask, encode_request, send_encoded};

/// Maximum size of a batch. A larger proposal is sent alone.
const BATCH_BYTES: usize = 1 << 20;
/// How long the responses to a batch are held until this manager has applied it. Each caller waits
/// for that too, and would otherwise be woken twice.
const APPLY_WAIT: Duration = Duration::from_millis(10);

type Outcome = Result<ControlResponse, PeerCallError>;

#[derive(Debug)]
pub(super) struct Forwarder {
    pool: Pool,
    raft: Raft,
    burst: Mutex<Option<Burst>>,
}

/// The proposals that have not been sent yet.
#[derive(Debug)]
struct Burst {
    /// The callers' runtime, to which a connection that is dialled for them must belong.
    runtime: Handle,
    /// At most one for each caller of [`Forwarder::ask`], including those that were cancelled.
    queued: Vec<Queued>,
}

#[derive(Debug)]
struct Queued {
    leader: Leader,
    request: Bytes,
    deadline: Instant,
    outcome: oneshot::Sender<Outcome>,
}

impl Forwarder {
    pub(super) fn new(pool: Pool, raft: Raft) -> Self {
        Self {
            pool,
            raft,
            burst: Mutex::default(),
        }
    }

    /// Sends a `Propose` or `ProposeFor` request to `leader` and returns its response.
    pub(super) async fn ask(
        self: &Arc<Self>,
        leader: &Leader,
        control_request: &ControlRequest,
        deadline: Instant,
    ) -> Outcome {
        let request = encode_request(leader.node, &leader.addr, control_request)?;
        let (outcome, receiver) = oneshot::channel();
        self.enqueue(Queued {
            leader: leader.clone(),
            request,
            deadline,
            outcome,
        });
        let why = match timeout_at(deadline, receiver).await {
            Ok(Ok(outcome)) => return outcome,
            Ok(Err(_)) => "this node is shutting down",
            Err(_) => "the request timed out",
        };
        Err(PeerCallError::Silent {
            node: leader.node,
            addr: leader.addr.clone(),
            why: why.to_owned(),
        })
    }

    fn enqueue(self: &Arc<Self>, proposal: Queued) {
        let new_burst = || Burst {
            runtime: Handle::current(),
            queued: Vec::new(),
        };
        let mut burst = self.burst.lock();
        burst.get_or_insert_with(new_burst).queued.push(proposal);
        drop(burst);
        wake_after_burst(&Waker::from(self.clone()));
    }

    /// Makes the call for a batch, which is not empty, and delivers the outcomes.
    async fn send(self: Arc<Self>, mut batch: Vec<Queued>) {
        let Leader { node, addr } = batch[0].leader.clone();
        let deadline = batch.iter().map(|it| it.deadline);
        let remaining = deadline.fold(Instant::now(), Instant::max) - Instant::now();
        let requests: Vec<Bytes> = batch.iter().map(|it| it.request.clone()).collect();
        let call = async {
            match <[Bytes; 1]>::try_from(requests) {
                Ok([request]) => send_encoded(&self.pool, node, &addr, request, remaining).await,
                Err(requests) => {
                    let control_request = ControlRequest::ProposeBatch(requests);
                    ask(&self.pool, node, &addr, &control_request, remaining).await
                }
            }
        };
        let abandoned = async {
            for queued in &mut batch {
                queued.outcome.closed().await;
            }
        };
        let outcome = tokio::select! {
            biased;
            () = abandoned => return,
            outcome = call => outcome,
        };
        if let Some(index) = outcome.as_ref().ok().and_then(last_index) {
            let _ = self.raft.wait_applied(index, APPLY_WAIT).await;
        }
        deliver(batch, outcome);
    }
}

impl Wake for Forwarder {
    /// Sends the burst that has just ended.
    fn wake(self: Arc<Self>) {
        let Some(burst) = self.burst.lock().take() else {
            return;
        };
        for batch in batches(burst.queued) {
            burst.runtime.spawn(self.clone().send(batch));
        }
    }
}

/// Splits proposals into batches for one leader each, without those whose caller was cancelled.
fn batches(queued: Vec<Queued>) -> Vec<Vec<Queued>> {
    let mut batches = Vec::<Vec<Queued>>::new();
    let mut bytes = 0;
    for next in queued.into_iter().filter(|it| !it.outcome.is_closed()) {
        bytes += next.request.len();
        match batches.last_mut() {
            Some(batch)
                if batch.len() < PROPOSALS_MAX
                    && bytes <= BATCH_BYTES
                    && batch[0].leader == next.leader =>
            {
                batch.push(next);
            }
            _ => {
                bytes = next.request.len();
                batches.push(vec![next]);
            }
        }
    }
    batches
}

/// Returns the highest log index among the proposals that `response` reports as committed.
fn last_index(response: &ControlResponse) -> Option<u64> {
    match response {
        ControlResponse::Proposed { index, .. } => Some(*index),
        ControlResponse::Batch(each) => each.iter().filter_map(last_index).max(),
        _ => None,
    }
}

fn deliver(batch: Vec<Queued>, outcome: Outcome) {
    let outcomes = match outcome {
        Ok(ControlResponse::Batch(each)) if each.len() == batch.len() => {
            each.into_iter().map(Ok).collect()
        }
        common => vec![common; batch.len()],
    };
    for (queued, outcome) in batch.into_iter().zip(outcomes) {
        // The caller may have stopped waiting.
        let _ = queued.outcome.send(outcome);
    }
}

#[cfg(test)]
mod tests {
    use swarmr_spec::NodeId;

    use super::*;

    /// Queues a proposal for each pair of a leader and a size.
    fn queue(proposals: &[(u128, usize)]) -> (Vec<Queued>, Vec<oneshot::Receiver<Outcome>>) {
        let queued = proposals.iter().map(|(leader, bytes)| {
            let (outcome, receiver) = oneshot::channel();
            let queued = Queued {
                leader: Leader {
                    node: NodeId::from_bits(*leader),
                    addr: String::new(),
                },
                request: vec![0; *bytes].into(),
                deadline: Instant::now(),
                outcome,
            };
            (queued, receiver)
        });
        queued.unzip()
    }

    fn lengths(proposals: &[(u128, usize)]) -> Vec<usize> {
        let (queued, _callers) = queue(proposals);
        batches(queued).iter().map(Vec::len).collect()
    }

    #[test]
    fn a_batch_has_one_leader_and_is_limited_in_count_and_size() {
        assert_eq!(lengths(&[(1, 9), (1, 9), (2, 9)]), [2, 1]);
        assert_eq!(lengths(&[(1, 9); PROPOSALS_MAX + 1]), [PROPOSALS_MAX, 1]);
        let around_large = [(1, 9), (1, BATCH_BYTES + 1), (1, 9), (1, 9)];
        assert_eq!(lengths(&around_large), [1, 1, 2]);
    }

    #[test]
    fn the_proposal_of_a_cancelled_caller_is_not_sent() {
        let (queued, mut callers) = queue(&[(1, 7), (1, 8)]);
        callers.remove(0);
        let sent = batches(queued).into_iter().flatten();
        assert_eq!(sent.map(|it| it.request.len()).collect::<Vec<_>>(), [8]);
    }

    #[test]
    fn each_caller_gets_its_own_response_or_the_refusal_of_the_batch() {
        let refused = |why: &str| ControlResponse::Refused(why.to_owned());
        let each = ControlResponse::Batch(vec![refused("a"), refused("b")]);
        for (response, expected) in [(each, ["a", "b"]), (refused("all"), ["all", "all"])] {
            let (batch, callers) = queue(&[(1, 9), (1, 9)]);
            deliver(batch, Ok(response));
            for (mut caller, expected) in callers.into_iter().zip(expected) {
                let got = caller.try_recv().unwrap().unwrap();
                assert!(matches!(got, ControlResponse::Refused(why) if why == expected));
            }
        }
    }
}
