//! Applies a desired state to the kernel, and cleans up afterwards.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::Worker;
use crate::balance::{DesiredActivation, DesiredBalancing, Flows, Outcome, PortBinding, Protocol};
use crate::datapath::{DesiredState, Problem};
use crate::dataplane::DesiredRules;
use crate::overlay::{DesiredOverlay, Plan};

/// The cleanup that remains after a desired state has been applied.
#[must_use]
pub(super) struct Change {
    before: Option<DesiredState>,
    outcome: Outcome,
}

impl Worker {
    /// Applies `desired`, and returns the problems and the remaining cleanup.
    pub(super) async fn apply(&mut self, desired: DesiredState) -> (Vec<Problem>, Change) {
        let mut problems = Vec::new();
        let is_first = !std::mem::replace(&mut self.has_applied, true);
        if is_first && desired.restore_engine_rules {
            self.engine_rules.detect_earlier_flush().await;
        }
        self.overlay
            .set_node_addresses(&desired.balance.node_addresses);
        self.tables
            .set_local_containers(desired.dns.callers.keys().copied().collect());
        // Policies go first, so that no new path is open before its policy is in force.
        let policies = self
            .tables
            .put_policies(&desired.overlay, &desired.policies);
        problems.extend(policies.await.err().map(Problem::from));
        if desired.tunnel.is_some() {
            self.tunnel(&desired, &mut problems).await;
        }
        let plan = self.build(&desired.overlay, &mut problems).await;
        let ready = with_existing_bridges(&desired.overlay, plan.as_ref());
        self.firewall
            .set_relayed_ports(desired.balance.possibly_relayed_ports());
        self.firewall
            .admit_engine_bridges(desired.restore_engine_rules);
        self.tables.set_tunnel_peers(desired.tunnel.as_ref());
        self.tables.set_source_routed(self.overlay.source_routed());
        let outcome = if is_first {
            // The rules in the kernel may come from a release whose resolver listened on port 53.
            // This order loses no DNS query: first start the resolver, then install the rules that
            // redirect and mark queries, and only then make the host's firewall require the mark.
            self.foreign_generation = self.tables.foreign_generation().await;
            self.name(&desired, &mut problems).await;
            let outcome = self.balance(&desired, &ready, &mut problems).await;
            self.open_firewall(&ready, &mut problems).await;
            outcome
        } else {
            self.open_firewall(&ready, &mut problems).await;
            let outcome = self.balance(&desired, &ready, &mut problems).await;
            self.name(&desired, &mut problems).await;
            outcome
        };
        self.engine_rules
            .sync(desired.restore_engine_rules, &ready)
            .await;
        self.engine_rules
            .set_drop_policies(self.firewall.drop_policies());
        if let Some(plan) = plan {
            let shrunk = self.overlay.shrink(&desired.overlay, &plan).await;
            problems.extend(shrunk.into_iter().map(Problem::from));
        }
        self.is_overlay_complete = self.overlay.is_applied(&desired.overlay);
        if desired.tunnel.is_none() {
            self.tunnel(&desired, &mut problems).await;
        }
        if let Some(rules) = self.unsent_rules.take() {
            let sent = self.services.set_rules(rules).await;
            problems.extend(sent.err().map(Problem::from));
        }
        let before = self.desired.replace(desired);
        if is_first {
            self.forget_unredirected_lookups().await;
        }
        self.apply_problems = problems.iter().map(Problem::explain).collect();
        self.publish_problems();
        (problems, Change { before, outcome })
    }

    /// Reapplies the latest desired state after network devices appeared or disappeared, which
    /// happens several times while a container starts. The backends are unchanged, so this skips
    /// the conntrack dump, which would compete with the starting container for CPU time.
    pub(super) async fn on_devices_changed(&mut self) {
        if let Some(desired) = self.desired.take() {
            drop(self.apply(desired).await);
            self.copy_engine_rules().await;
        }
    }

    /// Deletes the connections that the change made stale. This is a separate step because dumping
    /// the conntrack table takes longer than applying the change.
    pub(super) async fn settle(&mut self, change: Change) {
        let Some(desired) = &self.desired else {
            return;
        };
        let before = change.before.as_ref();
        self.conntrack_cleanup
            .end(before, desired, change.outcome)
            .await;
        // Dropping a large state is slow, so do it in the background.
        drop(tokio::task::spawn_blocking(|| drop(change.before)));
        self.copy_engine_rules().await;
    }

    async fn open_firewall(&mut self, ready: &DesiredOverlay, problems: &mut Vec<Problem>) {
        // Turning on forwarding also sets a drop policy, from which the bridges must be exempt.
        if self.overlay.take_sysctl_change() {
            self.firewall.recheck();
        }
        // The engine writes a new bridge's rules after it has created the bridge, and puts them
        // ahead of swarmr's.
        if self.engine_rules.expects_rules() {
            // Read before `put`, so that a change during it is noticed the next time.
            let generation = self.tables.foreign_generation().await;
            if generation != self.firewall_generation {
                self.firewall.recheck();
            }
            self.firewall_generation = generation;
        }
        if let Err(error) = self.firewall.put(ready).await {
            problems.push(error.into());
        }
        let obstructions = self.firewall.obstructions().iter().cloned();
        problems.extend(obstructions.map(Problem::from));
    }

    /// Applies the overlay changes that add something, and returns the plan. The caller applies the
    /// removals after it has updated the load balancer.
    async fn build(
        &mut self,
        desired: &DesiredOverlay,
        problems: &mut Vec<Problem>,
    ) -> Option<Plan> {
        let mut found = Vec::new();
        let mut plan = self.overlay.plan(desired, &mut found).await?;
        let mut failed = self.overlay.grow(desired, &plan).await;
        if !failed.is_empty() {
            // The devices may have changed since they were read. Retry once.
            found.clear();
            plan = self.overlay.plan(desired, &mut found).await?;
            failed = self.overlay.grow(desired, &plan).await;
        }
        let all = found.into_iter().chain(failed);
        problems.extend(all.map(Problem::from));
        Some(plan)
    }

    async fn balance(
        &mut self,
        desired: &DesiredState,
        ready: &DesiredOverlay,
        problems: &mut Vec<Problem>,
    ) -> Outcome {
        let mut balance = Cow::Borrowed(&desired.balance);
        let reserved: BTreeSet<u16> = desired
            .overlay
            .networks
            .iter()
            .map(|network| network.port)
            .collect();
        retain_published(&mut balance, |binding| {
            let reserved = binding.protocol == Protocol::Udp && reserved.contains(&binding.port);
            if reserved {
                problems.push(Problem::Reserved { binding });
            }
            !reserved
        });
        let holds = balance.holds(ready);
        match self.services.hold(&holds).await {
            Ok((held, unbound_ports)) => {
                self.unbound_ports = unbound_ports.iter().map(ToString::to_string).collect();
                problems.extend(unbound_ports.into_iter().map(Problem::from));
                retain_published(&mut balance, |binding| held.contains(&binding));
            }
            // Assume that the previously published ports are still held.
            Err(error) => problems.push(error.into()),
        }
        match self.tables.put(ready, &balance).await {
            Ok(outcome) => {
                let bindings = holds.into_keys().collect();
                if let Err(error) = self.services.release(&bindings).await {
                    problems.push(error.into());
                }
                self.flush_flows_of_new_udp_ports(&balance).await;
                self.set_activation(&balance.activation(ready), problems)
                    .await;
                if self.services.outlives_daemon() {
                    let file = self.engine_rules_file.clone();
                    self.unsent_rules = Some(Box::new(DesiredRules {
                        overlay: ready.clone(),
                        balance: balance.into_owned(),
                        policies: desired.policies.clone(),
                        host: self.tables.host_inputs().clone(),
                        engine_rules: file.filter(|_| desired.restore_engine_rules),
                    }));
                }
                outcome
            }
            Err(error) => {
                problems.push(error.into());
                Outcome::default()
            }
        }
    }

    /// Updates the scale-to-zero state. This comes last, so that waiting connections are not
    /// released before the rules are in place.
    async fn set_activation(&mut self, desired: &DesiredActivation, problems: &mut Vec<Problem>) {
        if let Err(error) = self.services.set_activation(desired).await {
            problems.push(error.into());
        }
        self.is_any_scaled_to_zero = !desired.asleep.is_empty();
        if !self.is_any_scaled_to_zero {
            self.on_activation(BTreeSet::new());
        }
    }

    /// Deletes conntrack entries that predate a newly published UDP port, so that the next packet
    /// is balanced even if the sender never pauses.
    async fn flush_flows_of_new_udp_ports(&mut self, balance: &DesiredBalancing) {
        let served = balance.balanced_udp_ports();
        for port in served.difference(&self.balanced_udp) {
            if let Err(error) = Flows::Before(Protocol::Udp, *port).forget().await {
                tracing::warn!(%error, port, "cannot delete conntrack entries; existing UDP flows are not load-balanced");
            }
        }
        self.balanced_udp = served;
    }

    async fn tunnel(&mut self, desired: &DesiredState, problems: &mut Vec<Problem>) {
        let desired = desired.tunnel.as_ref();
        if let Err(error) = self.tunnel_backend.put(desired, &mut self.services).await {
            problems.push(error.into());
        }
    }

    async fn name(&mut self, desired: &DesiredState, problems: &mut Vec<Problem>) {
        match self.services.name(&desired.dns).await {
            Ok(dns_problems) => problems.extend(dns_problems.into_iter().map(Problem::from)),
            Err(error) => problems.push(error.into()),
        }
    }
}

/// Removes the published ports for which `kept` returns false. Clones `balance` only if a port is
/// removed.
fn retain_published(
    balance: &mut Cow<'_, DesiredBalancing>,
    mut kept: impl FnMut(PortBinding) -> bool,
) {
    let published = balance.published.iter();
    let kept: Vec<bool> = published.map(|port| kept(port.binding())).collect();
    if kept.iter().all(|kept| *kept) {
        return;
    }
    let mut kept = kept.into_iter();
    let published = &mut balance.to_mut().published;
    published.retain(|_| kept.next().unwrap_or(true));
}

/// Returns `desired` without the networks whose bridge does not exist yet.
pub(super) fn with_existing_bridges<'a>(
    desired: &'a DesiredOverlay,
    plan: Option<&Plan>,
) -> Cow<'a, DesiredOverlay> {
    let missing = plan.map_or(&[][..], |plan| &plan.missing);
    if missing.is_empty() {
        return Cow::Borrowed(desired);
    }
    let networks = desired.networks.iter().enumerate();
    let present = networks.filter(|(position, _)| !missing.contains(position));
    Cow::Owned(DesiredOverlay {
        networks: present.map(|(_, network)| network.clone()).collect(),
    })
}
