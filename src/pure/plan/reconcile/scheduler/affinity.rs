//! Affinity and anti-affinity: how the tasks of other services, and of the service itself, restrict
//! placement.
//!
//! Another service's task counts for anti-affinity until it has finished, and for affinity as long
//! as it is desired. The service's own tasks count only if they are not stopping, being replaced or
//! leaving their node. Required rules are evaluated only at placement, and never evict a task when
//! other tasks change. Rules select only services of the same namespace.

use std::borrow::Cow;
use std::collections::BTreeMap;

use swarmr_spec::extension::{AffinityRule, Strength};
use swarmr_spec::topology::Topology;
use swarmr_spec::{NodeId, ServiceSpec};
use swarmr_state::objects::task::NodeRejection;
use swarmr_state::{Node, Service, Task};

use super::place::is_being_replaced;
use crate::nodes::capacity::CapacityTracker;
use crate::nodes::spread::value_of;
use crate::reconcile::reconciler::ServiceReconciler;

/// All rules that apply to one service's tasks: its own, and the anti-affinity rules of other
/// services.
#[derive(Debug, Default)]
pub(crate) struct Affinity<'a> {
    rules: Vec<Rule<'a>>,
}

#[derive(Debug)]
pub(crate) struct Rule<'a> {
    pub(crate) kind: RuleKind,
    pub(crate) rule: &'a AffinityRule,
    /// The name of the service that defines the rule.
    pub(crate) owner: &'a str,
    topology: Topology<'a>,
    /// Number of matching tasks for each value of the topology key.
    tasks: BTreeMap<Cow<'a, str>, u64>,
    /// Whether the rule matches the service's own tasks.
    counts_own: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RuleKind {
    Together(Strength),
    Apart(Strength),
}

impl<'a> Affinity<'a> {
    /// Collects the rules for tasks of `spec`, which is a current or earlier spec of the service
    /// being reconciled.
    pub(crate) fn of(
        reconciler: &ServiceReconciler<'a>,
        capacity: &CapacityTracker<'_>,
        spec: &'a ServiceSpec,
    ) -> Self {
        let mut rules = Vec::new();
        if let Some(extension) = spec.swarmr.as_ref() {
            let kinds = [
                (
                    &extension.affinities,
                    RuleKind::Together as fn(Strength) -> RuleKind,
                ),
                (&extension.anti_affinities, RuleKind::Apart),
            ];
            for (list, kind) in kinds {
                for rule in list {
                    let kind = kind(rule.strength);
                    rules.extend(Rule::own(reconciler, capacity, spec, rule, kind));
                }
            }
        }
        for other in reconciler.state.services_keeping_apart() {
            if is_namespace_peer(reconciler, other) {
                rules.extend(anti_affinity_rules_of(reconciler, capacity, other, spec));
            }
        }
        Self { rules }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// Returns whether placing one task affects where the next may go.
    pub(crate) fn change(&self) -> bool {
        self.rules.iter().any(|rule| rule.counts_own)
    }

    pub(crate) fn reject(&self, node: &Node) -> Option<NodeRejection> {
        self.broken_on(node).next().map(|rule| match rule.kind {
            RuleKind::Together(_) => NodeRejection::AffinityNotSatisfied,
            RuleKind::Apart(_) => NodeRejection::AntiAffinity,
        })
    }

    /// Returns the required rules that a task on `node` would violate.
    pub(crate) fn broken_on(&self, node: &Node) -> impl Iterator<Item = &Rule<'a>> {
        self.rules.iter().filter(|rule| rule.is_broken_on(node))
    }

    /// Returns a node's penalty under the preferred rules. Lower is better.
    pub(crate) fn penalty(&self, node: &Node) -> i64 {
        let rule_penalty = |rule: &Rule<'_>| match rule.kind {
            RuleKind::Together(Strength::Preferred) => -i64::from(rule.tasks_near(node) > 0),
            RuleKind::Apart(Strength::Preferred) => {
                i64::try_from(rule.tasks_near(node)).unwrap_or(i64::MAX)
            }
            RuleKind::Together(Strength::Required) | RuleKind::Apart(Strength::Required) => 0,
        };
        self.rules
            .iter()
            .map(rule_penalty)
            .fold(0, i64::saturating_add)
    }

    /// Records that a task of the service was placed on `node`.
    pub(crate) fn placed(&mut self, node: &'a Node) {
        for rule in self.rules.iter_mut().filter(|rule| rule.counts_own) {
            if let Some(value) = value_of(rule.topology, node) {
                *rule.tasks.entry(value).or_default() += 1;
            }
        }
    }

    /// Returns whether a placement on `placed` can change how the rules evaluate `node`.
    pub(crate) fn affects(&self, placed: &Node, node: &Node) -> bool {
        self.rules
            .iter()
            .filter(|rule| rule.counts_own)
            .any(|rule| {
                let first = matches!(rule.kind, RuleKind::Together(Strength::Required))
                    && rule.tasks.values().sum::<u64>() == 1;
                first || value_of(rule.topology, placed) == value_of(rule.topology, node)
            })
    }
}

impl<'a> Rule<'a> {
    fn own(
        reconciler: &ServiceReconciler<'a>,
        capacity: &CapacityTracker<'_>,
        spec: &'a ServiceSpec,
        rule: &'a AffinityRule,
        kind: RuleKind,
    ) -> Option<Self> {
        let mut own = Self {
            kind,
            rule,
            owner: reconciler.service.name(),
            topology: Topology::parse(&rule.topology)?,
            tasks: BTreeMap::new(),
            counts_own: rule.selects(&spec.labels),
        };
        if own.counts_own {
            let stay = reconciler.tasks().filter(|task| {
                !reconciler.is_leaving(task) && !is_being_replaced(reconciler, task)
            });
            own.count(reconciler, stay.filter_map(|task| active_node_of(task)));
        }
        for other in reconciler.state.services() {
            if rule.selects(&other.spec.labels) && is_namespace_peer(reconciler, other) {
                own.count_service(reconciler, capacity, other);
            }
        }
        Some(own)
    }

    fn count_service(
        &mut self,
        reconciler: &ServiceReconciler<'a>,
        capacity: &CapacityTracker<'_>,
        other: &Service,
    ) {
        let apart = matches!(self.kind, RuleKind::Apart(_));
        let tasks = reconciler.state.tasks_of(other.id);
        let present = tasks.filter(|task| task.occupies_node() && (apart || task.is_wanted()));
        self.count(reconciler, present.filter_map(|task| task.node));
        // Placements of this pass, which are not committed yet, count only for anti-affinity. A
        // service that waits for an affinity is reconciled again once the placement has been
        // applied.
        if apart {
            self.count(reconciler, capacity.placed(other.id));
        }
    }

    fn count(&mut self, reconciler: &ServiceReconciler<'a>, nodes: impl Iterator<Item = NodeId>) {
        for node in nodes {
            let value = reconciler
                .state
                .node(node)
                .and_then(|node| value_of(self.topology, node));
            if let Some(value) = value {
                *self.tasks.entry(value).or_default() += 1;
            }
        }
    }

    /// Returns the number of matching tasks in the node's topology domain, or 0 if it lacks the
    /// label.
    fn tasks_near(&self, node: &Node) -> u64 {
        value_of(self.topology, node)
            .and_then(|value| self.tasks.get(&value).copied())
            .unwrap_or(0)
    }

    fn is_broken_on(&self, node: &Node) -> bool {
        match self.kind {
            RuleKind::Apart(Strength::Required) => self.tasks_near(node) > 0,
            // If the rule matches the service's own tasks and no matching task exists yet, the
            // first one may go to any node that has the topology label.
            RuleKind::Together(Strength::Required) if self.counts_own && self.tasks.is_empty() => {
                value_of(self.topology, node).is_none()
            }
            RuleKind::Together(Strength::Required) => self.tasks_near(node) == 0,
            RuleKind::Together(Strength::Preferred) | RuleKind::Apart(Strength::Preferred) => false,
        }
    }
}

/// Returns the required anti-affinity rules of another service that match `spec`.
fn anti_affinity_rules_of<'a>(
    reconciler: &ServiceReconciler<'a>,
    capacity: &CapacityTracker<'_>,
    other: &'a Service,
    spec: &ServiceSpec,
) -> Vec<Rule<'a>> {
    let rules = other
        .spec
        .swarmr
        .iter()
        .flat_map(|extension| &extension.anti_affinities)
        .filter(|rule| rule.strength == Strength::Required && rule.selects(&spec.labels));
    let rules = rules.filter_map(|rule| {
        let mut anti_affinity_rules_of = Rule {
            kind: RuleKind::Apart(Strength::Required),
            rule,
            owner: other.name(),
            topology: Topology::parse(&rule.topology)?,
            tasks: BTreeMap::new(),
            counts_own: false,
        };
        anti_affinity_rules_of.count_service(reconciler, capacity, other);
        Some(anti_affinity_rules_of)
    });
    rules.collect()
}

/// Returns whether `other` is another service of the same namespace.
fn is_namespace_peer(reconciler: &ServiceReconciler<'_>, other: &Service) -> bool {
    let state = reconciler.state;
    let service = reconciler.service;
    other.id != service.id
        && (!state.has_namespaces()
            || state.namespace_of(other.name()) == state.namespace_of(service.name()))
}

fn active_node_of(task: &Task) -> Option<NodeId> {
    task.node.filter(|_| task.is_wanted() && !task.has_ended())
}
