//! The resolved network policies of all nodes, kept up to date, and the differences between two
//! versions of one node's.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use swarmr_spec::{NodeId, ServiceId};

use super::changes::readdressed_services;
use super::parts::set;
use super::policies::{AssignedRule, LocalPolicy, Resolver, Rules};
use super::splice::{Splice, diff, patch};
use crate::{State, Table};

/// One node's policies, by name.
pub(super) type PolicyTable = Table<String, Vec<LocalPolicy>>;

/// A policy is resolved once for all nodes, and again only if a task that it concerns is placed or
/// ends, or labels change.
#[derive(Debug, Default)]
pub(super) struct PolicyCache {
    policies: BTreeMap<String, Resolved>,
    /// Nodes without policies have no entry.
    nodes: BTreeMap<NodeId, PolicyTable>,
}

#[derive(Debug, Default)]
struct Resolved {
    /// The services that the policy concerns.
    services: BTreeSet<ServiceId>,
    /// The nodes that have an entry for it.
    nodes: Vec<NodeId>,
    rules: Vec<Arc<Rules>>,
}

impl PolicyCache {
    pub(super) fn of(&self, node: NodeId) -> PolicyTable {
        self.nodes.get(&node).cloned().unwrap_or_default()
    }

    pub(super) fn update(&mut self, old: &State, state: &State) {
        let mut rewritten = BTreeSet::new();
        for (before, after) in state.changed_network_policies(old) {
            match (before, after) {
                (_, Some(policy)) => drop(rewritten.insert(policy.name())),
                (Some(policy), None) => {
                    self.store(policy.name(), BTreeMap::new());
                    self.policies.remove(policy.name());
                }
                (None, None) => {}
            }
        }
        if state.network_policies.is_empty() {
            return;
        }
        let changed = readdressed_services(old, state);
        let is_relabelled = state
            .changed_namespaces(old)
            .filter_map(|(before, after)| after.or(before))
            .any(|namespace| !state.services_and_departed_in(namespace.name()).is_empty());
        let changed_groups = LazyCell::new(|| state.changed_label_groups(old, &changed));
        let all =
            LazyCell::new(|| state.label_groups(state.services_and_departed().map(|it| it.id)));
        let due: Vec<_> = if is_relabelled || !changed.is_empty() {
            state.network_policies().collect()
        } else {
            rewritten
                .iter()
                .filter_map(|name| state.network_policy(name))
                .collect()
        };
        for policy in due {
            let name = policy.name();
            let resolver = Resolver::new(state, policy);
            let known = match self.policies.get_mut(name) {
                Some(known) => &mut known.services,
                None => &mut self.policies.entry(name.to_owned()).or_default().services,
            };
            let is_new = is_relabelled || rewritten.contains(name);
            let indexed = is_new
                .then(|| resolver.candidates())
                .flatten()
                .map(|services| state.label_groups(services.into_iter()));
            let candidates = match &indexed {
                Some(groups) => groups,
                None if is_new => &*all,
                None => &*changed_groups,
            };
            let concerned = candidates.iter().filter(|group| resolver.concerns(group));
            let concerned: BTreeSet<ServiceId> = concerned.map(|group| group.service).collect();
            if !is_new && concerned.is_empty() && known.is_disjoint(&changed) {
                continue;
            }
            let mut groups = state.label_groups(known.union(&concerned).copied());
            groups.retain(|group| resolver.concerns(group));
            *known = groups.iter().map(|group| group.service).collect();
            let entries = resolver.resolve(&groups);
            self.store(name, entries);
        }
    }

    fn store(&mut self, name: &str, entries: BTreeMap<NodeId, Vec<LocalPolicy>>) {
        let Some(resolved) = self.policies.get_mut(name) else {
            return;
        };
        for node in resolved.nodes.iter().filter(|it| !entries.contains_key(it)) {
            if let Some(table) = self.nodes.get_mut(node) {
                table.remove(name);
                if table.is_empty() {
                    self.nodes.remove(node);
                }
            }
        }
        resolved.nodes = entries.keys().copied().collect();
        // Rules that have not changed keep their allocation, so that they compare by pointer.
        let before = std::mem::take(&mut resolved.rules);
        let mut interned: Vec<(Arc<Rules>, Arc<Rules>)> = Vec::new();
        for (node, mut own) in entries {
            for entry in &mut own {
                let seen = interned.iter().find(|it| Arc::ptr_eq(&it.0, &entry.rules));
                let kept = seen.map(|it| it.1.clone()).unwrap_or_else(|| {
                    let same = before.iter().find(|it| **it == entry.rules);
                    let kept = same.unwrap_or(&entry.rules).clone();
                    interned.push((entry.rules.clone(), kept.clone()));
                    kept
                });
                entry.rules = kept;
            }
            let table = self.nodes.entry(node).or_default();
            set(table, name.to_owned(), Some(Arc::new(own)));
        }
        resolved.rules = interned.into_iter().map(|it| it.1).collect();
    }
}

/// A new or changed entry of a [`PolicyTable`]. Its lists of peers are relative to those at the same
/// position in the old entry.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct PolicyDelta {
    name: String,
    entries: Vec<EntryDelta>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct EntryDelta {
    addresses: Vec<Ipv4Addr>,
    ingress: Option<Vec<RuleDelta>>,
    egress: Option<Vec<RuleDelta>>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
struct RuleDelta {
    /// The rule without its addresses.
    rule: AssignedRule,
    addresses: Vec<Splice<Ipv4Addr>>,
}

impl PolicyDelta {
    pub(super) fn between(old: &PolicyTable, name: String, new: &[LocalPolicy]) -> Self {
        let entries = new.iter().enumerate().map(|(index, entry)| {
            let (ingress, egress) = rules_at(old, &name, index);
            EntryDelta {
                addresses: entry.addresses.clone(),
                ingress: (entry.rules.ingress.as_ref()).map(|new| diff_rules(ingress, new)),
                egress: (entry.rules.egress.as_ref()).map(|new| diff_rules(egress, new)),
            }
        });
        let entries = entries.collect();
        Self { name, entries }
    }

    pub(super) fn patch(self, old: &PolicyTable) -> Option<(String, Arc<Vec<LocalPolicy>>)> {
        let mut entries = Vec::with_capacity(self.entries.len());
        for (index, entry) in self.entries.into_iter().enumerate() {
            let (ingress, egress) = rules_at(old, &self.name, index);
            let patched = |old, deltas| match deltas {
                Some(deltas) => patch_rules(old, deltas).map(Some),
                None => Some(None),
            };
            entries.push(LocalPolicy {
                addresses: entry.addresses,
                rules: Arc::new(Rules {
                    ingress: patched(ingress, entry.ingress)?,
                    egress: patched(egress, entry.egress)?,
                }),
            });
        }
        Some((self.name, Arc::new(entries)))
    }
}

/// Returns the ingress and the egress rules of an entry, which are empty if there is no such entry.
fn rules_at<'a>(
    table: &'a PolicyTable,
    name: &str,
    index: usize,
) -> (&'a [AssignedRule], &'a [AssignedRule]) {
    let entry = table.get(name).and_then(|entries| entries.get(index));
    let rules = entry.map(|it| (it.rules.ingress.as_deref(), it.rules.egress.as_deref()));
    let (ingress, egress) = rules.unwrap_or_default();
    (ingress.unwrap_or_default(), egress.unwrap_or_default())
}

fn peers_at(rules: &[AssignedRule], index: usize) -> &[Ipv4Addr] {
    rules.get(index).map_or(&[], |rule| &rule.addresses)
}

fn diff_rules(old: &[AssignedRule], new: &[AssignedRule]) -> Vec<RuleDelta> {
    let deltas = new.iter().enumerate().map(|(index, rule)| RuleDelta {
        addresses: diff(peers_at(old, index), &rule.addresses, |it| *it, |it| *it),
        rule: AssignedRule {
            addresses: Vec::new(),
            blocks: rule.blocks.clone(),
            ports: rule.ports.clone(),
            ..*rule
        },
    });
    deltas.collect()
}

fn patch_rules(old: &[AssignedRule], deltas: Vec<RuleDelta>) -> Option<Vec<AssignedRule>> {
    let rules = deltas.into_iter().enumerate().map(|(index, delta)| {
        Some(AssignedRule {
            addresses: patch(peers_at(old, index), delta.addresses, Some)?,
            ..delta.rule
        })
    });
    rules.collect()
}
