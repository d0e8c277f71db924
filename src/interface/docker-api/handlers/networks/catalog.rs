//! The cluster's networks as one node knows them: all of them on a manager, and on a worker those
//! that its containers use.

use std::collections::BTreeSet;
use std::sync::Arc;

use swarmr_api_types as wire;
use swarmr_http_server::error::ApiError;
use swarmr_protocol::status::Unavailable;
use swarmr_spec::{NetworkId, NodeId};
use swarmr_state::assignment::Assignment;
use swarmr_state::{AnyNetwork, FindError, State};

use crate::context::Api;

/// Returns the networks that have a [`State::network_user`], in one pass over the services and
/// tasks.
pub(super) fn in_use(state: &State) -> BTreeSet<NetworkId> {
    let services = state.services();
    let mut used: BTreeSet<_> = services
        .flat_map(|it| state.all_networks_of(&it.spec))
        .collect();
    let tasks = state.tasks().filter(|task| task.occupies_node());
    let specs = tasks.filter_map(|task| state.spec_of(task));
    used.extend(specs.flat_map(|spec| state.local_networks_of(spec).map(|it| it.id)));
    for network in state.all_networks() {
        let id = network.id();
        let has_tasks = || state.network(id).is_some() && !state.tasks_on_network(id).is_empty();
        if !used.contains(&id) && (has_tasks() || state.standalone_user_of(id).is_some()) {
            used.insert(id);
        }
    }
    used
}

#[derive(Debug)]
pub(crate) struct Catalog {
    networks: Vec<Arc<AnyNetwork>>,
    source: Source,
}

#[derive(Debug)]
enum Source {
    Manager(Arc<State>),
    Worker(Arc<Assignment>),
    None,
}

impl Catalog {
    /// Reads the networks, including every change that was acknowledged before the call. Without a
    /// quorum, uses the last known state, so that clients can still work with the engine's
    /// networks.
    pub(super) async fn read(api: &Api) -> Self {
        match api.read().await {
            Ok(state) => Self::of_state(state),
            Err(Unavailable::NoQuorum(reason)) => {
                tracing::warn!(%reason, "listing networks from the local state");
                Self::of_state(api.local_state())
            }
            Err(Unavailable::NotManager) => Self::of_worker(api),
            Err(Unavailable::NotInCluster | Unavailable::Locked) => Self::empty(),
        }
    }

    /// Uses only this node's local knowledge, without querying other nodes.
    pub(crate) fn cached(api: &Api) -> Self {
        if api.control.standing().is_manager() {
            Self::of_state(api.local_state())
        } else {
            Self::of_worker(api)
        }
    }

    const fn empty() -> Self {
        Self {
            networks: Vec::new(),
            source: Source::None,
        }
    }

    fn of_state(state: Arc<State>) -> Self {
        Self {
            networks: state.all_networks(),
            source: Source::Manager(state),
        }
    }

    fn of_worker(api: &Api) -> Self {
        // A client can still be connected to a manager that was just demoted.
        let assignment = api.control.assignment();
        let Some(assignment) = assignment.filter(|_| api.caller.namespaces().is_none()) else {
            return Self::empty();
        };
        let overlays = assignment.networks.iter();
        let overlays = overlays.map(|it| AnyNetwork::Overlay(Arc::new(it.to_network())));
        let local = assignment.local_networks.iter().cloned();
        let all = overlays.chain(local.map(AnyNetwork::Local));
        Self {
            networks: all.map(Arc::new).collect(),
            source: Source::Worker(assignment),
        }
    }

    pub(super) fn networks(&self) -> impl Iterator<Item = &AnyNetwork> {
        self.networks.iter().map(|network| &**network)
    }

    /// Finds a cluster network by name or ID. `None` means that the request should go to the
    /// engine.
    pub(super) fn find(&self, name: &str) -> Result<Option<&AnyNetwork>, ApiError> {
        match AnyNetwork::find(&self.networks, name) {
            Ok(network) => Ok(Some(network)),
            Err(FindError::NotFound { .. }) => Ok(None),
            Err(error @ FindError::Ambiguous { .. }) => Err(error.into()),
        }
    }

    /// Returns the cluster state, or `None` if this node is not a manager.
    pub(super) fn state(&self) -> Option<&State> {
        match &self.source {
            Source::Manager(state) => Some(state),
            Source::Worker(_) | Source::None => None,
        }
    }

    /// Returns the networks that are in use. A worker knows no others.
    pub(super) fn in_use(&self) -> BTreeSet<NetworkId> {
        match self.state() {
            Some(state) => in_use(state),
            None => self.networks().map(AnyNetwork::id).collect(),
        }
    }

    /// A network as `inspect` shows it on node `here`.
    pub(super) fn describe(
        &self,
        network: &AnyNetwork,
        here: Option<NodeId>,
        verbose: bool,
    ) -> wire::Network {
        match (network, &self.source) {
            (AnyNetwork::Overlay(overlay), Source::Manager(state)) => {
                wire::network::render_whole(overlay, state, here, verbose)
            }
            (AnyNetwork::Overlay(overlay), Source::Worker(assignment)) => {
                wire::network::render_assigned(overlay, assignment, verbose)
            }
            _ => wire::network::render_any(network),
        }
    }
}
