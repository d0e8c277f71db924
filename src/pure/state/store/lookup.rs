//! Finding objects by what they refer to, so that a list does not scan a table for each of its rows.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::OrdMap;
use swarmr_spec::namespace::short_name;
use swarmr_spec::{NetworkId, NodeId, ServiceId, TaskId};

use super::inverted_index::{InvertedIndex, Term};
use super::label_index::selector_terms;
use super::namespace_index::with_prefix;
use crate::objects::namespace::prefix_of;
use crate::objects::pod::dns_characters;
use crate::{Node, SelectorService, Service, State};

/// Number of characters of a workload's name that the names of its pods never truncate.
const POD_STEM_LENGTH: usize = 32;

/// What an object can be found by.
#[derive(Debug, Clone, Copy, Hash)]
pub(super) enum Key<'a> {
    Namespace(&'a str),
    Network(u128),
    Volume(&'a str),
    /// The text before the first placeholder in the name of a volume.
    VolumePrefix(&'a str),
    AnyVolumePrefix,
    /// The start of a volume's name in lower case, as far as it determines the namespace.
    VolumeOwner(&'a str),
    /// A namespace, and the start of the names of a service's pods.
    PodStem(&'a str, &'a str),
    /// A namespace, and the hash of a label.
    Label(&'a str, Term),
    /// A node in the trie of selectors: its parent, and the hash of a label.
    Branch(Term, Term),
    /// The selectors that end at a node of that trie.
    Leaf(Term),
    /// A node's host name as Kubernetes spells it.
    Host(&'a str),
}

/// Derived from the tables, and never stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(crate) struct Lookups {
    /// By all of their stored specs. Includes the removed services that still have tasks.
    pub(super) services: InvertedIndex<ServiceId>,
    /// Only the tasks to which a client has given labels.
    pub(super) labelled_tasks: InvertedIndex<TaskId>,
    pub(super) selectors: InvertedIndex<Arc<str>>,
    pub(super) policies: InvertedIndex<Arc<str>>,
    nodes: InvertedIndex<NodeId>,
    pub(crate) local_network_names: OrdMap<String, NetworkId>,
    pub(crate) ingress: Option<NetworkId>,
}

/// Services are returned in the order of their IDs. Where a name has "may", they are a superset.
impl State {
    pub fn services_in<'a>(
        &'a self,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Arc<Service>> + use<'a> {
        self.without_departed(self.services_and_departed_in(namespace))
    }

    /// Like [`Self::services_in`], with the removed services that still have tasks.
    pub fn services_and_departed_in(&self, namespace: &str) -> Vec<&Arc<Service>> {
        let mut services = self.services_under([Key::Namespace(namespace)]);
        services.retain(|service| self.namespace_of(service.name()) == namespace);
        services
    }

    pub fn services_that_may_use_network(
        &self,
        id: NetworkId,
    ) -> impl Iterator<Item = &Arc<Service>> {
        self.without_departed(self.possible_network_users(id))
    }

    /// Includes removed services.
    pub(crate) fn possible_network_users(&self, id: NetworkId) -> Vec<&Arc<Service>> {
        // Specs use the ingress network without naming it.
        if self.lookups.ingress == Some(id) {
            return self.services_and_departed().collect();
        }
        self.services_under([Key::Network(id.bits())])
    }

    /// Includes removed services.
    pub(crate) fn possible_volume_users(&self, name: &str) -> Vec<&Arc<Service>> {
        let mut keys = vec![Key::Volume(name)];
        if self
            .lookups
            .services
            .contains(Term::of(Key::AnyVolumePrefix))
        {
            keys.extend(prefixes(name).map(Key::VolumePrefix));
        }
        self.services_under(keys)
    }

    /// Returns the services that may mount a volume of a namespace other than `default`.
    pub(super) fn services_that_may_mount_in(&self, namespace: &str) -> Vec<&Arc<Service>> {
        let services = self.services_under(prefixes(namespace).map(Key::VolumeOwner));
        self.without_departed(services).collect()
    }

    /// Includes removed services.
    pub fn services_that_may_own_pod(&self, namespace: &str, pod: &str) -> Vec<&Arc<Service>> {
        let whole = pod_stem(pod);
        let shorter = whole
            .match_indices(['-', '.'])
            .map(|(end, _)| &whole[..end]);
        let stems = shorter.chain([whole.as_str()]);
        self.services_under(stems.map(|stem| Key::PodStem(namespace, stem)))
    }

    /// Returns the selector services of a namespace, ordered by name.
    pub fn selector_services_in<'a>(
        &'a self,
        namespace: &str,
    ) -> impl Iterator<Item = &'a Arc<SelectorService>> + use<'a> {
        let entries = self.entries_in(&self.selector_services, namespace);
        entries.into_iter().map(|(_, selector)| selector)
    }

    /// Returns the selector services on a network, ordered by name.
    pub fn selector_services_on(
        &self,
        network: NetworkId,
    ) -> impl Iterator<Item = &Arc<SelectorService>> {
        let names = self
            .lookups
            .selectors
            .get(Term::of(Key::Network(network.bits())));
        names
            .filter_map(|name| self.selector_service(name))
            .filter(move |selector| selector.network == network)
    }

    /// Returns the nodes whose host names Kubernetes spells like this, ordered by ID.
    pub(crate) fn nodes_with_dns_name(&self, name: &str) -> Vec<&Arc<Node>> {
        let ids = self.lookups.nodes.get(Term::of(Key::Host(name)));
        ids.filter_map(|id| self.node(*id))
            .filter(|node| dns_characters(&node.description.hostname).eq(name.chars()))
            .collect()
    }

    /// Returns the services that have any of these keys, including removed ones.
    fn services_under<'k>(&self, keys: impl IntoIterator<Item = Key<'k>>) -> Vec<&Arc<Service>> {
        let mut ids: Vec<ServiceId> = Vec::new();
        for key in keys {
            ids.extend(self.lookups.services.get(Term::of(key)));
        }
        self.distinct_services(ids)
    }

    pub(super) fn distinct_services(&self, mut ids: Vec<ServiceId>) -> Vec<&Arc<Service>> {
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter()
            .filter_map(|id| self.service_or_departed(id))
            .collect()
    }

    pub(crate) fn without_departed<'a>(
        &'a self,
        services: Vec<&'a Arc<Service>>,
    ) -> impl Iterator<Item = &'a Arc<Service>> {
        services
            .into_iter()
            .filter(|service| self.services.contains_key(&service.id))
    }
}

/// Each `index_` function is called after the object was created, changed or removed.
impl State {
    pub(crate) fn lookups_mut(&mut self) -> &mut Lookups {
        Arc::make_mut(&mut self.lookups)
    }

    pub(super) fn index_service_keys(&mut self, id: ServiceId) {
        let service = self.service_or_departed(id);
        let terms = service.map(|service| self.service_terms(service));
        self.lookups_mut()
            .services
            .set(id, terms.unwrap_or_default());
    }

    fn service_terms(&self, service: &Service) -> BTreeSet<Term> {
        let mut terms = BTreeSet::new();
        let mut add = |key: Key<'_>| {
            terms.insert(Term::of(key));
        };
        let namespace = self.namespace_of(service.name());
        add(Key::Namespace(namespace));
        for network in &service.endpoint.outgoing_networks {
            add(Key::Network(network.bits()));
        }
        for label in self.spec_label_terms(service) {
            add(Key::Label(namespace, label));
        }
        for spec in service.specs.values() {
            let owner = match spec.workload() {
                Some(workload) => workload.name.as_str(),
                None => short_name(namespace, service.name()),
            };
            add(Key::PodStem(namespace, &pod_stem(owner)));
            for network in spec.networks() {
                if let Ok(id) = network.target.parse::<NetworkId>() {
                    add(Key::Network(id.bits()));
                }
            }
            for mount in spec.named_volumes() {
                let mut literal = mount.source.as_str();
                if let Some((prefix, _)) = literal.split_once("{{") {
                    literal = prefix.trim_end();
                    add(Key::VolumePrefix(literal));
                    add(Key::AnyVolumePrefix);
                } else {
                    add(Key::Volume(literal));
                }
                let owner = literal.split_once('_').map_or(literal, |(owner, _)| owner);
                add(Key::VolumeOwner(&owner.to_ascii_lowercase()));
            }
        }
        terms
    }

    pub(crate) fn index_selector_keys(&mut self, name: &str) {
        let mut terms = BTreeSet::new();
        if let Some(selector) = self.selector_service(name) {
            let spec = &selector.spec;
            if spec.selects_tasks() || spec.publish_not_ready {
                terms = selector_terms(self.namespace_of(name), &spec.selector);
            }
            terms.insert(Term::of(Key::Network(selector.network.bits())));
        }
        self.lookups_mut().selectors.set(name.into(), terms);
    }

    pub(crate) fn index_policy_keys(&mut self, name: &str) {
        let policy = self.network_policy(name);
        let terms =
            policy.map(|policy| selector_terms(self.namespace_of(name), &policy.spec.selector));
        self.lookups_mut()
            .policies
            .set(name.into(), terms.unwrap_or_default());
    }

    pub(crate) fn index_node_keys(&mut self, id: NodeId) {
        let term = self.node(id).map(|node| {
            let name: String = dns_characters(&node.description.hostname).collect();
            Term::of(Key::Host(&name))
        });
        self.lookups_mut().nodes.set(id, term.into_iter().collect());
    }

    /// Updates the objects that a namespace has taken over from `default`, or left to it.
    pub(crate) fn index_namespace_keys(&mut self, namespace: &str) {
        let tables = self.clone();
        for (_, id) in with_prefix(&tables.service_names, namespace) {
            self.index_service_keys(*id);
        }
        for service in tables.departed.values() {
            if prefix_of(service.name()).is_some_and(|prefix| prefix == namespace) {
                self.index_service_keys(service.id);
            }
        }
        for (name, _) in with_prefix(&tables.selector_services, namespace) {
            self.index_selector_keys(name);
        }
        for (name, _) in with_prefix(&tables.network_policies, namespace) {
            self.index_policy_keys(name);
        }
    }

    /// Leaves out nodes and existing services, which are added along with their other indexes.
    pub(crate) fn reset_lookups(&mut self) {
        let tables = self.clone();
        let ingress = tables.networks().find(|network| network.spec.ingress);
        let local = tables.local_networks();
        self.lookups = Arc::new(Lookups {
            ingress: ingress.map(|network| network.id),
            local_network_names: local
                .map(|network| (network.name().to_owned(), network.id))
                .collect(),
            ..Lookups::default()
        });
        for id in tables.departed.keys() {
            self.index_service_keys(*id);
        }
        for id in tables.task_metadata.keys() {
            self.index_task_labels(*id);
        }
        for name in tables.selector_services.keys() {
            self.index_selector_keys(name);
        }
        for name in tables.network_policies.keys() {
            self.index_policy_keys(name);
        }
    }
}

/// Returns all prefixes, from the empty one to the whole text.
fn prefixes(text: &str) -> impl Iterator<Item = &str> {
    (0..=text.len()).filter_map(|end| text.get(..end))
}

fn pod_stem(name: &str) -> String {
    let mut stem: String = dns_characters(name).take(POD_STEM_LENGTH).collect();
    stem.truncate(stem.trim_end_matches(['-', '.']).len());
    stem
}
