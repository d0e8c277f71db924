//! Reads one container's log from the engine of its node.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt as _;
use futures::stream::{self, Stream};
use http_body_util::{BodyExt as _, Limited};
use hyper::StatusCode;
use hyper::body::Incoming;
use swarmr_api_types as wire;
use swarmr_api_types::task_detail::CONTAINER_DETAIL;
use swarmr_api_types::uri::encode;
use swarmr_control::daemon::Control;
use swarmr_control::status::name;
use swarmr_engine_client::Engine;
use swarmr_http_server::query::Query;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::{NodeId, ServiceId, TaskId};
use swarmr_state::objects::container::ContainerId;
use swarmr_state::{State, Task};

use super::entry::{Entry, EntryDecoder, Origin};
use super::selection::{Containers, Selected, Selection, spec_of};
use crate::context::LogContext;

/// Deadline for an engine to start a stream.
const RESPONSE_START_DEADLINE: Duration = Duration::from_secs(5);
const MAX_ERROR_BODY_BYTES: usize = 64 << 10;
const ATTRIBUTE_OPTIONS: [&str; 5] = ["labels", "labels-regex", "env", "env-regex", "tag"];

/// Entries in time order. An error ends the stream.
pub(super) type Entries = Pin<Box<dyn Stream<Item = Result<Entry, String>> + Send>>;

/// Why a task's log cannot be read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Missing {
    /// Its container was removed, or there never was one.
    Gone,
    Unreadable(String),
}

/// The range of a log to read, as API parameters.
#[derive(Debug, Clone, Default)]
pub(super) struct Extent {
    pub(super) since: Option<String>,
    pub(super) until: Option<String>,
    pub(super) tail: Option<String>,
    pub(super) follow: bool,
}

/// A container of a task, with the details that identify its entries.
#[derive(Debug, Clone)]
pub(super) struct Source {
    pub(super) task: Arc<Task>,
    pub(super) container: ContainerId,
    /// The container's name if the task has several, or else empty.
    pub(super) label: String,
    /// The task's name, as in `web.1.ID`, or `web.1.ID/CONTAINER`.
    pub(super) name: String,
    /// The prefix that identifies the task in an entry: `com.docker.swarm.node.id=…,…`.
    pub(super) details: String,
    /// Whether the container has a TTY.
    pub(super) is_raw: bool,
    /// Whether the task's log options make the engine store attributes with each entry.
    has_attributes: bool,
}

/// An entry and its source.
#[derive(Debug, Clone)]
pub(super) struct SourcedEntry {
    pub(super) source: Arc<Source>,
    pub(super) entry: Entry,
}

impl Source {
    /// Returns the logs of a task's selected containers.
    pub(super) fn of_task(state: &State, task: &Arc<Task>, selection: &Selection) -> Vec<Self> {
        let selected = selection.of(state, task).into_iter();
        selected
            .map(|container| Self::new(state, task, container, selection))
            .collect()
    }

    pub(super) fn new(
        state: &State,
        task: &Arc<Task>,
        container: Selected<'_>,
        selection: &Selection,
    ) -> Self {
        let spec = spec_of(state, task);
        let node = task.node.map(|node| node.to_string()).unwrap_or_default();
        let driver = spec.and_then(|spec| spec.task_template.log_driver.as_ref());
        let has_option = |name: &&str| driver.is_some_and(|it| it.options.contains_key(*name));
        let mut name = wire::task::name(task, state);
        let mut details = task_details(&node, task.service, task.id);
        if selection.containers == Containers::All {
            details.push_str(&format!(",{CONTAINER_DETAIL}={}", encode(container.name)));
        }
        let mut containers = spec.into_iter().flat_map(|spec| spec.containers());
        let is_one_of_several = containers.clone().any(|other| other.name != container.name);
        // `Swarmr.InitContainers` inherit the main container's terminal.
        let inherited = spec.and_then(|spec| {
            let mut inits = spec.inheriting_init_containers().iter();
            let inherits = inits.any(|init| init.name == container.name);
            inherits.then(|| spec.main_container())
        });
        let settings = containers
            .find(|listed| listed.name == container.name)
            .or(inherited);
        let label = is_one_of_several.then_some(container.name);
        if let Some(label) = label {
            name.push_str(&format!("/{label}"));
        }
        Self {
            name,
            details,
            container: container.id.clone(),
            label: label.unwrap_or_default().to_owned(),
            is_raw: settings.is_some_and(|settings| settings.spec.tty),
            has_attributes: ATTRIBUTE_OPTIONS.iter().any(has_option),
            task: task.clone(),
        }
    }
}

/// Returns the details that Docker attaches to each entry of a task.
pub(super) fn task_details(node: &str, service: ServiceId, task: TaskId) -> String {
    format!(
        "com.docker.swarm.node.id={node},com.docker.swarm.service.id={service},com.docker.swarm.task.id={task}"
    )
}

/// Reads the logs of tasks on all nodes.
#[derive(Debug, Clone)]
pub(super) struct Reader {
    engine: Arc<Engine>,
    pub(super) control: Arc<dyn Control>,
    here: Option<NodeId>,
    /// The query parameters that select the streams.
    streams: String,
    pub(super) selection: Selection,
    /// The caller's namespaces, unless it may read everything.
    namespaces: Option<NamespaceRoles>,
}

impl Reader {
    pub(super) fn new(context: &LogContext, query: &Query, selection: Selection) -> Self {
        let flag = |name: &str| format!("{name}={}", u8::from(query.loose_flag(name)));
        Self {
            engine: context.engine.clone(),
            control: context.control.clone(),
            here: context.here(),
            streams: format!("{}&{}", flag("stdout"), flag("stderr")),
            selection,
            namespaces: context.caller.namespaces().cloned(),
        }
    }

    /// Returns whether the caller may read a task's logs. `state` is that of the whole cluster.
    pub(super) fn may_read(&self, state: &State, task: &Task) -> bool {
        self.namespaces.as_ref().is_none_or(|roles| {
            let namespace = state.namespace_of_service(task.service);
            roles.role_in(namespace).is_some()
        })
    }

    /// Opens a task's log.
    pub(super) async fn open(&self, source: &Source, extent: &Extent) -> Result<Entries, Missing> {
        let container = source.container.to_string();
        let engine = self.engine_of(source)?;
        let mut path = format!(
            "/containers/{}/logs?{}&timestamps=1&follow={}",
            encode(&container),
            self.streams,
            u8::from(extent.follow)
        );
        for (name, value) in [
            ("since", &extent.since),
            ("until", &extent.until),
            ("tail", &extent.tail),
        ] {
            if let Some(value) = value {
                path.push_str(&format!("&{name}={}", encode(value)));
            }
        }
        if source.has_attributes {
            path.push_str("&details=1");
        }
        let response = engine.stream(&path, RESPONSE_START_DEADLINE).await;
        let response = response.map_err(|error| Missing::Unreadable(error.to_string()))?;
        match response.status() {
            StatusCode::NOT_FOUND => Err(Missing::Gone),
            status if status.is_success() => Ok(entries(response.into_body(), source)),
            _ => Err(Missing::Unreadable(
                read_error_message(response.into_body()).await,
            )),
        }
    }

    fn engine_of(&self, source: &Source) -> Result<Arc<Engine>, Missing> {
        if source.task.node == self.here {
            return Ok(self.engine.clone());
        }
        let state = self.control.local_state();
        let node = source.task.node.and_then(|node| state.node(node));
        let node = node.ok_or_else(|| Missing::Unreadable("its node was removed".to_owned()))?;
        if !node.responds() {
            return Err(Missing::Unreadable(format!("node {} is down", name(node))));
        }
        Ok(Arc::new(self.engine.of_node(node, self.control.clone())))
    }
}

/// Extracts the message from an engine's error response.
async fn read_error_message(body: Incoming) -> String {
    let read = tokio::time::timeout(
        RESPONSE_START_DEADLINE,
        Limited::new(body, MAX_ERROR_BODY_BYTES).collect(),
    );
    let bytes = match read.await {
        Ok(Ok(read)) => read.to_bytes(),
        _ => return "its engine rejected the request".to_owned(),
    };
    let value: serde_json::Value = serde_json::from_slice(&bytes).unwrap_or_default();
    let message = value["message"].as_str();
    message
        .unwrap_or("its engine rejected the request")
        .to_owned()
}

fn entries(body: Incoming, source: &Source) -> Entries {
    let entries = decode_entries(body, source.is_raw);
    if source.has_attributes {
        Box::pin(entries.map_ok(Entry::split_attributes))
    } else {
        entries
    }
}

fn decode_entries(body: Incoming, is_raw: bool) -> Entries {
    let read = (Some(body), EntryDecoder::new(is_raw));
    Box::pin(stream::unfold(read, |(mut body, mut decoder)| async move {
        loop {
            if let Some(entry) = decoder.take() {
                return Some(match entry.origin {
                    Origin::Daemon => (Err(entry_text(&entry)), (None, EntryDecoder::new(true))),
                    _ => (Ok(entry), (body, decoder)),
                });
            }
            match body.as_mut()?.frame().await {
                Some(Ok(frame)) => {
                    if let Ok(data) = frame.into_data() {
                        decoder.add(&data);
                    }
                }
                Some(Err(error)) => {
                    let interrupted = Err(format!("the log stream was interrupted: {error}"));
                    return Some((interrupted, (None, EntryDecoder::new(true))));
                }
                None => {
                    let rest = decoder.rest()?;
                    return Some((Ok(rest), (None, decoder)));
                }
            }
        }
    }))
}

fn entry_text(entry: &Entry) -> String {
    String::from_utf8_lossy(&entry.text).trim().to_owned()
}
