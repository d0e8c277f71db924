//! Keeps the names of each network, and builds again only those of the services that have changed.
//!
//! A record depends only on the services that have its name or address. So the table of a few services
//! is right wherever no other service has a share, and two such tables show what has changed in the whole.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::net::Ipv4Addr;
use std::sync::Arc;

use swarmr_net::dns::{DnsNetwork, RecordMap};
use swarmr_spec::network::Subnet;
use swarmr_spec::{NetworkId, NodeId};
use swarmr_state::assignment::{AssignedNetwork, AssignedSelector, Assignment, NetworkService};

use super::records::Group;
use super::sharing::{NameIndex, Services, changed_services};
use super::{Builder, Groups, add_services, contested_names, engine_names, groups, stack_names};
use crate::network::gossip_health::Exclusions;

/// A patch builds the records of each of its services about this many times.
const PATCH_COST: usize = 10;

#[derive(Debug, Default)]
pub(crate) struct NameCache {
    shared: Option<SharedInputs>,
    contested: BTreeSet<String>,
    networks: BTreeMap<NetworkId, CachedNetwork>,
    /// The number of services whose records the last update has replaced.
    pub(crate) built_services: usize,
}

/// What the names on all networks depend on.
#[derive(Debug, PartialEq)]
struct SharedInputs {
    node: NodeId,
    exclusions: Exclusions,
    namespaces: Vec<String>,
}

/// What the names on one network depend on, besides its services.
#[derive(Debug, PartialEq)]
struct NetworkInputs {
    network: AssignedNetwork,
    namespaces: Vec<String>,
    selectors: Vec<Arc<AssignedSelector>>,
    /// `None` without selector services.
    endpoint_filter: Option<FilterInputs>,
}

/// What decides which manual endpoints get records.
#[derive(Debug, PartialEq)]
struct FilterInputs {
    overlays: Vec<Subnet>,
    node_addresses: Vec<Ipv4Addr>,
    host_access: bool,
}

#[derive(Debug)]
struct CachedNetwork {
    inputs: NetworkInputs,
    services: Vec<Arc<NetworkService>>,
    index: NameIndex,
    table: DnsNetwork,
}

impl NameCache {
    /// Returns the DNS records of each network. Tasks that `exclusions` excludes are omitted from the answers.
    pub(crate) fn update(
        &mut self,
        assignment: &Assignment,
        exclusions: &Exclusions,
    ) -> Vec<DnsNetwork> {
        let networks = assignment.networks.iter();
        let members = Vec::from_iter(networks.clone().map(|it| groups(assignment, it)));
        let builder = Builder {
            assignment,
            exclusions,
            namespaces: members.iter().flat_map(BTreeMap::keys).copied().collect(),
        };
        let shared = SharedInputs {
            node: assignment.node,
            exclusions: exclusions.clone(),
            namespaces: Vec::from_iter(builder.namespaces.iter().map(|it| (*it).to_owned())),
        };
        let has_same_inputs = self.shared.replace(shared) == self.shared;
        let contested = contested_names(assignment);
        let mut known = take(&mut self.networks);
        let mut tables = Vec::new();
        self.built_services = 0;
        for (network, groups) in networks.zip(&members) {
            let inputs = NetworkInputs::of(assignment, network, groups);
            let mut old = known.remove(&network.id);
            let mut index = old
                .as_mut()
                .map(|it| take(&mut it.index))
                .unwrap_or_default();
            let old = old.filter(|it| has_same_inputs && it.inputs == inputs);
            let is_same = old
                .as_ref()
                .is_some_and(|it| it.services == network.services);
            let kept = old.and_then(|mut old| {
                if !is_same {
                    self.built_services += old.patch(&builder, network, groups, &mut index)?;
                }
                Some(old.table)
            });
            let mut table = kept.unwrap_or_else(|| {
                self.built_services += network.services.len();
                builder.table(network, groups)
            });
            if !is_same || contested != self.contested {
                table.stacks = stack_names(network, &contested, exclusions);
                if groups.len() > 1 {
                    table.namespaces.hidden = engine_names(assignment, network);
                }
            }
            tables.push(table.clone());
            let cached = CachedNetwork {
                inputs,
                services: network.services.clone(),
                index,
                table,
            };
            self.networks.insert(network.id, cached);
        }
        self.contested = contested;
        tracing::trace!(services = self.built_services, "built DNS records");
        tables
    }
}

impl NetworkInputs {
    fn of(assignment: &Assignment, network: &AssignedNetwork, groups: &Groups<'_>) -> Self {
        let selectors = assignment.selectors.iter();
        let selectors = Vec::from_iter(selectors.filter(|it| it.network == network.id).cloned());
        Self {
            network: AssignedNetwork {
                services: Vec::new(),
                held: Vec::new(),
                peers: Vec::new(),
                definition: None,
                ..network.clone()
            },
            namespaces: groups.keys().map(|it| (*it).to_owned()).collect(),
            endpoint_filter: (!selectors.is_empty()).then(|| FilterInputs {
                overlays: assignment.networks.iter().map(|it| it.subnet).collect(),
                node_addresses: assignment.node_addresses.clone(),
                host_access: assignment.host_access,
            }),
            selectors,
        }
    }
}

impl CachedNetwork {
    /// Updates the table to the services of `network`, and returns how many it has looked at. Returns `None`
    /// if the table has to be built again, or if that is cheaper.
    fn patch(
        &mut self,
        builder: &Builder<'_>,
        network: &AssignedNetwork,
        groups: &Groups<'_>,
        index: &mut NameIndex,
    ) -> Option<usize> {
        // The records of a selector service depend on the tasks of other services.
        if !self.inputs.selectors.is_empty() {
            return None;
        }
        let budget = size(&network.services) / PATCH_COST;
        let changed = changed_services(&self.services, &network.services)?;
        if size(changed.old.iter().copied()).max(size(changed.new.iter().copied())) > budget {
            return None;
        }
        let affected = index.sharing_names(&network.services, &changed)?;
        let among = |services: &Services| {
            let found = affected.iter().filter_map(|id| {
                let position = services.binary_search_by_key(id, |it| it.service).ok()?;
                services.get(position).cloned()
            });
            Vec::from_iter(found)
        };
        let new = among(&network.services);
        if size(&new) > budget {
            return None;
        }
        let before = builder.table(network, &regrouped(groups, &among(&self.services)));
        let after = builder.table(network, &regrouped(groups, &new));
        let table = &mut self.table;
        patch(&mut table.names, &before.names, &after.names);
        patch(&mut table.pointers, &before.pointers, &after.pointers);
        patch(&mut table.served, &before.served, &after.served);
        let parts = (before.namespaces.private.values()).zip(after.namespaces.private.values());
        for (scope, (before, after)) in table.namespaces.private.values_mut().zip(parts) {
            patch(&mut scope.names, &before.names, &after.names);
            patch(&mut scope.served, &before.served, &after.served);
        }
        Some(affected.len())
    }
}

/// Returns a measure of the number of records that services have.
fn size<'a>(services: impl IntoIterator<Item = &'a Arc<NetworkService>>) -> usize {
    services.into_iter().map(|it| 1 + it.endpoints.len()).sum()
}

/// Returns the namespaces of `groups` with other members.
fn regrouped<'a>(groups: &Groups<'a>, services: &'a Services) -> Groups<'a> {
    let mut groups: Groups<'a> = groups.keys().map(|it| (*it, Group::default())).collect();
    add_services(&mut groups, services);
    groups
}

/// Makes the changes to `map` that turn `before` into `after`.
fn patch<K: Ord + Clone, V: Clone + PartialEq>(
    map: &mut RecordMap<K, V>,
    before: &RecordMap<K, V>,
    after: &RecordMap<K, V>,
) {
    for key in before.keys().filter(|key| !after.contains_key(*key)) {
        map.remove(key);
    }
    for (key, value) in after {
        if before.get(key) != Some(value) {
            map.insert(key.clone(), value.clone());
        }
    }
}
