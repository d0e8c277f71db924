//! Logs as a page shows them: line by line, of many tasks at once.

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
use super::source::{Extent, Missing, Reader, Source};
use crate::context::Api;
use crate::http::instant::seconds;
use crate::http::query::Query;

/// For the ends of all logs to come.
const DEADLINE: Duration = Duration::from_secs(5);
/// Of one line; some programs never end one.
const MOST_CHARACTERS: usize = 2000;
/// Whose logs are read together; of more, those that were made last.
const MOST_TASKS: usize = 200;
/// For each line that is wanted with a certain text in it, so many are looked at in each log.
const SEARCHED: usize = 10;

/// One line, as it can be read without a terminal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// Whose log it is in.
    pub task: TaskId,
    pub at: Timestamp,
    pub text: String,
    /// The task has not written it: it says why its log is not whole.
    pub is_missing: bool,
}

/// Which lines somebody wants to see.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct LogQuery {
    pub whose: Vec<Subject>,
    /// Only those that have this in them, in whichever case.
    pub text: String,
    /// So many in all.
    pub most: usize,
}

/// The last ones that there are, in the order of their times.
pub(crate) async fn last_lines(api: &Api, want: &LogQuery) -> Vec<LogLine> {
    let tasks = newest(&api.control.local_state(), &want.whose);
    let search = Search {
        reader: reader(api),
        text: want.text.to_lowercase(),
        most: want.most,
        is_alone: tasks.len() == 1,
        deadline: Instant::now() + DEADLINE,
    };
    let ends = stream::iter(sources(api, &tasks))
        .map(|source| search.end_of(source))
        .buffer_unordered(AT_ONCE);
    // However many logs there are, no more is kept than is wanted.
    let last = ends.fold(Vec::new(), |mut lines: Vec<LogLine>, end| {
        lines.extend(end);
        lines.sort_by_key(|line| line.at);
        lines.drain(..lines.len().saturating_sub(want.most));
        std::future::ready(lines)
    });
    last.await
}

/// Those that are written from that moment on, as they come: two of different tasks may change places.
pub(crate) fn follow_lines(
    api: &Api,
    want: &LogQuery,
    since: Timestamp,
) -> BoxStream<'static, LogLine> {
    let reader = reader(api);
    let extent = Extent {
        since: Some(seconds(since)),
        // Of what was written long ago nobody can show all.
        tail: Some(want.most.to_string()),
        follow: true,
        ..Extent::default()
    };
    let logs = followed(&api.control.local_state(), &want.whose).into_iter();
    let logs = logs.map(|subject| {
        let (reader, extent) = (reader.clone(), extent.clone());
        follow(subject, MOST_TASKS, reader, extent).boxed()
    });
    let (control, text) = (api.control.clone(), want.text.to_lowercase());
    let written = stream::select_all(logs.collect::<Vec<_>>());
    let lines = written.filter_map(move |written| {
        let line = line(written.source.task.id, &written.entry, control.now());
        std::future::ready(line.has(&text).then_some(line))
    });
    lines.boxed()
}

/// All that they have written and that is still there: `TIME NAME TEXT`.
pub(crate) async fn all_lines(api: &Api, whose: &[Subject]) -> BoxStream<'static, Bytes> {
    let reader = reader(api);
    let tasks = newest(&api.control.local_state(), whose);
    let opened = stream::iter(sources(api, &tasks)).map(|source| {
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

fn reader(api: &Api) -> Reader {
    Reader::new(api, &Query::parse(Some("stdout=1&stderr=1")))
}

fn sources(api: &Api, tasks: &[Arc<Task>]) -> Vec<Source> {
    let state = api.control.local_state();
    tasks.iter().map(|task| Source::new(&state, task)).collect()
}

/// Their tasks, each once, and no more than can be read together.
fn newest(state: &State, whose: &[Subject]) -> Vec<Arc<Task>> {
    let tasks = whose.iter().flat_map(|subject| subject.tasks(state));
    let tasks: BTreeMap<TaskId, Arc<Task>> = tasks.map(|task| (task.id, task)).collect();
    let mut tasks: Vec<Arc<Task>> = tasks.into_values().collect();
    tasks.sort_by_key(|task| Reverse(task.meta.created_at));
    tasks.truncate(MOST_TASKS);
    tasks
}

/// Whoever has too many tasks is followed only as far as these go.
fn followed(state: &State, whose: &[Subject]) -> Vec<Subject> {
    let tasks = whose.iter().map(|subject| subject.tasks(state).len());
    match tasks.sum::<usize>() > MOST_TASKS {
        true => {
            let newest = newest(state, whose).into_iter();
            newest.map(|task| Subject::Task(task.id)).collect()
        }
        false => whose.to_vec(),
    }
}

/// How the ends of logs are read.
struct Search {
    reader: Reader,
    /// In lower case.
    text: String,
    most: usize,
    /// Whether there is one log only.
    is_alone: bool,
    deadline: Instant,
}

impl Search {
    /// What came in time of the end of one log, and why there is not more of it.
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
            at: now,
            text: why.to_owned(),
            is_missing: true,
        };
        let mut lines = VecDeque::new();
        let read = async {
            let mut entries = match self.reader.open(&source, &extent).await {
                Ok(entries) => entries.take(depth),
                // Of many containers some were removed, and nobody misses their logs.
                Err(Missing::Gone) if !self.is_alone => return,
                Err(Missing::Gone) => {
                    lines.push_back(missing("its container was removed, and its log with it"));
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
                    Ok(entry) => line(task, &entry, before),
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
            lines.push_back(missing("its log did not come in time"));
        }
        lines
    }
}

/// An entry without a time is as old as the one before it.
fn line(task: TaskId, entry: &Entry, before: Timestamp) -> LogLine {
    let at = std::str::from_utf8(&entry.at).ok();
    LogLine {
        task,
        at: at.and_then(|at| at.parse().ok()).unwrap_or(before),
        text: readable(&String::from_utf8_lossy(&entry.text)),
        is_missing: entry.origin == Origin::Daemon,
    }
}

impl LogLine {
    /// Whether that is in it, which is in lower case.
    fn has(&self, text: &str) -> bool {
        text.is_empty() || self.is_missing || self.text.to_lowercase().contains(text)
    }
}

/// Without what colours a terminal, or commands it otherwise.
fn readable(text: &str) -> String {
    let mut shown = String::new();
    let mut chars = text.trim_end().chars().take(MOST_CHARACTERS);
    while let Some(char) = chars.next() {
        match char {
            // `ESC [`, numbers, and a letter.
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
        assert_eq!(readable(&"x".repeat(5000)).len(), MOST_CHARACTERS);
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
