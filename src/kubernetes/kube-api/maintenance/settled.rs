//! Spares a pass most of its steps after writes that cannot give them work.

use std::sync::Arc;

use swarmr_kube_model::Kind;
use swarmr_state::State;
use tokio::time::Instant;

/// The kinds that are written often, and that those steps read only as owners and dependents, or by
/// their age.
const PASSIVE: [Kind; 4] = [Kind::ConfigMap, Kind::Event, Kind::Lease, Kind::Secret];

/// A state in which there was nothing to do.
pub(super) struct Settled {
    pub(super) state: Arc<State>,
    /// When a timer expires.
    pub(super) until: Instant,
}

impl Settled {
    pub(super) fn holds_in(&self, state: &State) -> bool {
        Instant::now() < self.until
            && state.has_same_workloads(&self.state)
            && state.deleting_documents().next().is_none()
            && state
                .resources_written_since(self.state.index())
                .all(|resource| {
                    PASSIVE.iter().any(|kind| kind.key() == resource)
                        && self.has_same_owners(state, resource)
                })
    }

    /// Returns whether no document of a resource is gone, or has other owners.
    fn has_same_owners(&self, state: &State, resource: &str) -> bool {
        let changes = state.changed_documents(&self.state, resource);
        changes.into_iter().all(|change| match change {
            (Some(old), Some(new)) => {
                old.content.uid == new.content.uid && old.content.owners == new.content.owners
            }
            (None, Some(new)) => new.content.owners.is_empty(),
            (_, None) => false,
        })
    }
}
