//! A copy of the Docker engine's iptables rules, restored after a firewall reload.
//!
//! The engine writes its rules once and does not notice when they are flushed.
//! Without them containers on its bridges have no outbound traffic, its published
//! ports are not forwarded, and it cannot create networks until it is restarted.
//! The exception is a reload of firewalld, which notifies the engine.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use nix::net::if_::{if_nameindex, if_nametoindex};

use super::engine_rules::{Restore, Snapshot, is_legacy};
use super::rules::{Bridges, bridges};
use super::{DEADLINE, DropPolicies, EngineRulesCache, FirewallError};
use crate::balance::{Family, TABLE};
use crate::command::{self, CommandError};
use crate::overlay::{DesiredOverlay, TUNNEL_PREFIX, bridge_ports};

/// Delay between two checks that must both find a table flushed before the table is restored. A
/// starting engine removes its rules and writes them again, and a firewall reload may take several
/// steps.
const CONFIRM_AFTER: Duration = Duration::from_millis(500);
/// Time that the engine gets to restore its own rules on a host that runs firewalld. The engine
/// abandons its restore if another program creates one of its chains meanwhile. swarmr still
/// restores them afterwards, because firewalld does not announce flushes by other programs.
const FIREWALLD_GRACE_PERIOD: Duration = Duration::from_secs(30);
/// Time after a bridge appears during which every apply copies the engine's rules again, because
/// the engine creates a bridge before it writes the bridge's rules. The periodic drift check finds
/// rules that are written later. The bridge's first container ends this time early.
const NEW_BRIDGE_WINDOW: Duration = Duration::from_secs(10);

/// The saved copies of the engine's IPv4 and IPv6 iptables rules.
#[derive(Debug, Default)]
pub(crate) struct EngineRules {
    /// swarmr's bridges at the last apply. `None` while restoring the engine's rules is disabled.
    bridges: Option<Bridges>,
    /// When the bridges last changed.
    changed_at: Option<Instant>,
    /// The bridges that came or went in the current window, and have had no container since.
    changed: Bridges,
    /// The nftables generation at which the rules were last copied. `None` if they have not been
    /// copied since the bridges changed.
    copied: Option<u32>,
    /// The nftables generation at which the last restore check completed, leaving no rules missing.
    checked: Option<u32>,
    /// When the current [`FIREWALLD_GRACE_PERIOD`] began.
    waiting_since: Option<Instant>,
    /// Whether iptables uses its legacy backend, whose changes do not increment the nftables
    /// generation.
    is_legacy: bool,
    v4: Snapshot,
    v6: Snapshot,
    /// Whether the kernel lacked rules of the copies when it was last read.
    has_missing_rules: bool,
    cache: Option<EngineRulesCache>,
    /// Whether the last write to the cache failed.
    is_cache_outdated: bool,
    drop_policies: DropPolicies,
    /// Whether the previous daemon left no copies.
    started_without_copy: bool,
    /// Whether the whole ruleset was flushed before this daemon started without copies.
    was_flushed: bool,
    /// Whether neither the kernel nor the copy had the engine's rules when they were last read.
    is_lost: bool,
}

impl EngineRules {
    /// Starts with the copies that the previous daemon left in `cache`.
    pub(crate) fn new(cache: Option<EngineRulesCache>) -> Self {
        let saved = cache.as_ref().and_then(|it| it.load(interface_indexes));
        let started_without_copy = saved.is_none();
        let saved = saved.unwrap_or_default();
        Self {
            v4: saved.v4,
            v6: saved.v6,
            drop_policies: saved.drop_policies,
            started_without_copy,
            cache,
            ..Self::default()
        }
    }

    pub(crate) const fn drop_policies(&self) -> DropPolicies {
        self.drop_policies
    }

    /// Has the policies saved for the next daemon, with the next copy.
    pub(crate) fn set_drop_policies(&mut self, policies: DropPolicies) {
        if std::mem::replace(&mut self.drop_policies, policies) != policies {
            self.copied = None;
        }
    }

    /// Looks for the traces of a flush: the devices of an earlier daemon without its table. Call it
    /// before the first change to the host.
    pub(crate) async fn detect_earlier_flush(&mut self) {
        if !self.started_without_copy || !has_overlay_device() {
            return;
        }
        let tables = command::run("nft", &["list", "tables", "ip"], "", DEADLINE).await;
        self.was_flushed = tables.is_ok_and(|it| !it.split_whitespace().any(|word| word == TABLE));
    }

    /// Describes a loss that cannot be repaired from the copies.
    pub(crate) fn fault(&self) -> Option<String> {
        let text = "the Docker engine's iptables rules were flushed, and swarmr has no copy of them: \
                    restart the engine, and check the policy of the FORWARD chain";
        self.is_lost.then(|| text.to_owned())
    }

    /// Records the bridges of the desired state that was just applied. Discards the copies if
    /// `is_enabled` is false, which means that restoring is disabled.
    pub(crate) async fn sync(&mut self, is_enabled: bool, overlay: &DesiredOverlay) {
        if !is_enabled {
            *self = Self {
                cache: self.cache.take(),
                ..Self::default()
            };
            if let Some(cache) = &mut self.cache
                && let Err(error) = cache.clear().await
            {
                tracing::warn!(%error, "cannot delete the saved copy of the engine's iptables rules");
            }
            return;
        }
        self.set_bridges(bridges(Family::V4, overlay));
    }

    fn set_bridges(&mut self, bridges: Bridges) {
        if self.bridges.as_ref() == Some(&bridges) {
            return;
        }
        if !self.expects_rules() {
            self.changed.clear();
        }
        let before = self.bridges.take().unwrap_or_default();
        let changed = before.symmetric_difference(&bridges);
        self.changed.extend(changed.cloned());
        self.changed_at = Some(Instant::now());
        self.copied = None;
        self.bridges = Some(bridges);
    }

    /// Records that the rules were checked after the bridges `in_use` had got a container. The engine
    /// attaches none before it has written a bridge's rules. It goes on changing the ruleset for each
    /// container, and checking after each change would take four processes.
    pub(crate) fn checked_with_containers(&mut self, in_use: &Bridges) {
        if !self.changed.is_empty() && self.changed.is_subset(in_use) {
            self.changed_at = None;
        }
        self.changed.retain(|bridge| !in_use.contains(bridge));
    }

    /// Whether the engine may still be writing the rules of a new bridge.
    pub(crate) fn expects_rules(&self) -> bool {
        self.changed_at
            .is_some_and(|at| at.elapsed() < NEW_BRIDGE_WINDOW)
    }

    /// Whether [`restore`](Self::restore) has work to do even if the ruleset does not change again.
    pub(crate) fn needs_restore(&self) -> bool {
        self.has_missing_rules || self.waiting_since.is_some()
    }

    /// Returns why missing rules are not being restored yet, if that is the case.
    pub(crate) fn waiting_reason(&self) -> Option<String> {
        self.is_in_grace_period().then(|| {
            format!(
                "the engine's iptables rules were flushed: firewalld is running, so the engine has \
                 {} s to restore them before swarmr does",
                FIREWALLD_GRACE_PERIOD.as_secs()
            )
        })
    }

    /// Refreshes the copies, unless the nftables `generation` is the same as at the last copy.
    /// Restores nothing.
    pub(crate) async fn copy(&mut self, generation: Option<u32>) -> Result<(), FirewallError> {
        if generation.is_none() || generation != self.copied || self.is_legacy {
            self.refresh().await?;
            self.copied = generation;
        }
        Ok(())
    }

    /// Returns a description of each table that needs to be restored. Ignores read errors, which
    /// [`restore`](Self::restore) reports.
    pub(crate) async fn compare(&mut self) -> Vec<String> {
        let lost = self.refresh().await.unwrap_or_default();
        lost.iter().map(describe).collect()
    }

    /// Refreshes the copies and restores the tables that have lost the engine's
    /// rules, unless `generation` shows that nothing has changed. Adds what was
    /// done to `restored`.
    pub(crate) async fn restore(
        &mut self,
        generation: Option<u32>,
        restored: &mut Vec<String>,
    ) -> Result<(), FirewallError> {
        let is_unchanged = generation.is_some() && generation == self.checked && !self.is_legacy;
        if is_unchanged && !self.needs_restore() && !self.is_cache_outdated {
            // Containers without rules of their own come and go without a change of the ruleset.
            if self.bridges.is_some() {
                self.update_cache().await;
            }
            return Ok(());
        }
        if !self.refresh().await?.is_empty() {
            if self.should_wait_for_engine().await {
                return Ok(());
            }
            tokio::time::sleep(CONFIRM_AFTER).await;
            if engine_uses_nftables().await {
                (self.v4, self.v6) = Default::default();
            }
            for lost in self.refresh().await? {
                super::restore(lost.0, &lost.1.script).await?;
                restored.push(describe(&lost));
            }
        }
        self.has_missing_rules = false;
        self.waiting_since = None;
        self.checked = generation;
        Ok(())
    }

    /// Starts the grace period if firewalld runs, and returns whether it is still in progress.
    async fn should_wait_for_engine(&mut self) -> bool {
        if self.waiting_since.is_none() && is_firewalld_running().await {
            self.waiting_since = Some(Instant::now());
        }
        self.is_in_grace_period()
    }

    fn is_in_grace_period(&self) -> bool {
        self.waiting_since
            .is_some_and(|since| since.elapsed() < FIREWALLD_GRACE_PERIOD)
    }

    /// Updates the copies from the kernel and returns what has to be restored.
    async fn refresh(&mut self) -> Result<Vec<(Family, Restore)>, FirewallError> {
        let mut lost = Vec::new();
        if self.bridges.is_none() {
            return Ok(lost);
        }
        for (family, copy) in [(Family::V4, &mut self.v4), (Family::V6, &mut self.v6)] {
            let Some(saved) = save(family).await? else {
                continue;
            };
            self.is_legacy |= is_legacy(&saved);
            let tables = copy.update(&saved, |bridge| if_nametoindex(bridge).ok());
            lost.extend(tables.into_iter().map(|table| (family, table)));
        }
        self.has_missing_rules = !lost.is_empty();
        self.is_lost =
            self.v4.lacks_engine_rules(self.was_flushed) && !engine_uses_nftables().await;
        self.was_flushed &= self.is_lost;
        self.update_cache().await;
        Ok(lost)
    }

    /// A failure is only logged, so that a full disk does not prevent repairs from the copy in memory.
    async fn update_cache(&mut self) {
        let Some(cache) = &mut self.cache else {
            return;
        };
        let bridges = self.v4.bridges().chain(self.v6.bridges()).collect();
        let ports = async { bridge_ports(&bridges).await.ok() };
        let result = cache
            .store(&self.v4, &self.v6, self.drop_policies, ports)
            .await;
        if let Err(error) = &result
            && !self.is_cache_outdated
        {
            tracing::warn!(%error, "cannot save the copy of the engine's iptables rules");
        }
        self.is_cache_outdated = result.is_err();
    }
}

fn interface_indexes() -> Option<BTreeSet<u32>> {
    Some(if_nameindex().ok()?.iter().map(|it| it.index()).collect())
}

fn has_overlay_device() -> bool {
    if_nameindex().is_ok_and(|all| {
        let mut all = all.iter();
        all.any(|it| it.name().to_bytes().starts_with(TUNNEL_PREFIX.as_bytes()))
    })
}

fn describe((family, lost): &(Family, Restore)) -> String {
    let table = &lost.table;
    format!("restore the Docker engine's rules in table {table} ({family})")
}

async fn is_firewalld_running() -> bool {
    // firewalld does not answer while it reloads, so a timeout counts as running.
    let state = command::run("firewall-cmd", &["--state"], "", DEADLINE).await;
    !matches!(
        state,
        Err(CommandError::Missing { .. } | CommandError::Failed { .. })
    )
}

/// Returns whether the engine uses its nftables backend. An engine that was switched to that
/// backend has removed its iptables rules on purpose.
async fn engine_uses_nftables() -> bool {
    nftables_listing(Family::V4).await.is_some()
}

/// Lists the table of the engine's nftables backend, if it exists.
pub(super) async fn nftables_listing(family: Family) -> Option<String> {
    let arguments = ["list", "table", family.nft_keyword(), "docker-bridges"];
    command::run("nft", &arguments, "", DEADLINE).await.ok()
}

/// Returns the output of `iptables-save` for `family`, or `None` if the host has no iptables for
/// that family.
async fn save(family: Family) -> Result<Option<String>, FirewallError> {
    let program = match family {
        Family::V4 => "iptables-save",
        Family::V6 => "ip6tables-save",
    };
    match command::run(program, &[], "", DEADLINE).await {
        Ok(saved) => Ok(Some(saved)),
        Err(CommandError::Missing { .. }) => Ok(None),
        // A kernel without IPv6.
        Err(CommandError::Failed { .. }) if family == Family::V6 => Ok(None),
        Err(error) => Err(error.into()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(names: &[&str]) -> Bridges {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn wait_is_not_reported_after_the_grace_period() {
        let mut rules = EngineRules {
            waiting_since: Some(Instant::now()),
            ..EngineRules::default()
        };
        assert!(rules.waiting_reason().is_some());
        rules.waiting_since = Instant::now().checked_sub(FIREWALLD_GRACE_PERIOD);
        assert_eq!(rules.waiting_reason(), None);
        assert!(rules.needs_restore());
    }

    #[test]
    fn rules_are_expected_until_every_new_bridge_has_a_container() {
        let mut rules = EngineRules::default();
        rules.set_bridges(named(&["a", "b"]));
        rules.checked_with_containers(&named(&["a"]));
        assert!(rules.changed_at.is_some());
        rules.checked_with_containers(&named(&["b"]));
        assert!(!rules.expects_rules());
        // Nothing shows when the engine has removed a bridge's rules.
        rules.set_bridges(named(&["a"]));
        rules.checked_with_containers(&named(&["a"]));
        assert!(rules.changed_at.is_some());
    }
}
