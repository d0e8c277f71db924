//! The zone `cluster.local` on the network of Kubernetes pods, with the records that Kubernetes' DNS
//! specification defines.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr};

use swarmr_net::dns::{Served, Zone};
use swarmr_spec::kubernetes::CLUSTER_DOMAIN;
use swarmr_spec::namespace::{DEFAULT, short_name};
use swarmr_state::assignment::{AssignedNetwork, AssignedSelector, Assignment, NetworkService};

use super::records::{Records, dashed};
use crate::network::desired::selectors::{on_network, serving_members};
use crate::network::desired::serving_addresses;
use crate::network::gossip_health::Exclusions;
use crate::network::manual_endpoints::EndpointFilter;

struct Builder<'a> {
    /// Names are relative to the domain, and the targets of records are complete.
    records: Records,
    aliases: BTreeMap<String, String>,
    exclusions: &'a Exclusions,
}

/// A task or a manual endpoint of a Service.
struct Member<'a> {
    host: String,
    address: Ipv4Addr,
    targets: &'a [Option<u16>],
}

/// Returns whether Kubernetes has a Service on the network.
pub(super) fn has_zone(assignment: &Assignment, network: &AssignedNetwork) -> bool {
    on_network(assignment, network.id).any(|it| it.kubernetes)
}

/// Returns the network's zone, and adds names to `pointers` for the addresses that have none.
pub(super) fn zone(
    assignment: &Assignment,
    network: &AssignedNetwork,
    exclusions: &Exclusions,
    pointers: &mut BTreeMap<IpAddr, String>,
) -> Option<Zone> {
    if !has_zone(assignment, network) {
        return None;
    }
    let mut builder = Builder {
        records: Records::default(),
        aliases: BTreeMap::new(),
        exclusions,
    };
    for selector in on_network(assignment, network.id) {
        builder.add_selector(assignment, selector);
    }
    for service in &network.services {
        builder.add_service(service);
    }
    let mut records = builder.records;
    for (address, name) in std::mem::take(&mut records.pointers) {
        pointers.entry(address).or_insert(name);
    }
    // A name without records must not exist, or resolvers would end their search at it.
    records.names.retain(|_, it| !it.is_empty());
    records.served.retain(|_, it| !it.is_empty());
    Some(Zone {
        domain: CLUSTER_DOMAIN.to_owned(),
        records: records.into_scope(network),
        aliases: builder.aliases,
    })
}

impl Builder<'_> {
    fn add_selector(&mut self, assignment: &Assignment, selector: &AssignedSelector) {
        let Some(name) = service_name(&selector.name, &selector.namespace) else {
            return;
        };
        if !selector.external_name.is_empty() {
            self.aliases.insert(name, selector.external_name.clone());
            return;
        }
        let host = |hostname: &str, address: Ipv4Addr| match hostname {
            "" => format!("{}.{name}", dashed(address)),
            hostname => format!("{hostname}.{name}"),
        };
        let mut members = Vec::new();
        for member in serving_members(selector, None, self.exclusions) {
            let host = host(&member.hostname, member.address);
            // A host name identifies the pod better than its address does.
            let is_known = self.records.pointers.contains_key(&member.address.into());
            if !member.on_host && (!is_known || !member.hostname.is_empty()) {
                self.records
                    .pointers
                    .insert(member.address.into(), fully_qualified(&host));
            }
            members.push(Member {
                host,
                address: member.address,
                targets: &member.targets,
            });
        }
        // These get no pointer records, because all namespaces would see them for any address.
        let filter = EndpointFilter::new(assignment, selector, self.exclusions);
        members.extend(filter.endpoints().map(|it| Member {
            host: host(&it.hostname, it.address),
            address: it.address,
            targets: &it.targets,
        }));
        for member in &members {
            self.records.add(&member.host, &[member.address]);
        }
        let addresses: Vec<Ipv4Addr> = members.iter().map(|it| it.address).collect();
        self.add_addresses(&name, selector.address, &addresses);
        let mut all = BTreeSet::new();
        for (position, port) in selector.ports.iter().enumerate() {
            let of_members = members
                .iter()
                .filter_map(|it| Some((it.host.clone(), (*it.targets.get(position)?)?)));
            let targets: BTreeSet<(String, u16)> = match selector.address {
                Some(_) => [(name.clone(), port.port)].into(),
                None => of_members.collect(),
            };
            self.records.add_served(
                &name,
                (&port.name, port.port, port.protocol),
                &served(&targets),
            );
            all.extend(targets);
        }
        // Clustered applications list their peers by an SRV query for the name itself.
        if selector.ports.is_empty() && selector.address.is_none() {
            all.extend(members.iter().map(|it| (it.host.clone(), 0)));
        }
        self.records.served.insert(name, served(&all));
    }

    fn add_service(&mut self, service: &NetworkService) {
        let namespace = label_of(&service.namespace);
        for endpoint in &service.endpoints {
            let name = format!("{}.{namespace}.pod", dashed(endpoint.address));
            self.records.add(&name, &[endpoint.address]);
        }
        let name = service_name(&service.name, &service.namespace);
        if let Some(name) = name.filter(|_| !service.is_workload) {
            let serving = serving_addresses(service, self.exclusions);
            self.add_addresses(&name, service.virtual_address, &serving);
        }
    }

    fn add_addresses(&mut self, name: &str, vip: Option<Ipv4Addr>, members: &[Ipv4Addr]) {
        self.records
            .add(name, vip.as_ref().map_or(members, std::slice::from_ref));
        if let Some(vip) = vip {
            self.records
                .pointers
                .insert(vip.into(), fully_qualified(name));
        }
    }
}

/// Returns `SERVICE.NAMESPACE.svc`. A name with a dot, as the second selector service of a load
/// balancer has, gets no records, because it could be that of another Service's member.
fn service_name(name: &str, namespace: &str) -> Option<String> {
    let short = short_name(namespace, name).to_ascii_lowercase();
    (!short.contains('.')).then(|| format!("{short}.{}.svc", label_of(namespace)))
}

const fn label_of(namespace: &str) -> &str {
    if namespace.is_empty() {
        DEFAULT
    } else {
        namespace
    }
}

fn fully_qualified(name: &str) -> String {
    format!("{name}.{CLUSTER_DOMAIN}")
}

fn served(targets: &BTreeSet<(String, u16)>) -> Vec<Served> {
    let records = targets.iter().map(|(name, port)| Served {
        target: fully_qualified(name),
        port: *port,
    });
    records.collect()
}
