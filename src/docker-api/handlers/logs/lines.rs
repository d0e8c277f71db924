//! Log lines for the web UI, from many tasks at once.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::{self, BoxStream};
use swarmr_spec::{TaskId, Timestamp};
use swarmr_state::{State, Task};
use tokio::time::{Instant, timeout_at};

use super::AT_ONCE;
use super::entry::{Entry, Origin, Style};
use super::follow::{Subject, follow};
use super::merge::{Log, merge};
use super::selection::{Containers, Selection};
use super::source::{Extent, Missing, Reader, Source};
use crate::context::Api;
use crate::http::instant::seconds;
use crate::http::query::Query;

/// Deadline for reading the tails of all logs.
const DEADLINE: Duration = Duration::from_secs(5);
/// Maximum length of a line, because some programs never write a newline.
const MAX_CHARACTERS: usize = 2000;
/// Maximum number of tasks whose logs are read together. The newest are chosen.
const MAX_TASKS: usize = 200;
/// In a search, this many lines of each log are scanned per requested line.
const SEARCHED: usize = 10;

/// One log line, without terminal control sequences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The task that the line belongs to.
    pub task: TaskId,
    /// The container's name if the task has several, or else empty.
    pub container: String,
    pub at: Timestamp,
    pub text: String,
    /// Whether this is a notice about missing logs instead of the task's output.
    pub is_missing: bool,
}

/// A selection of log lines.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogQuery {
    pub whose: Vec<Subject>,
    /// Only the containers of this name. Empty for all.
    pub container: String,
    /// Selects the containers that the last restart in place replaced.
    pub previous: bool,
    /// Text that lines must contain, ignoring case.
    pub text: String,
    /// Maximum total number of lines.
    pub most: usize,
}

/// Returns the last matching lines in time order.
pub(crate) async fn last_lines(api: &Api, want: &LogQuery) -> Vec<LogLine> {
    let sources = sources(api, want);
    let search = Search {
        reader: reader(api, want),
        text: want.text.to_lowercase(),
        most: want.most,
        is_alone: sources.len() == 1,
        deadline: Instant::now() + DEADLINE,
    };
    let ends = stream::iter(sources)
        .map(|source| search.end_of(source))
        .buffer_unordered(AT_ONCE);
    // Keep only the requested number of lines, regardless of the number of logs.
    let last = ends.fold(Vec::new(), |mut lines: Vec<LogLine>, end| {
        lines.extend(end);
        lines.sort_by_key(|line| line.at);
        lines.drain(..lines.len().saturating_sub(want.most));
        std::future::ready(lines)
    });
    last.await
}

/// Streams the matching lines from a given time on. Lines of different tasks may be out of order.
pub(crate) fn follow_lines(
    api: &Api,
    want: &LogQuery,
    since: Timestamp,
) -> BoxStream<'static, LogLine> {
    if want.previous {
        return stream::empty().boxed();
    }
    let reader = reader(api, want);
    let extent = Extent {
        since: Some(seconds(since)),
        // Limit the backlog, in case the start time is long ago.
        tail: Some(want.most.to_string()),
        follow: true,
        ..Extent::default()
    };
    let logs = followed(&api.local_state(), &want.whose).into_iter();
    let logs = logs.map(|subject| {
        let (reader, extent) = (reader.clone(), extent.clone());
        follow(subject, MAX_TASKS, reader, extent).boxed()
    });
    let (control, text) = (api.control.clone(), want.text.to_lowercase());
    let written = stream::select_all(logs.collect::<Vec<_>>());
    let lines = written.filter_map(move |written| {
        let line = line(written.source.task.id, &written.entry, control.now()).of(&written.source);
        std::future::ready(line.has(&text).then_some(line))
    });
    lines.boxed()
}

/// Streams all retained lines as `TIME NAME TEXT`.
pub(crate) async fn all_lines(api: &Api, whose: &[Subject]) -> BoxStream<'static, Bytes> {
    let want = &LogQuery {
        whose: whose.to_vec(),
        ..LogQuery::default()
    };
    let reader = reader(api, want);
    let opened = stream::iter(sources(api, want)).map(|source| {
        let reader = reader.clone();
        async move {
            let opened = reader.open(&source, &Extent::default()).await;
            (source.name, opened)
        }
    });
    let (mut logs, mut missing) = (Vec::new(), Vec::new());
    for (name, opened) in opened.buffered(AT_ONCE).collect::<Vec<_>>().await {
        match opened {
            Ok(entries) => logs.push(Log::new(name.clone(), name, entries)),
            Err(Missing::Gone) => {}
            Err(Missing::Unreadable(why)) => missing.push(format!("{name}: {why}")),
        }
    }
    let style = Style {
        timestamps: true,
        details: true,
        is_raw: true,
    };
    merge(logs, style, missing).await.boxed()
}

fn selection(want: &LogQuery) -> Selection {
    Selection {
        containers: match want.container.as_str() {
            "" => Containers::All,
            name => Containers::Named(name.to_owned()),
        },
        previous: want.previous,
    }
}

fn reader(api: &Api, want: &LogQuery) -> Reader {
    let streams = Query::parse(Some("stdout=1&stderr=1"));
    Reader::new(api, &streams, selection(want))
}

fn sources(api: &Api, want: &LogQuery) -> Vec<Source> {
    let state = api.local_state();
    let tasks = newest(&state, &want.whose).into_iter();
    let selection = selection(want);
    tasks
        .flat_map(|task| Source::of_task(&state, &task, &selection))
        .collect()
}

/// Returns the subjects' newest tasks, without duplicates, up to the limit.
fn newest(state: &State, whose: &[Subject]) -> Vec<Arc<Task>> {
    let tasks = whose.iter().flat_map(|subject| subject.tasks(state));
    let tasks: BTreeMap<TaskId, Arc<Task>> = tasks.map(|task| (task.id, task)).collect();
    let mut tasks: Vec<Arc<Task>> = tasks.into_values().collect();
    tasks.sort_by_key(|task| Reverse(task.meta.created_at));
    tasks.truncate(MAX_TASKS);
    tasks
}

/// Returns the subjects to follow. If they have too many tasks, only the newest are followed.
fn followed(state: &State, whose: &[Subject]) -> Vec<Subject> {
    let tasks = whose.iter().map(|subject| subject.tasks(state).len());
    match tasks.sum::<usize>() > MAX_TASKS {
        true => {
            let newest = newest(state, whose).into_iter();
            newest.map(|task| Subject::Task(task.id)).collect()
        }
        false => whose.to_vec(),
    }
}

/// Parameters for reading the tails of logs.
struct Search {
    reader: Reader,
    /// The text to search for, in lower case.
    text: String,
    most: usize,
    /// Whether there is only one log.
    is_alone: bool,
    deadline: Instant,
}

impl Search {
    /// Returns as much of a log's tail as arrived in time, with a notice if it is incomplete.
    async fn end_of(&self, source: Source) -> VecDeque<LogLine> {
        let (task, now) = (source.task.id, self.reader.control.now());
        let depth = match self.text.is_empty() {
            true => self.most,
            false => self.most * SEARCHED,
        };
        let extent = Extent {
            tail: Some(depth.to_string()),
            ..Extent::default()
        };
        let missing = |why: &str| LogLine {
            task,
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
                Err(Missing::Gone) if !self.is_alone => return,
                Err(Missing::Gone) => {
                    lines.push_back(missing("its container and logs were removed"));
                    return;
                }
                Err(Missing::Unreadable(why)) => {
                    lines.push_back(missing(&why));
                    return;
                }
            };
            let mut before = Timestamp(0);
            while let Some(entry) = entries.next().await {
                let line = match entry {
                    Ok(entry) => line(task, &entry, before).of(&source),
                    Err(why) => missing(&why),
                };
                before = line.at;
                if line.has(&self.text) {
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

/// Converts an entry to a line. An entry without a timestamp gets `before`, the time of the
/// previous entry.
fn line(task: TaskId, entry: &Entry, before: Timestamp) -> LogLine {
    let at = std::str::from_utf8(&entry.at).ok();
    LogLine {
        task,
        container: String::new(),
        at: at.and_then(|at| at.parse().ok()).unwrap_or(before),
        text: readable(&String::from_utf8_lossy(&entry.text)),
        is_missing: entry.origin == Origin::Daemon,
    }
}

impl LogLine {
    fn of(self, source: &Source) -> Self {
        Self {
            container: source.label.clone(),
            ..self
        }
    }

    /// Returns whether the line contains `text`, which must be in lower case.
    fn has(&self, text: &str) -> bool {
        text.is_empty() || self.is_missing || self.text.to_lowercase().contains(text)
    }
}

/// Strips ANSI escape sequences and control characters.
fn readable(text: &str) -> String {
    let mut shown = String::new();
    let mut chars = text.trim_end().chars().take(MAX_CHARACTERS);
    while let Some(char) = chars.next() {
        match char {
            // Skip an ANSI escape sequence: `ESC [`, numbers, and a letter.
            '\u{1b}' => {
                let is_sequence = chars.next() == Some('[');
                while is_sequence && chars.next().is_some_and(|it| !it.is_ascii_alphabetic()) {}
            }
            '\t' => shown.push(char),
            char if char.is_control() => {}
            char => shown.push(char),
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn colours_of_terminals_are_left_out() {
        for (written, shown) in [
            ("plain\ttext \r\n", "plain\ttext"),
            ("\u{1b}[1;31mred\u{1b}[0m and not", "red and not"),
            ("\u{1b}[", ""),
            ("\u{1b}cgone\u{7}", "gone"),
        ] {
            assert_eq!(readable(written), shown, "{written:?}");
        }
        assert_eq!(readable(&"x".repeat(5000)).len(), MAX_CHARACTERS);
    }

    #[test]
    fn a_line_has_its_time_or_that_of_the_one_before() {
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
        assert!(read("").has("hell") && read("").has("") && !read("").has("bye"));
    }
}
