//! What views are drawn from: one moment of the cluster, and who looks at it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::feed::Feed;
use super::view::View;
use crate::api::client::target;
use crate::api::control::{Consensus, StatusReport};
use crate::api::wire::Event;
use crate::api::wire::image::ImageList;
use crate::api::wire::load::LoadReport;
use crate::api::wire::planning::Explanation;
use crate::api::wire::volume::VolumeList;
use crate::api::{Insider, LogLine, Query, Refusal};
use crate::spec::remote::ClientRole;
use crate::spec::{Nanos, Timestamp};
use crate::state::{Service, State};

/// Of ten thousand tasks that wait, and nodes that do not take them, some say it all. So do services.
const MOST_EXPLAINED: usize = 20;
/// What nodes say of themselves is asked for anew after so long.
const ASK_EVERY: Duration = Duration::from_secs(15);
/// Whoever comes waits no longer for nodes that are slow to answer,
const FIRST_PATIENCE: Duration = Duration::from_secs(1);
/// for whoever stays hears of them a little later.
const PATIENCE: Duration = Duration::from_secs(4);
/// Charts show no shorter time: there would be no course in it.
pub(super) const SHORTEST: Nanos = Nanos::from_secs(60);

#[derive(Debug)]
pub(super) struct Scene {
    pub(super) state: Arc<State>,
    pub(super) consensus: Consensus,
    pub(super) now: Timestamp,
    pub(super) role: ClientRole,
    /// How a list is wanted: what is searched for, in which order, which part of it.
    pub(super) query: Query,
    pub(super) told: Told,
}

/// What only some views need.
#[derive(Debug, Default)]
pub(super) struct Told {
    /// How the cluster does, for the overview. It takes a look at every task.
    pub(super) report: StatusReport,
    /// What the service that is looked at waits for, or each that waits.
    pub(super) explanations: Vec<Explanation>,
    /// What a node, service or task uses and has used.
    pub(super) load: Option<Answer<LoadReport>>,
    pub(super) images: Option<Answer<ImageList>>,
    pub(super) volumes: Option<Answer<VolumeList>>,
    /// The lines that a list begins with which grows by itself.
    pub(super) log: Vec<LogLine>,
    pub(super) events: Vec<Event>,
}

/// What nodes have said, or why they have not.
pub(super) type Answer<T> = Arc<Result<T, String>>;

/// What nodes have said to whoever goes on looking, and until when that will do.
#[derive(Debug, Default)]
pub(super) struct Memory {
    until: Option<Instant>,
    load: Option<Answer<LoadReport>>,
    images: Option<Answer<ImageList>>,
    volumes: Option<Answer<VolumeList>>,
}

impl Scene {
    /// As it is now. `memory` is that of whoever looks.
    pub(super) async fn now(
        insider: &Insider,
        (view, query): (&View, &Query),
        memory: &mut Memory,
    ) -> Self {
        let report = match view {
            View::Overview => insider.status().await,
            _ => StatusReport::default(),
        };
        memory.refresh(insider, view, query).await;
        let state = insider.state();
        Self {
            consensus: insider.consensus(),
            told: Told {
                report,
                explanations: explanations(insider, &state, view).await,
                load: memory.load.clone(),
                images: memory.images.clone(),
                volumes: memory.volumes.clone(),
                ..Told::default()
            },
            now: insider.now(),
            role: insider.role(),
            query: query.clone(),
            state,
        }
    }

    /// The same with the lines that a list begins with, which nobody needs twice.
    pub(super) async fn begin(insider: &Insider, looks: (&View, &Query)) -> Self {
        let mut scene = Self::now(insider, looks, &mut Memory::default()).await;
        if let Some(feed) = Feed::of(looks.0, &scene.state, looks.1) {
            (scene.told.log, scene.told.events) = feed.begin(insider).await;
        }
        scene
    }
}

impl Memory {
    /// Asks nodes for what the view needs of them, if that was long ago.
    async fn refresh(&mut self, insider: &Insider, view: &View, query: &Query) {
        if self.until.is_some_and(|until| Instant::now() < until) {
            return;
        }
        let is_first = self.until.is_none();
        let patience = if is_first { FIRST_PATIENCE } else { PATIENCE };
        let client = insider.client().with_deadline(patience);
        let state = insider.state();
        // What is asked about, and when it was made.
        let about = match view {
            View::Node(name) => Some(("node", name, state.find_node(name).map(|it| it.meta))),
            View::Service(name) => {
                Some(("service", name, state.find_service(name).map(|it| it.meta)))
            }
            View::Task(name) => Some(("task", name, state.find_task(name).map(|it| it.meta))),
            _ => None,
        };
        if let Some((kind, name, Ok(meta))) = about {
            let length = Span::asked(query).back_to(meta.created_at, insider.now());
            let since = format!("{}s", length.to_std().as_secs());
            let query = [(kind, name.as_str()), ("since", since.as_str())];
            let report = client.get(&target(&["swarmr", "v1", "load"], &query)).await;
            self.load = Some(Arc::new(report.map_err(why)));
        }
        if *view == View::Images {
            let images = client.get(&target(&["swarmr", "v1", "images"], &[])).await;
            self.images = Some(Arc::new(images.map_err(why)));
        }
        if *view == View::Volumes {
            let volumes = client
                .get(&target(&["swarmr", "v1", "volumes"], &[("size", "1")]))
                .await;
            self.volumes = Some(Arc::new(volumes.map_err(why)));
        }
        let was_slow = self.load.as_ref().is_some_and(|it| it.is_err())
            || self.volumes.as_ref().is_some_and(|it| it.is_err())
            || self.images.as_ref().is_some_and(|it| it.is_err());
        let pause = if is_first && was_slow {
            Duration::ZERO
        } else {
            ASK_EVERY
        };
        self.until = Some(Instant::now() + pause);
    }
}

fn why(error: impl Into<Refusal>) -> String {
    error.into().message
}

/// How far back charts go, if there is as much to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Span {
    Hour,
    Day,
}

impl Span {
    pub(super) fn asked(query: &Query) -> Self {
        match query.get("span") {
            Some("day") => Self::Day,
            _ => Self::Hour,
        }
    }

    pub(super) const fn length(self) -> Nanos {
        match self {
            Self::Hour => Nanos::from_secs(3600),
            Self::Day => Nanos::from_secs(24 * 3600),
        }
    }

    /// The time to show where nothing is known from before `first`.
    pub(super) fn back_to(self, first: Timestamp, now: Timestamp) -> Nanos {
        (now - first).clamp(SHORTEST, self.length())
    }
}

async fn explanations(insider: &Insider, state: &State, view: &View) -> Vec<Explanation> {
    let services: Vec<&Arc<Service>> = match view {
        View::Service(name) => state.find_service(name).into_iter().collect(),
        View::Waiting => state.services().collect(),
        _ => Vec::new(),
    };
    let has_more_to_say = |service: &&Arc<Service>| {
        let scales = service.spec.autoscale().is_some() && *view != View::Waiting;
        scales || waits(state, service)
    };
    let services = services.into_iter().filter(has_more_to_say);
    let mut told = Vec::new();
    for service in services.take(MOST_EXPLAINED) {
        told.push(shortened(insider.explain(state, service).await));
    }
    told
}

/// Whether there is anything to explain, which costs a look at every node.
fn waits(state: &State, service: &Service) -> bool {
    let rollout = service.rollout.as_ref();
    let mut tasks = state.tasks_of(service.id);
    rollout.is_some_and(|rollout| rollout.is_unfinished())
        || tasks.any(|task| task.is_wanted() && task.waiting.is_some())
}

fn shortened(mut explanation: Explanation) -> Explanation {
    explanation.waiting.truncate(MOST_EXPLAINED);
    for waiting in &mut explanation.waiting {
        let left = waiting.tasks.len().saturating_sub(MOST_EXPLAINED);
        waiting.tasks.truncate(MOST_EXPLAINED);
        if left > 0 {
            waiting.tasks.push(format!("{left} more"));
        }
        waiting.nodes.truncate(MOST_EXPLAINED);
    }
    explanation
}
