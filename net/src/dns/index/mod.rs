//! The resolver's name lookup. Pure.

mod zone;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use self::zone::IndexedZone;
use super::{ClientConfig, DnsNetwork, RecordMap, Served, StackNames, Table, reverse};
use crate::overlay::Subnet;

/// A [`Table`] indexed for lookups.
#[derive(Debug, Default)]
pub struct Index {
    networks: Vec<Network>,
    callers: HashMap<Ipv4Addr, Caller>,
    upstreams: Option<Arc<[SocketAddr]>>,
}

/// A local container's networks and settings, found with a single hash lookup.
#[derive(Debug, Default)]
struct Caller {
    /// The container's networks, as indexes into `Index::networks`. `None` if the table does not
    /// list them.
    networks: Option<Box<[usize]>>,
    stack: Option<Box<str>>,
    namespace: Box<str>,
    upstreams: Option<Arc<[SocketAddr]>>,
    has_external_network: bool,
}

type Names = HashMap<Box<str>, Entry>;

#[derive(Debug)]
struct Network {
    /// The network's name, in lower case and without a trailing dot.
    name: Box<str>,
    subnet: Subnet,
    gateway: Ipv4Addr,
    internal: bool,
    names: Names,
    stacks: BTreeMap<Box<str>, Names>,
    owner: Box<str>,
    private: BTreeMap<Box<str>, Names>,
    hidden: BTreeSet<String>,
    zone: Option<IndexedZone>,
    pointers: HashMap<IpAddr, Box<str>>,
}

/// All records of one name.
#[derive(Debug, Default)]
struct Entry {
    v4: Vec<Ipv4Addr>,
    v6: Vec<Ipv6Addr>,
    served: Vec<Served>,
    alias: Option<Box<str>>,
}

/// The type of a query.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// IPv4 addresses (A).
    V4,
    /// IPv6 addresses (AAAA).
    V6,
    /// The name of an address (PTR).
    Pointer,
    /// The targets and ports of a service (SRV).
    Served,
    /// Any other type.
    Other,
}

/// The result of a lookup.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer<'a> {
    V4(&'a [Ipv4Addr]),
    V6(&'a [Ipv6Addr]),
    Pointer(&'a str),
    Served(&'a [Served]),
    /// The name is an alias (CNAME) for this one.
    Alias(&'a str),
    /// The name exists but has no records of this type.
    Empty,
    /// There is no such name.
    NotFound,
    /// There is no such name in a zone of this resolver, so no other server may be asked.
    NotInZone,
    /// Relay the query to the upstream servers.
    Forward,
    /// The client is on none of the overlays.
    Refused,
}

impl Index {
    /// Indexes `table`. Unknown network IDs in `callers` are ignored.
    pub fn new(table: &Table) -> Self {
        let positions: HashMap<&str, usize> = table
            .networks
            .iter()
            .enumerate()
            .map(|(position, network)| (network.id.as_str(), position))
            .collect();
        let known = |ids: &Vec<String>| -> Box<[usize]> {
            let positions = ids.iter().map(|id| positions.get(id.as_str()).copied());
            positions.flatten().collect()
        };
        let clients = table.clients.iter();
        let mut callers: HashMap<Ipv4Addr, Caller> = clients
            .map(|(address, config)| (*address, Caller::new(config)))
            .collect();
        for (address, ids) in &table.callers {
            callers.entry(*address).or_default().networks = Some(known(ids));
        }
        Self {
            networks: table.networks.iter().map(Network::new).collect(),
            callers,
            upstreams: table.upstreams.as_deref().map(Arc::from),
        }
    }

    /// The upstream servers for `caller`; `None` if the table specifies none.
    pub(super) fn upstreams(&self, caller: Ipv4Addr) -> Option<Arc<[SocketAddr]>> {
        let own = self.callers.get(&caller);
        let own = own.and_then(|caller| caller.upstreams.as_ref());
        own.or(self.upstreams.as_ref()).cloned()
    }

    /// Looks up `name` for the container at `caller`, which queried the resolver at `gateway`.
    /// `name` must be in lower case, without a trailing dot.
    pub fn lookup(
        &self,
        caller: Ipv4Addr,
        gateway: Ipv4Addr,
        name: &str,
        kind: Kind,
    ) -> Answer<'_> {
        let config = self.callers.get(&caller);
        let listed = config.and_then(|config| config.networks.as_deref());
        let networks = || self.networks_of(caller, listed, gateway);
        let queried = (kind == Kind::Pointer)
            .then(|| reverse::address_of(name))
            .flatten();
        let namespace = config.map_or("", |config| &config.namespace);
        let zone = networks().find_map(|network| network.zone.as_ref());
        if let Some(found) = zone.and_then(|zone| zone.find(name)) {
            return found.map_or(Answer::NotInZone, |entry| entry.answer(kind));
        }
        let known = match queried {
            Some(address) => networks()
                .find_map(|network| network.pointers.get(&address))
                .map(|name| Answer::Pointer(name)),
            None => config
                .and_then(|config| config.stack.as_deref())
                .and_then(|stack| find(networks, |network| network.stacks.get(stack), name))
                .or_else(|| find(networks, |network| network.own(namespace), name))
                .or_else(|| zone?.search(name, namespace))
                .or_else(|| find(networks, |network| network.foreign(namespace), name))
                .map(|entry| entry.answer(kind)),
        };
        if let Some(known) = known {
            return known;
        }
        if networks().next().is_none() {
            return Answer::Refused;
        }
        let may_forward = config.is_some_and(|config| config.has_external_network)
            || networks().any(|network| !network.internal);
        if !may_forward || queried.is_some_and(|address| self.is_ours(address)) {
            return Answer::NotFound;
        }
        Answer::Forward
    }

    /// Returns whether the engine's embedded resolver must not be asked for `name` on behalf of
    /// `caller`. The arguments are those of [`lookup`](Self::lookup).
    pub(super) fn is_hidden(&self, caller: Ipv4Addr, gateway: Ipv4Addr, name: &str) -> bool {
        let config = self.callers.get(&caller);
        let listed = config.and_then(|config| config.networks.as_deref());
        let mut networks = self.networks_of(caller, listed, gateway);
        networks.any(|network| network.hidden.contains(name))
    }

    /// Returns the caller's networks, starting with the one on which it sent the query.
    fn networks_of<'a>(
        &'a self,
        caller: Ipv4Addr,
        listed: Option<&'a [usize]>,
        gateway: Ipv4Addr,
    ) -> impl Iterator<Item = &'a Network> {
        let is_queried = move |network: &&Network| network.gateway == gateway;
        let listed = listed.map(|positions| {
            let networks = || positions.iter().filter_map(|at| self.networks.get(*at));
            let others = networks().filter(move |network| !is_queried(network));
            networks().filter(is_queried).chain(others)
        });
        // An unlisted client is the host itself, or a container that is not in the table yet.
        // Assume that it is on the gateway's network if its address is in that subnet.
        let by_subnet = listed.is_none().then(|| {
            let queried = self.networks.iter().filter(is_queried);
            queried.filter(move |network| network.subnet.contains(caller))
        });
        let by_subnet = by_subnet.into_iter().flatten();
        listed.into_iter().flatten().chain(by_subnet)
    }

    /// Returns whether no upstream server can know the name of `address`, so that a reverse lookup
    /// must not be forwarded. RFC 6303 specifies this for IPv6 unique local addresses.
    fn is_ours(&self, address: IpAddr) -> bool {
        match address {
            IpAddr::V4(address) => self.networks.iter().any(|it| it.subnet.contains(address)),
            IpAddr::V6(address) => address.is_unique_local(),
        }
    }
}

/// Looks up `name` in the `names` of each network. An exact match on any network takes precedence
/// over a match of the form `NAME.NETWORK`.
fn find<'a, I: Iterator<Item = &'a Network>>(
    networks: impl Fn() -> I,
    names: impl Fn(&'a Network) -> Option<&'a Names>,
    name: &str,
) -> Option<&'a Entry> {
    let exact = networks().find_map(|network| names(network)?.get(name));
    exact.or_else(|| {
        networks().find_map(|network| {
            let short = name.strip_suffix(&*network.name)?.strip_suffix('.')?;
            names(network)?.get(short)
        })
    })
}

impl Caller {
    fn new(config: &ClientConfig) -> Self {
        Self {
            networks: None,
            stack: config.stack.as_deref().map(Box::from),
            namespace: config.namespace.as_str().into(),
            upstreams: config.upstreams.as_deref().map(Arc::from),
            has_external_network: config.has_external_network,
        }
    }
}

impl Network {
    fn new(network: &DnsNetwork) -> Self {
        Self {
            name: canonical(&network.name),
            subnet: network.subnet,
            gateway: network.gateway,
            internal: network.internal,
            names: entries(&network.names, &network.served),
            stacks: scopes(&network.stacks),
            owner: network.namespaces.owner.as_str().into(),
            private: scopes(&network.namespaces.private),
            hidden: network.namespaces.hidden.clone(),
            zone: network.zone.as_ref().map(IndexedZone::new),
            pointers: boxed(&network.pointers),
        }
    }

    /// Returns the names that belong to `namespace`.
    fn own(&self, namespace: &str) -> Option<&Names> {
        let all = || (&*self.owner == namespace).then_some(&self.names);
        self.private.get(namespace).or_else(all)
    }

    /// Returns the names that everyone sees, unless [`own`](Self::own) has returned them.
    fn foreign(&self, namespace: &str) -> Option<&Names> {
        let is_own = &*self.owner == namespace && !self.private.contains_key(namespace);
        (!is_own).then_some(&self.names)
    }
}

fn scopes(scopes: &BTreeMap<String, StackNames>) -> BTreeMap<Box<str>, Names> {
    let scopes = scopes.iter();
    scopes
        .map(|(scope, own)| (scope.as_str().into(), entries(&own.names, &own.served)))
        .collect()
}

fn entries(
    names: &RecordMap<String, Vec<IpAddr>>,
    served: &RecordMap<String, Vec<Served>>,
) -> Names {
    let mut entries = Names::with_capacity(names.len());
    for (name, addresses) in names {
        let entry = entries.entry(canonical(name)).or_default();
        for address in addresses {
            match address {
                IpAddr::V4(address) => entry.v4.push(*address),
                IpAddr::V6(address) => entry.v6.push(*address),
            }
        }
    }
    for (name, served) in served {
        let entry = entries.entry(canonical(name)).or_default();
        entry.served.clone_from(served);
    }
    entries
}

impl Entry {
    fn answer(&self, kind: Kind) -> Answer<'_> {
        if let Some(target) = &self.alias {
            return Answer::Alias(target);
        }
        match kind {
            Kind::V4 if !self.v4.is_empty() => Answer::V4(&self.v4),
            Kind::V6 if !self.v6.is_empty() => Answer::V6(&self.v6),
            Kind::Served if !self.served.is_empty() => Answer::Served(&self.served),
            _ => Answer::Empty,
        }
    }
}

/// Converts a name to lower case and strips the trailing dot.
pub(super) fn canonical(name: &str) -> Box<str> {
    name.trim_end_matches('.').to_ascii_lowercase().into()
}

fn boxed(pointers: &RecordMap<IpAddr, String>) -> HashMap<IpAddr, Box<str>> {
    let pointers = pointers.iter();
    pointers
        .map(|(address, name)| (*address, name.as_str().into()))
        .collect()
}

#[cfg(test)]
mod tests;
