//! The DNS names on each overlay, and the namespaces and stacks that see them.
//!
//! A container gets the names of its stack first, then those of its namespace, and then those that
//! everyone on the network sees.

mod cache;
mod cluster;
mod own;
mod records;
mod sharing;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_net::dns::{DnsNetwork, NamespaceNames, StackNames};
use swarmr_spec::engine_network::engine_name;
use swarmr_spec::namespace::DEFAULT;
use swarmr_state::assignment::{AssignedNetwork, Assignment, NetworkService};

pub(crate) use self::cache::NameCache;
pub(super) use self::own::add_own_names;
use self::records::{Group, Naming, Records};
use self::sharing::Services;
use super::desired::net_subnet;
use super::desired::selectors::on_network;
use super::gossip_health::Exclusions;

/// The members of one network, by namespace. The network's own namespace is always listed. What
/// Kubernetes owns has names only in the cluster's zone, so it adds just its namespace.
type Groups<'a> = BTreeMap<&'a str, Group<'a>>;

struct Builder<'a> {
    assignment: &'a Assignment,
    exclusions: &'a Exclusions,
    /// Those of all networks.
    namespaces: BTreeSet<&'a str>,
}

impl Builder<'_> {
    /// Builds the DNS records of `groups` on a network, without the names of stacks and the hidden ones.
    fn table(&self, network: &AssignedNetwork, groups: &Groups<'_>) -> DnsNetwork {
        let assignment = self.assignment;
        let exclusions = self.exclusions;
        let mut scopes = NamespaceNames {
            owner: network.namespace.clone(),
            ..NamespaceNames::default()
        };
        // Every namespace can join the network of pods, so its owner's short names are not public.
        let is_open = groups.len() > 1 && cluster::has_zone(assignment, network);
        let mut records = if is_open {
            Records::default()
        } else {
            Records::of(&groups[&*network.namespace], Naming::All, exclusions)
        };
        records.add_standalone(network, exclusions);
        if groups.len() > 1 {
            records = public_records(
                &network.namespace,
                records,
                is_open,
                groups,
                &self.namespaces,
                exclusions,
            );
            for (namespace, group) in groups {
                let names = Records::of(group, Naming::All, exclusions).into_scope(network);
                scopes.private.insert((*namespace).to_owned(), names);
            }
        }
        let zone = cluster::zone(assignment, network, exclusions, &mut records.pointers);
        records.add_ipv6(network);
        DnsNetwork {
            id: network.id.to_string(),
            name: network.name.clone(),
            subnet: net_subnet(network.subnet),
            gateway: network.gateway,
            internal: network.internal,
            names: records.names.into_iter().collect(),
            pointers: records.pointers.into_iter().collect(),
            served: records.served.into_iter().collect(),
            stacks: BTreeMap::new(),
            namespaces: scopes,
            zone,
        }
    }
}

/// Returns the key of a stack's names. Any service can claim any stack by its label, so the key
/// includes the namespace.
pub(super) fn stack_key(namespace: &str, stack: &str) -> String {
    if namespace.is_empty() && !stack.contains('/') {
        stack.to_owned()
    } else {
        format!("{namespace}/{stack}")
    }
}

fn groups<'a>(assignment: &'a Assignment, network: &'a AssignedNetwork) -> Groups<'a> {
    let mut groups = Groups::from([(&*network.namespace, Group::default())]);
    add_services(&mut groups, &network.services);
    for selector in on_network(assignment, network.id) {
        let group = groups.entry(&selector.namespace).or_default();
        group
            .selectors
            .extend(Some(selector).filter(|it| !it.kubernetes));
    }
    groups
}

fn add_services<'a>(groups: &mut Groups<'a>, services: &'a Services) {
    for service in services {
        let group = groups.entry(&service.namespace).or_default();
        group
            .services
            .extend(Some(&**service).filter(|it| !it.is_workload));
    }
}

/// Returns the records that everyone sees on a network with several namespaces: the qualified
/// names of all, and then `of_owner`. No namespace gets a name that has the form of another's.
/// If the network `is_open` to all, the names of `default` count only with their suffix.
fn public_records(
    owner: &str,
    of_owner: Records,
    is_open: bool,
    groups: &Groups<'_>,
    namespaces: &BTreeSet<&str>,
    exclusions: &Exclusions,
) -> Records {
    let groups = groups.iter();
    let qualified =
        groups.map(|(it, group)| (*it, Records::of(group, Naming::Qualified, exclusions)));
    let mut public = Records::default();
    for (namespace, records) in qualified {
        public.merge(records, |name| {
            owning_namespace(name, namespaces).map_or(!is_open, |it| it == namespace)
        });
    }
    public.merge(of_owner, |name| {
        owning_namespace(name, namespaces).is_none_or(|it| it == owner)
    });
    public
}

/// Returns the namespace that a name in lower case identifies, as `web.team`, `team_web` and
/// `tasks.team_web` do.
fn owning_namespace<'a>(name: &str, namespaces: &BTreeSet<&'a str>) -> Option<&'a str> {
    let by_suffix = name.rsplit_once('.').and_then(|(_, last)| match last {
        DEFAULT => Some(""),
        last => namespaces.get(last).copied(),
    });
    by_suffix.or_else(|| {
        let prefixes = name.rsplit('.').filter_map(|label| label.split_once('_'));
        let mut prefixes = prefixes.filter(|(prefix, _)| !prefix.is_empty());
        prefixes.find_map(|(prefix, _)| namespaces.get(prefix).copied())
    })
}

/// Returns the names that users chose for this node's containers on `network`. The engine's
/// embedded resolver answers them for every container there, whatever its namespace.
fn engine_names(assignment: &Assignment, network: &AssignedNetwork) -> BTreeSet<String> {
    let tasks = network.services.iter().flat_map(|it| &it.endpoints);
    let tasks = tasks.filter(|it| it.node == assignment.node);
    let containers = network.containers.iter();
    let containers = containers.filter(|(node, _)| *node == assignment.node);
    let names = (tasks.map(|it| &it.hostname)).chain(containers.flat_map(|(_, it)| &it.names));
    let suffix = engine_name(&network.name, network.id, network.internal);
    names
        .map(|name| name.trim_end_matches('.'))
        .filter(|name| !name.is_empty())
        .flat_map(|name| [name.to_owned(), format!("{name}.{suffix}")])
        .map(|name| name.to_ascii_lowercase())
        .collect()
}

/// Returns the names that users chose for a service and its tasks. Other names contain a unique ID.
fn chosen_names(service: &NetworkService) -> impl Iterator<Item = Cow<'_, str>> {
    let hostnames = service.endpoints.iter().map(|endpoint| &endpoint.hostname);
    let hostnames = hostnames.filter(|hostname| !hostname.is_empty());
    let names = Naming::All.names(&service.name, &service.namespace, &service.aliases);
    names.into_iter().chain(hostnames.map(Cow::from))
}

/// Returns the contested names, in lower case: those used both inside a stack and outside it. Only
/// these need a separate DNS answer for the members of each stack.
fn contested_names(assignment: &Assignment) -> BTreeSet<String> {
    let networks = &assignment.networks;
    let services = || {
        networks
            .iter()
            .flat_map(|network| &network.services)
            .filter(|it| !it.is_workload)
    };
    if services().all(|service| service.stack.is_none()) {
        return BTreeSet::new();
    }
    let of_services =
        services().flat_map(|it| chosen_names(it).map(|name| (name, it.stack.as_ref())));
    let containers = networks.iter().flat_map(|network| &network.containers);
    let of_containers = containers.flat_map(|(_, it)| it.names.iter().map(Cow::from));
    let selectors = assignment.selectors.iter().filter(|it| !it.kubernetes);
    let of_selectors =
        selectors.flat_map(|it| Naming::All.names(&it.name, &it.namespace, &it.aliases));
    let outside = of_containers.chain(of_selectors).map(|name| (name, None));
    let mut owners = BTreeMap::new();
    let mut contested = BTreeSet::new();
    for (name, stack) in of_services.chain(outside) {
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
    exclusions: &Exclusions,
) -> BTreeMap<String, StackNames> {
    let mut stacks: BTreeMap<String, Group<'_>> = BTreeMap::new();
    for service in network.services.iter().filter(|_| !contested.is_empty()) {
        if let Some(stack) = &service.stack
            && !service.is_workload
            && chosen_names(service).any(|name| contested.contains(&name.to_ascii_lowercase()))
        {
            let group = stacks.entry(stack_key(&service.namespace, stack));
            group.or_default().services.push(service);
        }
    }
    let names = stacks.into_iter().map(|(stack, group)| {
        let records = Records::of(&group, Naming::All, exclusions);
        (stack, records.into_scope(network))
    });
    names.collect()
}
