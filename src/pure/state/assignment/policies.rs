//! The network policies in an assignment, with labels and port names resolved to addresses and
//! numbers.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use ipnet::Ipv4Net;
use serde::{Deserialize, Serialize};
use swarmr_spec::extension::PortRef;
use swarmr_spec::network_policy::{PolicyPeer, PolicyPort, PolicyRule};
use swarmr_spec::nullable::is_default;
use swarmr_spec::service::Protocol;
use swarmr_spec::{NodeId, ServiceId, ServiceSpec};

use super::label_groups::LabelGroup;
use crate::State;
use crate::objects::network_policy::NetworkPolicy;

/// A network policy that selects tasks of the node. If the named ports of its ingress rules have
/// other numbers in some of those tasks, it has several entries with the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssignedPolicy {
    pub name: String,
    /// All overlay addresses of the selected local tasks, in ascending order.
    pub addresses: Vec<Ipv4Addr>,
    /// `None` if the policy does not restrict this direction.
    pub ingress: Option<Vec<AssignedRule>>,
    pub egress: Option<Vec<AssignedRule>>,
}

/// Allows connections with any of the peers on any of the ports.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct AssignedRule {
    pub any_peer: bool,
    /// All overlay addresses of the peer tasks, in ascending order.
    pub addresses: Vec<Ipv4Addr>,
    pub blocks: Vec<AddressBlock>,
    /// Whether the nodes themselves are peers.
    pub nodes: bool,
    /// Whether `blocks` also match the nodes' addresses, as they do in Kubernetes.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blocks_match_nodes: bool,
    /// Empty means all ports and protocols.
    pub ports: Vec<PortRange>,
}

/// An IPv4 or IPv6 range without some of its parts.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressBlock {
    pub cidr: String,
    pub except: Vec<String>,
}

/// The ports from `first` to `last`, both included.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PortRange {
    pub protocol: Protocol,
    pub first: u16,
    pub last: u16,
}

/// The rules of an [`AssignedPolicy`], which all nodes share.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Rules {
    pub(super) ingress: Option<Vec<AssignedRule>>,
    pub(super) egress: Option<Vec<AssignedRule>>,
}

/// An [`AssignedPolicy`] without its name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct LocalPolicy {
    pub(super) addresses: Vec<Ipv4Addr>,
    pub(super) rules: Arc<Rules>,
}

impl LocalPolicy {
    pub(super) fn assigned(&self, name: &str) -> Arc<AssignedPolicy> {
        Arc::new(AssignedPolicy {
            name: name.to_owned(),
            addresses: self.addresses.clone(),
            ingress: self.rules.ingress.clone(),
            egress: self.rules.egress.clone(),
        })
    }
}

impl LabelGroup<'_> {
    fn addresses(&self) -> impl Iterator<Item = Ipv4Addr> {
        let attachments = self.tasks.iter().flat_map(|task| &task.attachments);
        attachments.map(|it| it.address)
    }
}

/// Resolves one policy against a state.
pub(super) struct Resolver<'a> {
    state: &'a State,
    policy: &'a NetworkPolicy,
    namespace: &'a str,
}

impl<'a> Resolver<'a> {
    pub(super) fn new(state: &'a State, policy: &'a NetworkPolicy) -> Self {
        let namespace = state.namespace_of(policy.name());
        Self {
            state,
            policy,
            namespace,
        }
    }

    /// Returns whether these tasks can affect the result.
    pub(super) fn concerns(&self, group: &LabelGroup<'_>) -> bool {
        let spec = &self.policy.spec;
        let egress = || spec.egress.iter().flatten();
        let mut rules = spec.ingress.iter().flatten().chain(egress());
        self.is_target(group)
            || rules.any(|rule| self.is_peer(rule, group))
            || egress().any(|rule| !named_ports(rule, group.spec).is_empty())
    }

    /// Returns a superset of the services that the policy concerns, if they are all in its namespace.
    pub(super) fn candidates(&self) -> Option<BTreeSet<ServiceId>> {
        let spec = &self.policy.spec;
        let egress = || spec.egress.iter().flatten();
        if egress()
            .flat_map(|rule| &rule.ports)
            .any(|port| matches!(port.port, Some(PortRef::Name(_))))
        {
            return None;
        }
        let mut selectors = vec![&spec.selector];
        for peer in spec
            .ingress
            .iter()
            .flatten()
            .chain(egress())
            .flat_map(|rule| &rule.peers)
        {
            if peer.namespace_selector.is_some() {
                return None;
            }
            selectors.extend(peer.selector.as_ref());
        }
        let services = selectors
            .into_iter()
            .flat_map(|selector| self.state.services_that_may_match(self.namespace, selector));
        Some(services.map(|service| service.id).collect())
    }

    /// Returns the entries of each node that has selected tasks, given the tasks that it concerns.
    pub(super) fn resolve(&self, groups: &[LabelGroup<'_>]) -> BTreeMap<NodeId, Vec<LocalPolicy>> {
        let spec = &self.policy.spec;
        let ingress = spec.ingress.as_deref().unwrap_or_default();
        // The selected addresses, by the named ports of each ingress rule and by node.
        let mut targets: BTreeMap<Vec<Vec<PortRange>>, BTreeMap<NodeId, BTreeSet<Ipv4Addr>>> =
            BTreeMap::new();
        for group in groups.iter().filter(|it| self.is_target(it)) {
            let named = ingress.iter().map(|it| named_ports(it, group.spec));
            let nodes = targets.entry(named.collect()).or_default();
            for task in group.tasks.iter().filter(|it| !it.attachments.is_empty()) {
                if let Some(node) = task.node {
                    let addresses = task.attachments.iter().map(|it| it.address);
                    nodes.entry(node).or_default().extend(addresses);
                }
            }
        }
        let mut entries: BTreeMap<NodeId, Vec<LocalPolicy>> = BTreeMap::new();
        if targets.is_empty() {
            return entries;
        }
        let sources: Vec<_> = ingress
            .iter()
            .map(|it| self.rule_with_numbered_ports(it, groups))
            .collect();
        let egress = spec.egress.as_ref().map(|rules| {
            let split = rules.iter().flat_map(|rule| self.egress(rule, groups));
            split.collect::<Vec<_>>()
        });
        for (named, nodes) in targets {
            let rules = ingress.iter().zip(&sources).zip(named);
            let rules = rules.filter_map(|((rule, source), named)| {
                let mut assigned = source.clone();
                assigned.ports.extend(named);
                keeps_ports(rule, &assigned).then_some(assigned)
            });
            let rules = Arc::new(Rules {
                ingress: spec.ingress.is_some().then(|| rules.collect()),
                egress: egress.clone(),
            });
            for (node, addresses) in nodes {
                entries.entry(node).or_default().push(LocalPolicy {
                    addresses: addresses.into_iter().collect(),
                    rules: rules.clone(),
                });
            }
        }
        entries
    }

    /// Returns a rule with all its peers, and only the ports that it gives by number.
    fn rule_with_numbered_ports(
        &self,
        rule: &PolicyRule,
        groups: &[LabelGroup<'_>],
    ) -> AssignedRule {
        let peers = groups.iter().filter(|it| self.is_peer(rule, it));
        let addresses: BTreeSet<Ipv4Addr> = peers.flat_map(LabelGroup::addresses).collect();
        let blocks = rule.peers.iter().filter_map(|peer| {
            Some(AddressBlock {
                cidr: peer.cidr.clone()?,
                except: peer.except.clone(),
            })
        });
        AssignedRule {
            any_peer: rule.peers.is_empty(),
            addresses: addresses.into_iter().collect(),
            blocks: blocks.collect(),
            nodes: rule.peers.iter().any(|peer| peer.nodes),
            blocks_match_nodes: self.policy.spec.kubernetes,
            ports: rule.ports.iter().filter_map(numbered_port).collect(),
        }
    }

    /// Splits an egress rule. A named port has the number that the destination task gives it.
    fn egress(&self, rule: &PolicyRule, groups: &[LabelGroup<'_>]) -> Vec<AssignedRule> {
        let mut by_ports: BTreeMap<Vec<PortRange>, BTreeSet<Ipv4Addr>> = BTreeMap::new();
        for group in groups {
            let ports = named_ports(rule, group.spec);
            if ports.is_empty() {
                continue;
            }
            let is_peer = rule.peers.is_empty() || self.is_peer(rule, group);
            let is_allowed =
                |address: &Ipv4Addr| is_peer || rule.peers.iter().any(|it| covers(it, *address));
            let addresses = group.addresses().filter(is_allowed);
            by_ports.entry(ports).or_default().extend(addresses);
        }
        by_ports.retain(|_, addresses| !addresses.is_empty());
        let named = by_ports.into_iter().map(|(ports, addresses)| AssignedRule {
            addresses: addresses.into_iter().collect(),
            ports,
            ..AssignedRule::default()
        });
        let rule_with_numbered_ports =
            Some(self.rule_with_numbered_ports(rule, groups)).filter(|it| keeps_ports(rule, it));
        rule_with_numbered_ports.into_iter().chain(named).collect()
    }

    fn is_target(&self, group: &LabelGroup<'_>) -> bool {
        group.namespace == self.namespace && group.satisfies(&self.policy.spec.selector)
    }

    /// Returns whether a rule selects tasks by their labels or their namespace.
    fn is_peer(&self, rule: &PolicyRule, group: &LabelGroup<'_>) -> bool {
        let namespace = group.namespace;
        rule.peers.iter().any(|peer| {
            let is_in_scope = match &peer.namespace_selector {
                None => peer.selector.is_some() && namespace == self.namespace,
                Some(selector) => (self.state.namespace(namespace))
                    .is_some_and(|it| selector.matches(|key| it.label(key))),
            };
            is_in_scope && peer.selector.as_ref().is_none_or(|it| group.satisfies(it))
        })
    }
}

/// Returns `false` if a rule's ports resolved to nothing, because an empty list would allow all.
const fn keeps_ports(rule: &PolicyRule, assigned: &AssignedRule) -> bool {
    rule.ports.is_empty() || !assigned.ports.is_empty()
}

fn numbered_port(port: &PolicyPort) -> Option<PortRange> {
    let (first, last) = match &port.port {
        None => (0, u16::MAX),
        Some(PortRef::Number(first)) => (*first, port.end_port.unwrap_or(*first)),
        Some(PortRef::Name(_)) => return None,
    };
    Some(PortRange {
        protocol: port.protocol,
        first,
        last,
    })
}

/// Returns the numbers that a rule's named ports have in the tasks of `spec`.
fn named_ports(rule: &PolicyRule, spec: &ServiceSpec) -> Vec<PortRange> {
    let resolved = rule.ports.iter().filter_map(|port| {
        let name = (port.port.as_ref()).filter(|it| matches!(it, PortRef::Name(_)))?;
        let number = spec.resolve_port(name, port.protocol)?;
        Some(PortRange {
            protocol: port.protocol,
            first: number,
            last: number,
        })
    });
    resolved.collect()
}

/// Returns whether an address is in the address block of a peer.
fn covers(peer: &PolicyPeer, address: Ipv4Addr) -> bool {
    let contains = |cidr: &String| {
        cidr.parse::<Ipv4Net>()
            .is_ok_and(|it| it.contains(&address))
    };
    peer.cidr.as_ref().is_some_and(contains) && !peer.except.iter().any(contains)
}

impl State {
    /// Computes a node's policies from scratch.
    pub(super) fn assigned_policies(&self, node: NodeId) -> Vec<Arc<AssignedPolicy>> {
        let mut assigned = Vec::new();
        if self.network_policies.is_empty() {
            return assigned;
        }
        let groups = self.label_groups(self.services_and_departed().map(|it| it.id));
        for policy in self.network_policies() {
            let mut entries = Resolver::new(self, policy).resolve(&groups);
            let own = entries.remove(&node).unwrap_or_default();
            assigned.extend(own.iter().map(|it| it.assigned(policy.name())));
        }
        assigned
    }
}
