//! What a leader tells one follower, message after message.
//!
//! Entries go one message at a time, for they must arrive in their order. What only says which of them are decided
//! waits for no answer and nobody for it: or each write would wait for the news of the one before it. It lingers for
//! a moment, since the next entries say the same and spare all members a message.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt as _, Stream, StreamExt as _, stream};
use openraft::errors::RPCError;
use openraft::network::RPCOption;
use openraft::raft::{AppendEntriesRequest, AppendEntriesResponse, StreamAppendResult};

use crate::network::Link;
use crate::types::{LogId, TypeConfig};

/// Messages on their way at once.
const MOST: usize = 4;

/// How long news of what is decided waits for entries to take it along: more than a client on the leader's machine
/// needs to read its answer and write again.
const LINGER: Duration = Duration::from_millis(1);

type Request = AppendEntriesRequest<TypeConfig>;
pub(crate) type Answer = Result<StreamAppendResult<TypeConfig>, RPCError<TypeConfig>>;

struct Appends<'a, S> {
    link: &'a Link,
    option: RPCOption,
    /// `None` when there will be no more.
    requests: Option<S>,
    sent: FuturesUnordered<BoxFuture<'a, Answered>>,
    /// Whether one of those has entries.
    has_entries: bool,
    /// Messages so far.
    count: u64,
    /// Which of them are on their way, and up to where each says that the follower has everything.
    awaited: Vec<(u64, Option<LogId>)>,
    /// An answer was kept back, and the next one is to be waited for.
    is_owed: bool,
    /// Where the last message had entries: up to which index it said that they are decided.
    told_with_entries: Option<u64>,
}

struct Answered {
    number: u64,
    last: Option<LogId>,
    answer: Answer,
    had_entries: bool,
    /// Whether the next message may build on this one.
    is_whole: bool,
}

/// Sends requests as they come; ends with the first that is not taken as a whole.
pub(crate) fn send<'a>(
    link: &'a Link,
    requests: impl Stream<Item = Request> + Send + Unpin + 'a,
    option: RPCOption,
) -> BoxStream<'a, Answer> {
    let appends = Appends {
        link,
        option,
        requests: Some(requests),
        sent: FuturesUnordered::new(),
        has_entries: false,
        count: 0,
        awaited: Vec::new(),
        is_owed: false,
        told_with_entries: None,
    };
    stream::unfold(appends, Appends::next).boxed()
}

impl<S: Stream<Item = Request> + Unpin> Appends<'_, S> {
    /// Sends what there is to send until there is an answer.
    async fn next(mut self) -> Option<(Answer, Self)> {
        while self.requests.is_some() || !self.sent.is_empty() {
            let has_room = !self.has_entries && !self.is_owed && self.sent.len() < MOST;
            tokio::select! {
                biased;
                Some(answered) = self.sent.next() => {
                    self.has_entries &= !answered.had_entries;
                    self.awaited.retain(|(number, _)| *number != answered.number);
                    if !answered.is_whole {
                        self.requests = None;
                        self.sent.clear();
                    } else if self.says_too_much(&answered) {
                        self.is_owed = true;
                        continue;
                    }
                    self.is_owed = false;
                    return Some((answered.answer, self));
                }
                request = next(self.requests.as_mut().filter(|_| has_room)) => match request {
                    Some(request) => {
                        let request = self.linger(request).await;
                        self.has_entries = !request.entries.is_empty();
                        let told = request.leader_commit.map_or(0, |id| id.index);
                        self.told_with_entries = self.has_entries.then_some(told);
                        self.count += 1;
                        self.awaited.push((self.count, last(&request)));
                        let answered = ask(self.link, self.count, request, self.option.clone());
                        self.sent.push(answered.boxed());
                    }
                    None => self.requests = None,
                }
            }
        }
        None
    }

    /// What is sent for this request: itself, or the one after it where that comes soon and this one is only news.
    /// Nothing lingers while an answer is awaited, for that would count for it.
    async fn linger(&mut self, request: Request) -> Request {
        let may_wait = request.entries.is_empty() && self.sent.is_empty();
        let Some(told) = self.told_with_entries.filter(|_| may_wait) else {
            return request;
        };
        let following = tokio::select! {
            biased;
            following = next(self.requests.as_mut()) => following,
            () = self.link.announced_beyond(told) => return request,
            () = tokio::time::sleep(LINGER) => return request,
        };
        following.unwrap_or_else(|| {
            self.requests = None;
            request
        })
    }

    /// openraft takes an answer for one to all messages that say no more, and lets the leader's lease begin when
    /// the newest of them was sent. That one may not have arrived.
    fn says_too_much(&self, answered: &Answered) -> bool {
        let mut awaited = self.awaited.iter();
        awaited.any(|(number, last)| *number > answered.number && *last == answered.last)
    }
}

/// Up to where the follower has everything once it has taken this.
fn last(request: &Request) -> Option<LogId> {
    let entry = request.entries.last();
    entry.map(|entry| entry.log_id).or(request.prev_log_id)
}

/// The next request; never any where none is wanted.
async fn next(requests: Option<&mut (impl Stream<Item = Request> + Unpin)>) -> Option<Request> {
    match requests {
        Some(requests) => requests.next().await,
        None => std::future::pending().await,
    }
}

async fn ask(link: &Link, number: u64, request: Request, option: RPCOption) -> Answered {
    let had_entries = !request.entries.is_empty();
    let (before, last) = (request.prev_log_id, last(&request));
    let (answer, is_whole) = match link.append(request, option).await {
        Ok(response) => {
            let is_cut =
                matches!(&response, AppendEntriesResponse::PartialSuccess(taken) if *taken != last);
            let result = response.into_stream_result(before, last);
            let is_whole = result.is_ok() && !is_cut;
            (Ok(result), is_whole)
        }
        Err(error) => (Err(error), false),
    };
    Answered {
        number,
        last,
        answer,
        had_entries,
        is_whole,
    }
}

#[cfg(test)]
mod tests;
