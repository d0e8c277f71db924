//! The nftables rules that redirect a container's DNS queries. All functions work
//! in the network namespace of the calling thread.

use std::time::Duration;

use super::{EMBEDDED_RESOLVER, LISTEN_ADDRESS, RELAY_SOURCE};
use crate::balance::Flows;
use crate::command::{self, CommandError};
use crate::dns::DNS_PORT;
use crate::overlay::{Range, Subnet};

const TABLE: &str = "ip swarmr_dns";
/// Priority of the NAT chain. It runs just before the engine's own DNAT rule, which has the usual
/// priority of -100.
const PRIORITY: i32 = -101;
const DEADLINE: Duration = Duration::from_secs(10);

/// Loads the rules, or replaces those of a predecessor in one transaction.
pub(super) async fn install() -> Result<(), CommandError> {
    let resolver = EMBEDDED_RESOLVER.ip();
    let mut rules = format!(
        "add chain {TABLE} output {{ type nat hook output priority {PRIORITY}; }}\n\
         flush chain {TABLE} output\n"
    );
    for protocol in ["udp", "tcp"] {
        rules += &format!(
            "add rule {TABLE} output ip saddr != {RELAY_SOURCE} ip daddr {resolver} \
             {protocol} dport {DNS_PORT} dnat to {LISTEN_ADDRESS}\n"
        );
    }
    // `create` fails if the table already exists. In that case queries were already being
    // redirected, so their conntrack entries need not be flushed.
    match nft(&format!("create table {TABLE}\n{rules}")).await {
        Ok(()) => {
            flush_flows().await;
            Ok(())
        }
        Err(CommandError::Failed { .. }) => nft(&format!("add table {TABLE}\n{rules}")).await,
        Err(error) => Err(error),
    }
}

/// Removes the rules, if there are any.
pub(super) async fn remove() -> Result<(), CommandError> {
    nft(&format!("add table {TABLE}\ndelete table {TABLE}\n")).await
}

/// Deletes the conntrack entries of earlier queries. NAT rules apply to new flows
/// only, so a query that reuses a source port would follow the previous rules.
pub(super) async fn flush_flows() {
    let resolver = Subnet::new(*EMBEDDED_RESOLVER.ip(), 32);
    let ranges = resolver.into_iter().map(|v4| Range { v4, v6: None });
    if let Err(error) = Flows::Of(ranges.collect()).forget().await {
        tracing::debug!(%error, "cannot delete a container's DNS conntrack entries");
    }
}

async fn nft(script: &str) -> Result<(), CommandError> {
    command::run("nft", &["-f", "-"], script, DEADLINE)
        .await
        .map(drop)
}
