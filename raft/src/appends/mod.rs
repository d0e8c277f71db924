//! The leader's stream of append requests to one follower.
//!
//! Requests with entries are sent one at a time, because they must arrive in order. Commit
//! notifications (requests that only advance the commit index) are sent concurrently. Otherwise
//! each write would wait for the previous write's notification. A notification is delayed briefly,
//! because the next entries can carry the commit index and save a message.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use openraft::errors::RPCError;
use openraft::raft::AppendEntriesRequest;

use crate::network::Link;
use crate::types::{LogId, TypeConfig};

/// Maximum number of requests in flight.
const MAX_IN_FLIGHT: usize = 4;

/// How long a commit notification is delayed in case new entries can carry the commit index
/// instead. It is longer than a client on the leader's host needs to read its response and send its
/// next write.
const LINGER: Duration = Duration::from_millis(1);

type Request = AppendEntriesRequest<TypeConfig>;
pub(crate) type AppendResult =
    Result<openraft::raft::AppendResult<TypeConfig>, RPCError<TypeConfig>>;

struct Appends<'a, S> {
    link: &'a Link,
    /// `None` once no more requests will be sent.
    requests: Option<S>,
    sent: FuturesUnordered<BoxFuture<'a, CompletedAppend>>,
    /// Whether a request in flight carries entries.
    has_entries: bool,
    /// Number of requests sent.
    count: u64,
    /// For each request in flight, its number and the last log ID that it confirms.
    awaited: Vec<(u64, Option<LogId>)>,
    /// Whether a response was withheld from openraft (see `is_ambiguous`). No request is sent until
    /// another response has been passed on.
    is_response_withheld: bool,
    /// The commit index of the last request, if that request carried entries.
    commit_sent_with_entries: Option<u64>,
}

struct CompletedAppend {
    number: u64,
    last: Option<LogId>,
    reply: AppendResult,
    had_entries: bool,
    /// Whether the request was fully accepted, so that the next one may build on it.
    is_fully_accepted: bool,
}

/// Sends requests as they arrive. The stream ends after the first one that is not fully accepted.
pub(crate) fn send<'a>(
    link: &'a Link,
    requests: impl Stream<Item = Request> + Send + Unpin + 'a,
) -> BoxStream<'a, AppendResult> {
    let appends = Appends {
        link,
        requests: Some(requests),
        sent: FuturesUnordered::new(),
        has_entries: false,
        count: 0,
        awaited: Vec::new(),
        is_response_withheld: false,
        commit_sent_with_entries: None,
    };
    stream::unfold(appends, Appends::next).boxed()
}

impl<S: Stream<Item = Request> + Unpin> Appends<'_, S> {
    /// Sends pending requests until a response is ready.
    async fn next(mut self) -> Option<(AppendResult, Self)> {
        while self.requests.is_some() || !self.sent.is_empty() {
            let has_capacity =
                !self.has_entries && !self.is_response_withheld && self.sent.len() < MAX_IN_FLIGHT;
            tokio::select! {
                biased;
                Some(completed) = self.sent.next() => {
                    self.has_entries &= !completed.had_entries;
                    self.awaited.retain(|(number, _)| *number != completed.number);
                    if !completed.is_fully_accepted {
                        self.requests = None;
                        self.sent.clear();
                    } else if self.is_ambiguous(&completed) {
                        self.is_response_withheld = true;
                        continue;
                    }
                    self.is_response_withheld = false;
                    return Some((completed.reply, self));
                }
                request = next(self.requests.as_mut().filter(|_| has_capacity)) => match request {
                    Some(request) => {
                        let request = self.linger(request).await;
                        self.has_entries = !request.entries.is_empty();
                        let leader_commit = request.leader_commit.map_or(0, |id| id.index);
                        self.commit_sent_with_entries = self.has_entries.then_some(leader_commit);
                        self.count += 1;
                        self.awaited.push((self.count, last(&request)));
                        let completed = send_append(self.link, self.count, request);
                        self.sent.push(completed.boxed());
                    }
                    None => self.requests = None,
                }
            }
        }
        None
    }

    /// Returns the request to send. A commit notification is delayed by up to `LINGER`, and
    /// replaced by the next request if one arrives in that time. Nothing is delayed while another
    /// request is in flight, because openraft would treat that request's response as acknowledging
    /// the delayed request too.
    async fn linger(&mut self, request: Request) -> Request {
        let may_wait = request.entries.is_empty() && self.sent.is_empty();
        let Some(leader_commit) = self.commit_sent_with_entries.filter(|_| may_wait) else {
            return request;
        };
        let following = tokio::select! {
            biased;
            following = next(self.requests.as_mut()) => following,
            () = self.link.wait_announced_after(leader_commit) => return request,
            () = tokio::time::sleep(LINGER) => return request,
        };
        following.unwrap_or_else(|| {
            self.requests = None;
            request
        })
    }

    /// Returns whether a later request in flight ends at the same log ID as `completed`. openraft
    /// treats one response as acknowledging all requests with that log ID, and starts the leader's
    /// lease at the send time of the newest. The follower may not have received that one yet, so
    /// the response must be withheld.
    fn is_ambiguous(&self, completed: &CompletedAppend) -> bool {
        let mut awaited = self.awaited.iter();
        awaited.any(|(number, last)| *number > completed.number && *last == completed.last)
    }
}

/// Returns the last log ID that the follower is known to have once it accepts `request`.
pub(crate) fn last(request: &Request) -> Option<LogId> {
    let entry = request.entries.last();
    entry.map(|entry| entry.log_id).or(request.prev_log_id)
}

/// Returns the next request, or stays pending if `requests` is `None`.
async fn next(requests: Option<&mut (impl Stream<Item = Request> + Unpin)>) -> Option<Request> {
    match requests {
        Some(requests) => requests.next().await,
        None => std::future::pending().await,
    }
}

async fn send_append(link: &Link, number: u64, request: Request) -> CompletedAppend {
    let had_entries = !request.entries.is_empty();
    let last = last(&request);
    let reply = link.append(request).await;
    let is_fully_accepted = matches!(&reply, Ok(Ok(taken)) if *taken == last);
    CompletedAppend {
        number,
        last,
        reply,
        had_entries,
        is_fully_accepted,
    }
}

#[cfg(test)]
mod tests;
