//! The logs of several tasks as one, in the order in which their entries were written.

use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::{self, Stream};
use tokio::time::timeout;

use super::entry::{Entry, Origin, Style};
use super::source::Entries;

/// For the next entry of a log that nobody writes to any more, or for its end.
const ENTRY_DEADLINE: Duration = Duration::from_secs(10);

/// Several logs, each with its first entry that was not written yet.
struct Merged {
    logs: Vec<Log>,
    /// The times of those entries and whose they are.
    order: BinaryHeap<Reverse<(Bytes, usize)>>,
    /// Whose entry was written last: its next one is not known yet.
    taken: Option<usize>,
    style: Style,
    /// Which logs are not whole, and why.
    missing: Vec<String>,
}

/// A log that is being read.
pub(super) struct Log {
    /// Whose it is: `web.1.ID`.
    name: String,
    /// What its entries say of that.
    details: String,
    entries: Entries,
    next: Option<Entry>,
    /// When the last entry with a time was written: one without is as old.
    at: Bytes,
    /// Why there is no more of it, unless it is whole.
    broken: Option<String>,
}

/// Writes all logs as one. What is missing, also of those that could not be opened, is said at the end.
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
                self.broken = Some(format!("nothing came for {} s", ENTRY_DEADLINE.as_secs()));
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

/// What Docker's clients show as an error once they have shown everything else.
fn incomplete(missing: &[String]) -> Entry {
    let why = missing.join("\n  ");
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

    /// `TIME TEXT` is an entry, a word alone is why there are no more.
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
    async fn what_is_missing_is_said_after_all_that_is_there() {
        let logs = vec![log("web.1", &["1 a", "torn"]), log("web.2", &["2 b"])];
        let said = merged(logs, &["web.3: node h3 is down"]).await;
        let (entries, warning) = said.split_once("warning: incomplete log stream").unwrap();
        assert_eq!(entries, "a b ");
        assert!(warning.contains("web.1: torn") && warning.contains("web.3: node h3 is down"));
    }
}
