//! swarmr's nftables tables, managed together.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::nft::{Nft, NftError, Outcome};
use super::policy::{DesiredPolicies, PolicyDrops, PolicyError, PolicyTable};
use super::segment::{FamilyInputs, Ipv6Mapping};
use super::{DesiredBalancing, Family};
use crate::overlay::DesiredOverlay;
use crate::tunnel::DesiredTunnel;

/// The load balancer's IPv4 and IPv6 tables, and the table of network policies.
#[derive(Debug, Default)]
pub struct Tables {
    v4: Nft<Ipv4Addr>,
    v6: Nft<Ipv6Addr>,
    policies: PolicyTable,
    host: HostInputs,
}

/// The inputs of the tables that the desired overlays and load balancing lack.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HostInputs {
    /// The underlay address of each peer, by its address inside the encrypted tunnel.
    tunnel_peers: Vec<(Ipv4Addr, Ipv4Addr)>,
    local_containers: Vec<Ipv4Addr>,
    source_routed: Vec<(String, IpAddr)>,
}

impl Tables {
    pub(crate) fn with_host_inputs(host: HostInputs) -> Self {
        Self {
            host,
            ..Self::default()
        }
    }

    pub(crate) const fn host_inputs(&self) -> &HostInputs {
        &self.host
    }

    /// Sets the peers whose packets the next `put` attributes to their nodes' addresses.
    pub(crate) fn set_tunnel_peers(&mut self, tunnel: Option<&DesiredTunnel>) {
        let peers = tunnel.into_iter().flat_map(|it| &it.peers);
        self.host.tunnel_peers = peers.map(|it| (it.address, *it.endpoint.ip())).collect();
    }

    /// Sets the addresses that the next `put` protects from invalid packets.
    pub(crate) fn set_local_containers(&mut self, addresses: Vec<Ipv4Addr>) {
        self.host.local_containers = addresses;
    }

    /// Sets the interfaces and addresses whose replies the next `put` has follow the host's routing rules.
    pub(crate) fn set_source_routed(&mut self, addresses: &[(String, IpAddr)]) {
        addresses.clone_into(&mut self.host.source_routed);
    }

    /// Updates the load balancer's tables to match `balance`, each in one transaction. A backend that is on no
    /// network of `overlay` is left out, so the networks must be installed first.
    pub async fn put(
        &mut self,
        overlay: &DesiredOverlay,
        balance: &DesiredBalancing,
    ) -> Result<Outcome, NftError> {
        // Both tables share the nftables generation counter. Report each table's edit to the other,
        // so that the edit is not mistaken for a change by another program.
        let v4 = FamilyInputs {
            tunnel_peers: &self.host.tunnel_peers,
            local_containers: &self.host.local_containers,
            source_routed: &self.host.source_routed,
            ..FamilyInputs::v4(overlay, balance)
        };
        let one = self.v4.put(&v4).await?;
        self.v6.record_own_change(one.edit);
        let dual_stack = overlay.networks.iter().filter(|it| it.subnet6.is_some());
        let local_containers = Ipv6Mapping::of(dual_stack).all(&self.host.local_containers);
        let v6 = FamilyInputs {
            local_containers: &local_containers,
            source_routed: &self.host.source_routed,
            ..FamilyInputs::v6(overlay, balance)
        };
        let other = self.v6.put(&v6).await?;
        self.v4.record_own_change(other.edit);
        Ok(Outcome {
            left: one.left || other.left,
            edit: None,
        })
    }

    /// Updates the table of network policies in one transaction. The networks of `overlay` need not
    /// be installed yet.
    pub async fn put_policies(
        &mut self,
        overlay: &DesiredOverlay,
        policies: &DesiredPolicies,
    ) -> Result<(), PolicyError> {
        self.policies.put(overlay, policies).await
    }

    /// Returns the number of packets that policies have dropped, or `None` without policies.
    pub async fn policy_drops(&self) -> Option<PolicyDrops> {
        self.policies.drops().await
    }

    /// Compares the kernel's tables with the applied state and describes the repairs needed.
    pub async fn compare(&mut self) -> Vec<String> {
        let mut found = self.v4.compare().await;
        let more = self.v6.compare().await;
        found.extend(
            more.into_iter()
                .map(|what| format!("{what} ({})", Family::V6)),
        );
        found.extend(self.policies.compare().await);
        found
    }

    /// Rewrites each table that has drifted from the applied state.
    pub async fn repair(&mut self) -> Result<(), NftError> {
        // A failure of one table must not keep the others from being repaired.
        let policies = self.policies.repair().await;
        self.v4.repair().await?;
        self.v6.repair().await?;
        policies
    }

    /// Lists the tables and saves how `nft` prints the applied rules, as the baseline for drift
    /// checks. Call it when idle, once after each change of the rules. Cancel-safe.
    pub async fn look(&mut self) {
        if self.policies.is_unseen() {
            self.policies.look().await;
        }
        if self.v4.is_unseen() {
            self.v4.look().await;
        }
        if self.v6.is_unseen() {
            self.v6.look().await;
        }
    }

    /// Returns whether the rules have changed since [`look`](Self::look) last saved their listing.
    pub fn is_unseen(&self) -> bool {
        self.v4.is_unseen() || self.v6.is_unseen() || self.policies.is_unseen()
    }

    /// A number that changes whenever another program, iptables included, changes
    /// the nftables ruleset. Costs one netlink request.
    pub(crate) async fn foreign_generation(&mut self) -> Option<u32> {
        let own = self.v4.commits().wrapping_add(self.v6.commits());
        let own = own.wrapping_add(self.policies.commits());
        Some(self.v4.generation().await?.wrapping_sub(own))
    }

    /// Removes the tables.
    pub async fn remove(&mut self) -> Result<(), NftError> {
        self.v4.remove().await?;
        self.v6.remove().await?;
        self.policies.remove().await
    }
}
