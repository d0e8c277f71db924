//! Watches the host's name, addresses, routes and resolvers.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_keepalived::Keepalived;
use swarmr_net::critical::exit_on_panic;
use swarmr_net::host::{HostMonitor, HostTables};
use swarmr_net::overlay::NetlinkError;
use swarmr_net::tick;
use swarmr_state::objects::host_network::{HostAddress, HostNetwork, HostRoute, Prefix};
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

const RESOLV_CONF: &str = "/etc/resolv.conf";
/// Interval for polling the host name and `resolv.conf`, for which there are no change
/// notifications.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval for rereading the kernel's tables if no IPv4 address or route change is notified.
const REREAD_INTERVAL: Duration = Duration::from_secs(30);
/// Delay between a change notification and the read, because changes come in bursts, as when DHCP
/// replaces an address and its routes.
const DEBOUNCE_DELAY: Duration = Duration::from_millis(200);
/// Rate limit for reporting route changes: a burst of this many, then one per `ROUTES_INTERVAL`.
/// Each report changes the node's description, which is a replicated write, and routes change
/// constantly on some hosts.
const ROUTES_BURST: u32 = 20;
const ROUTES_INTERVAL: Duration = Duration::from_secs(180);
/// Maximum numbers of routes and addresses, which keep a node's description small. The routes with
/// the shortest prefixes are kept.
const ROUTES_MAX: usize = 384;
const ADDRESSES_MAX: usize = 128;
/// Routes with a prefix length up to this count as default routes and are not reported. VPN clients
/// replace the default route with two /1 routes.
const DEFAULT_ROUTE_LENGTH: u8 = 1;

/// A snapshot of the host's name and network configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Host {
    pub(crate) name: String,
    pub(crate) network: HostNetwork,
}

/// Reads the host now, and keeps the result current for as long as a receiver exists. Requests to
/// the kernel run on `netlink`.
pub(crate) async fn watch(
    netlink: &Handle,
    keepalived: Keepalived,
) -> anyhow::Result<watch::Receiver<Arc<Host>>> {
    let unreadable = "cannot read the host's addresses and routes";
    let mut monitor = {
        let _runtime = netlink.enter();
        HostMonitor::open().context(unreadable)?
    };
    let mut tables = read_tables(&mut monitor, &keepalived)
        .await
        .unwrap_or_else(|error| {
            tracing::warn!(%error, "{unreadable}; new subnets may overlap them");
            HostTables::default()
        });
    let (sender, receiver) = watch::channel(Arc::new(read(&tables)?));
    tokio::spawn(exit_on_panic(async move {
        let mut reread_at = Instant::now() + REREAD_INTERVAL;
        let mut budget = TokenBucket(Instant::now());
        while !sender.is_closed() {
            tokio::select! {
                () = monitor.changed() => {
                    sleep(DEBOUNCE_DELAY).await;
                    reread_at = Instant::now();
                }
                () = tick::sleep(POLL_INTERVAL) => {}
            }
            if Instant::now() >= reread_at {
                match read_tables(&mut monitor, &keepalived).await {
                    Ok(read) => (tables, reread_at) = (read, Instant::now() + REREAD_INTERVAL),
                    Err(error) => tracing::debug!(%error, "{unreadable}"),
                }
            }
            if let Ok(host) = read(&tables)
                && **sender.borrow() != host
                && (is_urgent(&sender.borrow(), &host) || budget.spend(Instant::now()))
            {
                sender.send_replace(Arc::new(host));
            }
        }
    }));
    Ok(receiver)
}

/// Leaves out the floating IP addresses, so that the node neither reports nor advertises one as its own.
async fn read_tables(
    monitor: &mut HostMonitor,
    keepalived: &Keepalived,
) -> Result<HostTables, NetlinkError> {
    // The list can change while the kernel is being read.
    let mut floating = keepalived.addresses();
    let mut tables = monitor.read().await?;
    floating.extend(keepalived.addresses());
    tables
        .addresses
        .retain(|it| !floating.contains(&it.address));
    // An IPv6 address brings a route to itself.
    let is_floating = |(address, _): (IpAddr, u8)| floating.contains(&address);
    tables
        .routes
        .retain(|it| !it.destination.is_some_and(is_floating));
    Ok(tables)
}

/// Returns whether a change must bypass the rate limit, which applies only to changes of routes and
/// of the engine's own bridges.
fn is_urgent(before: &Host, after: &Host) -> bool {
    let addresses = |host: &Host| {
        let all = host.network.addresses.iter().map(|it| it.address);
        let external = host.network.external_addresses().map(IpAddr::from);
        let addresses = all.filter(IpAddr::is_ipv6).chain(external);
        addresses.collect::<BTreeSet<_>>()
    };
    before.name != after.name
        || before.network.resolvers != after.network.resolvers
        || addresses(before) != addresses(after)
}

/// A token bucket, stored as the time at which it is full again.
struct TokenBucket(Instant);

impl TokenBucket {
    fn spend(&mut self, now: Instant) -> bool {
        let full_at = self.0.max(now) + ROUTES_INTERVAL;
        let is_allowed = full_at <= now + ROUTES_INTERVAL * ROUTES_BURST;
        if is_allowed {
            self.0 = full_at;
        }
        is_allowed
    }
}

fn read(tables: &HostTables) -> anyhow::Result<Host> {
    let name = nix::unistd::gethostname().context("cannot read the host name")?;
    let resolv_conf = std::fs::read(RESOLV_CONF).unwrap_or_default();
    Ok(Host {
        name: name.to_string_lossy().into_owned(),
        network: network(tables, &String::from_utf8_lossy(&resolv_conf)),
    })
}

fn network(tables: &HostTables, resolv_conf: &str) -> HostNetwork {
    let addresses = tables.addresses.iter().filter(|it| is_routable(it.address));
    let addresses = addresses.map(|it| HostAddress {
        address: it.address,
        device: it.device.clone(),
    });
    let routes = tables.routes.iter().filter_map(|route| {
        let (address, length) = route.destination?;
        (length > DEFAULT_ROUTE_LENGTH && is_routable(address)).then(|| HostRoute {
            destination: Prefix { length, address },
            device: route.device.clone(),
        })
    });
    let routes: BTreeSet<HostRoute> = routes.collect();
    let gateways = tables.routes.iter().flat_map(|route| &route.gateways);
    let gateways: BTreeSet<IpAddr> = gateways.copied().filter(|it| is_routable(*it)).collect();
    HostNetwork {
        addresses: addresses.take(ADDRESSES_MAX).collect(),
        routes: routes.into_iter().take(ROUTES_MAX).collect(),
        gateways: gateways.into_iter().take(ADDRESSES_MAX).collect(),
        resolvers: name_servers(resolv_conf).take(ADDRESSES_MAX).collect(),
        data_path_addr: None,
    }
}

/// Returns false for loopback and link-local addresses. They need no reporting, because subnet
/// allocation always avoids those ranges, and every container interface would add one.
fn is_routable(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(address) => !address.is_loopback() && !address.is_link_local(),
        IpAddr::V6(address) => !address.is_loopback() && !address.is_unicast_link_local(),
    }
}

fn name_servers(resolv_conf: &str) -> impl Iterator<Item = IpAddr> {
    resolv_conf.lines().filter_map(|line| {
        let mut words = line.split(['#', ';']).next()?.split_whitespace();
        (words.next()? == "nameserver").then(|| words.next()?.parse().ok())?
    })
}

#[cfg(test)]
mod tests {
    use swarmr_net::host::Route;

    use super::*;

    #[test]
    fn name_servers_keep_their_order_and_comments_are_skipped() {
        let text = "# nameserver 1.1.1.1\r\nnameserver\t10.0.0.9 # office\r\nsearch a\n\
                    nameserver 10.0.0.2;x\nnameservers 8.8.8.8\n  nameserver ::1\nnameserver\n";
        let found: Vec<String> = name_servers(text).map(|it| it.to_string()).collect();
        assert_eq!(found, ["10.0.0.9", "10.0.0.2", "::1"]);
    }

    #[test]
    fn route_changes_are_limited_after_a_burst() {
        let now = Instant::now();
        let mut budget = TokenBucket(now);
        let mut allowed = |at| (0..100).filter(|_| budget.spend(at)).count();
        assert_eq!((allowed(now), allowed(now + ROUTES_INTERVAL)), (20, 1));
    }

    #[test]
    fn default_routes_contribute_only_their_gateways() {
        let route = |destination: Option<(&str, u8)>, gateway: &str| Route {
            destination: destination.map(|(address, length)| (address.parse().unwrap(), length)),
            gateways: gateway.parse().into_iter().collect(),
            device: "eth0".to_owned(),
        };
        let routes = vec![
            route(None, "10.0.0.1"),
            route(Some(("0.0.0.0", 1)), "10.8.0.1"),
            route(Some(("10.0.0.0", 24)), ""),
            route(Some(("fe80::", 64)), ""),
            route(Some(("10.64.0.0", 10)), "10.0.0.1"),
        ];
        let addresses = Vec::new();
        let found = network(&HostTables { addresses, routes }, "");
        let routes: Vec<String> = found
            .routes
            .iter()
            .map(|it| it.destination.to_string())
            .collect();
        assert_eq!(routes, ["10.64.0.0/10", "10.0.0.0/24"]);
        let gateways: Vec<String> = found.gateways.iter().map(IpAddr::to_string).collect();
        assert_eq!(gateways, ["10.0.0.1", "10.8.0.1"]);
    }
}
