//! Merges the logs of several tasks in time order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::{self, Stream};
use regex_lite::Regex;
use swarmr_api_types::format::escape_controls;
use swarmr_spec::Timestamp;
use tokio::time::timeout;

use super::entry::{Entry, Origin, Style};
use super::source::Entries;

/// Deadline for a log to deliver its next entry or to end. It does not apply in follow mode.
const ENTRY_DEADLINE: Duration = Duration::from_secs(10);

/// Several logs, each with its next unsent entry.
struct Merged {
    logs: Vec<Log>,
    /// A min-heap of the timestamp of each log's next entry, with the log's index.
    order: BinaryHeap<Reverse<(Bytes, usize)>>,
    /// The log whose entry was sent last. Its next entry has not been read yet.
    last_sent: Option<usize>,
    style: Style,
    /// The incomplete logs, with the reasons.
    missing: Vec<String>,
}

/// A log that is being read.
pub(super) struct Log {
    /// The task's name: `web.1.ID`.
    name: String,
    /// The details that identify the task in each entry.
    details: String,
    entries: Entries,
    next: Option<Entry>,
    /// The latest timestamp, which entries without one inherit.
    at: Bytes,
    /// The error, if the log is incomplete.
    error: Option<String>,
    /// Whether its first entry is read only when the merge has reached `at`.
    is_deferred: bool,
    /// If set, other entries are skipped.
    pattern: Option<Regex>,
}

/// Merges the logs. Those that are incomplete or could not be opened are reported at the end.
pub(super) async fn merge(
    mut logs: Vec<Log>,
    style: Style,
    missing: Vec<String>,
) -> impl Stream<Item = Bytes> + Send {
    let open = logs.iter_mut().filter(|log| !log.is_deferred);
    join_all(open.map(Log::advance)).await;
    let mut merged = Merged {
        order: BinaryHeap::with_capacity(logs.len()),
        logs,
        last_sent: None,
        style,
        missing,
    };
    for index in 0..merged.logs.len() {
        merged.enqueue(index);
    }
    stream::unfold(merged, |mut merged| async move {
        let chunk = merged.next().await?;
        Some((chunk, merged))
    })
}

impl Log {
    pub(super) fn new(name: String, details: String, entries: Entries) -> Self {
        Self {
            name,
            details,
            entries,
            next: None,
            at: Bytes::new(),
            error: None,
            is_deferred: false,
            pattern: None,
        }
    }

    /// Leaves the log unread until the merge reaches `start`, so that thousands of old logs are not in
    /// memory at once.
    pub(super) fn deferred_until(self, start: Timestamp) -> Self {
        // Without its zone, a whole second sorts before every timestamp within it.
        let second = start.whole_seconds().to_string();
        Self {
            at: second.trim_end_matches('Z').to_owned().into(),
            is_deferred: true,
            ..self
        }
    }

    /// Prefixes each entry with the task's name instead of its details.
    pub(super) fn labelled_by_name(self) -> Self {
        Self {
            details: self.name.clone(),
            ..self
        }
    }

    pub(super) fn matching(self, pattern: Option<Regex>) -> Self {
        Self { pattern, ..self }
    }

    /// Reads the next matching entry.
    async fn advance(&mut self) {
        self.is_deferred = false;
        loop {
            self.read_entry().await;
            if self
                .next
                .as_ref()
                .is_none_or(|it| it.matches(self.pattern.as_ref()))
            {
                return;
            }
        }
    }

    async fn read_entry(&mut self) {
        self.next = match timeout(ENTRY_DEADLINE, self.entries.next()).await {
            Ok(Some(Ok(entry))) => Some(entry),
            Ok(None) => None,
            Ok(Some(Err(why))) => {
                self.error = Some(why);
                None
            }
            Err(_) => {
                self.error = Some(format!(
                    "no data received for {} s",
                    ENTRY_DEADLINE.as_secs()
                ));
                None
            }
        };
    }
}

impl Merged {
    async fn next(&mut self) -> Option<Bytes> {
        loop {
            if let Some(index) = self.last_sent.take() {
                self.logs.get_mut(index)?.advance().await;
                self.enqueue(index);
            }
            let Some(Reverse((_, index))) = self.order.pop() else {
                break;
            };
            self.last_sent = Some(index);
            let log = self.logs.get(index)?;
            // A deferred log has no entry yet.
            if let Some(entry) = &log.next {
                return Some(self.style.write(entry, &log.details));
            }
        }
        let missing = std::mem::take(&mut self.missing);
        (!missing.is_empty()).then(|| self.style.write(&incomplete(&missing), ""))
    }

    fn enqueue(&mut self, index: usize) {
        let Some(log) = self.logs.get_mut(index) else {
            return;
        };
        if let Some(why) = log.error.take() {
            self.missing.push(format!("{}: {why}", log.name));
        }
        if let Some(entry) = log.next.as_ref().filter(|it| !it.at.is_empty()) {
            log.at = entry.at.clone();
        }
        if log.next.is_some() || log.is_deferred {
            self.order.push(Reverse((log.at.clone(), index)));
        }
    }
}

/// Returns the final entry that lists the missing logs. Docker's clients show it as an error.
pub(super) fn incomplete(missing: &[String]) -> Entry {
    let reasons: Vec<_> = missing.iter().map(|it| escape_controls(it)).collect();
    let why = reasons.join("\n  ");
    Entry {
        origin: Origin::Daemon,
        at: Bytes::new(),
        attributes: Bytes::new(),
        text: format!(
            "warning: incomplete log stream. some logs could not be retrieved for the following reasons:\n  {why}\n"
        )
        .into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds a test log. `TIME TEXT` is an entry, and a single word is the error that ends the
    /// log.
    fn log(name: &str, entries: &[&str]) -> Log {
        let entries: Vec<_> = entries
            .iter()
            .map(|entry| match entry.split_once(' ') {
                Some((at, text)) => Ok(Entry {
                    origin: Origin::Output,
                    at: at.to_owned().into(),
                    attributes: Bytes::new(),
                    text: format!("{text} ").into(),
                }),
                None => Err((*entry).to_owned()),
            })
            .collect();
        Log::new(
            name.to_owned(),
            String::new(),
            Box::pin(stream::iter(entries)),
        )
    }

    async fn merged(logs: Vec<Log>, missing: &[&str]) -> String {
        let style = Style {
            timestamps: false,
            details: false,
            is_raw: true,
        };
        let missing = missing.iter().map(|why| (*why).to_owned()).collect();
        let chunks: Vec<Bytes> = merge(logs, style, missing).await.collect().await;
        String::from_utf8(chunks.concat()).unwrap()
    }

    #[tokio::test]
    async fn entries_of_all_tasks_are_in_the_order_of_their_times() {
        let logs = vec![
            log("a", &["1 a", "4 b", " c", "7 d"]),
            log("b", &[]),
            log("c", &["2 e", "3 f", "5 g"]),
        ];
        assert_eq!(merged(logs, &[]).await, "a e f b c g d ");
    }

    #[tokio::test]
    async fn a_deferred_log_is_merged_at_its_place() {
        let start = "2026-01-01T00:00:02.5Z".parse().unwrap();
        let logs = vec![
            log("old", &["2026-01-01T00:00:02.500000000Z b"]).deferred_until(start),
            log("empty", &[]).deferred_until(start),
            log(
                "live",
                &[
                    "2026-01-01T00:00:01.000000000Z a",
                    "2026-01-01T00:00:02.600000000Z c",
                ],
            ),
        ];
        assert_eq!(merged(logs, &[]).await, "a b c ");
    }

    #[tokio::test]
    async fn a_pattern_skips_entries_but_not_errors() {
        let log = log("web.1", &["1 cat", "2 dog", "3 cow", "torn"]);
        let text = merged(vec![log.matching(Regex::new("^c").ok())], &[]).await;
        assert!(text.starts_with("cat cow warning: incomplete"), "{text}");
    }

    #[tokio::test]
    async fn missing_logs_are_reported_last() {
        let logs = vec![log("web.1", &["1 a", "torn"]), log("web.2", &["2 b"])];
        let message = merged(logs, &["web.3: node h3 is down"]).await;
        let (entries, warning) = message
            .split_once("warning: incomplete log stream")
            .unwrap();
        assert_eq!(entries, "a b ");
        assert!(warning.contains("web.1: torn") && warning.contains("web.3: node h3 is down"));
    }
}
