//! The engine networks that carry this node's overlays.
//!
//! They are created when assigned, verified again when their state is in doubt, and removed once
//! they are unassigned and no container uses them. Engine calls run in the background, and the
//! reconciler that owns this state is woken when one completes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::{DesiredEngineNetwork, EngineNetwork, Runtime, RuntimeError};
use swarmr_spec::engine_network::{bridge_name, engine_name};
use swarmr_spec::{ClusterId, NetworkId};
use swarmr_state::LocalNetwork;
use swarmr_state::assignment::{AssignedNetwork, Assignment};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::desired::{Paths, Underlay};
use super::path_mtu::container_mtu;
use crate::backoff::Backoff;

/// Initial and maximum backoff after a failure.
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));

pub(crate) struct EngineNetworks {
    cluster: ClusterId,
    underlay: Underlay,
    runtime: Arc<dyn Runtime>,
    known: BTreeMap<NetworkId, TrackedNetwork>,
    /// Networks that are no longer needed, until the first attempt to remove them has ended.
    unassigned: BTreeSet<NetworkId>,
    removing: BTreeSet<NetworkId>,
    engine_calls: JoinSet<EngineCallResult>,
    /// The earliest time to check for networks that are no longer needed.
    cleanup_at: Option<Instant>,
    listing: bool,
}

/// An engine network that the node needs.
#[derive(Debug, Clone, PartialEq, Eq)]
enum DesiredNetwork {
    Overlay(DesiredEngineNetwork),
    Local(Arc<LocalNetwork>),
}

impl DesiredNetwork {
    fn id(&self) -> NetworkId {
        match self {
            Self::Overlay(overlay) => overlay.network,
            Self::Local(network) => network.id,
        }
    }
}

struct TrackedNetwork {
    desired_network: DesiredNetwork,
    state: NetworkState,
    backoff: Backoff,
}

enum NetworkState {
    /// An engine call is in progress. `was_present` is set if it only verifies an existing network.
    InProgress {
        was_present: bool,
    },
    Present,
    /// The last call failed, and is retried at `until`.
    Failed {
        until: Instant,
        reason: String,
    },
}

enum EngineCallResult {
    Ensured(DesiredNetwork, Result<(), RuntimeError>),
    Listed(Result<Vec<EngineNetwork>, RuntimeError>),
    Removed(NetworkId, Result<(), RuntimeError>),
}

impl EngineNetworks {
    pub(crate) fn new(cluster: ClusterId, underlay: Underlay, runtime: Arc<dyn Runtime>) -> Self {
        Self {
            cluster,
            underlay,
            runtime,
            known: BTreeMap::new(),
            unassigned: BTreeSet::new(),
            removing: BTreeSet::new(),
            engine_calls: JoinSet::new(),
            cleanup_at: Some(Instant::now()),
            listing: false,
        }
    }

    /// Sets the path MTUs used for networks that are created after this call. The data path updates
    /// the MTU of existing bridges.
    pub(crate) fn set_paths(&mut self, paths: Arc<Paths>) {
        self.underlay.paths = paths;
    }

    /// Starts creating the assigned networks that are neither present nor in progress.
    pub(crate) fn follow(&mut self, assignment: &Assignment) {
        let now = Instant::now();
        let overlays = assignment.networks.iter();
        let overlays =
            overlays.map(|network| DesiredNetwork::Overlay(self.desired_network(network)));
        let local = assignment.local_networks.iter().cloned();
        let desired: Vec<_> = overlays.chain(local.map(DesiredNetwork::Local)).collect();
        for desired_network in desired {
            let id = desired_network.id();
            if !self.removing.contains(&id) && self.is_due(&desired_network, now) {
                let backoff = self
                    .known
                    .remove(&id)
                    .map_or_else(|| Backoff::new(RETRY.0, RETRY.1), |known| known.backoff);
                self.ensure(&desired_network);
                let state = NetworkState::InProgress { was_present: false };
                self.known.insert(
                    id,
                    TrackedNetwork {
                        desired_network,
                        state,
                        backoff,
                    },
                );
            }
        }
        let assigned = ids(assignment);
        self.unassigned.retain(|id| !assigned.contains(id));
        for (id, _) in self.known.extract_if(.., |id, _| !assigned.contains(id)) {
            self.unassigned.insert(id);
            self.cleanup_at = Some(now);
        }
        if !self.listing && self.cleanup_at.is_some_and(|at| at <= now) {
            self.listing = true;
            self.cleanup_at = None;
            let runtime = self.runtime.clone();
            let cluster = self.cluster;
            self.engine_calls.spawn(async move {
                EngineCallResult::Listed(runtime.list_networks(cluster).await)
            });
        }
    }

    fn desired_network(&self, network: &AssignedNetwork) -> DesiredEngineNetwork {
        DesiredEngineNetwork {
            name: engine_name(&network.name, network.id, network.internal),
            bridge: bridge_name(network.id),
            cluster: self.cluster,
            network: network.id,
            subnet: network.subnet,
            gateway: network.gateway,
            ipv6: network.subnet6.zip(network.twin(network.gateway)),
            mtu: container_mtu(network, &self.underlay),
            internal: network.internal,
        }
    }

    fn is_due(&self, desired_network: &DesiredNetwork, now: Instant) -> bool {
        match self.known.get(&desired_network.id()) {
            None => true,
            Some(tracked) if tracked.desired_network != *desired_network => true,
            Some(tracked) => {
                matches!(&tracked.state, NetworkState::Failed { until, .. } if *until <= now)
            }
        }
    }

    fn ensure(&mut self, desired_network: &DesiredNetwork) {
        let runtime = self.runtime.clone();
        let desired_network = desired_network.clone();
        self.engine_calls.spawn(async move {
            let result = match &desired_network {
                DesiredNetwork::Overlay(overlay) => runtime.ensure_network(overlay).await,
                DesiredNetwork::Local(network) => runtime.ensure_local_network(network).await,
            };
            EngineCallResult::Ensured(desired_network, result)
        });
    }

    /// Verifies every network with the engine again. A network that was present is assumed to stay
    /// present until the engine reports otherwise.
    pub(crate) fn verify_again(&mut self) {
        let mut requested = Vec::new();
        for tracked in self.known.values_mut() {
            let was_present = matches!(tracked.state, NetworkState::Present);
            if !matches!(tracked.state, NetworkState::InProgress { .. }) {
                tracked.state = NetworkState::InProgress { was_present };
                requested.push(tracked.desired_network.clone());
            }
        }
        for desired_network in &requested {
            self.ensure(desired_network);
        }
    }

    /// Schedules an immediate check for networks that are no longer needed.
    pub(crate) fn schedule_cleanup(&mut self) {
        self.cleanup_at = Some(Instant::now());
    }

    /// Retries any pending network removal immediately. Called when a container was removed, which
    /// may have left its network unused.
    pub(crate) fn released(&mut self) {
        self.cleanup_at = self.cleanup_at.map(|_| Instant::now());
    }

    /// Returns the networks that exist in the engine.
    pub(crate) fn present(&self) -> BTreeSet<NetworkId> {
        let present = self.known.iter().filter(|(_, tracked)| {
            matches!(
                tracked.state,
                NetworkState::Present | NetworkState::InProgress { was_present: true }
            )
        });
        present.map(|(network, _)| *network).collect()
    }

    /// Returns the networks that are needed, and those that are about to be removed.
    pub(crate) fn tracked(&self) -> BTreeSet<NetworkId> {
        self.known.keys().chain(&self.unassigned).copied().collect()
    }

    pub(crate) fn is_verifying(&self) -> bool {
        let mut states = self.known.values().map(|tracked| &tracked.state);
        states.any(|state| matches!(state, NetworkState::InProgress { .. }))
    }

    /// Returns the error of each network that could not be created.
    pub(crate) fn problems(&self) -> BTreeMap<NetworkId, String> {
        let failed = self
            .known
            .iter()
            .filter_map(|(network, tracked)| match &tracked.state {
                NetworkState::Failed { reason, .. } => Some((*network, reason.clone())),
                _ => None,
            });
        failed.collect()
    }

    /// Returns the time of the next retry.
    pub(crate) fn next_retry(&self) -> Option<Instant> {
        let engine_networks = self
            .known
            .iter()
            .filter(|(network, _)| !self.removing.contains(network))
            .filter_map(|(_, tracked)| match &tracked.state {
                NetworkState::Failed { until, .. } => Some(*until),
                _ => None,
            });
        let next_cleanup = self.cleanup_at.filter(|_| !self.listing);
        engine_networks.chain(next_cleanup).min()
    }

    /// Waits for an engine call to complete, and records the results of all that have. The caller
    /// recomputes all network tables afterwards, which is too expensive to do per call. Cancel safe.
    pub(crate) async fn progress(&mut self, assignment: Option<&Assignment>) {
        let mut next = self.engine_calls.join_next().await;
        if next.is_none() {
            return std::future::pending().await;
        }
        while let Some(ended) = next {
            match ended {
                Ok(done) => self.record_result(assignment, done),
                Err(error) => tracing::error!(%error, "an engine call panicked or was cancelled"),
            }
            next = self.engine_calls.try_join_next();
        }
    }

    fn record_result(&mut self, assignment: Option<&Assignment>, done: EngineCallResult) {
        match done {
            EngineCallResult::Ensured(desired_network, result) => {
                self.record_ensured(&desired_network, result)
            }
            EngineCallResult::Listed(result) => {
                self.listing = false;
                match result {
                    Ok(found) => self.remove_unassigned(assignment, found),
                    Err(error) => {
                        self.cleanup_at = Some(Instant::now() + RETRY.1);
                        tracing::debug!(%error, "cannot list the engine's networks");
                    }
                }
            }
            EngineCallResult::Removed(network, result) => {
                self.removing.remove(&network);
                self.unassigned.remove(&network);
                if let Err(error) = result {
                    // Usually a container still uses the network. That task's worker signals when
                    // the container has been removed.
                    self.cleanup_at = Some(Instant::now() + RETRY.1);
                    tracing::debug!(%error, %network, "cannot remove an engine network yet");
                }
            }
        }
    }

    fn record_ensured(&mut self, requested: &DesiredNetwork, result: Result<(), RuntimeError>) {
        let known = self.known.get_mut(&requested.id());
        let Some(tracked) = known.filter(|tracked| tracked.desired_network == *requested) else {
            // The network was unassigned or changed during the call.
            return;
        };
        let was_present = matches!(
            tracked.state,
            NetworkState::InProgress { was_present: true }
        );
        tracked.state = match result {
            Ok(()) => {
                tracked.backoff.reset();
                NetworkState::Present
            }
            // The engine is unavailable, but an existing network keeps working without it.
            Err(error) if was_present && error.is_passing() => NetworkState::Present,
            Err(error) => NetworkState::Failed {
                until: Instant::now() + tracked.backoff.pause(),
                reason: error.to_string(),
            },
        };
    }

    fn remove_unassigned(&mut self, assignment: Option<&Assignment>, found: Vec<EngineNetwork>) {
        let assigned = assignment.map(ids).unwrap_or_default();
        self.unassigned
            .retain(|id| found.iter().any(|it| it.network == Some(*id)));
        for engine_network in found {
            if let Some(network) = engine_network.network
                && !assigned.contains(&network)
                && self.removing.insert(network)
            {
                let runtime = self.runtime.clone();
                self.engine_calls.spawn(async move {
                    let result = runtime.remove_network(&engine_network.name).await;
                    EngineCallResult::Removed(network, result)
                });
            }
        }
    }
}

pub(crate) fn ids(assignment: &Assignment) -> BTreeSet<NetworkId> {
    let overlays = assignment.networks.iter().map(|network| network.id);
    let local = assignment.local_networks.iter().map(|network| network.id);
    overlays.chain(local).collect()
}
