//! Merges the logs of several tasks in time order.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::{self, Stream};
use swarmr_api_types::format::escape_controls;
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
    taken: Option<usize>,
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
    broken: Option<String>,
}

/// Merges the logs. Those that are incomplete or could not be opened are reported at the end.
pub(super) async fn merge(
    mut logs: Vec<Log>,
    style: Style,
    missing: Vec<String>,
) -> impl Stream<Item = Bytes> + Send {
    join_all(logs.iter_mut().map(Log::advance)).await;
    let mut merged = Merged {
        order: BinaryHeap::with_capacity(logs.len()),
        logs,
        taken: None,
        style,
        missing,
    };
    for place in 0..merged.logs.len() {
        merged.put_in_order(place);
    }
    stream::unfold(merged, |mut merged| async move {
        let written = merged.next().await?;
        Some((written, merged))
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
            broken: None,
        }
    }

    /// Reads the next entry.
    async fn advance(&mut self) {
        self.next = match timeout(ENTRY_DEADLINE, self.entries.next()).await {
            Ok(Some(Ok(entry))) => Some(entry),
            Ok(None) => None,
            Ok(Some(Err(why))) => {
                self.broken = Some(why);
                None
            }
            Err(_) => {
                self.broken = Some(format!(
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
        if let Some(place) = self.taken.take() {
            self.logs.get_mut(place)?.advance().await;
            self.put_in_order(place);
        }
        if let Some(Reverse((_, place))) = self.order.pop() {
            self.taken = Some(place);
            let log = self.logs.get(place)?;
            return Some(self.style.write(log.next.as_ref()?, &log.details));
        }
        let missing = std::mem::take(&mut self.missing);
        (!missing.is_empty()).then(|| self.style.write(&incomplete(&missing), ""))
    }

    fn put_in_order(&mut self, place: usize) {
        let Some(log) = self.logs.get_mut(place) else {
            return;
        };
        if let Some(why) = log.broken.take() {
            self.missing.push(format!("{}: {why}", log.name));
        }
        if let Some(entry) = &log.next {
            if !entry.at.is_empty() {
                log.at = entry.at.clone();
            }
            self.order.push(Reverse((log.at.clone(), place)));
        }
    }
}

/// Returns the final entry that lists the missing logs. Docker's clients show it as an error.
fn incomplete(missing: &[String]) -> Entry {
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
        let pieces: Vec<Bytes> = merge(logs, style, missing).await.collect().await;
        String::from_utf8(pieces.concat()).unwrap()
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
    async fn missing_logs_are_reported_last() {
        let logs = vec![log("web.1", &["1 a", "torn"]), log("web.2", &["2 b"])];
        let said = merged(logs, &["web.3: node h3 is down"]).await;
        let (entries, warning) = said.split_once("warning: incomplete log stream").unwrap();
        assert_eq!(entries, "a b ");
        assert!(warning.contains("web.1: torn") && warning.contains("web.3: node h3 is down"));
    }
}
