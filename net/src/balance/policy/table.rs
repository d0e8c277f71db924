//! The kernel's table of network policies: updates, drift checks and counters.

use thiserror::Error;

use super::DesiredPolicies;
use super::render::{Direction, EGRESS, INGRESS, render};
use crate::balance::batch::MAX_EDITS;
use crate::balance::encoding::element_changes;
use crate::balance::listing::Listing;
use crate::balance::nft::DEADLINE;
use crate::balance::ruleset::{Change, removal_of};
use crate::balance::{NftConnection, NftError, Ruleset, TABLE};
use crate::overlay::{DesiredOverlay, OverlayProblem, filter_bridged_frames};
use crate::{command, error_chain};

const FAMILY: &str = "inet";
const FAMILY_NUMBER: u8 = 1;

/// Network policies cannot be put in force.
#[derive(Debug, Error)]
pub enum PolicyError {
    #[error("cannot enforce network policies")]
    Rules(#[from] NftError),
    #[error("cannot enforce network policies without the kernel module br_netfilter")]
    BridgeFilter(#[from] OverlayProblem),
}

/// The numbers of packets that policies have dropped since their table was written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct PolicyDrops {
    pub ingress: u64,
    pub egress: u64,
}

#[derive(Debug, Default)]
pub(in crate::balance) struct PolicyTable {
    /// The last applied table. A failed update leaves it, because the kernel keeps it too.
    applied: Option<Applied>,
    /// Whether the table is known to be absent. An earlier process may have left one.
    is_absent: bool,
    /// Transactions that this process has committed, modulo 2^32.
    commits: u32,
    connection: NftConnection,
}

#[derive(Debug)]
struct Applied {
    ruleset: Ruleset,
    /// The chains as `nft` printed them, once they have been listed.
    baseline: Option<String>,
}

impl PolicyTable {
    pub(in crate::balance) async fn put(
        &mut self,
        overlay: &DesiredOverlay,
        desired: &DesiredPolicies,
    ) -> Result<(), PolicyError> {
        if desired.is_empty() {
            return Ok(self.remove().await?);
        }
        // The rules filter routed packets even if this fails.
        let bridged = filter_bridged_frames().await;
        let ruleset = render(overlay, desired);
        let applied = self.applied.as_ref();
        let is_done = match applied.map(|it| ruleset.change_in(&table(), &it.ruleset)) {
            Some(Change::None) => return Ok(bridged?),
            Some(Change::Script(script)) => self.change(&ruleset, &script).await.is_ok(),
            Some(Change::Rebuild) | None => false,
        };
        if !is_done {
            self.write(&ruleset).await?;
        }
        let before = self.applied.take();
        let same_rules = before.filter(|it| is_done && it.ruleset.chains == ruleset.chains);
        let baseline = same_rules.and_then(|it| it.baseline);
        self.applied = Some(Applied { ruleset, baseline });
        Ok(bridged?)
    }

    /// Turns the applied table into `ruleset`: through netlink if only elements differ, and otherwise
    /// with `script`.
    async fn change(&mut self, ruleset: &Ruleset, script: &str) -> Result<(), NftError> {
        let applied = self.applied.as_ref();
        let batch = applied.and_then(|old| element_changes(FAMILY_NUMBER, &old.ruleset, ruleset));
        let Some(batch) = batch.filter(|batch| batch.requests() <= MAX_EDITS) else {
            return self.commit(script).await;
        };
        let result = self.connection.apply(batch).await;
        result.map_err(NftError::Elements)?;
        self.commits = self.commits.wrapping_add(1);
        Ok(())
    }

    /// Writes the whole table. An existing one is changed in place if possible, because a packet
    /// could pass between the base chains of a deleted table and those of its replacement.
    async fn write(&mut self, ruleset: &Ruleset) -> Result<(), NftError> {
        self.is_absent = false;
        if let Ok(text) = list("--stateless").await
            && let observed = Listing::read(&text).as_ruleset(ruleset)
            && let Some(script) = ruleset.change_in(&table(), &observed).into_script()
            && !is_disabled(&text, ruleset)
            && self.commit(&script).await.is_ok()
        {
            return Ok(());
        }
        self.commit(&ruleset.replacement_of(&table())).await
    }

    /// Compares the kernel's table with the applied one and describes the repairs needed.
    pub(in crate::balance) async fn compare(&mut self) -> Vec<String> {
        let Some(applied) = &mut self.applied else {
            return Vec::new();
        };
        let text = match list("--stateless").await {
            Ok(text) => text,
            Err(error) => {
                let reason = error_chain(&error);
                return vec![format!("recreate the table of network policies: {reason}")];
            }
        };
        let listing = Listing::read(&text);
        let desired = &applied.ruleset;
        let mut found = listing.differences::<std::net::Ipv4Addr>(desired, &[]);
        let is_modified = applied
            .baseline
            .as_ref()
            .is_some_and(|it| *it != listing.chains)
            || listing.as_ruleset(desired).collections != desired.collections
            || is_disabled(&text, desired);
        if found.is_empty() && is_modified {
            found.push("restore the rules: they were modified after they were applied".to_owned());
        }
        if found.is_empty() {
            applied.baseline = Some(listing.chains);
        }
        let found = found.into_iter();
        found.map(|it| format!("{it} (network policies)")).collect()
    }

    /// Rewrites the table if it has drifted.
    pub(in crate::balance) async fn repair(&mut self) -> Result<(), NftError> {
        let is_intact = self.compare().await.is_empty();
        let Some(applied) = self.applied.as_ref().filter(|_| !is_intact) else {
            return Ok(());
        };
        let ruleset = applied.ruleset.clone();
        // If this fails, the next update writes the table again and reports its own failure.
        self.applied = None;
        self.write(&ruleset).await?;
        let baseline = None;
        self.applied = Some(Applied { ruleset, baseline });
        self.look().await;
        Ok(())
    }

    /// Saves how `nft` prints the applied rules, as the baseline for drift checks. Cancel-safe.
    pub(in crate::balance) async fn look(&mut self) {
        self.compare().await;
        if let Some(applied) = &mut self.applied {
            // If the table is damaged, the next comparison reports it.
            applied.baseline.get_or_insert_default();
        }
    }

    pub(in crate::balance) fn is_unseen(&self) -> bool {
        self.applied
            .as_ref()
            .is_some_and(|it| it.baseline.is_none())
    }

    pub(in crate::balance) async fn drops(&self) -> Option<PolicyDrops> {
        self.applied.as_ref()?;
        let text = list("--terse").await.ok()?;
        Some(PolicyDrops {
            ingress: dropped(&text, INGRESS)?,
            egress: dropped(&text, EGRESS)?,
        })
    }

    pub(in crate::balance) async fn remove(&mut self) -> Result<(), NftError> {
        if self.is_absent {
            return Ok(());
        }
        // Look first, because a kernel without the `inet` family would refuse the removal.
        let tables = command::run("nft", &["list", "tables"], "", DEADLINE).await?;
        let own = format!("table {}", table());
        if tables.lines().any(|line| line.trim() == own) {
            self.commit(&removal_of(&table())).await?;
        }
        self.applied = None;
        self.is_absent = true;
        Ok(())
    }

    pub(in crate::balance) const fn commits(&self) -> u32 {
        self.commits
    }

    async fn commit(&mut self, script: &str) -> Result<(), NftError> {
        command::run("nft", &["-f", "-"], script, DEADLINE).await?;
        self.commits = self.commits.wrapping_add(1);
        Ok(())
    }
}

fn table() -> String {
    format!("{FAMILY} {TABLE}")
}

async fn list(option: &str) -> Result<String, NftError> {
    let arguments = ["-nn", option, "list", "table", FAMILY, TABLE];
    Ok(command::run("nft", &arguments, "", DEADLINE).await?)
}

/// Returns whether a listed table differs from `desired` in a way that refilling its chains would
/// not undo: it is dormant, or a base chain has lost its hook or its policy.
fn is_disabled(listing: &str, desired: &Ruleset) -> bool {
    let mut hooks = desired.chains.values().filter_map(|it| it.hook.as_ref());
    listing.contains("flags dormant")
        || hooks.any(|hook| !listing.contains(&format!("type {hook}; policy accept;")))
}

/// Reads the packet counter of a direction from a listing.
fn dropped(listing: &str, direction: Direction) -> Option<u64> {
    let (_, chain) = listing.split_once(&format!("chain {}_drop {{", direction.name))?;
    let (_, counter) = chain.split_once("packets ")?;
    counter.split_whitespace().next()?.parse().ok()
}
