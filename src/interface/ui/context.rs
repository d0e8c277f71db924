//! The input for rendering a view: a snapshot of the cluster and the user's role.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_api_types::Event;
use swarmr_api_types::coverage::Coverage;
use swarmr_api_types::image::ImageList;
use swarmr_api_types::load::LoadReport;
use swarmr_api_types::planning::Explanation;
use swarmr_api_types::status::StatusReport;
use swarmr_api_types::volume::VolumeList;
use swarmr_client::api;
use swarmr_http_server::logs::LogLine;
use swarmr_http_server::{InProcessClient, Query, Refusal};
use swarmr_protocol::status::Consensus;
use swarmr_spec::namespace::NamespaceRoles;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::routing::HttpRoute;
use swarmr_spec::{Nanos, ServiceId, Timestamp};
use swarmr_state::{Service, State, Task};
use tokio::time::Instant;

use crate::change::rehearsal::authorize_service;
use crate::feed::Feed;
use crate::outcome::{Follower, Outcome};
use crate::route_data::{RouteCache, RouteData};
use crate::stack::history::{History, HistoryCache};
use crate::stored_backups::{self, BackupCache, Listing};
use crate::traffic_data::{TrafficCache, TrafficData};
use crate::view::View;

/// Maximum number of services, waiting tasks and nodes that explanations list. A sample is enough,
/// even if there are ten thousand.
const MAX_EXPLAINED: usize = 20;
/// Interval at which the data that comes from nodes (resource usage, images and volume sizes) is
/// refreshed.
const QUERY_INTERVAL: Duration = Duration::from_secs(15);
/// Deadline for node queries in the initial page, so that slow nodes do not delay it.
const INITIAL_DEADLINE: Duration = Duration::from_secs(1);
/// Deadline for node queries in live updates, which add the slow nodes' data later.
const UPDATE_DEADLINE: Duration = Duration::from_secs(4);
/// Minimum time range of a chart. A shorter one would show no trend.
pub(crate) const MIN_CHART_RANGE: Nanos = Nanos::from_secs(60);

#[derive(Debug)]
pub(crate) struct ViewContext {
    pub(crate) state: Arc<State>,
    pub(crate) consensus: Consensus,
    pub(crate) now: Timestamp,
    /// The user's highest role. [`Self::role_for`] gives that for one object.
    pub(crate) role: ClientRole,
    /// Set if the user's role is limited to namespaces. The state then has only their objects.
    pub(crate) namespaces: Option<NamespaceRoles>,
    /// List parameters: search text, sort order and page.
    pub(crate) query: Query,
    pub(crate) data: ViewData,
}

/// Data that only some views need.
#[derive(Debug, Default)]
pub(crate) struct ViewData {
    /// The cluster's status, for the overview. Building it scans every task.
    pub(crate) report: StatusReport,
    /// Explanations for the displayed service, or for all waiting services.
    pub(crate) explanations: Vec<Explanation>,
    /// Why the user may not change a service of the view, although the role is high enough for
    /// others, by the service's name.
    pub(crate) reserved: BTreeMap<String, String>,
    /// Current and past resource usage of the cluster, a node, a service or a task.
    pub(crate) load: Option<QueryResult<LoadReport>>,
    pub(crate) images: Option<QueryResult<ImageList>>,
    pub(crate) volumes: Option<QueryResult<VolumeList>>,
    pub(crate) coverage: Option<QueryResult<Vec<Coverage>>>,
    pub(crate) backups: Option<Listing>,
    pub(crate) routes: RouteData,
    pub(crate) traffic: Option<QueryResult<TrafficData>>,
    pub(crate) history: History,
    /// Of the change that the query names.
    pub(crate) outcome: Option<Outcome>,
    /// The initial lines of a streaming list.
    pub(crate) log: Vec<LogLine>,
    pub(crate) events: Vec<Event>,
}

/// The result of a query to the nodes.
pub(crate) type QueryResult<T> = Arc<Result<T, String>>;

/// The data that was last fetched from the nodes for one browser's subscription.
#[derive(Debug, Default)]
pub(crate) struct NodeDataCache {
    usage: UsageCache,
    routes: RouteCache,
    traffic: TrafficCache,
    backups: BackupCache,
    history: HistoryCache,
    pub(crate) follower: Follower,
}

#[derive(Debug, Default)]
struct UsageCache {
    schedule: QuerySchedule,
    coverage: Option<QueryResult<Vec<Coverage>>>,
    load: Option<QueryResult<LoadReport>>,
    images: Option<QueryResult<ImageList>>,
    volumes: Option<QueryResult<VolumeList>>,
}

/// When to query the nodes again.
#[derive(Debug, Default)]
pub(crate) struct QuerySchedule {
    next: Option<Instant>,
}

impl QuerySchedule {
    /// Returns the deadline for a query, if one is due.
    pub(crate) fn due(&self) -> Option<Duration> {
        match self.next {
            None => Some(INITIAL_DEADLINE),
            Some(next) => (Instant::now() >= next).then_some(UPDATE_DEADLINE),
        }
    }

    /// Schedules the next query. If the first one failed, it is repeated with the next update,
    /// which has a longer deadline.
    pub(crate) fn finish(&mut self, succeeded: bool) {
        let pause = if self.next.is_none() && !succeeded {
            Duration::ZERO
        } else {
            QUERY_INTERVAL
        };
        self.next = Some(Instant::now() + pause);
    }
}

impl ViewContext {
    /// Returns whether the cluster may have changed without this manager's knowledge.
    pub(crate) fn is_stale(&self) -> bool {
        !self.consensus.has_quorum()
    }

    /// Returns the user's role for the object of this name.
    pub(crate) fn role_for(&self, name: &str) -> ClientRole {
        if self.data.reserved.contains_key(name) {
            return ClientRole::Viewer;
        }
        self.role_in(self.state.namespace_of(name))
    }

    pub(crate) fn role_for_task(&self, task: &Task) -> ClientRole {
        match self.state.service(task.service) {
            Some(service) => self.role_for(service.name()),
            None => self.role_in(self.state.namespace_of_service(task.service)),
        }
    }

    /// Returns the user's role for what belongs to no namespace, such as nodes.
    pub(crate) const fn cluster_role(&self) -> ClientRole {
        match self.namespaces {
            Some(_) => ClientRole::Viewer,
            None => self.role,
        }
    }

    fn role_in(&self, namespace: &str) -> ClientRole {
        let roles = self.namespaces.as_ref();
        let role = roles.map_or(Some(self.role), |roles| roles.role_in(namespace));
        role.unwrap_or(ClientRole::Viewer)
    }

    /// Captures the current context. `cache` is the subscriber's cache.
    pub(crate) async fn now(
        api_client: &InProcessClient,
        (view, query): (&View, &Query),
        cache: &mut NodeDataCache,
    ) -> Self {
        let report = match view {
            View::Overview => api_client.status().await,
            _ => StatusReport::default(),
        };
        let NodeDataCache {
            usage,
            routes,
            traffic,
            backups,
            history,
            follower,
        } = cache;
        let traffic = traffic.fetch(api_client, view, query).await;
        let ((), routes, backups, history, outcome) = tokio::join!(
            usage.refresh(api_client, view, query),
            routes.fetch(api_client, view),
            backups.fetch(api_client, view, query),
            history.fetch(api_client, view),
            follower.fetch(api_client, query)
        );
        let state = api_client.state();
        Self {
            consensus: api_client.consensus(),
            data: ViewData {
                report,
                explanations: explanations(api_client, &state, view).await,
                reserved: reserved_services(api_client, &state, view),
                load: usage.load.clone(),
                images: usage.images.clone(),
                volumes: usage.volumes.clone(),
                coverage: usage.coverage.clone(),
                backups,
                routes,
                traffic,
                history,
                outcome,
                ..ViewData::default()
            },
            now: api_client.now(),
            role: api_client.role(),
            namespaces: api_client.namespaces().cloned(),
            query: query.clone(),
            state,
        }
    }

    /// Like `now`, but with the feed's initial lines, which only the first rendering needs.
    pub(crate) async fn begin(
        api_client: &InProcessClient,
        view_and_query: (&View, &Query),
    ) -> Self {
        let mut cache = NodeDataCache::default();
        cache.backups.is_deferred = view_and_query.1.get(stored_backups::PARAMETER).is_none();
        let mut ctx = Self::now(api_client, view_and_query, &mut cache).await;
        if let Some(feed) = Feed::of(view_and_query.0, &ctx.state, view_and_query.1) {
            (ctx.data.log, ctx.data.events) = feed.begin(api_client).await;
        }
        ctx
    }
}

impl UsageCache {
    /// Queries the nodes for the data that the view needs, if the cache has expired.
    async fn refresh(&mut self, api_client: &InProcessClient, view: &View, query: &Query) {
        let Some(deadline) = self.schedule.due() else {
            return;
        };
        let client = api_client.client().with_deadline(deadline);
        let state = api_client.state();
        // The parameter that selects the object to query, and that object's creation time.
        let subject = match view {
            View::Overview => Some(("nodes", "1", state.cluster().map(|it| it.meta))),
            View::Node(name) => {
                let node = state.find_node(name).ok();
                Some(("node", name.as_str(), node.map(|it| it.meta)))
            }
            View::Service(name) => {
                let service = state.find_service(name).ok();
                Some(("service", name.as_str(), service.map(|it| it.meta)))
            }
            View::Task(name) => {
                let task = state.find_task(name).ok();
                Some(("task", name.as_str(), task.map(|it| it.meta)))
            }
            _ => None,
        };
        if let Some((kind, name, Some(meta))) = subject {
            let length = Span::requested(query).range_since(meta.created_at, api_client.now());
            let since = format!("{}s", length.to_std().as_secs());
            let query = [(kind, name), ("since", since.as_str())];
            let report = client.call(api::system::load().query(&query)).await;
            self.load = Some(Arc::new(report.map_err(error_message)));
        }
        if *view == View::Images && api_client.namespaces().is_none() {
            let images = client.call(api::images::list()).await;
            self.images = Some(Arc::new(images.map_err(error_message)));
        }
        if *view == View::Volumes {
            let request = api::volumes::list().query(&[("size", "1")]);
            let (volumes, coverage) = tokio::join!(client.call(request), client.coverage());
            self.coverage = Some(Arc::new(coverage.map_err(error_message)));
            self.volumes = Some(Arc::new(volumes.map_err(error_message)));
        }
        if matches!(view, View::Stack(_)) {
            self.coverage = Some(Arc::new(client.coverage().await.map_err(error_message)));
        }
        if let View::Volume(name) = view {
            let request = api::volumes::inspect(name).query(&[("size", "1")]);
            let volumes = client.call(request).await.map(|volume| VolumeList {
                volumes: vec![volume],
                errors: Vec::new(),
            });
            self.volumes = Some(Arc::new(volumes.map_err(error_message)));
        }
        let has_failed = self.load.as_ref().is_some_and(|it| it.is_err())
            || self.volumes.as_ref().is_some_and(|it| it.is_err())
            || self.coverage.as_ref().is_some_and(|it| it.is_err())
            || self.images.as_ref().is_some_and(|it| it.is_err());
        self.schedule.finish(!has_failed);
    }
}

pub(crate) fn error_message(error: impl Into<Refusal>) -> String {
    error.into().message
}

/// The requested time range of charts. A chart is shorter if less data exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Span {
    Hour,
    Day,
}

impl Span {
    pub(crate) fn requested(query: &Query) -> Self {
        match query.get("span") {
            Some("day") => Self::Day,
            _ => Self::Hour,
        }
    }

    pub(crate) const fn length(self) -> Nanos {
        match self {
            Self::Hour => Nanos::from_secs(3600),
            Self::Day => Nanos::from_secs(24 * 3600),
        }
    }

    /// Returns the time range to show if the data starts at `first`.
    pub(crate) fn range_since(self, first: Timestamp, now: Timestamp) -> Nanos {
        (now - first).clamp(MIN_CHART_RANGE, self.length())
    }
}

/// Asks the API's authorization about each service for which the view has buttons.
fn reserved_services(
    api_client: &InProcessClient,
    state: &State,
    view: &View,
) -> BTreeMap<String, String> {
    let ids: Vec<ServiceId> = match view {
        _ if api_client.role() != ClientRole::Operator => Vec::new(),
        View::Service(name) => state.find_service(name).iter().map(|it| it.id).collect(),
        View::Task(name) => state.find_task(name).iter().map(|it| it.service).collect(),
        View::Stack(stack) => state.stack_services(stack).map(|it| it.id).collect(),
        View::Route(host) => {
            let has_host = |route: &HttpRoute| route.host() == *host;
            let routed = state.routed_services();
            let routed = routed.filter(|it| it.spec.routes().iter().any(has_host));
            routed.map(|it| it.id).collect()
        }
        _ => Vec::new(),
    };
    let refusals = ids.into_iter().filter_map(|id| {
        let refusal = authorize_service(api_client, id).err()?;
        Some((state.service(id)?.name().to_owned(), refusal.message))
    });
    refusals.collect()
}

async fn explanations(
    api_client: &InProcessClient,
    state: &State,
    view: &View,
) -> Vec<Explanation> {
    let services: Vec<&Arc<Service>> = match view {
        View::Service(name) => state.find_service(name).into_iter().collect(),
        View::Waiting => state.services().collect(),
        _ => Vec::new(),
    };
    let needs_explanation = |service: &&Arc<Service>| {
        let scales = service.spec.autoscale().is_some() && *view != View::Waiting;
        scales || is_waiting(state, service)
    };
    let services = services.into_iter().filter(needs_explanation);
    let mut explained = Vec::new();
    for service in services.take(MAX_EXPLAINED) {
        explained.push(truncate_explanation(
            api_client.explain(state, service).await,
        ));
    }
    explained
}

/// Returns whether a service has anything to explain. Explaining is costly, because it checks every
/// node.
fn is_waiting(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.as_ref();
    let mut tasks = state.tasks_of(service.id);
    rollout.is_some_and(|rollout| rollout.is_unfinished())
        || tasks.any(|task| task.is_wanted() && task.waiting.is_some())
}

fn truncate_explanation(mut explanation: Explanation) -> Explanation {
    explanation.waiting.truncate(MAX_EXPLAINED);
    for waiting in &mut explanation.waiting {
        let left = waiting.tasks.len().saturating_sub(MAX_EXPLAINED);
        waiting.tasks.truncate(MAX_EXPLAINED);
        if left > 0 {
            waiting.tasks.push(format!("{left} more"));
        }
        waiting.nodes.truncate(MAX_EXPLAINED);
    }
    explanation
}
