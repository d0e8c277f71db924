//! Finds the addresses whose replies depend on a routing rule, such as `from ADDRESS lookup 100`. A host
//! with two uplinks has such rules, so that each reply leaves by the interface of its request.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures::TryStreamExt as _;
use ipnet::IpNet;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use rtnetlink::IpVersion;
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use tokio::time::timeout;

use super::kernel::{DEADLINE, Kernel};
use crate::datapath::default_source;
use crate::host::is_overlay;

/// The built-in tables are `default` (253), `main` (254) and `local` (255).
const DEFAULT_TABLE: u32 = 253;
const LOCAL_TABLE: u32 = 255;

#[derive(Debug, Default)]
pub(super) struct SourceRouting {
    /// Those addresses with their interfaces, in order. The interface of the default route is left out,
    /// because replies take that anyway.
    pub(super) addresses: Vec<(String, IpAddr)>,
    /// The tables that the host's own packets use instead of the main one, which has the overlays' routes.
    pub(super) tables: BTreeSet<u32>,
}

impl SourceRouting {
    pub(super) async fn read(kernel: &Kernel) -> Self {
        let mut rules = Vec::new();
        for version in [IpVersion::V4, IpVersion::V6] {
            let dump = kernel.handle.rule().get(version).execute();
            // A kernel without policy routing refuses the request.
            if let Ok(Ok(messages)) = timeout(DEADLINE, dump.try_collect::<Vec<_>>()).await {
                rules.extend(messages.iter().filter_map(source_and_table));
            }
        }
        let mut found = Self::default();
        if rules.is_empty() {
            return found;
        }
        let interfaces = getifaddrs().into_iter().flatten();
        let own = BTreeSet::from_iter(interfaces.filter_map(host_address));
        for (interface, address) in &own {
            let matching = rules.iter().filter(|(source, _)| source.contains(address));
            let tables = Vec::from_iter(matching.map(|(_, table)| *table));
            let has_default_route = || {
                default_source(*address)
                    .is_ok_and(|source| own.contains(&(interface.clone(), source)))
            };
            if !tables.is_empty() && !has_default_route() {
                found.addresses.push((interface.clone(), *address));
            }
            found.tables.extend(tables);
        }
        found
    }
}

fn source_and_table(rule: &RuleMessage) -> Option<(IpNet, u32)> {
    let mut source = None;
    let mut table = u32::from(rule.header.table);
    for attribute in &rule.attributes {
        match attribute {
            RuleAttribute::Source(address) => source = Some(*address),
            RuleAttribute::Table(id) => table = *id,
            _ => {}
        }
    }
    let source = IpNet::new(source?, rule.header.src_len).ok()?;
    let is_builtin = (DEFAULT_TABLE..=LOCAL_TABLE).contains(&table);
    (rule.header.action == RuleAction::ToTable && !is_builtin).then_some((source, table))
}

fn host_address(interface: InterfaceAddress) -> Option<(String, IpAddr)> {
    let address = interface.address?;
    let v4 = address.as_sockaddr_in().map(|it| it.ip().into());
    let address = v4.or_else(|| address.as_sockaddr_in6().map(|it| it.ip().into()))?;
    // An IPv4 address with a label has that in place of its interface's name, as in `eth1:0`.
    let name = interface.interface_name.split(':').next()?;
    // The name becomes a string in a rule, where these characters have a meaning.
    let is_usable = name != "lo" && !is_overlay(name) && !name.contains(['"', '*', '\\']);
    is_usable.then(|| (name.to_owned(), address))
}
