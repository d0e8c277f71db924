//! Faults of the host that no desired state describes: a full conntrack table, a lost default
//! route, dead upstream DNS servers, and engine rules of which there is no copy.

use super::Worker;
use crate::datapath::{Drift, Part};

impl Worker {
    /// The check that is cheap enough for every poll. It wakes the data plane process only to
    /// notice the end of a fault.
    pub(super) async fn poll_host(&mut self) {
        let has_overlays = self
            .desired
            .iter()
            .any(|it| !it.overlay.networks.is_empty());
        if (has_overlays || self.conntrack_table.fault().is_some())
            && let Some(repair) = self.conntrack_table.check()
        {
            self.repair_history
                .add(vec![Drift::new(Part::Host, repair)]);
        }
        if !self.dead_upstreams.is_empty() {
            self.check_upstreams().await;
        }
        self.default_route.check();
        self.publish_problems();
    }

    pub(super) async fn check_upstreams(&mut self) {
        // An unresponsive data plane is a problem of its own.
        let stats = self.services.stats().await.unwrap_or_default();
        self.dead_upstreams = stats.dead_upstreams;
    }

    /// Describes the faults that the last checks found and that only the operator can repair.
    pub(super) fn host_faults(&self) -> Vec<String> {
        let mut faults = Vec::from_iter(self.conntrack_table.fault());
        faults.extend(self.engine_rules.fault());
        faults.extend(self.default_route.fault());
        if !self.dead_upstreams.is_empty() {
            let servers = self.dead_upstreams.iter().map(|it| it.ip().to_string());
            faults.push(format!(
                "containers cannot resolve external names, because no upstream DNS server answers \
                 ({}): check the servers in /etc/resolv.conf, or in the engine's dns setting",
                Vec::from_iter(servers).join(", ")
            ));
        }
        faults
    }
}
