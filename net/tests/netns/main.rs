//! Tests of the data path on hosts made of network namespaces. They need root, `ip`, `nft` and
//! `iptables`. Each test builds its own lab, so they run in parallel. A test that cannot build one
//! fails.

#[cfg(test)]
mod addresses;
mod backend_selection;
#[cfg(test)]
mod backends;
#[cfg(test)]
mod balance;
#[cfg(test)]
mod containers;
#[cfg(test)]
mod dns;
#[cfg(test)]
mod firewalls;
#[cfg(test)]
mod fixtures;
#[cfg(test)]
mod host_faults;
#[cfg(test)]
mod idle;
#[cfg(test)]
mod interception;
#[cfg(test)]
mod invalid;
#[cfg(test)]
mod ipv6;
#[cfg(test)]
mod isolation;
#[cfg(test)]
mod lab;
#[cfg(test)]
mod nat;
#[cfg(test)]
mod nodes;
#[cfg(test)]
mod overlay;
#[cfg(test)]
mod policies;
#[cfg(test)]
mod ports;
#[cfg(test)]
mod proxy;
#[cfg(test)]
mod reach;
#[cfg(test)]
mod reload;
#[cfg(test)]
mod scale_to_zero;
#[cfg(test)]
mod site;
#[cfg(test)]
mod tunnel;
#[cfg(test)]
mod tunnel_offload;
#[cfg(test)]
mod vip_ports;
