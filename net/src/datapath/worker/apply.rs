//! Applies a desired state to the kernel, and cleans up afterwards.

use std::borrow::Cow;
use std::collections::BTreeSet;

use super::Worker;
use crate::balance::{DesiredActivation, DesiredBalancing, Flows, Outcome, PortBinding, Protocol};
use crate::datapath::{DesiredState, Problem};
use crate::overlay::{DesiredOverlay, Plan};

/// The cleanup that remains after a desired state has been applied.
#[must_use]
pub(super) struct Change {
    before: Option<DesiredState>,
    outcome: Outcome,
}

impl Worker {
    /// Applies `want`, and returns the problems and the remaining cleanup.
    pub(super) async fn apply(&mut self, want: DesiredState) -> (Vec<Problem>, Change) {
        let mut problems = Vec::new();
        let is_first = !std::mem::replace(&mut self.has_applied, true);
        if want.tunnel.is_some() {
            self.tunnel(&want, &mut problems).await;
        }
        let plan = self.build(&want.overlay, &mut problems).await;
        let ready = in_place(&want.overlay, plan.as_ref());
        let outcome = if is_first {
            // The rules in the kernel may be those of a release whose resolver
            // listened on port 53. No lookup is lost if the resolver listens before
            // lookups are redirected, and they are marked before the host's
            // firewall requires the mark.
            self.foreign_generation = self.tables.foreign_generation().await;
            self.name(&want, &mut problems).await;
            let outcome = self.balance(&want, &ready, &mut problems).await;
            self.open_firewall(&ready, &mut problems).await;
            outcome
        } else {
            self.open_firewall(&ready, &mut problems).await;
            let outcome = self.balance(&want, &ready, &mut problems).await;
            self.name(&want, &mut problems).await;
            outcome
        };
        self.engine_rules.follow(want.restore_engine_rules, &ready);
        if let Some(plan) = plan {
            let shrunk = self.overlay.shrink(&want.overlay, &plan).await;
            problems.extend(shrunk.into_iter().map(Problem::from));
        }
        self.whole = self.overlay.has_done(&want.overlay);
        if want.tunnel.is_none() {
            self.tunnel(&want, &mut problems).await;
        }
        let before = self.want.replace(want);
        if is_first {
            self.forget_unredirected_lookups().await;
        }
        self.tell(&problems);
        (problems, Change { before, outcome })
    }

    /// Reapplies the latest desired state after devices appeared or disappeared, which happens
    /// several times while a container starts. The backends are unchanged, so this skips the
    /// conntrack dump, which would take a CPU from the container.
    pub(super) async fn follow_devices(&mut self) {
        if let Some(want) = self.want.take() {
            drop(self.apply(want).await);
            self.copy_engine_rules().await;
        }
    }

    /// Deletes the connections that the change made stale. The conntrack dump takes longer than the
    /// whole change did.
    pub(super) async fn settle(&mut self, change: Change) {
        let Some(want) = &self.want else {
            return;
        };
        let before = change.before.as_ref();
        self.leftovers.end(before, want, change.outcome).await;
        // Dropping a large state is slow, so do it in the background.
        drop(tokio::task::spawn_blocking(|| drop(change.before)));
        self.copy_engine_rules().await;
    }

    async fn open_firewall(&mut self, ready: &DesiredOverlay, problems: &mut Vec<Problem>) {
        if let Err(error) = self.firewall.put(ready).await {
            problems.push(error.into());
        }
        let obstructions = self.firewall.obstructions().iter().cloned();
        problems.extend(obstructions.map(Problem::from));
    }

    /// Applies the additive half of the overlay changes.
    async fn build(&mut self, want: &DesiredOverlay, problems: &mut Vec<Problem>) -> Option<Plan> {
        let mut found = Vec::new();
        let mut plan = self.overlay.plan(want, &mut found).await?;
        let mut failed = self.overlay.grow(want, &plan).await;
        if !failed.is_empty() {
            // The devices may have changed since they were read. Retry once.
            found.clear();
            plan = self.overlay.plan(want, &mut found).await?;
            failed = self.overlay.grow(want, &plan).await;
        }
        let all = found.into_iter().chain(failed);
        problems.extend(all.map(Problem::from));
        Some(plan)
    }

    async fn balance(
        &mut self,
        want: &DesiredState,
        ready: &DesiredOverlay,
        problems: &mut Vec<Problem>,
    ) -> Outcome {
        let mut balance = Cow::Borrowed(&want.balance);
        let reserved: BTreeSet<u16> = want
            .overlay
            .networks
            .iter()
            .map(|network| network.port)
            .collect();
        publish_only(&mut balance, |binding| {
            let reserved = binding.protocol == Protocol::Udp && reserved.contains(&binding.port);
            if reserved {
                problems.push(Problem::Reserved { binding });
            }
            !reserved
        });
        let holds = balance.holds(ready);
        match self.services.hold(&holds).await {
            Ok((held, unheld)) => {
                self.unheld = unheld.iter().map(ToString::to_string).collect();
                problems.extend(unheld.into_iter().map(Problem::from));
                publish_only(&mut balance, |binding| held.contains(&binding));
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
                self.take_over_udp(&balance).await;
                self.sleep(&balance.sleep(ready), problems).await;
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
    async fn sleep(&mut self, want: &DesiredActivation, problems: &mut Vec<Problem>) {
        if let Err(error) = self.services.sleep(want).await {
            problems.push(error.into());
        }
        self.is_any_asleep = !want.asleep.is_empty();
        if !self.is_any_asleep {
            self.hear(BTreeSet::new());
        }
    }

    /// Deletes conntrack entries that predate a newly published UDP port, so that the next packet
    /// is balanced even if the sender never pauses.
    async fn take_over_udp(&mut self, balance: &DesiredBalancing) {
        let served: BTreeSet<u16> = balance
            .published
            .iter()
            .filter(|port| port.protocol == Protocol::Udp && !port.backends.is_empty())
            .map(|port| port.port)
            .collect();
        for port in served.difference(&self.balanced_udp) {
            if let Err(error) = Flows::Before(Protocol::Udp, *port).forget().await {
                tracing::warn!(%error, port, "older UDP senders are not balanced");
            }
        }
        self.balanced_udp = served;
    }

    async fn tunnel(&mut self, want: &DesiredState, problems: &mut Vec<Problem>) {
        let want = want.tunnel.as_ref();
        if let Err(error) = self.carrier.put(want, &mut self.services).await {
            problems.push(error.into());
        }
    }

    async fn name(&mut self, want: &DesiredState, problems: &mut Vec<Problem>) {
        match self.services.name(&want.dns).await {
            Ok(unheard) => problems.extend(unheard.into_iter().map(Problem::from)),
            Err(error) => problems.push(error.into()),
        }
    }
}

/// Removes the published ports that `kept` rejects. Copies nothing if it accepts all.
fn publish_only(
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

/// Returns `want` without the networks whose bridge does not exist yet.
pub(super) fn in_place<'a>(
    want: &'a DesiredOverlay,
    plan: Option<&Plan>,
) -> Cow<'a, DesiredOverlay> {
    let missing = plan.map_or(&[][..], |plan| &plan.missing);
    if missing.is_empty() {
        return Cow::Borrowed(want);
    }
    let networks = want.networks.iter().enumerate();
    let present = networks.filter(|(position, _)| !missing.contains(position));
    Cow::Owned(DesiredOverlay {
        networks: present.map(|(_, network)| network.clone()).collect(),
    })
}
