//! Recovery from firewall reloads.

use super::Worker;
use super::compare::drifts;
use crate::balance::{FirewallError, Flows};
use crate::datapath::{Drift, Part};
use crate::error_chain;

impl Worker {
    /// Whether another program has changed the nftables ruleset since the last
    /// reconcile.
    pub(super) async fn has_ruleset_changed(&mut self) -> bool {
        let now = self.tables.foreign_generation().await;
        now.is_some() && now != self.foreign_generation
    }

    /// Refreshes the copy of the engine's rules, and puts back those that were
    /// flushed.
    pub(super) async fn restore_engine_rules(&mut self) -> Result<(), FirewallError> {
        let mut restored = Vec::new();
        let generation = self.foreign_generation;
        let result = self.engine_rules.restore(generation, &mut restored).await;
        if !restored.is_empty() {
            // swarmr's own rules go between the engine's, which may just have been
            // restored without them. Check them again.
            self.firewall.doubt();
            self.repair_history
                .add(drifts(Part::Firewall, restored).collect());
            self.forget_untranslated_flows().await;
        }
        result
    }

    /// Refreshes the copy of the engine's rules if the bridges have changed recently. Waiting for
    /// the next poll is not safe, because a firewall reload could remove the new rules before they
    /// are copied.
    pub(super) async fn copy_engine_rules(&mut self) {
        if !self.engine_rules.expects_rules() {
            return;
        }
        let generation = self.tables.foreign_generation().await;
        if let Err(error) = self.engine_rules.copy(generation).await {
            tracing::warn!("cannot copy the engine's rules: {}", error_chain(&error));
        }
    }

    /// Returns the repairs that [`restore_engine_rules`](Self::restore_engine_rules) would make.
    pub(super) async fn lost_engine_rules(&mut self) -> impl Iterator<Item = Drift> + use<> {
        drifts(Part::Firewall, self.engine_rules.compare().await)
    }

    /// Removes the conntrack entries of UDP flows that began while the NAT rules were missing. Only a
    /// flow's first packet passes those rules, so a sender that never pauses would never recover.
    pub(super) async fn forget_untranslated_flows(&mut self) {
        let networks = self
            .desired
            .iter()
            .flat_map(|desired| &desired.overlay.networks);
        let ranges = networks.map(|network| network.range()).collect();
        let flows = Flows::Untranslated(ranges, self.balanced_udp.clone());
        if let Err(error) = flows.forget().await {
            tracing::warn!(%error, "cannot remove the conntrack entries of earlier UDP flows");
        }
    }

    /// Removes the conntrack entries of lookups that were made while port 53 was
    /// not redirected.
    pub(super) async fn forget_unredirected_lookups(&mut self) {
        let Some(desired) = self.desired.as_ref() else {
            return;
        };
        let networks = &desired.overlay.networks;
        if networks.is_empty() {
            return;
        }
        let gateways = networks.iter().map(|network| network.gateway.into());
        let flows = Flows::UnredirectedLookups(gateways.collect());
        if let Err(error) = flows.forget().await {
            tracing::warn!(%error, "cannot remove the conntrack entries of earlier DNS lookups");
        }
    }
}
