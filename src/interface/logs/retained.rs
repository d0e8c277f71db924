//! Finds and reads the logs that nodes have retained of removed containers.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use swarmr_api_types::task_detail::{CONTAINER_DETAIL, TASK_NAME_DETAIL};
use swarmr_api_types::uri::encode;
use swarmr_control::daemon::{Control, NodeRequestError};
use swarmr_control::status::name;
use swarmr_protocol::logs::{LogFilter, LogOwner, LogPart, RetainedLog};
use swarmr_spec::namespace::{DEFAULT, NamespaceRoles};
use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::{Node, Service, State, Task};

use super::CONCURRENCY;
use super::entry::{Entry, EntryDecoder, Origin};
use super::selection::Containers;
use super::source::{Entries, task_details};
use crate::context::LogContext;

/// The services and stacks whose logs are read, by name. They may have been removed.
#[derive(Debug, Clone, Default)]
pub(super) struct Scope {
    pub(super) services: Vec<String>,
    pub(super) stacks: Vec<String>,
    pub(super) revision: Option<u64>,
}

impl Scope {
    /// Returns whether a task of one of the services has the selected revision.
    pub(super) fn has_revision_of(&self, state: &State, task: &Task) -> bool {
        self.revision.is_none_or(|number| {
            let service = state.service(task.service);
            service.and_then(|it| spec_version_of(it, number)) == Some(task.spec_version)
        })
    }

    fn includes(&self, state: &State, owner: &LogOwner) -> bool {
        let is_named =
            self.services.contains(&owner.service_name) || self.stacks.contains(&owner.stack);
        is_named
            && self
                .revision
                .is_none_or(|number| is_of_revision(state, owner, number))
    }
}

fn spec_version_of(service: &Service, revision: u64) -> Option<u64> {
    let found = service.revisions.iter().find(|it| it.number == revision);
    found.map(|it| it.spec_version)
}

/// A revision that replaced no task, such as a change of labels, shares the tasks of the one before.
/// An earlier service of the same name had revisions of its own.
fn is_of_revision(state: &State, owner: &LogOwner, number: u64) -> bool {
    let Some(service) = state.find_service_named(&owner.service_name) else {
        return owner.revision == number;
    };
    let version = spec_version_of(service, number);
    service.id == owner.service
        && (owner.revision == number
            || (version.is_some() && version == spec_version_of(service, owner.revision)))
}

/// Returns whether a caller with roles in some namespaces may read a log. `state` is that of the whole
/// cluster.
fn may_read(state: &State, roles: &NamespaceRoles, log: &RetainedLog) -> bool {
    let owner = &log.owner;
    if state.service(owner.service).is_some() {
        return roles
            .role_in(state.namespace_of_service(owner.service))
            .is_some();
    }
    let name = match owner.namespace.as_str() {
        "" => DEFAULT,
        name => name,
    };
    // A container without a revision was created before containers recorded their namespace. A
    // namespace that is younger than the log merely has the same name.
    let started_at = log.parts.first().map(|it| it.first_at);
    let is_same = |created_at| name == DEFAULT || started_at.is_some_and(|at| at >= created_at);
    owner.revision != 0
        && roles.role_in(name).is_some()
        && state
            .namespace(name)
            .is_some_and(|it| is_same(it.meta.created_at))
}

/// Returns the name of an init container that its node knows only by position, as `init-1`.
fn init_container_name(state: &State, owner: &LogOwner) -> Option<String> {
    let position: usize = owner.container_name.strip_prefix("init-")?.parse().ok()?;
    let mut revisions = state.service(owner.service)?.revisions.iter();
    let spec = &revisions
        .find(|revision| revision.number == owner.revision)?
        .spec;
    let init = spec
        .inheriting_init_containers()
        .get(position.checked_sub(1)?)?;
    // In a sandbox, containers are labelled with their names.
    (!spec.needs_sandbox()).then(|| init.name.clone())
}

fn is_selected(state: &State, containers: &Containers, owner: &LogOwner) -> bool {
    let name = owner.container_name.as_str();
    let main_names = |service: ServiceId| -> Option<BTreeSet<&str>> {
        let specs = state.service(service)?.specs.values();
        Some(specs.map(|spec| spec.main_container().name).collect())
    };
    let is_main = |name: &str| main_names(owner.service).is_none_or(|names| names.contains(name));
    match containers {
        Containers::All => true,
        Containers::Main => name.is_empty() || is_main(name),
        Containers::Named(requested) => {
            requested == name || (name.is_empty() && is_main(requested))
        }
    }
}

/// The retained logs of a scope.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) logs: Vec<Retained>,
    pub(super) unreachable: Vec<UnreachableNode>,
}

/// A node that may have more logs.
#[derive(Debug, thiserror::Error)]
#[error("node {name}: {reason}")]
pub(super) struct UnreachableNode {
    pub(super) name: String,
    pub(super) reason: NodeRequestError,
}

/// Lists the logs on all nodes that the caller may read.
pub(super) async fn list(context: &LogContext, scope: &Scope, containers: &Containers) -> Listing {
    let mut listing = Listing::default();
    let names: Vec<String> = scope
        .services
        .iter()
        .chain(&scope.stacks)
        .cloned()
        .collect();
    if names.is_empty() {
        return listing;
    }
    let state = context.control.local_state();
    let nodes: Vec<Arc<Node>> = state.nodes().cloned().collect();
    let mut results = stream::iter(nodes)
        .map(|node| {
            let filter = LogFilter::Named(names.clone());
            async move { (context.control.retained_logs(&node, filter).await, node) }
        })
        .buffered(CONCURRENCY);
    while let Some((result, node)) = results.next().await {
        match result {
            Ok(mut logs) => {
                for log in &mut logs {
                    if let Some(name) = init_container_name(&state, &log.owner) {
                        log.owner.container_name = name;
                    }
                }
                logs.retain(|log| {
                    let roles = context.caller.namespaces();
                    scope.includes(&state, &log.owner)
                        && is_selected(&state, containers, &log.owner)
                        && roles.is_none_or(|roles| may_read(&state, roles, log))
                });
                listing.logs.extend(logs.into_iter().map(|log| Retained {
                    control: context.control.clone(),
                    node: node.clone(),
                    log,
                }));
            }
            Err(reason) => listing.unreachable.push(UnreachableNode {
                name: name(&node).to_owned(),
                reason,
            }),
        }
    }
    listing
}

/// The entries to read of each log.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Range {
    pub(super) since: Option<Timestamp>,
    pub(super) until: Option<Timestamp>,
    pub(super) tail: Option<usize>,
    /// The stream to leave out.
    pub(super) except: Option<Origin>,
}

impl Range {
    fn overlaps(self, first: Timestamp, last: Timestamp) -> bool {
        self.since.is_none_or(|since| since <= last)
            && self.until.is_none_or(|until| first <= until)
    }

    fn contains(self, entry: &Entry) -> bool {
        Some(entry.origin) != self.except && entry.time().is_none_or(|at| self.overlaps(at, at))
    }
}

/// The retained log of one container.
#[derive(Debug, Clone)]
pub(super) struct Retained {
    control: Arc<dyn Control>,
    node: Arc<Node>,
    log: RetainedLog,
}

impl Retained {
    pub(super) const fn owner(&self) -> &LogOwner {
        &self.log.owner
    }

    pub(super) fn first_at(&self) -> Timestamp {
        self.log
            .parts
            .first()
            .map_or_else(Timestamp::default, |it| it.first_at)
    }

    pub(super) fn last_at(&self) -> Timestamp {
        self.log
            .parts
            .last()
            .map_or_else(Timestamp::default, |it| it.last_at)
    }

    /// Returns `web.1.ID`, or `web.1.ID/CONTAINER`.
    pub(super) fn name(&self) -> String {
        let owner = self.owner();
        match owner.container_name.as_str() {
            "" => format!("{}.{}", owner.task_name, owner.task),
            container => format!("{}.{}/{container}", owner.task_name, owner.task),
        }
    }

    pub(super) fn details(&self, containers: &Containers) -> String {
        let owner = self.owner();
        let mut details = task_details(&self.node.id.to_string(), owner.service, owner.task);
        details.push_str(&format!(",{TASK_NAME_DETAIL}={}", encode(&owner.task_name)));
        if *containers == Containers::All && !owner.container_name.is_empty() {
            details.push_str(&format!(
                ",{CONTAINER_DETAIL}={}",
                encode(&owner.container_name)
            ));
        }
        details
    }

    /// Streams the entries. Nothing is fetched before the first one is read.
    pub(super) fn entries(mut self, range: Range) -> Entries {
        self.log
            .parts
            .retain(|it| range.overlaps(it.first_at, it.last_at));
        let parts = self.log.parts.clone();
        let log = Arc::new(self);
        let batches = match range.tail {
            Some(count) => stream::once(async move { log.read_tail(range, count).await }).boxed(),
            None => stream::iter(parts)
                .then(move |part| {
                    let log = log.clone();
                    async move { log.read_part(part, range).await }
                })
                .boxed(),
        };
        let entries = batches.map_ok(|batch| stream::iter(batch.into_iter().map(Ok)));
        Box::pin(entries.map_err(|error| error.to_string()).try_flatten())
    }

    async fn read_tail(
        &self,
        range: Range,
        count: usize,
    ) -> Result<VecDeque<Entry>, NodeRequestError> {
        let mut tail = VecDeque::new();
        for part in self.log.parts.iter().rev() {
            if tail.len() >= count {
                break;
            }
            let mut earlier = self.read_part(*part, range).await?;
            earlier.append(&mut tail);
            tail = earlier;
        }
        tail.drain(..tail.len().saturating_sub(count));
        Ok(tail)
    }

    async fn read_part(
        &self,
        part: LogPart,
        range: Range,
    ) -> Result<VecDeque<Entry>, NodeRequestError> {
        let container = self.owner().container_id.clone();
        let frames = self
            .control
            .retained_log_part(&self.node, container, part.number);
        let mut decoder = EntryDecoder::new(false);
        decoder.add(&frames.await?);
        let entries = std::iter::from_fn(|| decoder.take());
        Ok(entries.filter(|entry| range.contains(entry)).collect())
    }
}
