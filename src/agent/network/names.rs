//! The DNS names of services, tasks and standalone containers on each overlay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarmr_net::dns::{DnsNetwork, Served, StackNames};
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{AssignedNetwork, NetworkEndpoint, NetworkService, ServicePort};

use super::desired::{net_subnet, serving_addresses, silence};
use super::gossip_health::{Exclusions, PeerFailure};

/// Builds the DNS records of each network. Tasks that `out` excludes are omitted from the answers.
pub(crate) fn of(networks: &[AssignedNetwork], out: &Exclusions) -> Vec<DnsNetwork> {
    let mut tables: Vec<DnsNetwork> = networks.iter().map(|it| table(it, out)).collect();
    let contested = contested_names(networks);
    if !contested.is_empty() {
        for (network, table) in networks.iter().zip(&mut tables) {
            table.stacks = stack_names(network, &contested, out);
        }
    }
    tables
}

fn table(network: &AssignedNetwork, out: &Exclusions) -> DnsNetwork {
    let mut records = Records::of(network.services.iter(), out);
    records.add_standalone(network, out);
    records.add_ipv6(network);
    DnsNetwork {
        id: network.id.to_string(),
        name: network.name.clone(),
        subnet: net_subnet(network.subnet),
        gateway: network.gateway,
        internal: network.internal,
        names: records.names,
        pointers: records.pointers,
        served: records.served,
        stacks: BTreeMap::new(),
    }
}

/// Returns the names that users chose for a service and its tasks. Other names contain a unique ID.
fn chosen_names(service: &NetworkService) -> impl Iterator<Item = &String> {
    let hostnames = service.endpoints.iter().map(|endpoint| &endpoint.hostname);
    let hostnames = hostnames.filter(|hostname| !hostname.is_empty());
    service_names(service).chain(hostnames)
}

fn service_names(service: &NetworkService) -> impl Iterator<Item = &String> {
    std::iter::once(&service.name).chain(&service.aliases)
}

/// Returns the contested names, in lower case: those used both inside a stack and outside it. Only
/// these need a separate DNS answer for the members of each stack.
fn contested_names(networks: &[AssignedNetwork]) -> BTreeSet<String> {
    let services = || networks.iter().flat_map(|network| &network.services);
    if services().all(|service| service.stack.is_none()) {
        return BTreeSet::new();
    }
    let of_services =
        services().flat_map(|it| chosen_names(it).map(|name| (name, it.stack.as_ref())));
    let containers = networks.iter().flat_map(|network| &network.containers);
    let of_containers = containers.flat_map(|(_, it)| it.names.iter().map(|name| (name, None)));
    let (mut owners, mut contested) = (BTreeMap::new(), BTreeSet::new());
    for (name, stack) in of_services.chain(of_containers) {
        let name = name.to_ascii_lowercase();
        if *owners.entry(name.clone()).or_insert(stack) != stack {
            contested.insert(name);
        }
    }
    contested
}

/// Builds the DNS records that apply only within a stack: for each stack, the records of its
/// services on `network` that use a contested name.
fn stack_names(
    network: &AssignedNetwork,
    contested: &BTreeSet<String>,
    out: &Exclusions,
) -> BTreeMap<String, StackNames> {
    let mut stacks: BTreeMap<&String, Vec<&NetworkService>> = BTreeMap::new();
    for service in &network.services {
        let mut names = chosen_names(service);
        if let Some(stack) = &service.stack
            && names.any(|name| contested.contains(&name.to_ascii_lowercase()))
        {
            stacks.entry(stack).or_default().push(service);
        }
    }
    let names = stacks.into_iter().map(|(stack, services)| {
        let mut records = Records::of(services.into_iter(), out);
        records.add_ipv6(network);
        let Records { names, served, .. } = records;
        (stack.clone(), StackNames { names, served })
    });
    names.collect()
}

/// Address, pointer and SRV records, by name in lower case.
#[derive(Default)]
struct Records {
    names: BTreeMap<String, Vec<IpAddr>>,
    pointers: BTreeMap<IpAddr, String>,
    served: BTreeMap<String, Vec<Served>>,
}

/// The tasks that share one name: those that serve, and those that are still starting.
#[derive(Default)]
struct Candidates {
    serving: Vec<Ipv4Addr>,
    starting: Vec<Ipv4Addr>,
}

impl Records {
    fn of<'a>(services: impl Iterator<Item = &'a NetworkService>, out: &Exclusions) -> Self {
        let mut records = Self::default();
        let mut tasks: BTreeMap<String, Candidates> = BTreeMap::new();
        for service in services {
            let serving = serving_addresses(service, out);
            records.add_service(service, &serving);
            let serving: BTreeSet<Ipv4Addr> = serving.into_iter().collect();
            for endpoint in &service.endpoints {
                let serves = serving.contains(&endpoint.address);
                let starts = endpoint.starting
                    && !out.dead.contains(&endpoint.task)
                    && silence(endpoint, out) != Some(PeerFailure::Gone);
                for name in records.add_task(service, endpoint, serves) {
                    let candidates = tasks.entry(name.to_ascii_lowercase()).or_default();
                    candidates
                        .serving
                        .extend(serves.then_some(endpoint.address));
                    candidates
                        .starting
                        .extend(starts.then_some(endpoint.address));
                }
            }
        }
        // Starting tasks are listed so that the members of a clustered database can find each
        // other before any of them is healthy. A service's name wins over a task's host name.
        for (name, Candidates { serving, starting }) in tasks {
            let addresses = if serving.is_empty() {
                starting
            } else {
                serving
            };
            let addresses = addresses.into_iter().map(IpAddr::from);
            records
                .names
                .entry(name)
                .or_insert_with(|| addresses.collect());
        }
        records
    }

    /// Adds the records for `web` and `tasks.web`, and the same for each alias.
    fn add_service(&mut self, service: &NetworkService, serving: &[Ipv4Addr]) {
        let vip = service.virtual_address.as_ref();
        for name in service_names(service) {
            // Several services may share an alias, which then resolves to all of them.
            self.add(name, vip.map_or(serving, std::slice::from_ref));
            self.add(&format!("tasks.{name}"), serving);
            for name in service.ports.iter().flat_map(|port| srv_names(port, name)) {
                self.served.entry(name).or_default();
            }
        }
        if let Some(vip) = vip {
            self.pointers.insert((*vip).into(), service.name.clone());
        }
    }

    /// Adds a task's pointer and SRV records, and returns the names of its address: `web.1`,
    /// `web.1.TASK`, its host name and its container's short id.
    fn add_task(
        &mut self,
        service: &NetworkService,
        endpoint: &NetworkEndpoint,
        serves: bool,
    ) -> Vec<String> {
        let slot = format!("{}.{}", service.name, endpoint.slot);
        let container = format!("{slot}.{}", endpoint.task);
        self.pointers
            .insert(endpoint.address.into(), container.clone());
        for name in service_names(service).filter(|_| serves) {
            for port in &service.ports {
                let target = Served {
                    target: container.clone(),
                    port: port.target,
                };
                for name in srv_names(port, name) {
                    self.served.entry(name).or_default().push(target.clone());
                }
            }
        }
        let (hostname, id) = (endpoint.hostname.clone(), endpoint.container.clone());
        let mut names = vec![slot, container, hostname, id];
        names.retain(|name| !name.is_empty());
        names
    }

    /// Adds the records of standalone containers. They never override the name of a service or a
    /// task.
    fn add_standalone(&mut self, network: &AssignedNetwork, out: &Exclusions) {
        let mut standalone = Self::default();
        for (node, container) in &network.containers {
            let is_gone = out.silent.get(node) == Some(&PeerFailure::Gone);
            let Some(address) = container.address.filter(|_| !is_gone) else {
                continue;
            };
            for name in &container.names {
                standalone.add(name, &[address]);
            }
            self.pointers
                .insert(address.into(), container.name().to_owned());
        }
        for (name, addresses) in standalone.names {
            self.names.entry(name).or_insert(addresses);
        }
    }

    /// Adds the IPv6 address that is derived from each IPv4 address. The ingress network gets none,
    /// because the user did not request IPv6 for it and the applications may not support IPv6.
    fn add_ipv6(&mut self, network: &AssignedNetwork) {
        let derived = |address: &IpAddr| match address {
            IpAddr::V4(address) if !network.ingress => network.twin(*address).map(IpAddr::from),
            _ => None,
        };
        for addresses in self.names.values_mut() {
            let ipv6: Vec<IpAddr> = addresses.iter().filter_map(derived).collect();
            addresses.extend(ipv6);
        }
        let pointers = self.pointers.iter();
        let ipv6: Vec<_> = pointers
            .filter_map(|(address, name)| Some((derived(address)?, name.clone())))
            .collect();
        self.pointers.extend(ipv6);
    }

    fn add(&mut self, name: &str, addresses: &[Ipv4Addr]) {
        let known = self.names.entry(name.to_ascii_lowercase()).or_default();
        let mut seen: BTreeSet<IpAddr> = known.iter().copied().collect();
        let addresses = addresses.iter().map(|address| IpAddr::from(*address));
        known.extend(addresses.filter(|address| seen.insert(*address)));
    }
}

/// A port's SRV names (RFC 2782): by its number, and by its name if it has one.
fn srv_names(port: &ServicePort, service: &str) -> impl Iterator<Item = String> {
    let protocol = match port.protocol {
        Protocol::Tcp => "_tcp",
        Protocol::Udp => "_udp",
        Protocol::Sctp => "_sctp",
    };
    let number = Some(format!("_{}.{protocol}.{service}", port.target));
    let named = (!port.name.is_empty()).then(|| format!("_{}.{protocol}.{service}", port.name));
    number.into_iter().chain(named)
}
