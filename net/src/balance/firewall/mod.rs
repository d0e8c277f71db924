//! Integration with the firewalls of the container engine and the host.
//!
//! Engines set the FORWARD policy to DROP and isolate their bridges from each other, and host
//! firewalls drop unknown traffic. Load-balanced packets and DNS queries must still pass, so each
//! swarmr bridge gets accept rules, which `rules` places so that the administrator's rules in
//! `DOCKER-USER` still apply to published ports. swarmr's own table admits only load-balanced
//! traffic. A drop by another nftables table cannot be overridden, so it is reported instead.

mod engine;
mod engine_cache;
mod engine_rules;
mod rules;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use thiserror::Error;

pub(crate) use self::engine::EngineRules;
pub use self::engine_cache::EngineRulesCache;
pub(crate) use self::engine_cache::EngineRulesFile;
use self::rules::{FilterTable, Traffic, bridges};
use super::obstruction::{self, Obstruction};
use super::{Family, PortBinding};
use crate::command::{self, CommandError};
use crate::overlay::DesiredOverlay;

pub(super) const DEADLINE: Duration = Duration::from_secs(10);
/// The most writes of one `put`. After that the rules stay unknown, and the next `put` continues.
const MAX_WRITES: usize = 5;

/// Another firewall's rules could not be read or changed.
#[derive(Debug, Error)]
#[error("cannot add the host firewall rules for containers")]
pub struct FirewallError(#[from] CommandError);

/// Manages swarmr's rules in other firewalls' chains.
#[derive(Debug, Default)]
pub struct Firewall {
    v4: Filter,
    v6: Filter,
    /// The other firewalls' chains that dropped the bridges' traffic at the last check.
    obstructions: Vec<Obstruction>,
    /// The published ports whose connections end at this host.
    relayed: BTreeSet<PortBinding>,
}

/// swarmr's iptables rules for one address family.
#[derive(Debug, Default)]
struct Filter {
    /// The traffic for which the rules were last seen to be complete.
    known: Option<Traffic>,
    /// Whether another program may have displaced the rules since then.
    needs_check: bool,
    /// Whether FORWARD had a drop policy when the table last had swarmr's rules.
    had_drop_policy: bool,
    admits_engine_bridges: bool,
}

/// Whether FORWARD had a drop policy when the table last had swarmr's rules, for each family.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DropPolicies {
    v4: bool,
    v6: bool,
}

impl Firewall {
    /// Continues after a daemon that saw `policies`, so that a flush since then is undone.
    pub(crate) fn after(policies: DropPolicies) -> Self {
        let mut firewall = Self::default();
        firewall.v4.had_drop_policy = policies.v4;
        firewall.v6.had_drop_policy = policies.v6;
        firewall
    }

    pub(crate) const fn drop_policies(&self) -> DropPolicies {
        DropPolicies {
            v4: self.v4.had_drop_policy,
            v6: self.v6.had_drop_policy,
        }
    }

    /// Installs the rules for the bridges of `overlay` and removes all other swarmr rules.
    pub async fn put(&mut self, overlay: &DesiredOverlay) -> Result<(), FirewallError> {
        let bridges = bridges(Family::V4, overlay);
        let has_new_bridges = self.v4.known.as_ref().map(|it| &it.bridges) != Some(&bridges);
        for (family, filter) in [(Family::V4, &mut self.v4), (Family::V6, &mut self.v6)] {
            let traffic = Traffic::new(family, overlay, &self.relayed);
            filter.put(family, traffic).await?;
        }
        if has_new_bridges {
            self.obstructions = obstruction::find(&bridges).await;
        }
        Ok(())
    }

    /// Sets the published ports that the next `put` subjects to `DOCKER-USER` as input.
    pub(crate) fn set_relayed_ports(&mut self, relayed: BTreeSet<PortBinding>) {
        self.relayed = relayed;
    }

    /// Sets whether a drop policy of FORWARD spares the bridges of an engine with the nftables backend.
    /// That engine has no iptables rules of its own, so the policy would cut its containers off.
    pub(crate) fn admit_engine_bridges(&mut self, admits: bool) {
        for filter in [&mut self.v4, &mut self.v6] {
            filter.needs_check |= filter.admits_engine_bridges != admits;
            filter.admits_engine_bridges = admits;
        }
    }

    /// Returns the chains of other firewalls that drop traffic which swarmr's bridges need. Only
    /// the operator can allow that traffic.
    pub(crate) fn obstructions(&self) -> &[Obstruction] {
        &self.obstructions
    }

    /// Returns a description of each difference between the installed and the desired rules.
    pub(crate) async fn compare(
        &mut self,
        overlay: &DesiredOverlay,
    ) -> Result<Vec<String>, FirewallError> {
        let traffic = |family| Traffic::new(family, overlay, &self.relayed);
        let mut found = self.v4.compare(Family::V4, traffic(Family::V4)).await?;
        let more = self.v6.compare(Family::V6, traffic(Family::V6)).await?;
        found.extend(
            more.into_iter()
                .map(|what| format!("{what} ({})", Family::V6)),
        );
        let bridges = bridges(Family::V4, overlay);
        self.obstructions = obstruction::find(&bridges).await;
        Ok(found)
    }

    /// Returns whether the rules were correct at the last check.
    pub(crate) fn is_known(&self) -> bool {
        self.v4.known.is_some() && self.v6.known.is_some()
    }

    /// Makes the next `put` read the rules again. Engines rewrite their chains when they start.
    pub fn doubt(&mut self) {
        self.v4.known = None;
        self.v6.known = None;
    }

    /// Makes the next `put` read the rules again, without treating them as unknown meanwhile.
    pub(crate) fn recheck(&mut self) {
        self.v4.needs_check = true;
        self.v6.needs_check = true;
    }
}

impl Filter {
    async fn put(&mut self, family: Family, traffic: Traffic) -> Result<(), FirewallError> {
        if self.known.as_ref() == Some(&traffic) && !self.needs_check {
            return Ok(());
        }
        self.known = None;
        // Rules are inserted by position, and the engine may move its own between the listing and
        // the write. So only a listing that needs no change ends the loop.
        for _ in 0..MAX_WRITES {
            if !self.correct(family, &traffic).await? {
                self.known = Some(traffic);
                self.needs_check = false;
                break;
            }
        }
        Ok(())
    }

    /// Lists the rules and corrects them. Returns whether it changed anything.
    async fn correct(&mut self, family: Family, traffic: &Traffic) -> Result<bool, FirewallError> {
        let Some(table) = list(family, self.admits_engine_bridges).await? else {
            return Ok(false);
        };
        // A flush of the whole ruleset resets the policy but leaves forwarding on, which would make
        // the host a router.
        if self.had_drop_policy && table.own.is_empty() && !table.drops_forwarded_by_default() {
            restore(family, "*filter\n-P FORWARD DROP\nCOMMIT\n").await?;
            self.had_drop_policy = false;
            return Ok(true);
        }
        let desired = table.desired(traffic);
        let needs_change = table.own != desired;
        if needs_change {
            restore(family, &table.change_to(&desired)).await?;
        }
        self.had_drop_policy = table.drops_forwarded_by_default() && !desired.is_empty();
        Ok(needs_change)
    }

    async fn compare(
        &mut self,
        family: Family,
        traffic: Traffic,
    ) -> Result<Vec<String>, FirewallError> {
        self.known = None;
        let mut found = Vec::new();
        if let Some(table) = list(family, self.admits_engine_bridges).await? {
            let desired = table.desired(&traffic);
            found = table.differences(&desired);
            let has_new_policy = table.drops_forwarded_by_default() != self.had_drop_policy;
            self.needs_check |=
                table.own != desired || (has_new_policy && !traffic.bridges.is_empty());
        }
        self.known = found.is_empty().then_some(traffic);
        Ok(found)
    }
}

/// Reads the filter table. Returns `None` if the host has no iptables for this family.
async fn list(
    family: Family,
    with_engine_bridges: bool,
) -> Result<Option<FilterTable>, FirewallError> {
    let program = match family {
        Family::V4 => "iptables",
        Family::V6 => "ip6tables",
    };
    let mut table = match command::run(program, &["-w", "5", "-S"], "", DEADLINE).await {
        Ok(listing) => FilterTable::parse(&listing),
        // It fails if the kernel lacks the table, or if `nft` has written rules that it cannot list.
        Err(CommandError::Missing { .. } | CommandError::Failed { .. }) => return Ok(None),
        Err(other) => return Err(other.into()),
    };
    if with_engine_bridges && table.drops_engine_traffic() {
        let listing = engine::nftables_listing(family).await;
        table.read_engine_bridges(&listing.unwrap_or_default());
    }
    Ok(Some(table))
}

async fn restore(family: Family, script: &str) -> Result<(), FirewallError> {
    let program = match family {
        Family::V4 => "iptables-restore",
        Family::V6 => "ip6tables-restore",
    };
    command::run(program, &["-w", "5", "--noflush"], script, DEADLINE).await?;
    Ok(())
}
