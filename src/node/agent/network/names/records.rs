//! The DNS records of a group of services and selector services on one overlay.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarmr_net::dns::{Served, StackNames};
use swarmr_spec::namespace::{DEFAULT, short_name};
use swarmr_spec::service::Protocol;
use swarmr_state::assignment::{
    AssignedNetwork, AssignedSelector, NetworkEndpoint, NetworkService,
};

use crate::network::desired::selectors::serving_members;
use crate::network::desired::{is_starting, named_addresses, serving_addresses};
use crate::network::gossip_health::{Exclusions, PeerFailure};

/// Services and selector services on one network.
#[derive(Default)]
pub(super) struct Group<'a> {
    pub(super) services: Vec<&'a NetworkService>,
    pub(super) selectors: Vec<&'a AssignedSelector>,
}

/// The names that get records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Naming {
    All,
    /// Only the names that identify their namespace: `team_web` and `web.team`.
    Qualified,
}

impl Naming {
    /// Returns the distinct names of a service or selector service.
    pub(super) fn names<'a>(
        self,
        name: &'a str,
        namespace: &str,
        aliases: &'a [String],
    ) -> Vec<Cow<'a, str>> {
        let mut names = vec![Cow::Borrowed(name)];
        let is_default = namespace.is_empty();
        let namespace = if is_default { DEFAULT } else { namespace };
        let short = short_name(namespace, name);
        if self == Self::Qualified || !is_default {
            names.push(format!("{short}.{namespace}").into());
        }
        let chosen = std::iter::once(short).chain(aliases.iter().map(String::as_str));
        for name in chosen.filter(|_| self == Self::All) {
            if !names.iter().any(|it| it.eq_ignore_ascii_case(name)) {
                names.push(name.into());
            }
        }
        names
    }
}

/// Address, pointer and SRV records, by name in lower case.
#[derive(Default)]
pub(super) struct Records {
    pub(super) names: BTreeMap<String, Vec<IpAddr>>,
    pub(super) pointers: BTreeMap<IpAddr, String>,
    pub(super) served: BTreeMap<String, Vec<Served>>,
}

/// The tasks that share one name: those that serve, and those that are starting or not ready.
#[derive(Default)]
struct Candidates {
    serving: Vec<Ipv4Addr>,
    starting: Vec<Ipv4Addr>,
}

impl Records {
    pub(super) fn of(group: &Group<'_>, naming: Naming, exclusions: &Exclusions) -> Self {
        let mut records = Self::default();
        let mut tasks: BTreeMap<String, Candidates> = BTreeMap::new();
        for selector in &group.selectors {
            records.add_selector(selector, naming, exclusions);
        }
        for service in &group.services {
            let names = naming.names(&service.name, &service.namespace, &service.aliases);
            let serving = serving_addresses(service, exclusions);
            let named = (service.virtual_address)
                .map_or_else(|| named_addresses(service, exclusions), |vip| vec![vip]);
            records.add_service(service, &names, &named, &serving);
            let serving: BTreeSet<Ipv4Addr> = serving.into_iter().collect();
            for endpoint in &service.endpoints {
                let serves = serving.contains(&endpoint.address);
                let starts = is_starting(endpoint, exclusions);
                let served_names = if serves { &names[..] } else { &[] };
                for name in records.add_task(service, endpoint, served_names, naming) {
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
    fn add_service(
        &mut self,
        service: &NetworkService,
        names: &[Cow<'_, str>],
        addresses: &[Ipv4Addr],
        serving: &[Ipv4Addr],
    ) {
        for name in names {
            // Several services may share an alias, which then resolves to all of them.
            self.add(name, addresses);
            self.add(&format!("tasks.{name}"), serving);
            for port in &service.ports {
                self.add_served(name, (&port.name, port.target, port.protocol), &[]);
            }
        }
        if let Some(vip) = service.virtual_address {
            self.pointers.insert(vip.into(), service.name.clone());
        }
    }

    /// Adds a selector service's records, which are those of a Kubernetes Service.
    fn add_selector(
        &mut self,
        selector: &AssignedSelector,
        naming: Naming,
        exclusions: &Exclusions,
    ) {
        let members = serving_members(selector, None, exclusions);
        let addresses: Vec<Ipv4Addr> = members.iter().map(|it| it.address).collect();
        let vip = selector.address.as_ref();
        for name in naming.names(&selector.name, &selector.namespace, &selector.aliases) {
            self.add(&name, vip.map_or(&addresses[..], std::slice::from_ref));
            self.add(&format!("tasks.{name}"), &addresses);
            let host = |hostname: &str, address: Ipv4Addr| match hostname {
                "" => format!("{}.{name}", dashed(address)),
                hostname => format!("{hostname}.{name}"),
            };
            for member in &members {
                self.add(&host(&member.hostname, member.address), &[member.address]);
            }
            for (position, port) in selector.ports.iter().enumerate() {
                let of_members = members.iter().filter_map(|member| {
                    let port = (*member.targets.get(position)?)?;
                    Some((host(&member.hostname, member.address), port))
                });
                let targets: BTreeSet<(String, u16)> = match vip {
                    Some(_) => [(selector.name.clone(), port.port)].into(),
                    None => of_members.collect(),
                };
                let targets = targets.into_iter();
                let targets: Vec<_> = targets
                    .map(|(target, port)| Served { target, port })
                    .collect();
                self.add_served(&name, (&port.name, port.port, port.protocol), &targets);
            }
        }
        if let Some(vip) = vip {
            self.pointers.insert((*vip).into(), selector.name.clone());
        }
    }

    /// Adds a task's pointer and SRV records, and returns the names of its address: `web.1`,
    /// `web.1.TASK`, its host name and its container's short id. The SRV records go under
    /// `served_names`.
    fn add_task(
        &mut self,
        service: &NetworkService,
        endpoint: &NetworkEndpoint,
        served_names: &[Cow<'_, str>],
        naming: Naming,
    ) -> Vec<String> {
        let slot = format!("{}.{}", service.name, endpoint.slot);
        let container = format!("{slot}.{}", endpoint.task);
        self.pointers
            .insert(endpoint.address.into(), container.clone());
        for name in served_names {
            for port in &service.ports {
                let target = Served {
                    target: container.clone(),
                    port: port.target,
                };
                self.add_served(name, (&port.name, port.target, port.protocol), &[target]);
            }
        }
        if naming == Naming::Qualified {
            return vec![slot, container];
        }
        let short_slot = match service.namespace.as_str() {
            "" => String::new(),
            namespace => short_name(namespace, &slot).to_owned(),
        };
        let hostname = endpoint.hostname.clone();
        let id = endpoint.container.clone();
        let mut names = vec![slot, container, hostname, id, short_slot];
        names.retain(|name| !name.is_empty());
        names
    }

    /// Adds the records of standalone containers. They never override the name of a service or a
    /// task.
    pub(super) fn add_standalone(&mut self, network: &AssignedNetwork, exclusions: &Exclusions) {
        let mut standalone = Self::default();
        for (node, container) in &network.containers {
            let is_gone = exclusions.silent.get(node) == Some(&PeerFailure::Gone);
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
    pub(super) fn add_ipv6(&mut self, network: &AssignedNetwork) {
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

    /// Takes the records of `other` whose name `is_allowed` and is not taken yet.
    pub(super) fn merge(&mut self, other: Self, is_allowed: impl Fn(&str) -> bool) {
        merge(&mut self.names, other.names, &is_allowed);
        merge(&mut self.served, other.served, &is_allowed);
        self.pointers.extend(other.pointers);
    }

    /// Converts the records to the names of one stack or namespace on `network`.
    pub(super) fn into_scope(mut self, network: &AssignedNetwork) -> StackNames {
        self.add_ipv6(network);
        StackNames {
            names: self.names.into_iter().collect(),
            served: self.served.into_iter().collect(),
        }
    }

    /// Adds SRV records (RFC 2782) for a port of `service`: by its number, and by its name if it
    /// has one.
    pub(super) fn add_served(
        &mut self,
        service: &str,
        port: (&str, u16, Protocol),
        targets: &[Served],
    ) {
        let (name, number, protocol) = port;
        let protocol = match protocol {
            Protocol::Tcp => "_tcp",
            Protocol::Udp => "_udp",
            Protocol::Sctp => "_sctp",
        };
        let named = (!name.is_empty()).then(|| format!("_{name}.{protocol}.{service}"));
        for mut name in named
            .into_iter()
            .chain([format!("_{number}.{protocol}.{service}")])
        {
            name.make_ascii_lowercase();
            self.served
                .entry(name)
                .or_default()
                .extend_from_slice(targets);
        }
    }

    pub(super) fn add(&mut self, name: &str, addresses: &[Ipv4Addr]) {
        let known = self.names.entry(name.to_ascii_lowercase()).or_default();
        let mut seen: BTreeSet<IpAddr> = known.iter().copied().collect();
        let addresses = addresses.iter().map(|address| IpAddr::from(*address));
        known.extend(addresses.filter(|address| seen.insert(*address)));
    }
}

/// Returns the label of a member without a host name, such as `10-0-1-5`.
pub(super) fn dashed(address: Ipv4Addr) -> String {
    address.to_string().replace('.', "-")
}

fn merge<T>(
    records: &mut BTreeMap<String, T>,
    more: BTreeMap<String, T>,
    is_allowed: impl Fn(&str) -> bool,
) {
    for (name, record) in more {
        // The resolver ignores a trailing dot.
        let name = name.trim_end_matches('.');
        if is_allowed(name) {
            records.entry(name.to_owned()).or_insert(record);
        }
    }
}
