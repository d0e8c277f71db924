//! Log lines for the web UI, from many tasks at once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarmr_http_server::instant::seconds;
use swarmr_http_server::logs::LogSubject;
use swarmr_http_server::logs::{LogLine, LogQuery};
use swarmr_http_server::query::Query;
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::{State, Task};
use tokio::time::{Instant, timeout_at};

use super::CONCURRENCY;
use super::entry::{Entry, Origin, Style};
use super::follow::follow;
use super::history;
use super::merge::{Log, merge};
use super::retained::{self, Listing, Range, Retained, Scope};
use super::selection::{Containers, Selection};
use super::source::{Extent, Missing, Reader, Source};
use crate::context::LogContext;

/// Deadline for reading the tails of all logs.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum length of a line, because some programs never write a newline.
const MAX_CHARACTERS: usize = 2000;
/// Maximum number of tasks whose logs are read together. The newest are chosen.
const MAX_TASKS: usize = 200;
/// Number of retained logs that are read concurrently.
const RETAINED_CONCURRENCY: usize = 8;
/// In a search, this many lines of each log are scanned per requested line.
const SEARCH_FACTOR: usize = 10;

fn scope(query: &LogQuery) -> Scope {
    Scope {
        services: query.names.clone(),
        stacks: query.names.clone(),
        revision: query.revision,
    }
}

/// Returns the last matching lines in time order.
pub(crate) async fn last_lines(context: &LogContext, query: &LogQuery) -> Vec<LogLine> {
    let mut sources = sources(context, query);
    let mut search = Search {
        reader: reader(context, query),
        text: query.text.to_lowercase(),
        period: query.period,
        most: query.most,
        is_single_log: sources.len() == 1,
        deadline: Instant::now() + DEADLINE,
    };
    let mut listing = Listing::default();
    if !query.previous {
        listing = retained::list(context, &scope(query), &search.reader.selection.containers).await;
    }
    let retained: BTreeSet<String> = listing
        .logs
        .iter()
        .map(|it| it.owner().container_id.clone())
        .collect();
    sources.retain(|source| !retained.contains(&source.container.to_string()));
    // Listing the retained logs can take as long as reading.
    search.deadline = Instant::now() + DEADLINE;
    let tails = stream::iter(sources)
        .map(|source| search.tail_of(source))
        .buffer_unordered(CONCURRENCY);
    let last = tails.fold(Vec::new(), |mut lines: Vec<LogLine>, tail| {
        search.keep_last(&mut lines, tail);
        std::future::ready(lines)
    });
    let mut lines = last.await;
    search.deadline = Instant::now() + DEADLINE;
    search.add_retained(&mut lines, listing).await;
    lines
}

/// Streams the matching lines from a given time on. Lines of different tasks may be out of order.
pub(crate) fn follow_lines(
    context: &LogContext,
    query: &LogQuery,
    since: Timestamp,
) -> BoxStream<'static, LogLine> {
    if query.previous {
        return stream::empty().boxed();
    }
    let reader = reader(context, query);
    let extent = Extent {
        since: Some(seconds(since)),
        // Limit the backlog, in case the start time is long ago.
        tail: Some(query.most.to_string()),
        follow: true,
        ..Extent::default()
    };
    let logs = subjects_to_follow(&context.local_state(), &query.subjects).into_iter();
    let logs = logs.map(|subject| {
        let reader = reader.clone();
        let extent = extent.clone();
        follow(subject, MAX_TASKS, reader, extent).boxed()
    });
    let control = context.control.clone();
    let text = query.text.to_lowercase();
    let sourced = stream::select_all(logs.collect::<Vec<_>>());
    let scope = scope(query);
    let lines = sourced.filter_map(move |sourced| {
        let is_selected = scope.has_revision_of(&control.local_state(), &sourced.source.task);
        let line = labelled(
            line(sourced.source.task.id, &sourced.entry, control.now()),
            &sourced.source,
        );
        std::future::ready((is_selected && contains(&line, &text)).then_some(line))
    });
    lines.boxed()
}

/// Streams the complete logs as `TIME NAME TEXT`.
pub(crate) async fn all_lines(context: &LogContext, query: &LogQuery) -> BoxStream<'static, Bytes> {
    let reader = reader(context, query);
    let opened = history::open(
        context,
        &reader,
        sources(context, query),
        &scope(query),
        Range::default(),
    )
    .await;
    let logs = opened.logs.into_iter().map(Log::labelled_by_name).collect();
    let style = Style {
        timestamps: true,
        details: true,
        is_raw: true,
    };
    merge(logs, style, opened.missing).await.boxed()
}

fn selection(query: &LogQuery) -> Selection {
    Selection {
        containers: match query.container.as_str() {
            "" => Containers::All,
            name => Containers::Named(name.to_owned()),
        },
        previous: query.previous,
    }
}

fn reader(context: &LogContext, query: &LogQuery) -> Reader {
    let streams = Query::parse(Some("stdout=1&stderr=1"));
    Reader::new(context, &streams, selection(query))
}

fn sources(context: &LogContext, query: &LogQuery) -> Vec<Source> {
    let state = context.local_state();
    let tasks = newest(&state, &query.subjects).into_iter();
    let selection = selection(query);
    let scope = scope(query);
    tasks
        .filter(|task| scope.has_revision_of(&state, task))
        .flat_map(|task| Source::of_task(&state, &task, &selection))
        .collect()
}

/// Returns the subjects' newest tasks, without duplicates, up to the limit.
fn newest(state: &State, subjects: &[LogSubject]) -> Vec<Arc<Task>> {
    let tasks = subjects.iter().flat_map(|subject| subject.tasks(state));
    let tasks: BTreeMap<TaskId, Arc<Task>> = tasks.map(|task| (task.id, task)).collect();
    let mut tasks: Vec<Arc<Task>> = tasks.into_values().collect();
    tasks.sort_by_key(|task| Reverse(task.meta.created_at));
    tasks.truncate(MAX_TASKS);
    tasks
}

/// Returns the subjects to follow. If they have too many tasks, only the newest are followed.
fn subjects_to_follow(state: &State, subjects: &[LogSubject]) -> Vec<LogSubject> {
    let tasks = subjects.iter().map(|subject| subject.tasks(state).len());
    if tasks.sum::<usize>() > MAX_TASKS {
        let newest = newest(state, subjects).into_iter();
        newest.map(|task| LogSubject::Task(task.id)).collect()
    } else {
        subjects.to_vec()
    }
}

/// Parameters for reading the tails of logs.
struct Search {
    reader: Reader,
    /// The text to search for, in lower case.
    text: String,
    period: Option<(Timestamp, Timestamp)>,
    most: usize,
    /// Whether there is only one log.
    is_single_log: bool,
    deadline: Instant,
}

impl Search {
    /// Adds lines, and keeps only the requested number, regardless of the number of logs.
    fn keep_last(&self, lines: &mut Vec<LogLine>, more: impl IntoIterator<Item = LogLine>) {
        lines.extend(more);
        lines.sort_by_key(|line| line.at);
        lines.drain(..lines.len().saturating_sub(self.most));
    }

    /// Adds the lines of retained logs, newest first, until older ones cannot be among the last.
    async fn add_retained(&self, lines: &mut Vec<LogLine>, mut listing: Listing) {
        listing.logs.sort_by_key(|log| Reverse(log.last_at()));
        let read = async {
            let mut tails = stream::iter(listing.logs)
                .map(|log| async move { (log.last_at(), self.tail_of_retained(log).await) })
                .buffered(RETAINED_CONCURRENCY);
            while let Some((last_at, tail)) = tails.next().await {
                if lines.len() >= self.most && lines.first().is_some_and(|it| it.at > last_at) {
                    break;
                }
                self.keep_last(lines, tail);
            }
        };
        if timeout_at(self.deadline, read).await.is_err() {
            let why = "timed out reading them; swarmr logs --grep searches all of them";
            lines.push(self.notice("older logs".to_owned(), why));
        }
        lines.extend(listing.unreachable.iter().map(|node| {
            let why = format!("cannot list its logs: {}", node.reason);
            self.notice(format!("node {}", node.name), &why)
        }));
    }

    async fn tail_of_retained(&self, log: Retained) -> VecDeque<LogLine> {
        let owner = log.owner().clone();
        let mut previous_at = log.first_at();
        let mut entries = log.entries(Range {
            since: self.period.map(|it| it.0),
            until: self.period.map(|it| it.1),
            tail: self.text.is_empty().then_some(self.most),
            ..Range::default()
        });
        let mut lines = VecDeque::new();
        while let Some(entry) = entries.next().await {
            let entry = match entry {
                Ok(entry) => entry,
                Err(why) => {
                    lines.push_back(self.notice(owner.task_name, &why));
                    break;
                }
            };
            let line = line(owner.task, &entry, previous_at);
            previous_at = line.at;
            if contains(&line, &self.text) {
                lines.push_back(LogLine {
                    source_name: owner.task_name.clone(),
                    container: owner.container_name.clone(),
                    ..line
                });
            }
            if lines.len() > self.most {
                lines.pop_front();
            }
        }
        lines
    }

    /// Returns a notice about missing logs that belongs to no existing task.
    fn notice(&self, source_name: String, why: &str) -> LogLine {
        LogLine {
            task: TaskId::from_bits(0),
            source_name,
            container: String::new(),
            at: self.reader.control.now(),
            text: why.to_owned(),
            is_missing: true,
        }
    }

    /// Returns as much of a log's tail as arrived in time, with a notice if it is incomplete.
    async fn tail_of(&self, source: Source) -> VecDeque<LogLine> {
        let task = source.task.id;
        let now = self.reader.control.now();
        // An engine takes the tail of the whole log, not that of a period.
        let depth = if self.period.is_some() {
            usize::MAX
        } else if self.text.is_empty() {
            self.most
        } else {
            self.most * SEARCH_FACTOR
        };
        let extent = Extent {
            since: self.period.map(|it| seconds(it.0)),
            until: self.period.map(|it| seconds(it.1)),
            tail: self.period.is_none().then(|| depth.to_string()),
            ..Extent::default()
        };
        let missing = |why: &str| LogLine {
            task,
            source_name: String::new(),
            container: source.label.clone(),
            at: now,
            text: why.to_owned(),
            is_missing: true,
        };
        let mut lines = VecDeque::new();
        let read = async {
            let mut entries = match self.reader.open(&source, &extent).await {
                Ok(entries) => entries.take(depth),
                // Among many tasks, removed containers are normal and not worth a notice.
                Err(Missing::Gone) if !self.is_single_log => return,
                Err(Missing::Gone) => {
                    lines.push_back(missing("its container and logs were removed"));
                    return;
                }
                Err(Missing::Unreadable(why)) => {
                    lines.push_back(missing(&why));
                    return;
                }
            };
            let mut previous_at = Timestamp(0);
            while let Some(entry) = entries.next().await {
                let line = match entry {
                    Ok(entry) => labelled(line(task, &entry, previous_at), &source),
                    Err(why) => missing(&why),
                };
                previous_at = line.at;
                if contains(&line, &self.text) {
                    lines.push_back(line);
                }
                if lines.len() > self.most {
                    lines.pop_front();
                }
            }
        };
        if timeout_at(self.deadline, read).await.is_err() {
            lines.push_back(missing("timed out reading its logs"));
        }
        lines
    }
}

/// Converts an entry to a line. An entry without a timestamp gets `previous_at`, the time of the
/// previous entry.
fn line(task: TaskId, entry: &Entry, previous_at: Timestamp) -> LogLine {
    LogLine {
        task,
        source_name: String::new(),
        container: String::new(),
        at: entry.time().unwrap_or(previous_at),
        text: strip_control_sequences(&String::from_utf8_lossy(&entry.text)),
        is_missing: entry.origin == Origin::Daemon,
    }
}

fn labelled(line: LogLine, source: &Source) -> LogLine {
    LogLine {
        container: source.label.clone(),
        ..line
    }
}

/// Returns whether a line contains `text`, which must be in lower case.
fn contains(line: &LogLine, text: &str) -> bool {
    text.is_empty() || line.is_missing || line.text.to_lowercase().contains(text)
}

/// Strips ANSI escape sequences and control characters.
fn strip_control_sequences(text: &str) -> String {
    let mut stripped = String::new();
    let mut chars = text.trim_end().chars().take(MAX_CHARACTERS);
    while let Some(char) = chars.next() {
        match char {
            // Skip an ANSI escape sequence: `ESC [`, numbers, and a letter.
            '\u{1b}' => {
                let is_sequence = chars.next() == Some('[');
                while is_sequence && chars.next().is_some_and(|it| !it.is_ascii_alphabetic()) {}
            }
            '\t' => stripped.push(char),
            char if char.is_control() => {}
            char => stripped.push(char),
        }
    }
    stripped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ansi_escape_sequences_are_stripped() {
        for (sourced, stripped) in [
            ("plain\ttext \r\n", "plain\ttext"),
            ("\u{1b}[1;31mred\u{1b}[0m and not", "red and not"),
            ("\u{1b}[", ""),
            ("\u{1b}cgone\u{7}", "gone"),
        ] {
            assert_eq!(strip_control_sequences(sourced), stripped, "{sourced:?}");
        }
        assert_eq!(
            strip_control_sequences(&"x".repeat(5000)).len(),
            MAX_CHARACTERS
        );
    }

    #[test]
    fn line_without_timestamp_inherits_the_previous_one() {
        let entry = |at: &str| Entry {
            origin: Origin::Output,
            at: at.to_owned().into(),
            attributes: Bytes::new(),
            text: "Hello\n".into(),
        };
        let task = TaskId::from_bits(1);
        let read = |at| line(task, &entry(at), Timestamp(7));
        assert_eq!(read("1970-01-01T00:00:01Z").at, Timestamp(1_000_000_000));
        assert_eq!(read("").at, Timestamp(7));
        assert!(
            contains(&read(""), "hell") && contains(&read(""), "") && !contains(&read(""), "bye")
        );
    }
}
