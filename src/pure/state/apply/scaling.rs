//! Applies the leader's autoscaling decisions.

use std::sync::Arc;

use swarmr_spec::Timestamp;

use crate::State;
use crate::command::{Reply, ServiceScaling};

impl State {
    pub(super) fn scale_services(
        &mut self,
        index: u64,
        at: Timestamp,
        decisions: Vec<ServiceScaling>,
    ) -> Reply {
        let mut taken = 0;
        let mut skipped = 0;
        for decision in decisions {
            if self.scale_service(index, at, decision) {
                taken += 1;
            } else {
                skipped += 1;
            }
        }
        Reply::Planned { taken, skipped }
    }

    /// Applies one autoscaling decision, and returns `false` if it was skipped. A decision that
    /// only updates the recorded peaks, without scaling, is not visible to clients and triggers no
    /// reconciliation.
    fn scale_service(&mut self, index: u64, at: Timestamp, decision: ServiceScaling) -> bool {
        let Some(service) = self.services.get_mut(&decision.service) else {
            return false;
        };
        if service.spec.autoscale().is_none() || service.scaling.written != decision.seen {
            return false;
        }
        let service = Arc::make_mut(service);
        service.scaling.written = index;
        service.scaling.peaks = decision.peaks;
        if let Some((replicas, why)) = decision.scale {
            service.scale(index, at, replicas, why);
            service.meta.write(index, at);
            self.touched.service(decision.service, index);
            // Scaling leaves the ports unchanged, so none need to be removed from the index.
            self.index_service(decision.service, None);
        }
        true
    }
}
