//! The logs that front ends read in process.

use std::sync::Arc;

use bytes::Bytes;
use futures::stream::BoxStream;
use swarmr_spec::{NodeId, ServiceId, TaskId, Timestamp};
use swarmr_state::objects::container::ContainerId;
use swarmr_state::{State, Task};

/// The object whose logs are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogSubject {
    Service(ServiceId),
    Task(TaskId),
    /// All tasks on a node.
    Node(NodeId),
}

impl LogSubject {
    /// Returns the subject's tasks that can have logs.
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

/// One log line, without terminal control sequences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogLine {
    /// The task that the line belongs to.
    pub task: TaskId,
    /// For a retained log, the task's name, as in `web.1`; the task may no longer exist. For a notice
    /// about a node, that node.
    pub source_name: String,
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
    pub subjects: Vec<LogSubject>,
    /// The services and stacks whose retained logs are read too. They may have been removed.
    pub names: Vec<String>,
    /// Only the tasks of this revision of their service.
    pub revision: Option<u64>,
    /// Only the containers of this name. Empty for all.
    pub container: String,
    /// Selects the containers that the last restart in place replaced.
    pub previous: bool,
    /// Text that lines must contain, ignoring case.
    pub text: String,
    /// Selects the last lines between two times. Followed and downloaded logs ignore it.
    pub period: Option<(Timestamp, Timestamp)>,
    /// Maximum total number of lines.
    pub most: usize,
}

/// A part of one container's log.
#[derive(Debug, Clone)]
pub struct ContainerLogQuery {
    pub task: Arc<Task>,
    /// The container's name in its task.
    pub name: String,
    pub id: ContainerId,
    pub since: Option<Timestamp>,
    pub tail: Option<u64>,
    pub follow: bool,
}

/// The entries of a log, each as its timestamp and its text. An error ends the stream.
pub type ContainerLog = BoxStream<'static, Result<(Bytes, Bytes), LogError>>;

/// The reason why a container's log could not be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct LogError(pub String);
