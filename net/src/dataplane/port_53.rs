//! Handover of DNS from older data plane generations, whose resolver binds port 53 directly instead
//! of relying on a NAT redirect. Such a process outlives its daemon, so an upgrade still meets it.
//!
//! The old process keeps port 53 until the daemon has sent the DNS table to the new process and has
//! written the rules that redirect the port.

use std::path::PathBuf;

use crate::balance::Flows;
use crate::dns::Table;

/// The last generation whose resolver binds port 53.
const LAST_GENERATION: u32 = 4;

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
