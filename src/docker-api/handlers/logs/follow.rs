//! Logs that go on: of the tasks that there are, and of those that come while somebody listens.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::{self, BoxStream, SelectAll, Stream};
use swarmr_spec::{Nanos, NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::{State, Task};
use tokio::sync::watch;
use tokio::time::sleep;

use super::entry::{Entry, Origin};
use super::source::{Entries, Extent, Missing, Reader, Source, Written};
use crate::http::instant::seconds;

/// Before a log that broke off, or that cannot be read yet, is tried again.
const PAUSE: Duration = Duration::from_secs(1);

/// Whose logs are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject {
    Service(ServiceId),
    Task(TaskId),
    /// All that runs there.
    Node(NodeId),
}

impl Subject {
    /// Those of its tasks that have written anything.
    pub fn tasks(self, state: &State) -> Vec<Arc<Task>> {
        let has_written = |task: &&Arc<Task>| task.status.container.is_some();
        match self {
            Self::Service(id) => state.tasks_of(id).filter(has_written).cloned().collect(),
            Self::Node(id) => state.tasks_on(id).filter(has_written).cloned().collect(),
            Self::Task(id) => state
                .task(id)
                .filter(has_written)
                .cloned()
                .into_iter()
                .collect(),
        }
    }
}

/// Everybody whose logs are followed.
struct Following {
    subject: Subject,
    /// Logs that are read at once.
    most: usize,
    reader: Reader,
    extent: Extent,
    states: watch::Receiver<Arc<State>>,
    known: BTreeSet<TaskId>,
    logs: SelectAll<BoxStream<'static, Written>>,
}

/// Entries of all the subject's tasks as they come, until there will be no more. Of more than `most` tasks, some are
/// left out until others have ended.
pub(super) fn follow(
    subject: Subject,
    most: usize,
    reader: Reader,
    extent: Extent,
) -> impl Stream<Item = Written> + Send {
    let mut states = reader.control.watch_state();
    let state = states.borrow_and_update().clone();
    let mut following = Following {
        subject,
        most,
        reader,
        extent,
        states,
        known: BTreeSet::new(),
        logs: SelectAll::new(),
    };
    following.look(&state);
    // What comes later is wanted from its beginning.
    following.extent.tail = None;
    following.extent.since = None;
    stream::unfold(following, |mut following| async move {
        let written = following.next().await?;
        Some((written, following))
    })
}

impl Following {
    async fn next(&mut self) -> Option<Written> {
        loop {
            let goes_on = self.goes_on();
            tokio::select! {
                written = self.logs.next(), if !self.logs.is_empty() => if written.is_some() {
                    return written;
                },
                changed = self.states.changed(), if goes_on => {
                    changed.ok()?;
                    let state = self.states.borrow_and_update().clone();
                    self.look(&state);
                }
                else => return None,
            }
        }
    }

    /// Whether there may be tasks that are not followed yet.
    fn goes_on(&self) -> bool {
        let state = self.states.borrow();
        match self.subject {
            Subject::Service(service) => state.service(service).is_some(),
            Subject::Node(node) => state.node(node).is_some(),
            Subject::Task(task) => !self.known.contains(&task) && state.task(task).is_some(),
        }
    }

    /// Begins to follow tasks that have a container by now.
    fn look(&mut self, state: &State) {
        for task in self.subject.tasks(state) {
            if self.logs.len() < self.most && self.known.insert(task.id) {
                let source = Source::new(state, &task);
                let log = one(source, self.reader.clone(), self.extent.clone());
                self.logs.push(log.boxed());
            }
        }
    }
}

/// How far one task's log was followed.
struct Followed {
    source: Arc<Source>,
    reader: Reader,
    extent: Extent,
    entries: Option<Entries>,
    /// Its reader was told that something is missing.
    was_told: bool,
    is_first: bool,
}

/// One task's log until the task has ended; taken up again where it broke off.
fn one(source: Source, reader: Reader, extent: Extent) -> impl Stream<Item = Written> + Send {
    let followed = Followed {
        source: Arc::new(source),
        reader,
        extent,
        entries: None,
        was_told: false,
        is_first: true,
    };
    stream::unfold(followed, |mut followed| async move {
        let entry = followed.next().await?;
        let source = followed.source.clone();
        Some((Written { source, entry }, followed))
    })
}

impl Followed {
    async fn next(&mut self) -> Option<Entry> {
        loop {
            let Some(entries) = &mut self.entries else {
                // Asked before its last entries are read, or some could be missed.
                let has_ended = self.has_ended();
                if !std::mem::take(&mut self.is_first) {
                    sleep(PAUSE).await;
                }
                match self.reader.open(&self.source, &self.extent).await {
                    Ok(entries) => self.entries = Some(entries),
                    Err(Missing::Gone) if has_ended => return None,
                    Err(Missing::Gone) => {}
                    Err(Missing::Unreadable(why)) => match self.tell(&why) {
                        Some(told) => return Some(told),
                        None if has_ended => return None,
                        None => {}
                    },
                }
                continue;
            };
            match entries.next().await {
                Some(Ok(entry)) => {
                    self.was_told = false;
                    self.go_on_after(&entry);
                    return Some(entry);
                }
                Some(Err(why)) => {
                    self.entries = None;
                    if let Some(told) = self.tell(&why) {
                        return Some(told);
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
        task.is_none_or(|task| task.has_ended())
    }

    /// The next time only what was written after this entry is wanted.
    fn go_on_after(&mut self, entry: &Entry) {
        let at = std::str::from_utf8(&entry.at).ok();
        if let Some(at) = at.and_then(|at| at.parse::<Timestamp>().ok()) {
            self.extent.since = Some(seconds(at + Nanos(1)));
            self.extent.tail = None;
        }
    }

    /// A line among the task's own errors, once for each time that its log breaks off.
    fn tell(&mut self, why: &str) -> Option<Entry> {
        if std::mem::replace(&mut self.was_told, true) {
            return None;
        }
        let now = self.reader.control.now().to_string();
        Some(Entry {
            origin: Origin::Errors,
            at: now.into(),
            attributes: bytes::Bytes::new(),
            text: format!(
                "swarmr: the log of {} is missing: {why}\n",
                self.source.name
            )
            .into(),
        })
    }
}
