//! Follows the logs of existing containers, and of those that are created while the client is
//! connected, for new tasks or by restarts in place.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream, SelectAll, Stream};
use swarmr_api_types::format::escape_controls;
use swarmr_http_server::instant::seconds;
use swarmr_http_server::logs::LogSubject;
use swarmr_spec::{Nanos, TaskId};
use swarmr_state::State;
use swarmr_state::objects::container::ContainerId;
use tokio::sync::watch;
use tokio::time::sleep;

use super::entry::{Entry, Origin};
use super::selection::may_write;
use super::source::{Entries, Extent, Missing, Reader, Source, SourcedEntry};

/// Retry delay for a log that was interrupted or is not readable yet.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The set of tasks whose logs are followed.
struct LogFollower {
    subject: LogSubject,
    /// Maximum number of logs that are read concurrently.
    max_logs: usize,
    reader: Reader,
    extent: Extent,
    states: watch::Receiver<Arc<State>>,
    /// The containers of each task whose logs have been opened or skipped.
    known: BTreeMap<TaskId, Vec<ContainerId>>,
    /// Whether there may be containers that are not followed yet.
    expects_containers: bool,
    logs: SelectAll<BoxStream<'static, SourcedEntry>>,
}

/// Streams the entries of the subject's tasks until there can be no more. Tasks beyond the first `max_logs` are skipped
/// until others have exited.
pub(super) fn follow(
    subject: LogSubject,
    max_logs: usize,
    reader: Reader,
    extent: Extent,
) -> impl Stream<Item = SourcedEntry> + Send {
    let mut states = reader.control.watch_state();
    let state = states.borrow_and_update().clone();
    let mut follower = LogFollower {
        subject,
        max_logs,
        reader,
        extent,
        states,
        known: BTreeMap::new(),
        expects_containers: true,
        logs: SelectAll::new(),
    };
    follower.discover(&state, true);
    // Logs of later containers are read from the start.
    follower.extent.tail = None;
    follower.extent.since = None;
    stream::unfold(follower, |mut follower| async move {
        let sourced = follower.next().await?;
        Some((sourced, follower))
    })
}

impl LogFollower {
    async fn next(&mut self) -> Option<SourcedEntry> {
        loop {
            let expects_containers = self.expects_containers;
            tokio::select! {
                sourced = self.logs.next(), if !self.logs.is_empty() => if sourced.is_some() {
                    return sourced;
                },
                changed = self.states.changed(), if expects_containers => {
                    changed.ok()?;
                    let state = self.states.borrow_and_update().clone();
                    self.discover(&state, false);
                }
                else => return None,
            }
        }
    }

    /// Starts following the containers that are new, and determines whether more can come.
    /// `is_first` skips those that were replaced before the client connected.
    fn discover(&mut self, state: &State, is_first: bool) {
        let selection = &self.reader.selection;
        let tasks = self.subject.tasks(state);
        for task in tasks.iter().filter(|it| self.reader.may_read(state, it)) {
            if self.logs.len() >= self.max_logs {
                break;
            }
            // A container can be started and replaced between two states.
            let replaced = selection.replaced(task);
            let current = selection.of(state, task);
            let missed = if is_first { &[][..] } else { &replaced[..] };
            let known = self.known.entry(task.id).or_default();
            for container in missed.iter().chain(&current) {
                if !known.contains(container.id) {
                    known.push(container.id.clone());
                    let source = Source::new(state, task, *container, selection);
                    let log = follow_container(source, self.reader.clone(), self.extent.clone());
                    self.logs.push(log.boxed());
                }
            }
            let existing = replaced.iter().chain(&current);
            *known = existing.map(|it| it.id.clone()).collect();
        }
        self.expects_containers = match self.subject {
            LogSubject::Service(service) => state.service(service).is_some(),
            LogSubject::Node(node) => state.node(node).is_some(),
            LogSubject::Task(id) => state
                .task(id)
                .is_some_and(|task| !self.known.contains_key(&id) || selection.expects_more(task)),
        };
    }
}

/// The position in one container's log.
struct LogCursor {
    source: Arc<Source>,
    reader: Reader,
    extent: Extent,
    entries: Option<Entries>,
    /// Whether the client has been notified of a gap.
    was_notified: bool,
    is_first: bool,
}

/// Streams one container's log until it exits, and resumes it after interruptions.
fn follow_container(
    source: Source,
    reader: Reader,
    extent: Extent,
) -> impl Stream<Item = SourcedEntry> + Send {
    let cursor = LogCursor {
        source: Arc::new(source),
        reader,
        extent,
        entries: None,
        was_notified: false,
        is_first: true,
    };
    stream::unfold(cursor, |mut cursor| async move {
        let entry = cursor.next().await?;
        let source = cursor.source.clone();
        Some((SourcedEntry { source, entry }, cursor))
    })
}

impl LogCursor {
    async fn next(&mut self) -> Option<Entry> {
        loop {
            let Some(entries) = &mut self.entries else {
                // Check whether the container has exited before reopening its log. In the opposite
                // order, its last entries could be missed.
                let has_ended = self.has_ended();
                if !std::mem::take(&mut self.is_first) {
                    sleep(RETRY_DELAY).await;
                }
                match self.reader.open(&self.source, &self.extent).await {
                    Ok(entries) => self.entries = Some(entries),
                    Err(Missing::Gone) if has_ended => return None,
                    Err(Missing::Gone) => {}
                    Err(Missing::Unreadable(why)) => match self.gap_notice(&why) {
                        Some(notice) => return Some(notice),
                        None if has_ended => return None,
                        None => {}
                    },
                }
                continue;
            };
            match entries.next().await {
                Some(Ok(entry)) => {
                    self.was_notified = false;
                    self.resume_after(&entry);
                    return Some(entry);
                }
                Some(Err(why)) => {
                    self.entries = None;
                    if let Some(notice) = self.gap_notice(&why) {
                        return Some(notice);
                    }
                }
                None => {
                    self.entries = None;
                    if self.has_ended() {
                        return None;
                    }
                }
            }
        }
    }

    fn has_ended(&self) -> bool {
        let state = self.reader.control.local_state();
        let task = state.task(self.source.task.id);
        task.is_none_or(|task| !may_write(task, &self.source.container))
    }

    /// Makes the next attempt resume after this entry.
    fn resume_after(&mut self, entry: &Entry) {
        if let Some(at) = entry.time() {
            self.extent.since = Some(seconds(at + Nanos(1)));
            self.extent.tail = None;
        }
    }

    /// Returns a stderr entry that notifies the client of a gap in the log, once per interruption.
    fn gap_notice(&mut self, why: &str) -> Option<Entry> {
        if std::mem::replace(&mut self.was_notified, true) {
            return None;
        }
        let now = self.reader.control.now().to_string();
        Some(Entry {
            origin: Origin::Errors,
            at: now.into(),
            attributes: bytes::Bytes::new(),
            text: format!(
                "swarmr: the log of {} is missing: {}\n",
                self.source.name,
                escape_controls(why)
            )
            .into(),
        })
    }
}
