//! Per-container settings of the node's DNS resolver: the container's stack and namespace, its
//! upstream servers, and whether its queries must bypass the engine's embedded resolver.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use swarmr_net::dns::{ClientConfig, DnsNetwork, Table};
use swarmr_runtime::StandaloneContainer;
use swarmr_spec::engine_network::{NAME_SERVERS_MAX, engine_name};
use swarmr_spec::namespace::DEFAULT;
use swarmr_spec::{NetworkId, TaskId};
use swarmr_state::assignment::{AssignedNetwork, Assignment, DesiredPhase};
use swarmr_state::objects::node::NodeDescription;

use super::names::{add_own_names, stack_key};
use crate::task::config::local_networks_of;

pub(super) const DNS_PORT: u16 = 53;

/// The containers on this node.
pub(crate) struct LocalContainers<'a> {
    /// The PID of each running task's main process.
    pub(crate) task_pids: BTreeMap<TaskId, i64>,
    pub(crate) standalone: &'a [StandaloneContainer],
}

/// Splits a container's `--dns` servers into two lists: those that the node's resolver queries, and
/// those that follow the node's resolver in the container's own list of name servers.
///
/// When the node's resolver refuses a name, the engine queries the second list from inside the
/// container, as in Docker Swarm. That list is limited to two servers, so the node's resolver
/// queries any servers before the last two. It cannot do so if one of those is a loopback address,
/// which refers to the container itself.
pub(crate) fn split_name_servers(servers: &[String]) -> (Vec<IpAddr>, &[String]) {
    let engine_slots = NAME_SERVERS_MAX - 1;
    let (first, last) = servers.split_at(servers.len().saturating_sub(engine_slots));
    let first = first.iter().map(|server| {
        let address = server.parse::<IpAddr>().ok()?.to_canonical();
        (!address.is_loopback() && !address.is_unspecified()).then_some(address)
    });
    match first.collect() {
        Some(first) => (first, last),
        None => (Vec::new(), &servers[..engine_slots]),
    }
}

/// The node's default upstream servers: the engine's `dns` setting, or else `resolv.conf`.
pub(crate) fn default_upstreams(node: &NodeDescription) -> &[IpAddr] {
    match node.engine_dns.as_slice() {
        [] => &node.host_network.resolvers,
        servers => servers,
    }
}

/// Adds the upstream servers and the settings of each local container to `table`.
pub(crate) fn configure(
    table: &mut Table,
    assignment: &Assignment,
    node: &NodeDescription,
    containers: &LocalContainers<'_>,
) {
    // An empty table needs no resolver process.
    if assignment.networks.is_empty() {
        return;
    }
    table.upstreams = Some(with_port(default_upstreams(node).iter().copied()));
    add_host(table, assignment, node);
    let shadowed = shadowed_networks(table, assignment);
    let specs = assignment.specs.iter();
    let specs: BTreeMap<_, _> = specs
        .map(|it| ((it.service, it.spec_version), it))
        .collect();
    let stopping = LazyCell::new(|| address_holders(assignment));
    for task in &assignment.tasks {
        let Some(assigned) = specs.get(&(task.service, task.spec_version)) else {
            continue;
        };
        let spec = &assigned.spec;
        let namespace = &assigned.namespace;
        // A stopped task's address may belong to another container by now. Until then, a task must
        // stay in its namespace, or its names would lead to another's services while it stops.
        if matches!(task.want, DesiredPhase::Stopped | DesiredPhase::Removed)
            && (namespace.is_empty() || !stopping.contains(&task.id))
        {
            continue;
        }
        let dns = spec.task_template.container_spec.dns_config.as_ref();
        let is_shadowed = task
            .attachments
            .iter()
            .any(|it| shadowed.contains(&it.network));
        let config = ClientConfig {
            stack: spec
                .original_stack()
                .map(|stack| stack_key(namespace, stack)),
            namespace: namespace.clone(),
            upstreams: dns.and_then(|dns| own_upstreams(&dns.nameservers, assignment)),
            has_external_network: spec.combines_default_bridge()
                || !local_networks_of(assignment, spec).is_empty(),
            intercept: containers
                .task_pids
                .get(&task.id)
                .copied()
                .filter(|_| is_shadowed),
        };
        add_client(table, task.attachments.iter().map(|it| it.address), config);
    }
    add_own_names(table, assignment);
    for container in containers.standalone.iter().filter(|it| it.pid.is_some()) {
        add_standalone(table, assignment, container, &shadowed);
    }
}

/// Lets pods on the host network use `kube-dns`. The engine masquerades their queries, which then come
/// from one of the host's addresses.
fn add_host(table: &mut Table, assignment: &Assignment, node: &NodeDescription) {
    let Some(dns) = assignment.selectors.iter().find(|it| it.cluster_dns) else {
        return;
    };
    for own in &node.host_network.addresses {
        if let IpAddr::V4(address) = own.address {
            table
                .callers
                .entry(address)
                .or_insert_with(|| vec![dns.network.to_string()]);
        }
    }
}

/// Returns the local tasks that still hold their addresses.
fn address_holders(assignment: &Assignment) -> BTreeSet<TaskId> {
    let services = assignment.networks.iter().flat_map(|it| &it.services);
    let endpoints = services.flat_map(|service| &service.endpoints);
    let local = endpoints.filter(|endpoint| endpoint.node == assignment.node);
    local.map(|endpoint| endpoint.task).collect()
}

fn add_standalone(
    table: &mut Table,
    assignment: &Assignment,
    container: &StandaloneContainer,
    shadowed: &BTreeSet<NetworkId>,
) {
    let attached = assignment.networks.iter().filter_map(|network| {
        let name = engine_name(&network.name, network.id, network.internal);
        Some((network, container.endpoints.get(&name)?.address?))
    });
    let attached: Vec<(&AssignedNetwork, Ipv4Addr)> = attached.collect();
    let networks = || attached.iter().map(|(network, _)| network);
    let ids: Vec<String> = networks().map(|network| network.id.to_string()).collect();
    for (_, address) in &attached {
        table.callers.insert(*address, ids.clone());
    }
    // A container that was connected to the overlay after its creation does not have the node's
    // resolver among its name servers.
    let first_server = container.name_servers.first();
    let uses_resolver = networks().any(|it| first_server == Some(&it.gateway.to_string()));
    let is_shadowed = networks().any(|network| shadowed.contains(&network.id));
    let requested = container.requested_name_servers.as_ref();
    let config = ClientConfig {
        stack: None,
        namespace: String::new(),
        upstreams: requested.and_then(|servers| own_upstreams(servers, assignment)),
        has_external_network: container.endpoints.len() > attached.len(),
        intercept: container.pid.filter(|_| !uses_resolver || is_shadowed),
    };
    add_client(table, attached.iter().map(|(_, address)| *address), config);
}

fn add_client(table: &mut Table, addresses: impl Iterator<Item = Ipv4Addr>, config: ClientConfig) {
    let mut config = config;
    for address in addresses {
        if config != ClientConfig::default() {
            table.clients.insert(address, config.clone());
        }
        // All of these addresses share one network namespace, whose DNS queries need to be
        // intercepted only once.
        config.intercept = None;
    }
}

/// Returns the container's `--dns` servers that the node's resolver queries for it, or `None` if
/// the container has no `--dns`.
fn own_upstreams(requested: &[String], assignment: &Assignment) -> Option<Vec<SocketAddr>> {
    // The host reaches every overlay on this node, so querying an overlay address on a
    // container's behalf would bypass the isolation between networks.
    let is_in_overlay = |server: &IpAddr| {
        assignment.networks.iter().any(|network| match server {
            IpAddr::V4(server) => network.subnet.contains(*server),
            IpAddr::V6(server) => network.subnet6.is_some_and(|it| it.contains(*server)),
        })
    };
    let servers = split_name_servers(requested).0.into_iter();
    (!requested.is_empty()).then(|| with_port(servers.filter(|it| !is_in_overlay(it))))
}

fn with_port(servers: impl Iterator<Item = IpAddr>) -> Vec<SocketAddr> {
    servers.map(|it| SocketAddr::new(it, DNS_PORT)).collect()
}

/// Returns the networks on which the engine's embedded resolver would give a wrong answer.
///
/// The embedded resolver answers queries for the host names and aliases of local containers itself,
/// and returns only the local addresses. That is wrong when the name also belongs to containers on
/// other nodes or to a service, or when the local task is starting while another one serves. It
/// also answers them for other namespaces.
fn shadowed_networks(table: &Table, assignment: &Assignment) -> BTreeSet<NetworkId> {
    let is_shadowed = |network: &AssignedNetwork, table: &DnsNetwork| {
        let tasks = network.services.iter().flat_map(|it| &it.endpoints);
        let tasks = tasks.filter(|it| it.node == assignment.node && !it.hostname.is_empty());
        let mut local: Vec<(&String, Ipv4Addr)> =
            tasks.map(|it| (&it.hostname, it.address)).collect();
        for (_, container) in network
            .containers
            .iter()
            .filter(|it| it.0 == assignment.node)
        {
            let names = container.names.iter();
            local.extend(names.filter_map(|name| Some((name, container.address?))));
        }
        local.into_iter().any(|(name, address)| {
            let name = name.to_ascii_lowercase();
            let answer = table.names.get(&name).into_iter().flatten();
            // With several namespaces, the network is shadowed in any case.
            let is_a_service = table.zone.as_ref().is_some_and(|zone| {
                let name = format!("{name}.{DEFAULT}.svc");
                zone.records.names.contains_key(&name) || zone.aliases.contains_key(&name)
            });
            is_a_service || answer.filter(|it| it.is_ipv4()).any(|it| *it != address)
        })
    };
    let networks = assignment.networks.iter().zip(&table.networks);
    networks
        .filter(|(network, table)| {
            !table.namespaces.hidden.is_empty() || is_shadowed(network, table)
        })
        .map(|(network, _)| network.id)
        .collect()
}

#[cfg(test)]
mod tests {
    use swarmr_runtime::StandaloneEndpoint;

    use super::*;
    use crate::network::desired::tests::assignment;

    fn texts(servers: &[&str]) -> Vec<String> {
        servers.iter().map(|it| (*it).to_owned()).collect()
    }

    #[test]
    fn name_servers_keep_their_order_when_they_are_split() {
        let one = "192.0.2.1";
        let two = "192.0.2.2";
        let three = "192.0.2.3";
        for (servers, first, last) in [
            (&[one, two][..], &[][..], &[one, two][..]),
            (&[one, two, three], &[one], &[two, three]),
            (&["127.0.0.1", two, three], &[], &["127.0.0.1", two]),
        ] {
            let servers = texts(servers);
            let (resolver, engine) = split_name_servers(&servers);
            let resolver: Vec<String> = resolver.iter().map(IpAddr::to_string).collect();
            assert_eq!((resolver, engine.to_vec()), (texts(first), texts(last)));
        }
    }

    #[test]
    fn the_engines_setting_wins_over_resolv_conf() {
        let mut node = NodeDescription::default();
        node.host_network.resolvers = vec!["192.0.2.1".parse().unwrap()];
        assert_eq!(default_upstreams(&node), node.host_network.resolvers);
        node.engine_dns = vec!["192.0.2.2".parse().unwrap()];
        assert_eq!(default_upstreams(&node), node.engine_dns);
    }

    #[test]
    fn the_resolver_never_queries_an_overlay_address_for_a_container() {
        let requested = texts(&["10.0.2.24", "192.0.2.1", "192.0.2.2"]);
        assert_eq!(own_upstreams(&requested, &assignment()), Some(Vec::new()));
        assert_eq!(own_upstreams(&[], &assignment()), None);
    }

    #[test]
    fn only_a_container_that_does_not_list_the_resolver_is_intercepted() {
        let assignment = assignment();
        let network = &assignment.networks[0];
        let address = Ipv4Addr::new(10, 0, 1, 50);
        let endpoint = StandaloneEndpoint {
            address: Some(address),
            ..StandaloneEndpoint::default()
        };
        let gateway = network.gateway.to_string();
        for (name_servers, intercept) in [(vec![gateway], None), (Vec::new(), Some(77))] {
            let name = engine_name(&network.name, network.id, false);
            let container = StandaloneContainer {
                pid: Some(77),
                name_servers,
                endpoints: [(name, endpoint.clone())].into(),
                ..StandaloneContainer::default()
            };
            let mut table = Table::default();
            add_standalone(&mut table, &assignment, &container, &BTreeSet::new());
            assert_eq!(
                table.clients.get(&address).and_then(|it| it.intercept),
                intercept
            );
            assert_eq!(table.callers[&address], [network.id.to_string()]);
        }
    }
}
