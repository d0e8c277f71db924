//! Tests which requests a follower receives and what its responses acknowledge. The clock is paused
//! and advances only when all tasks are idle.

use std::sync::Arc;

use bytes::Bytes;
use futures::poll;
use openraft::RaftNetworkFactory as _;
use openraft::vote::RaftVote as _;
use tokio::sync::{mpsc, oneshot, watch};

use super::*;
use crate::codec::{self, RequestBody};
use crate::config::Timing;
use crate::member::Member;
use crate::network::Network;
use crate::status::Status;
use crate::timing::AdaptiveTiming;
use crate::transport::{CallKind, Transport, TransportError};
use crate::types::{Contact, Entry, Payload, Vote, log_id};

struct Call {
    request: Request,
    reply: oneshot::Sender<Result<Bytes, TransportError>>,
}

impl Call {
    fn succeed(self) {
        let reply = codec::Response::Append(codec::AppendResponse::Success);
        self.reply.send(Ok(codec::encode(&reply).unwrap())).unwrap();
    }
}

/// A transport that passes each call to the test, which decides when to respond.
struct ManualTransport(mpsc::UnboundedSender<Call>);

impl Transport for ManualTransport {
    fn call(
        &self,
        _: &Member,
        _: CallKind,
        request: Bytes,
        _: Duration,
    ) -> BoxFuture<'static, Result<Bytes, TransportError>> {
        let RequestBody::Append(request) = codec::decode::<codec::Request>(&request).unwrap().ask
        else {
            panic!("only entries and commit updates are sent");
        };
        let (reply, reply_rx) = oneshot::channel();
        assert!(self.0.send(Call { request, reply }).is_ok());
        reply_rx.map(Result::unwrap).boxed()
    }
}

async fn link() -> (Network, Link, mpsc::UnboundedReceiver<Call>) {
    let (calls_tx, calls) = mpsc::unbounded_channel();
    let (_, status) = watch::channel(Status::unknown(1));
    let timing = AdaptiveTiming::new(Timing::lan(), Arc::default());
    let mut network = Network::new(1, timing, Arc::new(ManualTransport(calls_tx)), status);
    let link = network.new_client(2, &Contact::default()).await;
    (network, link, calls)
}

/// Sends `requests` and then stays pending forever.
fn send_all<const N: usize>(link: &Link, requests: [Request; N]) -> BoxStream<'_, AppendResult> {
    let requests = stream::iter(requests).chain(stream::pending());
    send(link, requests)
}

/// Builds a commit notification for a follower that has entry 5.
fn commit_notification(committed: u64) -> Request {
    Request {
        vote: Vote::from_leader_id(log_id(1, 1, 0).leader_id, true),
        prev_log_id: Some(log_id(1, 1, 5)),
        entries: Vec::new(),
        leader_commit: Some(log_id(1, 1, committed)),
    }
}

/// Builds a request that carries entry `index` and commits the previous entry.
fn entry(index: u64) -> Request {
    Request {
        prev_log_id: Some(log_id(1, 1, index - 1)),
        entries: vec![Entry {
            log_id: log_id(1, 1, index),
            payload: Payload::Blank,
        }],
        ..commit_notification(index - 1)
    }
}

/// Responds to the first request and lets the stream pick up the next one.
async fn pass_first(
    results: &mut BoxStream<'_, AppendResult>,
    calls: &mut mpsc::UnboundedReceiver<Call>,
) {
    assert!(poll!(results.next()).is_pending());
    calls.try_recv().unwrap().succeed();
    assert!(results.next().await.unwrap().unwrap().is_ok());
    assert!(poll!(results.next()).is_pending());
}

#[tokio::test(start_paused = true)]
async fn response_does_not_acknowledge_later_requests() {
    let (_, link, mut calls) = link().await;
    let mut results = send_all(&link, [commit_notification(4), commit_notification(5)]);
    let mut reply = results.next();
    assert!(poll!(&mut reply).is_pending());
    let [first, second] = [calls.try_recv().unwrap(), calls.try_recv().unwrap()];
    first.succeed();
    assert!(
        poll!(&mut reply).is_pending(),
        "the second may never arrive"
    );
    second.succeed();
    assert!(reply.await.unwrap().unwrap().is_ok());
}

#[tokio::test(start_paused = true)]
async fn new_entries_replace_a_pending_commit_notification() {
    let (_, link, mut calls) = link().await;
    let mut results = send_all(&link, [entry(5), commit_notification(5), entry(6)]);
    pass_first(&mut results, &mut calls).await;
    assert_eq!(calls.try_recv().unwrap().request.entries.len(), 1);
    assert!(calls.is_empty());
}

#[tokio::test(start_paused = true)]
async fn lone_commit_notification_is_sent_after_linger() {
    let (network, link, mut calls) = link().await;
    // The request with the entry already carries this commit index.
    network.announce(4);
    let mut results = send_all(&link, [entry(5), commit_notification(5)]);
    pass_first(&mut results, &mut calls).await;
    assert!(calls.is_empty());
    tokio::time::sleep(2 * LINGER).await;
    assert!(poll!(results.next()).is_pending());
    let sent = calls.try_recv().unwrap();
    assert_eq!(sent.request.leader_commit, Some(log_id(1, 1, 5)));
}

#[tokio::test(start_paused = true)]
async fn announced_commit_is_sent_immediately() {
    let (network, link, mut calls) = link().await;
    let mut results = send_all(&link, [entry(5), commit_notification(5)]);
    pass_first(&mut results, &mut calls).await;
    network.announce(5);
    assert!(poll!(results.next()).is_pending());
    assert!(calls.try_recv().unwrap().request.entries.is_empty());
}
