//! Handover of DNS to and from older data plane generations, whose resolver binds port 53 directly
//! instead of relying on a NAT redirect.
//!
//! Upgrade: the old process keeps port 53 until the daemon has sent the DNS table to the new
//! process and has written the rules that redirect the port.
//!
//! Downgrade: the older daemon removes those rules before its own data plane process has a DNS
//! table. This process therefore listens on port 53 from the handover until it shuts down.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::time::Duration;

use crate::balance::Flows;
use crate::dns::Table;

/// The last generation whose resolver binds port 53.
const LAST_GENERATION: u32 = 4;
/// Maximum time that this process listens on port 53 after a handover begins, in case the new
/// process never takes over.
pub(super) const HOLD_LIMIT: Duration = Duration::from_secs(300);
/// How long queries that were already redirected get to finish in a downgrade.
pub(super) const LINGER: Duration = Duration::from_secs(2);

/// Returns whether any of these control sockets belongs to a data plane process that binds port 53
/// itself (generation `LAST_GENERATION` or older).
pub(super) fn is_bound_by_any(sockets: &[PathBuf]) -> bool {
    let generation = |socket: &PathBuf| socket.file_stem()?.to_str()?.parse::<u32>().ok();
    sockets
        .iter()
        .filter_map(generation)
        .any(|it| it <= LAST_GENERATION)
}

/// Deletes the conntrack entries of DNS queries that reached port 53 without being redirected. Used
/// in an upgrade, before the old process closes that port. NAT rules apply only to new flows, so a
/// query that reuses a source port would otherwise bypass the redirect and get no answer.
pub(super) async fn flush_flows(table: &Table) {
    let gateways = table.networks.iter().map(|it| it.gateway.into());
    if let Err(error) = Flows::UnredirectedLookups(gateways.collect())
        .forget()
        .await
    {
        tracing::warn!(%error, "cannot delete DNS conntrack entries; some lookups may fail until they expire");
    }
}

/// Deletes the conntrack entries that still redirect DNS queries to this process's port. Used in a
/// downgrade, where a query that reuses a source port would otherwise go to the closed port.
pub(super) async fn flush_redirected_flows(gateways: &BTreeSet<Ipv4Addr>) {
    let gateways = gateways.iter().map(|gateway| (*gateway).into());
    if let Err(error) = Flows::RedirectedLookups(gateways.collect()).forget().await {
        tracing::warn!(%error, "cannot delete DNS conntrack entries; some lookups may fail until they expire");
    }
}
