//! The tables of both families.

use std::net::{Ipv4Addr, Ipv6Addr};

use super::nft::{Nft, NftError, Outcome};
use super::segment::Side;
use super::{BalanceWant, Family};
use crate::overlay::OverlayWant;

/// Our tables in the kernel.
#[derive(Debug, Default)]
pub struct Tables {
    v4: Nft<Ipv4Addr>,
    v6: Nft<Ipv6Addr>,
}

impl Tables {
    /// Makes both tables balance as `balance` says, each in one transaction. A
    /// backend that is on no network of `overlay` is left out, so these must be
    /// in place.
    pub async fn put(
        &mut self,
        overlay: &OverlayWant,
        balance: &BalanceWant,
    ) -> Result<Outcome, NftError> {
        // Neither takes the other's change for a stranger's.
        let one = self.v4.put(&Side::v4(overlay, balance)).await?;
        self.v6.heed(one.edit);
        let other = self.v6.put(&Side::v6(overlay, balance)).await?;
        self.v4.heed(other.edit);
        Ok(Outcome {
            left: one.left || other.left,
            edit: None,
        })
    }

    /// Where the kernel does not hold what was put there: what to do about it,
    /// in words.
    pub async fn compare(&mut self) -> Vec<String> {
        let mut found = self.v4.compare().await;
        let more = self.v6.compare().await;
        found.extend(
            more.into_iter()
                .map(|what| format!("{what} ({})", Family::V6)),
        );
        found
    }

    /// Puts what was put there again if the kernel no longer holds it.
    pub async fn repair(&mut self) -> Result<(), NftError> {
        self.v4.repair().await?;
        self.v6.repair().await
    }

    /// Takes note of how the kernel prints the rules that were put there: for
    /// idle times, once after each change of them. May be dropped before it is
    /// done.
    pub async fn look(&mut self) {
        if self.v4.is_unseen() {
            self.v4.look().await;
        }
        if self.v6.is_unseen() {
            self.v6.look().await;
        }
    }

    /// Whether [`look`](Self::look) has anything to see.
    pub fn is_unseen(&self) -> bool {
        self.v4.is_unseen() || self.v6.is_unseen()
    }

    /// A number that changes whenever another program, iptables included, changes
    /// the nftables ruleset. Costs one netlink request.
    pub(crate) async fn foreign_generation(&mut self) -> Option<u32> {
        let own = self.v4.commits().wrapping_add(self.v6.commits());
        Some(self.v4.generation().await?.wrapping_sub(own))
    }

    /// Removes the tables.
    pub async fn remove(&mut self) -> Result<(), NftError> {
        self.v4.remove().await?;
        self.v6.remove().await
    }
}
