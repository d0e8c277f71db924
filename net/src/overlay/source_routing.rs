//! Finds the addresses whose replies depend on a routing rule, such as `from ADDRESS lookup 100`. A host
//! with two uplinks has such rules, so that each reply leaves by the interface of its request.

use std::net::IpAddr;

use futures::TryStreamExt as _;
use ipnet::IpNet;
use nix::ifaddrs::{InterfaceAddress, getifaddrs};
use rtnetlink::IpVersion;
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};

use super::kernel::{DEADLINE, Kernel};
use crate::datapath::default_source;
use crate::host::is_overlay;

/// Returns those addresses with their interfaces, in order. It leaves out the interface of the default
/// route, which replies take anyway.
pub(super) async fn source_routed_addresses(kernel: &Kernel) -> Vec<(String, IpAddr)> {
    let mut sources = Vec::new();
    for version in [IpVersion::V4, IpVersion::V6] {
        let dump = kernel.handle.rule().get(version).execute().try_collect();
        // A kernel without policy routing refuses the request.
        let rules: Vec<RuleMessage> = match tokio::time::timeout(DEADLINE, dump).await {
            Ok(Ok(rules)) => rules,
            _ => continue,
        };
        sources.extend(rules.iter().filter_map(source_of));
    }
    if sources.is_empty() {
        return Vec::new();
    }
    let interfaces = getifaddrs().into_iter().flatten();
    let addresses = Vec::from_iter(interfaces.filter_map(host_address));
    let has_default_route = |interface: &String, family: IpAddr| {
        default_source(family).is_ok_and(|source| addresses.contains(&(interface.clone(), source)))
    };
    let mut routed = addresses.clone();
    routed.retain(|(interface, address)| {
        sources.iter().any(|source| source.contains(address))
            && !has_default_route(interface, *address)
    });
    routed.sort_unstable();
    routed
}

fn source_of(rule: &RuleMessage) -> Option<IpNet> {
    let address = rule
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            RuleAttribute::Source(address) => Some(*address),
            _ => None,
        })?;
    let source = IpNet::new(address, rule.header.src_len).ok();
    source.filter(|_| rule.header.action == RuleAction::ToTable)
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
