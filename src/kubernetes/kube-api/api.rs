//! The state that all requests of one listener share. The maintenance has one of its own.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_access::rbac::Rbac;
use swarmr_control::request::RequestContext;
use swarmr_http_server::InProcessClient;
use swarmr_kube_model::webhook::Webhook;
use swarmr_kube_model::{Kind, Registry, Status};
use swarmr_kube_view::Listing;
use swarmr_state::State;
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::error;
use crate::parsed::Parsed;
use crate::queues::WriteQueues;

/// How long a request waits for the built-in objects to be created.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(10);
/// Number of unfinished lists whose names are kept for their next pages.
const LISTINGS_MAX: usize = 8;

/// A list at one version, whatever its selectors.
#[derive(PartialEq, Eq)]
pub(crate) struct ListId {
    pub(crate) version: u64,
    pub(crate) resource: String,
    pub(crate) namespace: Option<String>,
}

/// The progress of creating the built-in objects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Bootstrap {
    Running,
    /// The last attempt failed for this reason.
    Failing(String),
    Done,
}

/// The admission webhooks of one state, in the order in which they are called.
#[derive(Default)]
pub(crate) struct Webhooks {
    /// The log index at which a configuration was last written.
    written: u64,
    pub(crate) mutating: Vec<Arc<Webhook>>,
    pub(crate) validating: Vec<Arc<Webhook>>,
}

type ParsedWebhooks = Parsed<Vec<Arc<Webhook>>>;

pub(crate) struct Api {
    /// The context of the API's own writes, from which those of callers are derived.
    pub(crate) context: RequestContext,
    pub(crate) docker: InProcessClient,
    pub(crate) tasks: TaskTracker,
    /// Cancelled when the listener closes.
    pub(crate) stop: CancellationToken,
    pub(crate) queues: WriteQueues,
    pub(crate) bootstrap: watch::Sender<Bootstrap>,
    /// With the log index at which its definitions were last written.
    registry: Mutex<Option<(u64, Arc<Registry>)>>,
    definitions: Mutex<Parsed<Registry>>,
    rbac: Mutex<Option<Arc<Rbac>>>,
    webhooks: Mutex<Arc<Webhooks>>,
    mutating: Mutex<ParsedWebhooks>,
    validating: Mutex<ParsedWebhooks>,
    /// The most recently read first.
    listings: Mutex<VecDeque<(ListId, Listing)>>,
}

impl Api {
    pub(crate) fn new(
        context: RequestContext,
        docker: InProcessClient,
        tasks: TaskTracker,
        stop: CancellationToken,
    ) -> Self {
        Self {
            context,
            docker,
            tasks,
            stop,
            queues: WriteQueues::default(),
            bootstrap: watch::Sender::new(Bootstrap::Running),
            registry: Mutex::default(),
            definitions: Mutex::default(),
            mutating: Mutex::default(),
            validating: Mutex::default(),
            rbac: Mutex::default(),
            webhooks: Mutex::default(),
            listings: Mutex::default(),
        }
    }

    /// Returns what the previous page of a list has left, or else an empty listing.
    pub(crate) fn take_listing(&self, id: &ListId) -> Listing {
        let mut listings = self.listings.lock();
        let position = listings.iter().position(|(other, _)| other == id);
        let entry = position.and_then(|position| listings.remove(position));
        entry.map(|(_, listing)| listing).unwrap_or_default()
    }

    pub(crate) fn keep_listing(&self, id: ListId, listing: Listing) {
        let mut listings = self.listings.lock();
        listings.truncate(LISTINGS_MAX - 1);
        listings.push_front((id, listing));
    }

    /// Returns this manager's latest state, with all namespaces.
    pub(crate) fn local_state(&self) -> Arc<State> {
        self.context.control.local_state()
    }

    /// Returns a state that contains every write acknowledged before the call.
    pub(crate) async fn read(&self) -> Result<Arc<State>, Status> {
        let read = self.context.read_unrestricted().await;
        read.map_err(error::unavailable)
    }

    pub(crate) fn registry(&self, state: &State) -> Arc<Registry> {
        let definitions = Kind::CustomResourceDefinition.key();
        let written = state.documents_written(definitions);
        let mut cache = self.registry.lock();
        match &*cache {
            Some((as_of, registry)) if *as_of == written => registry.clone(),
            _ => {
                let mut parsed = self.definitions.lock();
                parsed.update(state, Kind::CustomResourceDefinition, |definition| {
                    Registry::new(std::iter::once(definition.clone()))
                });
                let mut registry = Registry::default();
                parsed.values().for_each(|part| registry.merge(part));
                cache.insert((written, Arc::new(registry))).1.clone()
            }
        }
    }

    pub(crate) fn rbac(&self, state: &State) -> Arc<Rbac> {
        let mut cache = self.rbac.lock();
        // Taken out, so that a panic cannot leave half an update behind.
        let mut rbac = cache.take().unwrap_or_else(|| Arc::new(Rbac::new(state)));
        if !rbac.is_current(state) {
            Arc::make_mut(&mut rbac).update(state);
        }
        cache.insert(rbac).clone()
    }

    pub(crate) fn webhooks(&self, state: &State) -> Arc<Webhooks> {
        let mutating = Kind::MutatingWebhookConfiguration;
        let validating = Kind::ValidatingWebhookConfiguration;
        let written = state.documents_written(mutating.key());
        let written = written.max(state.documents_written(validating.key()));
        let read = |kind, parsed: &Mutex<ParsedWebhooks>| {
            let mut parsed = parsed.lock();
            parsed.update(state, kind, |configuration| {
                Webhook::all_of(configuration)
                    .into_iter()
                    .map(Arc::new)
                    .collect()
            });
            Vec::from_iter(parsed.values().flatten().cloned())
        };
        let mut cache = self.webhooks.lock();
        if cache.written != written {
            *cache = Arc::new(Webhooks {
                written,
                mutating: read(mutating, &self.mutating),
                validating: read(validating, &self.validating),
            });
        }
        cache.clone()
    }

    /// Waits for the built-in objects.
    pub(crate) async fn bootstrapped(&self) -> Result<(), Status> {
        if *self.bootstrap.borrow() == Bootstrap::Done {
            return Ok(());
        }
        let mut progress = self.bootstrap.subscribe();
        let done = async { progress.wait_for(|it| *it == Bootstrap::Done).await.is_ok() };
        if timeout(BOOTSTRAP_WAIT, done).await == Ok(true) {
            return Ok(());
        }
        Err(error::service_unavailable(
            match &*self.bootstrap.borrow() {
                Bootstrap::Failing(why) => format!("the Kubernetes API cannot start: {why}"),
                _ => "the Kubernetes API is starting; retry in a moment".to_owned(),
            },
        ))
    }
}
