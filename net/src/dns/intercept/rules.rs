//! The nftables rules that redirect a container's DNS queries. All functions work
//! in the network namespace of the calling thread.

use std::io;

use super::{EMBEDDED_RESOLVER, LISTEN_ADDRESS, RELAY_SOURCE};
use crate::balance::batch::{
    Batch, FLAG_APPEND, FLAG_CREATE, FLAG_EXCLUSIVE, Operation, attribute, data, nested, text,
};
use crate::balance::{Flows, NftConnection, Protocol};
use crate::dns::DNS_PORT;
use crate::overlay::{Range, Subnet};

const TABLE: &str = "swarmr_dns";
const CHAIN: &str = "output";
/// Priority of the NAT chain. It runs just before the engine's own DNAT rule, which has the usual
/// priority of -100.
const PRIORITY: i32 = -101;

/// Attribute types and values of the kernel's `nf_tables.h`.
const CHAIN_NAME: u16 = 3;
const CHAIN_HOOK: u16 = 4;
const CHAIN_TYPE: u16 = 7;
const HOOK_NUMBER: u16 = 1;
const HOOK_PRIORITY: u16 = 2;
const RULE_CHAIN: u16 = 2;
const RULE_EXPRESSIONS: u16 = 4;
const EXPRESSION: u16 = 1;
const EXPRESSION_NAME: u16 = 1;
const EXPRESSION_DATA: u16 = 2;
const COMPARED_DATA: u16 = 3;
const IMMEDIATE_DATA: u16 = 2;
const NAT_PORT_REGISTER: u16 = 5;
const IPV4: u8 = 2;
const OUTPUT_HOOK: u32 = 3;
const NETWORK_HEADER: u32 = 1;
const TRANSPORT_HEADER: u32 = 2;
const EQUAL: u32 = 0;
const NOT_EQUAL: u32 = 1;
const DNAT: u32 = 1;
const REGISTER: u32 = 1;

/// Loads the rules, or replaces those of a predecessor in one transaction.
pub(super) async fn install() -> io::Result<()> {
    let mut connection = NftConnection::default();
    match connection.apply(table(FLAG_EXCLUSIVE)).await {
        Ok(_) => {
            flush_flows().await;
            Ok(())
        }
        // Queries were already being redirected, so their conntrack entries need not be flushed.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            connection.apply(table(0)).await.map(drop)
        }
        Err(error) => Err(error),
    }
}

/// Removes the rules, if there are any.
pub(super) async fn remove() -> io::Result<()> {
    let mut batch = Batch::new(IPV4, TABLE);
    batch.push(Operation::NewTable, FLAG_CREATE, |_| {});
    batch.push(Operation::DeleteTable, 0, |_| {});
    NftConnection::default().apply(batch).await.map(drop)
}

/// Deletes the conntrack entries of earlier queries. NAT rules apply to new flows
/// only, so a query that reuses a source port would follow the previous rules.
pub(super) async fn flush_flows() {
    // A dump walks the table of the whole machine, even if this namespace has no entry.
    let count = std::fs::read_to_string("/proc/sys/net/netfilter/nf_conntrack_count");
    if count.is_ok_and(|count| count.trim() == "0") {
        return;
    }
    let resolver = Subnet::new(*EMBEDDED_RESOLVER.ip(), 32);
    let ranges = resolver.into_iter().map(|v4| Range { v4, v6: None });
    if let Err(error) = Flows::Of(ranges.collect()).forget().await {
        tracing::debug!(%error, "cannot delete a container's DNS conntrack entries");
    }
}

fn table(flags: u16) -> Batch {
    let mut batch = Batch::new(IPV4, TABLE);
    batch.push(Operation::NewTable, FLAG_CREATE | flags, |_| {});
    batch.push(Operation::NewChain, FLAG_CREATE, |body| {
        text(body, CHAIN_NAME, CHAIN);
        text(body, CHAIN_TYPE, "nat");
        nested(body, CHAIN_HOOK, |body| {
            attribute(body, HOOK_NUMBER, &OUTPUT_HOOK.to_be_bytes());
            attribute(body, HOOK_PRIORITY, &PRIORITY.to_be_bytes());
        });
    });
    batch.push(Operation::DeleteRule, 0, |body| {
        text(body, RULE_CHAIN, CHAIN)
    });
    for protocol in [Protocol::Udp, Protocol::Tcp] {
        batch.push(Operation::NewRule, FLAG_CREATE | FLAG_APPEND, |body| {
            text(body, RULE_CHAIN, CHAIN);
            nested(body, RULE_EXPRESSIONS, |body| rule(body, protocol));
        });
    }
    batch
}

/// Encodes `ip saddr != RELAY_SOURCE ip daddr RESOLVER PROTOCOL dport 53 dnat to :LISTEN_PORT`.
fn rule(body: &mut Vec<u8>, protocol: Protocol) {
    let mut compare = |header: u32, offset: u32, operator: u32, value: &[u8]| {
        let field = [REGISTER, header, offset, value.len() as u32];
        expression(body, "payload", &field, |_| {});
        expression(body, "cmp", &[REGISTER, operator], |body| {
            data(body, COMPARED_DATA, value);
        });
    };
    compare(NETWORK_HEADER, 12, NOT_EQUAL, &RELAY_SOURCE.octets());
    compare(NETWORK_HEADER, 16, EQUAL, &EMBEDDED_RESOLVER.ip().octets());
    compare(NETWORK_HEADER, 9, EQUAL, &[protocol.number()]);
    compare(TRANSPORT_HEADER, 2, EQUAL, &DNS_PORT.to_be_bytes());
    expression(body, "immediate", &[REGISTER], |body| {
        data(body, IMMEDIATE_DATA, &LISTEN_ADDRESS.port().to_be_bytes());
    });
    expression(body, "nat", &[DNAT, u32::from(IPV4)], |body| {
        attribute(body, NAT_PORT_REGISTER, &REGISTER.to_be_bytes());
    });
}

/// Encodes an expression whose attributes 1, 2 and so on are `numbers`. `fill` writes the others.
fn expression(body: &mut Vec<u8>, name: &str, numbers: &[u32], fill: impl FnOnce(&mut Vec<u8>)) {
    nested(body, EXPRESSION, |body| {
        text(body, EXPRESSION_NAME, name);
        nested(body, EXPRESSION_DATA, |body| {
            for (kind, number) in (1..).zip(numbers) {
                attribute(body, kind, &number.to_be_bytes());
            }
            fill(body);
        });
    });
}
