//! Integration with the firewalls of the container engine and the host.
//!
//! Engines set the FORWARD policy to DROP and isolate their bridges from each other, and host
//! firewalls drop unknown traffic. Load-balanced packets and DNS queries must still pass, so each
//! swarmr bridge gets accept rules. They go into `DOCKER-USER`, which engines reserve for third
//! parties and evaluate first, or ahead of all other rules if that chain does not exist. swarmr's
//! own table still admits only load-balanced traffic. A drop by another nftables table cannot be
//! overridden, so it is reported instead.

mod engine;
mod engine_rules;
mod rules;

use std::time::Duration;

use thiserror::Error;

pub(crate) use self::engine::EngineRules;
use self::rules::{Bridges, CHAINS, ObservedRules, bridges, change, differences, read, rules};
use super::Family;
use super::obstruction::{self, Obstruction};
use crate::command::{self, CommandError};
use crate::overlay::DesiredOverlay;

pub(super) const DEADLINE: Duration = Duration::from_secs(10);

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
}

/// swarmr's iptables rules for one address family.
#[derive(Debug, Default)]
struct Filter {
    /// The bridges for which the rules were last seen to be installed.
    known: Option<Bridges>,
}

impl Firewall {
    /// Installs the rules for the bridges of `overlay` and removes all other swarmr rules.
    pub async fn put(&mut self, overlay: &DesiredOverlay) -> Result<(), FirewallError> {
        let unseen = !self.is_known() || !self.v4.is_open_for(Family::V4, overlay);
        self.v4.put(Family::V4, overlay).await?;
        self.v6.put(Family::V6, overlay).await?;
        if unseen {
            let bridges = bridges(Family::V4, overlay);
            self.obstructions = obstruction::find(bridges.iter().map(String::as_str)).await;
        }
        Ok(())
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
        let mut found = self.v4.compare(Family::V4, overlay).await?;
        let more = self.v6.compare(Family::V6, overlay).await?;
        found.extend(
            more.into_iter()
                .map(|what| format!("{what} ({})", Family::V6)),
        );
        let bridges = bridges(Family::V4, overlay);
        self.obstructions = obstruction::find(bridges.iter().map(String::as_str)).await;
        Ok(found)
    }

    /// Returns whether the rules were correct at the last check.
    pub(crate) fn is_known(&self) -> bool {
        self.v4.known.is_some() && self.v6.known.is_some()
    }

    /// Makes the next `put` read the rules again. Engines rewrite their chains when they start.
    pub fn doubt(&mut self) {
        *self = Self::default();
    }
}

impl Filter {
    fn is_open_for(&self, family: Family, overlay: &DesiredOverlay) -> bool {
        self.known.as_ref() == Some(&bridges(family, overlay))
    }

    async fn put(&mut self, family: Family, overlay: &DesiredOverlay) -> Result<(), FirewallError> {
        if self.is_open_for(family, overlay) {
            return Ok(());
        }
        self.known = None;
        let bridges = bridges(family, overlay);
        if let Some(standing) = look(family).await? {
            let desired = rules(&bridges, &standing);
            if standing.own != desired {
                restore(family, &change(&standing.own, &desired)).await?;
            }
        }
        self.known = Some(bridges);
        Ok(())
    }

    async fn compare(
        &mut self,
        family: Family,
        overlay: &DesiredOverlay,
    ) -> Result<Vec<String>, FirewallError> {
        self.known = None;
        let bridges = bridges(family, overlay);
        let mut found = Vec::new();
        if let Some(standing) = look(family).await? {
            found = differences(&standing.own, &rules(&bridges, &standing));
        }
        self.known = found.is_empty().then_some(bridges);
        Ok(found)
    }
}

/// Reads the current rules. Returns `None` if iptables is not installed.
async fn look(family: Family) -> Result<Option<ObservedRules>, FirewallError> {
    let program = match family {
        Family::V4 => "iptables",
        Family::V6 => "ip6tables",
    };
    let mut listings = [const { String::new() }; 3];
    for (chain, listing) in CHAINS.iter().zip(&mut listings) {
        match command::run(program, &["-w", "5", "-S", chain], "", DEADLINE).await {
            Ok(text) => *listing = text,
            Err(CommandError::Missing { .. }) => return Ok(None),
            // No such chain, or no such table.
            Err(CommandError::Failed { .. }) => {}
            Err(other) => return Err(other.into()),
        }
    }
    Ok(Some(read(listings.each_ref().map(String::as_str))))
}

async fn restore(family: Family, script: &str) -> Result<(), FirewallError> {
    let program = match family {
        Family::V4 => "iptables-restore",
        Family::V6 => "ip6tables-restore",
    };
    command::run(program, &["-w", "5", "--noflush"], script, DEADLINE).await?;
    Ok(())
}
