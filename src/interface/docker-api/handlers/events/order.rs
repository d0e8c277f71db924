//! Merges events from several sources in time order, so that a client that resumes from its last
//! event misses none from another source.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, VecDeque};
use std::pin::Pin;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::{self, Stream, StreamExt as _};
use swarmr_spec::Timestamp;
use tokio::time::{Instant, sleep_until};

/// How long an event is held back to wait for older ones from other nodes.
const REORDER_DELAY: Duration = Duration::from_millis(200);
/// Maximum number of events that are held back.
const BUFFERED_EVENTS_MAX: usize = 1 << 16;

/// A message from an event source.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SourceMessage {
    /// The source has responded or is unavailable, so the merge need not wait for it any longer.
    Started,
    /// A line of the response, with its time in nanoseconds since the Unix epoch.
    Event { at: i64, line: Bytes },
    /// The source has dropped events. It has sent all that it still had from before `at`.
    Gap { at: i64 },
}

/// The end of a stream that has dropped events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dropped {
    /// No undelivered event is older than this.
    pub(super) cursor: Timestamp,
}

struct Ordered<S> {
    messages: Pin<Box<S>>,
    has_ended: bool,
    /// Number of sources that have not started yet. The merge waits for them until the deadline
    /// `start_deadline`.
    pending_sources: usize,
    start_deadline: Instant,
    /// The events that are held back, ordered by timestamp, then by arrival.
    held: BinaryHeap<Reverse<(i64, u64, Bytes)>>,
    sequence: u64,
    /// The release deadline and timestamp of each held event.
    holds: VecDeque<(Instant, i64)>,
    /// Events up to this timestamp may be released.
    watermark: i64,
    /// The timestamp from which events have not been delivered yet.
    cursor: i64,
    /// The timestamp at which the stream ends, because events were dropped.
    gap: Option<i64>,
}

/// Yields lines in time order, once `pending_sources` sources have started or `start_deadline` has elapsed.
/// `since` is the start of the requested time range.
pub(super) fn ordered(
    messages: impl Stream<Item = SourceMessage> + Send,
    pending_sources: usize,
    time_limit: Duration,
    since: Timestamp,
) -> impl Stream<Item = Result<Bytes, Dropped>> + Send {
    let ordered = Ordered {
        messages: Box::pin(messages),
        has_ended: false,
        pending_sources,
        start_deadline: Instant::now() + time_limit,
        held: BinaryHeap::new(),
        sequence: 0,
        holds: VecDeque::new(),
        watermark: i64::MIN,
        cursor: since.0,
        gap: None,
    };
    stream::unfold(ordered, |mut ordered| async move {
        let line = ordered.next().await?;
        Some((line, ordered))
    })
}

impl<S: Stream<Item = SourceMessage>> Ordered<S> {
    async fn next(&mut self) -> Option<Result<Bytes, Dropped>> {
        loop {
            if let Some(Reverse((at, ..))) = self.held.peek()
                && (*at <= self.watermark
                    || self.has_ended
                    || self.held.len() > BUFFERED_EVENTS_MAX)
            {
                self.cursor = self.cursor.max(at.saturating_add(1));
                return self.held.pop().map(|Reverse((_, _, line))| Ok(line));
            }
            if self.has_ended {
                let cursor = Timestamp(self.gap.take()?.min(self.cursor));
                return Some(Err(Dropped { cursor }));
            }
            let hold = self.holds.front().map(|(until, _)| *until);
            let until = match self.pending_sources {
                0 => hold,
                _ => hold.map(|until| until.max(self.start_deadline)),
            };
            tokio::select! {
                messages = self.messages.next() => match messages {
                    Some(messages) => self.take(messages),
                    None => self.has_ended = true,
                },
                () = sleep_until(until.unwrap_or_else(Instant::now)), if until.is_some() => {
                    self.pending_sources = 0;
                    if let Some((_, at)) = self.holds.pop_front() {
                        self.watermark = self.watermark.max(at);
                    }
                }
            }
        }
    }

    fn take(&mut self, messages: SourceMessage) {
        match messages {
            SourceMessage::Started => {
                self.pending_sources = self.pending_sources.saturating_sub(1);
                if self.pending_sources == 0 {
                    // Restart the hold period, so that this source's past events can still be
                    // merged in.
                    let until = Instant::now() + REORDER_DELAY;
                    self.holds.iter_mut().for_each(|hold| hold.0 = until);
                }
            }
            SourceMessage::Gap { at } => {
                // The client gets the later events when it resumes.
                self.held.retain(|Reverse((held, ..))| *held < at);
                self.gap = Some(at);
                self.has_ended = true;
            }
            SourceMessage::Event { at, line } => {
                self.held.push(Reverse((at, self.sequence, line)));
                self.sequence += 1;
                self.holds.push_back((Instant::now() + REORDER_DELAY, at));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at: i64) -> SourceMessage {
        let line = at.to_string().into();
        SourceMessage::Event { at, line }
    }

    async fn read(lines: impl Stream<Item = Result<Bytes, Dropped>>, count: usize) -> Vec<String> {
        let lines = lines.take(count);
        let texts = lines.map(|line| match line {
            Ok(line) => String::from_utf8_lossy(&line).into_owned(),
            Err(Dropped { cursor }) => format!("resume from {}", cursor.0),
        });
        texts.collect().await
    }

    #[tokio::test]
    async fn past_events_of_all_sources_are_merged_in_order() {
        let (early_done, wait) = tokio::sync::oneshot::channel();
        let early = stream::iter([SourceMessage::Started, event(2)]).chain(stream::once(async {
            early_done.send(()).unwrap();
            event(3)
        }));
        let late = stream::once(async {
            wait.await.unwrap();
            SourceMessage::Started
        });
        let late = late.chain(stream::iter([event(1), event(4)]));
        let messages = stream::select(early, late).chain(stream::pending());
        let lines = ordered(messages, 2, Duration::from_secs(600), Timestamp(0));
        assert_eq!(read(lines, 4).await, ["1", "2", "3", "4"]);
    }

    #[tokio::test]
    async fn wait_for_an_unresponsive_node_is_bounded() {
        let messages = stream::iter([event(2), event(1)]).chain(stream::pending());
        let lines = ordered(messages, 1, Duration::from_millis(1), Timestamp(0));
        assert_eq!(read(lines, 2).await, ["1", "2"]);
        let ended = ordered(
            stream::iter([event(5), event(4)]),
            1,
            Duration::from_secs(60),
            Timestamp(0),
        );
        assert_eq!(read(ended, 9).await, ["4", "5"]);
    }

    #[tokio::test]
    async fn a_gap_ends_the_stream_with_a_cursor_that_skips_nothing() {
        for (at, expected) in [
            (7, vec!["3", "resume from 4"]),
            (3, vec!["resume from 2"]),
            (1, vec!["resume from 1"]),
        ] {
            let messages = [event(9), event(3), SourceMessage::Gap { at }, event(4)];
            let messages = stream::iter(messages).chain(stream::pending());
            let lines = ordered(messages, 0, Duration::ZERO, Timestamp(2));
            assert_eq!(read(lines, 9).await, expected);
        }
    }
}
