//! Removes the temporary objects of drills. Their names identify them, so this needs no record.

use std::time::Duration;

use swarmr_protocol::volume::DeletionRequest;
use swarmr_spec::NodeId;
use swarmr_spec::drill::attempt_of;
use swarmr_state::{Op, ServiceFeature, State};
use tokio::time::{sleep, timeout};

use super::stream::node_error;
use super::{DrillError, propose};
use crate::daemon::Control;

const CLEANUP_DEADLINE: Duration = Duration::from_secs(60);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// What can be removed now. The objects on a node that is down count once it is back.
pub(super) struct Leftovers {
    removals: Vec<Op>,
    volumes: Vec<(NodeId, String)>,
}

impl Leftovers {
    /// Spares the running attempt, which may be a newer leader's, unless it is `finished`.
    pub(super) fn find(state: &State, finished: Option<u32>) -> Self {
        let running = state
            .drills()
            .find_map(|it| it.attempt())
            .filter(|it| Some(*it) != finished);
        let is_left = |name: &str| attempt_of(name).is_some_and(|it| Some(it) != running);
        let services = state
            .services_with(ServiceFeature::CreatedByDrill)
            .filter(|it| is_left(it.name()))
            .map(|it| Op::RemoveService { id: it.id });
        let networks = state
            .networks()
            .filter(|it| is_left(it.name()) && state.network_user(it.id).is_none())
            .map(|it| Op::RemoveNetwork { id: it.id });
        let mut volumes = Vec::new();
        for node in state
            .nodes()
            .filter(|it| it.responds() && !it.is_engine_down())
        {
            let left = node
                .description
                .volumes
                .iter()
                .flatten()
                .filter(|it| is_left(&it.name));
            volumes.extend(left.map(|it| (node.id, it.name.clone())));
        }
        Self {
            removals: services.chain(networks).collect(),
            volumes,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.removals.is_empty() && self.volumes.is_empty()
    }

    /// Tries every removal, and returns the first error.
    async fn remove(self, control: &dyn Control) -> Result<(), DrillError> {
        let mut result = Ok(());
        for op in self.removals {
            result = result.and(propose(control, op).await);
        }
        for (node, name) in self.volumes {
            // A task that is still starting would create the volume again.
            if !control.local_state().is_volume_mounted_on(&name, node) {
                let removed = control
                    .volume_deletion(node, DeletionRequest::RemoveNow { name })
                    .await;
                result = result.and(removed.map_err(|error| node_error(control, node, error)));
            }
        }
        result
    }
}

pub(super) async fn remove_leftovers(
    control: &dyn Control,
    finished: Option<u32>,
) -> Result<(), DrillError> {
    let mut last_error = None;
    let removing = async {
        loop {
            let leftovers = Leftovers::find(&control.local_state(), finished);
            if leftovers.is_empty() {
                return;
            }
            last_error = leftovers.remove(control).await.err();
            sleep(RETRY_INTERVAL).await;
        }
    };
    let removed = timeout(CLEANUP_DEADLINE, removing).await;
    removed.map_err(|_| last_error.unwrap_or(DrillError::CleanupTimedOut))
}
