//! Conntrack cleanup after a change: connections to removed backends and on removed networks.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

use super::DesiredState;
use crate::balance::{Balanced, ConntrackError, Flows, Outcome, UdpTargets, Unanswered};
use crate::overlay::Range;

/// Time that a removed backend has to answer a pending connection before its conntrack entry is
/// deleted. Clients retransmit after one second, and the entry must be gone by then so that they
/// reach another backend.
const REPLY_TIMEOUT: Duration = Duration::from_millis(500);

/// Connections that a removed backend has not answered yet, queued by the time at which they are
/// checked again.
#[derive(Debug, Default)]
pub(super) struct ConntrackCleanup {
    unanswered: VecDeque<(Instant, Unanswered)>,
}

impl ConntrackCleanup {
    /// Deletes the connections that became stale in the change from `before` to `desired`.
    pub(super) async fn end(
        &mut self,
        before: Option<&DesiredState>,
        desired: &DesiredState,
        outcome: Outcome,
    ) {
        match delete_stale(before, desired, outcome).await {
            Ok(unanswered) if unanswered.is_empty() => {}
            Ok(unanswered) => {
                let due = Instant::now() + REPLY_TIMEOUT;
                self.unanswered.push_back((due, unanswered));
            }
            Err(error) => {
                tracing::warn!(%error, "cannot delete conntrack entries of removed backends")
            }
        }
        if let Err(error) = delete_departed(before, desired).await {
            tracing::warn!(%error, "cannot move UDP flows to the new backends");
        }
        if let Err(error) = delete_abandoned(before, desired).await {
            tracing::warn!(%error, "cannot move connections away from an unresponsive node");
        }
        if let Err(error) = delete_for_removed_networks(before, desired).await {
            tracing::warn!(%error, "cannot delete conntrack entries of removed networks");
        }
    }

    /// Waits until it is time to check the oldest queued connections again.
    pub(super) async fn due(&self) {
        match self.unanswered.front() {
            Some((due, _)) => sleep_until(*due).await,
            None => std::future::pending().await,
        }
    }

    /// Deletes the due connections that are still unanswered.
    pub(super) async fn delete_unanswered(&mut self) {
        let Some((_, unanswered)) = self.unanswered.pop_front() else {
            return;
        };
        if let Err(error) = unanswered.forget().await {
            tracing::warn!(%error, "cannot delete conntrack entries of unresponsive backends");
        }
    }
}

/// Deletes the connections to containers that no longer serve. Otherwise a client that reuses a
/// source port would reach the dead backend of its previous connection.
async fn delete_stale(
    before: Option<&DesiredState>,
    desired: &DesiredState,
    outcome: Outcome,
) -> Result<Unanswered, ConntrackError> {
    let now = &desired.balance;
    let released_address = before.is_none_or(|before| now.releases_held_address(&before.balance));
    if !outcome.left && !released_address {
        return Ok(Unanswered::default());
    }
    let states = || before.into_iter().chain([desired]);
    let networks = states().flat_map(|desired| &desired.overlay.networks);
    let ranges: BTreeSet<Range> = networks.map(|network| network.range()).collect();
    if ranges.is_empty() {
        // There are no backends, and a dump takes milliseconds even if the table is empty.
        return Ok(Unanswered::default());
    }
    let ports = states()
        .flat_map(|desired| desired.balance.ports())
        .collect();
    let found = Balanced::find(ranges.into_iter().collect(), ports).await?;
    let serving = now.serving_among(&found.backends());
    found.forget_stale(&serving, &now.held).await
}

/// Deletes the UDP flows to containers that have left a switchable VIP. Those containers may keep
/// running, and a sender that never pauses would stay with them forever.
async fn delete_departed(
    before: Option<&DesiredState>,
    desired: &DesiredState,
) -> Result<(), ConntrackError> {
    let departed = before.map(|it| UdpTargets::departed(&it.balance, &desired.balance));
    if let Some(departed) = departed.filter(|it| !it.is_empty()) {
        let ranges = desired.overlay.networks.iter().map(|it| it.range());
        Flows::Departed(departed, ranges.collect()).forget().await?;
    }
    Ok(())
}

/// Deletes the pending connections to nodes that a VIP no longer leads to, so that the clients'
/// retransmissions reach another one.
async fn delete_abandoned(
    before: Option<&DesiredState>,
    desired: &DesiredState,
) -> Result<(), ConntrackError> {
    let left = before.map(|it| &it.balance.node_targets() - &desired.balance.node_targets());
    if let Some(left) = left.filter(|it| !it.is_empty()) {
        Flows::Abandoned(left).forget().await?;
    }
    Ok(())
}

/// Deletes the conntrack entries of removed networks, so that nothing of them stays in the kernel.
async fn delete_for_removed_networks(
    before: Option<&DesiredState>,
    desired: &DesiredState,
) -> Result<(), ConntrackError> {
    let now: BTreeSet<Range> = desired
        .overlay
        .networks
        .iter()
        .map(|it| it.range())
        .collect();
    let before = before.iter().flat_map(|before| &before.overlay.networks);
    let removed: Vec<Range> = before
        .map(|network| network.range())
        .filter(|range| !now.contains(range))
        .collect();
    if !removed.is_empty() {
        Flows::Of(removed).forget().await?;
    }
    Ok(())
}
