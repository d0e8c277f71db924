//! Engine events from all nodes: every event of the local engine, and task container events of the others. An
//! interrupted stream is resumed from its last event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream, SelectAll, Stream, StreamExt as _};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use serde::Deserialize;
use swarmr_api_types::uri::encode;
use swarmr_control::daemon::Control;
use swarmr_engine_client::Engine;
use swarmr_http_server::instant::seconds;
use swarmr_spec::container::LABEL_SANDBOX;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use tokio::time::{Interval, interval, sleep};

use super::filter::EventFilter;
use super::order::SourceMessage;
use crate::context::Api;

/// Deadline for an engine to start its stream.
const ENGINE_DEADLINE: Duration = Duration::from_secs(5);
/// Delay before reconnecting to an engine, and interval for checking for new nodes.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum length of a line.
const MAX_LINE_BYTES: usize = 1 << 20;

/// The subscriptions to the engines' events.
pub(super) struct Engines {
    engine: Arc<Engine>,
    control: Arc<dyn Control>,
    /// This node's ID, or `None` if only the local engine is subscribed to.
    here: Option<NodeId>,
    /// The filters for other nodes; `None` if none of their events can match.
    filters: Option<String>,
    time_range: TimeRange,
    known: BTreeSet<NodeId>,
    sources: SelectAll<BoxStream<'static, SourceMessage>>,
    discovery_ticks: Interval,
}

/// The time range of events.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeRange {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
}

impl Engines {
    pub(super) fn new(api: &Api, event_filter: &EventFilter, time_range: TimeRange) -> Self {
        let mut engines = Self {
            engine: api.engine.clone(),
            control: api.control.clone(),
            here: api.local_node_if_cluster_wide(),
            filters: event_filter.remote_engine_filters(),
            time_range,
            known: BTreeSet::new(),
            sources: SelectAll::new(),
            discovery_ticks: interval(RETRY_INTERVAL),
        };
        if let Some(filters) = event_filter.local_engine_filters() {
            engines.listen(None, filters);
        }
        engines.discover_nodes();
        // Set the start time to now, so that a node that is discovered later also sends its events
        // since the start of this request.
        let now = engines.control.now();
        engines.time_range.since = engines.time_range.since.or(Some(now));
        engines
    }

    /// Returns the number of engines that are subscribed to.
    pub(super) fn len(&self) -> usize {
        self.sources.len()
    }

    pub(super) fn messages(self) -> impl Stream<Item = SourceMessage> + Send {
        stream::unfold(self, |mut engines| async move {
            let messages = engines.next().await?;
            Some((messages, engines))
        })
    }

    async fn next(&mut self) -> Option<SourceMessage> {
        loop {
            let until = self.time_range.until;
            let is_open = until.is_none_or(|until| self.control.now() < until);
            tokio::select! {
                messages = self.sources.next(), if !self.sources.is_empty() => if messages.is_some() {
                    return messages;
                },
                _ = self.discovery_ticks.tick(), if is_open => self.discover_nodes(),
                else => return None,
            }
        }
    }

    /// Subscribes to new nodes.
    fn discover_nodes(&mut self) {
        let Some(filters) = self.filters.clone() else {
            return;
        };
        let state = self.control.local_state();
        // Only a manager knows the other nodes and may query them.
        let others = state.nodes().map(|node| node.id);
        let others = others.filter(|node| self.here.is_some_and(|here| here != *node));
        let new: Vec<NodeId> = others.filter(|node| !self.known.contains(node)).collect();
        for node in new {
            self.known.insert(node);
            self.listen(Some(node), filters.clone());
        }
    }

    fn listen(&mut self, node: Option<NodeId>, filters: String) {
        let source = Source {
            engine: self.engine.clone(),
            control: self.control.clone(),
            node,
            filters,
            time_range: self.time_range,
            lines: None,
            has_started: false,
        };
        let messages = stream::unfold(source, |mut source| async move {
            let messages = source.next().await?;
            Some((messages, source))
        });
        self.sources.push(messages.boxed());
    }
}

/// One engine's events.
struct Source {
    engine: Arc<Engine>,
    control: Arc<dyn Control>,
    /// The engine's node, or `None` for the local node.
    node: Option<NodeId>,
    filters: String,
    time_range: TimeRange,
    lines: Option<BoxStream<'static, Bytes>>,
    has_started: bool,
}

/// The timestamp by which an event is ordered.
#[derive(Deserialize)]
struct EventTime {
    #[serde(rename = "timeNano")]
    nanos: i64,
}

impl Source {
    async fn next(&mut self) -> Option<SourceMessage> {
        loop {
            if let Some(lines) = &mut self.lines {
                if let Some(line) = lines.next().await {
                    let at = serde_json::from_slice(&line).map_or(0, |at: EventTime| at.nanos);
                    self.time_range.since = Some(Timestamp(at) + Nanos(1));
                    return Some(SourceMessage::Event { at, line });
                }
                self.lines = None;
                if self.has_ended() {
                    return None;
                }
                sleep(RETRY_INTERVAL).await;
            }
            let opened = self.open().await;
            if !std::mem::replace(&mut self.has_started, true) {
                self.lines = opened.ok().flatten();
                return Some(SourceMessage::Started);
            }
            match opened {
                Ok(Some(lines)) => self.lines = Some(lines),
                Ok(None) => return None,
                Err(()) if self.has_ended() => return None,
                Err(()) => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    fn has_ended(&self) -> bool {
        let state = self.control.local_state();
        let is_gone = self.node.is_some_and(|node| state.node(node).is_none());
        let until = self.time_range.until;
        is_gone || until.is_some_and(|until| self.control.now() >= until)
    }

    /// Opens the stream of lines. Returns `None` for a permanent failure, and an error for a transient one.
    async fn open(&mut self) -> Result<Option<BoxStream<'static, Bytes>>, ()> {
        let engine = match self.node {
            None if self.engine.is_fake() => return Ok(None),
            None => self.engine.clone(),
            Some(node) => {
                let state = self.control.local_state();
                let node = state.node(node).filter(|node| node.responds()).ok_or(())?;
                Arc::new(self.engine.of_node(node, self.control.clone()))
            }
        };
        let mut path = format!("/events?filters={}", encode(&self.filters));
        for (name, at) in [
            ("since", self.time_range.since),
            ("until", self.time_range.until),
        ] {
            if let Some(at) = at {
                path.push_str(&format!("&{name}={}", seconds(at)));
            }
        }
        match engine.stream(&path, ENGINE_DEADLINE).await {
            Ok(response) if response.status().is_success() => Ok(Some(lines(response.into_body()))),
            Ok(response) => {
                tracing::warn!(status = %response.status(), node = ?self.node, "engine event stream is unavailable");
                Ok(None)
            }
            Err(error) => {
                tracing::debug!(%error, "engine event stream is temporarily unavailable");
                Err(())
            }
        }
    }
}

/// Splits a body into complete lines.
fn lines(body: Incoming) -> BoxStream<'static, Bytes> {
    let read = (body, BytesMut::new());
    let lines = stream::unfold(read, |(mut body, mut pending)| async move {
        loop {
            if let Some(end) = pending.iter().position(|byte| *byte == b'\n') {
                let line = pending.split_to(end + 1).freeze();
                return Some((line, (body, pending)));
            }
            if pending.len() > MAX_LINE_BYTES {
                return None;
            }
            match body.frame().await?.ok()?.into_data() {
                Ok(data) => pending.extend_from_slice(&data),
                Err(_trailers) => return None,
            }
        }
    });
    let lines = lines
        .filter(|line| std::future::ready(!is_docker_swarm_event(line) && !is_sandbox_event(line)));
    lines.boxed()
}

/// Returns whether an event is that of a sandbox, which container lists do not show either.
fn is_sandbox_event(line: &[u8]) -> bool {
    // Within a string, the quotes would be escaped.
    let key = format!("\"{LABEL_SANDBOX}\":");
    line.windows(key.len()).any(|part| part == key.as_bytes())
}

/// Returns whether an event comes from the engine's own swarm mode, whose objects are not this cluster's.
fn is_docker_swarm_event(line: &[u8]) -> bool {
    const SCOPE: &[u8] = br#""scope":"swarm""#;
    line.windows(SCOPE.len()).any(|part| part == SCOPE)
}
