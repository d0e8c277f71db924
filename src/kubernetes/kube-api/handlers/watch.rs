//! Watches. A watch keeps only a log index, and sends the differences between the states that follow
//! it in this manager's history. A slow client therefore holds no queue, and ends with 410 once the
//! history has moved on.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream;
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::Frame;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use serde_json::{Value, json};
use swarmr_control::compute;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, Resource, Status, k8s};
use swarmr_kube_view::{Change, Redaction};
use swarmr_spec::Timestamp;
use swarmr_state::State;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use super::Call;
use crate::Response;
use crate::api::Api;
use crate::auth::Permit;
use crate::error;
use crate::object::list_version;
use crate::request::{Format, ListOptions};
use crate::token_secrets::TokenReader;
use crate::webhooks::conversion;

/// The shortest duration of a watch without a timeout. It is doubled at most, at random.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(1800);
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// A bookmark is also sent after so many log entries, long before the history forgets them.
const BOOKMARK_ENTRIES: u64 = 512;
/// A manager that has had no contact with the others for this long ends its watches, so that
/// clients do not take its silence for an absence of changes.
const ISOLATION_LIMIT: Duration = Duration::from_secs(15);
/// Number of log entries above which comparing them would delay other requests.
const MANY_ENTRIES: usize = 32;

pub(crate) async fn start(
    call: &Call<'_>,
    permit: Permit,
    options: ListOptions,
    timeout: Option<Duration>,
) -> Result<Response, Status> {
    let version = options.version.filter(|it| *it != 0);
    let timeout = timeout.unwrap_or_else(|| DEFAULT_TIMEOUT.mul_f64(1.0 + rand::random::<f64>()));
    let mut watch = Watch {
        api: call.api.clone(),
        states: call.api.context.control.watch_state(),
        permit,
        resource: call.resource.clone(),
        namespace: call.path.scope().map(str::to_owned),
        filter: options.filter,
        format: call.format,
        redaction: call.redaction(),
        index: call.state.index(),
        repeats: None,
        bookmark: None,
        deadline: Instant::now() + timeout,
        has_ended: false,
        output: Vec::new(),
    };
    match (options.wants_initial_events, version) {
        (Some(true), _) | (None, None) => watch.add_all(&call.state).await?,
        (_, Some(version)) => watch.resume(&call.state, version),
        (Some(false), None) => {}
    }
    if options.wants_bookmarks {
        watch.bookmark = Some((watch.index, Instant::now()));
    }
    if options.wants_initial_events == Some(true) {
        watch.add_bookmark(Some(json!({"k8s.io/initial-events-end": "true"})));
    }
    let frames = stream::unfold(watch, |mut watch| async move {
        let events = watch.next().await?;
        Some((Ok(Frame::data(events)), watch))
    });
    let mut response = Response::new(StreamBody::new(frames).boxed_unsync());
    let json = HeaderValue::from_static("application/json");
    response.headers_mut().insert(CONTENT_TYPE, json);
    Ok(response)
}

struct Watch {
    api: Arc<Api>,
    states: watch::Receiver<Arc<State>>,
    permit: Permit,
    resource: Resource,
    namespace: Option<String>,
    filter: Filter,
    format: Format,
    redaction: Redaction,
    /// The log index up to which the changes have been added to `output`.
    index: u64,
    /// A log entry of which the client has seen at least one event.
    repeats: Option<u64>,
    /// The index and time of the last bookmark, if the client wants any.
    bookmark: Option<(u64, Instant)>,
    deadline: Instant,
    has_ended: bool,
    output: Vec<u8>,
}

impl Watch {
    async fn add_all(&mut self, state: &State) -> Result<(), Status> {
        let namespace = self.namespace.as_deref();
        let filter = &self.filter_before_conversion();
        let list = || swarmr_kube_view::list(state, &self.resource, namespace, filter);
        let mut objects = compute::run(list).await;
        conversion::from_storage(&self.api, &self.resource, objects.iter_mut().collect()).await?;
        objects.retain(|it| self.filter.matches(it));
        let now = self.now(state);
        compute::run(|| {
            for object in objects {
                self.add_object("ADDED", object, now);
            }
        })
        .await;
        Ok(())
    }

    fn filter_before_conversion(&self) -> Filter {
        if conversion::has_webhook(&self.resource) {
            self.filter.of_metadata()
        } else {
            self.filter.clone()
        }
    }

    fn resume(&mut self, state: &State, version: u64) {
        let index = version / 2;
        // The version of an object that rarely changes is older than the history.
        let written = state.documents_written(self.resource.key());
        if has_only_documents(self.resource.kind) && (1..index).contains(&written) {
            return;
        }
        // An object's version does not show how many events of its log entry the client has seen.
        self.repeats = version.is_multiple_of(2).then_some(index);
        self.index = index - u64::from(self.repeats.is_some());
    }

    /// Waits for events. Returns `None` when the watch has ended.
    async fn next(&mut self) -> Option<Bytes> {
        while self.output.is_empty() && !self.has_ended {
            self.states.mark_unchanged();
            match self.advance().await {
                Ok(has_advanced) => self.after_advance(has_advanced).await,
                Err(status) => {
                    self.add("ERROR", &status.to_json());
                    self.has_ended = true;
                }
            }
        }
        (!self.output.is_empty()).then(|| std::mem::take(&mut self.output).into())
    }

    /// Adds the events of the next log entries. Returns whether there were any entries.
    async fn advance(&mut self) -> Result<bool, Status> {
        let latest = self.api.local_state();
        if self.api.stop.is_cancelled() || latest.cluster().is_none() {
            self.has_ended = true;
            return Ok(false);
        }
        self.redaction = self.authorize(&latest)?;
        let has_advanced = latest.index() > self.index && self.add_entries(&latest).await?;
        self.has_ended = latest.index() <= self.index && self.is_undefined(&latest);
        Ok(has_advanced)
    }

    /// Checks that the client may still watch, and returns what it may see now.
    fn authorize(&self, state: &State) -> Result<Redaction, Status> {
        let identity = self.permit.check(&self.api, state)?;
        let request = self.permit.target.attributes();
        Ok(identity.redaction(&self.api.rbac(state), &self.resource, &request))
    }

    async fn add_entries(&mut self, latest: &State) -> Result<bool, Status> {
        let states = self.api.context.control.states_since(self.index);
        let mut states = states.ok_or_else(|| error::expired(list_version(self.index)))?;
        // The permission has been checked only up to here.
        states.retain(|it| it.index() <= latest.index());
        let count = states.len();
        let now = self.now(latest);
        if self.resource.custom.is_some() {
            self.refresh_definition(latest);
        }
        if conversion::has_webhook(&self.resource) {
            for pair in states.windows(2) {
                let mut changes = self.changes(&pair[0], &pair[1]);
                let mut objects = Vec::new();
                for change in &mut changes {
                    objects.extend(change.before.iter_mut().chain(&mut change.after));
                }
                conversion::from_storage(&self.api, &self.resource, objects).await?;
                self.add_changes(changes, pair[1].index(), now);
            }
            return Ok(count > 1);
        }
        let mut add_all = || {
            for (before, after) in states.iter().zip(states.iter().skip(1)) {
                self.add_changes(self.changes(before, after), after.index(), now);
            }
        };
        if count > MANY_ENTRIES {
            compute::run(add_all).await
        } else {
            add_all()
        }
        Ok(count > 1)
    }

    /// Sends a bookmark or ends the watch if that is due, and otherwise waits for a change.
    async fn after_advance(&mut self, has_advanced: bool) {
        let now = Instant::now();
        let is_isolated = || {
            let silence = self.api.context.control.lag().silence;
            silence.is_some_and(|it| it > ISOLATION_LIMIT)
        };
        self.has_ended |= now >= self.deadline || (!has_advanced && is_isolated());
        if self.bookmark.is_some_and(|(index, at)| {
            let is_due = self.index >= index + BOOKMARK_ENTRIES || now >= at + BOOKMARK_INTERVAL;
            (is_due || self.has_ended) && self.repeats.is_none()
        }) {
            self.add_bookmark(None);
        }
        if self.has_ended || !self.output.is_empty() {
            return;
        }
        if has_advanced && self.api.local_state().index() > self.index {
            return tokio::task::yield_now().await;
        }
        tokio::select! {
            changed = self.states.changed() => self.has_ended = changed.is_err(),
            () = self.api.stop.cancelled() => {}
            () = sleep_until(self.deadline.min(now + ISOLATION_LIMIT)) => {}
        }
    }

    /// Returns whether this watches a custom resource that is no longer served.
    fn is_undefined(&self, state: &State) -> bool {
        let Resource {
            group,
            version,
            plural,
            ..
        } = &self.resource;
        self.resource.custom.is_some()
            && (self.api.registry(state).find(group, version, plural)).is_none()
    }

    /// Follows changes of a custom resource's schema and conversion webhook.
    fn refresh_definition(&mut self, state: &State) {
        let registry = self.api.registry(state);
        let watched = &self.resource;
        if let Some(latest) = registry.find(&watched.group, &watched.version, &watched.plural) {
            self.resource.custom.clone_from(&latest.custom);
        }
    }

    fn changes(&self, before: &State, after: &State) -> Vec<Change> {
        swarmr_kube_view::changes(before, after, &self.resource, self.namespace.as_deref())
    }

    /// Adds the events of the log entry `index`.
    fn add_changes(&mut self, changes: Vec<Change>, index: u64, now: Timestamp) {
        let events = changes.into_iter().filter_map(|it| event(it, &self.filter));
        let events: Vec<_> = events.collect();
        self.index = index;
        if self.repeats.take() == Some(index) && events.len() == 1 {
            return;
        }
        for (kind, object) in events {
            self.add_object(kind, object, now);
        }
    }

    fn add_object(&mut self, kind: &str, mut object: Value, now: Timestamp) {
        if self.resource.kind == Kind::Secret {
            let state = self.api.local_state();
            let sender = &self.permit.sender;
            if let Ok(identity) = sender.identify(&self.api, &state) {
                let reader = TokenReader {
                    api: &self.api,
                    state: &state,
                    identity: &identity,
                    client: sender.credentials.client(),
                    verb: "watch",
                };
                reader.fill(&self.resource, std::slice::from_mut(&mut object));
            }
        }
        self.redaction.apply(&mut object);
        let object = self.format.object(&self.resource, object, now);
        self.add(kind, &object);
    }

    fn add_bookmark(&mut self, annotations: Option<Value>) {
        let mut metadata = json!({"resourceVersion": list_version(self.index).to_string()});
        if let Some(annotations) = annotations {
            metadata["annotations"] = annotations;
        }
        let now = self.api.context.control.now();
        let object = self.format.bookmark(&self.resource, metadata, now);
        self.add("BOOKMARK", &object);
        self.bookmark = self.bookmark.map(|_| (self.index, Instant::now()));
    }

    fn add(&mut self, kind: &str, object: &Value) {
        self.output.extend(br#"{"type":""#);
        self.output.extend(kind.as_bytes());
        self.output.extend(br#"","object":"#);
        // Writing a value to memory cannot fail.
        let _ = serde_json::to_writer(&mut self.output, object);
        self.output.extend(b"}\n");
    }

    fn now(&self, state: &State) -> Timestamp {
        self.api.context.control.cluster_time(state)
    }
}

/// Returns whether the views of a kind are its documents and nothing else.
const fn has_only_documents(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Custom
            | Kind::Secret
            | Kind::Role
            | Kind::RoleBinding
            | Kind::ClusterRoleBinding
            | Kind::StorageClass
            | Kind::IngressClass
            | Kind::PriorityClass
            | Kind::MutatingWebhookConfiguration
            | Kind::ValidatingWebhookConfiguration
    )
}

/// A pod can stop and disappear in one log entry, but clients wait to see that it is not ready.
fn without_readiness(mut object: Value) -> Value {
    if k8s::Object::new(&object).kind() == "Pod" {
        let mut pod = k8s::Pod::edit(&mut object);
        let mut conditions = pod.status().conditions().take();
        for condition in conditions.as_array_mut().into_iter().flatten() {
            if k8s::PodCondition::new(condition).type_().ends_with("Ready") {
                k8s::PodCondition::edit(condition).status().set("False");
            }
        }
        pod.status().conditions().set_unless_empty(conditions);
    }
    object
}

/// Converts a change to an event. An object that enters or leaves the filter is added or deleted.
fn event(change: Change, filter: &Filter) -> Option<(&'static str, Value)> {
    let matching = |object: Option<Value>| object.filter(|it| filter.matches(it));
    let is_removed = change.after.is_none();
    match (matching(change.before), matching(change.after)) {
        (Some(before), None) if is_removed => Some(("DELETED", without_readiness(before))),
        (None, Some(after)) => Some(("ADDED", after)),
        (Some(_), Some(after)) => Some(("MODIFIED", after)),
        (Some(before), None) => Some(("DELETED", before)),
        (None, None) => None,
    }
}
