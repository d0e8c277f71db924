//! Chooses the nodes that hold the replicas of a group, and the one that it fails over to.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::{Autopilot, Availability, Nanos, NodeId, Timestamp};
use swarmr_state::objects::protection::{PlannedProtection, VolumeProtection};
use swarmr_state::{Node, Rejected, State, Usage};

use super::groups::Users;
use super::{ProtectionPlan, RECHECK_INTERVAL};
use crate::explain::volume_move::check_failover;
use crate::nodes::filters::Requirements;

/// How long a holder may be down before another node is sent a complete copy.
const REPLACE_AFTER: Nanos = Nanos::from_secs(5 * 60);
/// A holder that keeps failing is replaced after this many intervals, or after [`REPLACE_AFTER`].
const FAILING_INTERVALS: i64 = 3;
/// Once this many successors have failed too, the cause is unlikely to be the holder.
const FAILED_SUCCESSORS_MAX: usize = 3;

/// Chooses the holders of one group after another, and spreads them over the nodes.
#[derive(Debug)]
pub(super) struct Chooser<'a> {
    state: &'a State,
    users: &'a Users<'a>,
    now: Timestamp,
    /// The number of replicas on each node, including those chosen in this pass. `None` until a holder
    /// has to be chosen.
    replica_counts: Option<BTreeMap<NodeId, usize>>,
}

/// The holders of a group.
#[derive(Debug, Default)]
struct Holders {
    active: BTreeSet<NodeId>,
    retiring: BTreeSet<NodeId>,
}

impl<'a> Chooser<'a> {
    pub(super) const fn new(state: &'a State, users: &'a Users<'a>, now: Timestamp) -> Self {
        Self {
            state,
            users,
            now,
            replica_counts: None,
        }
    }

    /// Plans the holders of the group of `first`. Describes a shortage of nodes, or an image or a
    /// host path that a holder lacks.
    pub(super) fn choose(
        &mut self,
        first: &VolumeProtection,
        plan: &mut ProtectionPlan,
    ) -> Option<String> {
        let state = self.state;
        let group = first.group();
        let members = group.iter().filter_map(|name| state.protection(name));
        let members: Vec<&VolumeProtection> = members.map(|it| &**it).collect();
        let source = state.volume_node(&first.name);
        let policy = state
            .replication_policy(&first.name)
            .filter(|_| source.is_some());
        let copies = policy.map_or(0, |it| it.copies as usize);
        let holders = match source {
            Some(source) if copies > 0 => self.holders(&members, source, copies, plan),
            _ => Holders::default(),
        };
        let nodes = &holders.active | &holders.retiring;
        for member in members {
            let mut replicas = member.replicas.iter();
            let is_current = member.replicas.keys().eq(&nodes)
                && replicas.all(|(node, it)| it.is_retiring == holders.retiring.contains(node));
            if !is_current {
                plan.changes.push(PlannedProtection::SetReplicas {
                    volume: member.name.clone(),
                    epoch: member.epoch,
                    nodes: nodes.clone(),
                    retiring: holders.retiring.clone(),
                });
            }
        }
        let found = holders.active.len();
        if found == copies {
            let mut active = holders.active.iter();
            return active.find_map(|node| state.missing_prerequisite(&first.name, *node));
        }

        let shortage = match found {
            0 => "no other node can hold a replica".to_owned(),
            _ => format!("only {found} of its {copies} replicas can be placed"),
        };
        Some(format!(
            "{shortage}. A replica needs a node that is ready and active, runs a current swarmr, \
             could run the volume's tasks, and has no other volume of this name"
        ))
    }

    fn holders(
        &mut self,
        members: &[&VolumeProtection],
        source: NodeId,
        copies: usize,
        plan: &mut ProtectionPlan,
    ) -> Holders {
        let state = self.state;
        let users = self.users;
        let services = members.iter().flat_map(|it| users.following(&it.name));
        let specs = BTreeMap::from_iter(services.map(|it| (it.id, &*it.spec)));
        let requirements = Vec::from_iter(specs.values().map(|it| Requirements::of(state, it)));
        // Present tasks are ignored, because they may be gone by the time of a failover.
        let idle = Usage::default();
        let is_eligible = |node: &Node| {
            node.id != source
                && node.takes_tasks()
                && requirements
                    .iter()
                    .all(|it| it.reject(node, &idle, 0).is_none())
                && !members
                    .iter()
                    .any(|it| state.has_unrelated_volume(&it.name, node.id))
        };
        let has_snapshot = |node: NodeId| members.iter().any(|it| it.snapshot_on(node).is_some());
        let is_healthy = |node: NodeId| {
            members.iter().all(|member| {
                member.replicas.get(&node).is_some_and(|it| {
                    it.snapshot_at.is_some() && it.error.is_none() && it.failing_since.is_none()
                })
            })
        };
        let is_retiring = |node: NodeId| {
            let mut replicas = members.iter().filter_map(|it| it.replicas.get(&node));
            replicas.any(|it| it.is_retiring)
        };

        let present =
            BTreeSet::from_iter(members.iter().flat_map(|it| it.replicas.keys().copied()));
        let present = present.into_iter().filter_map(|id| state.node(id));
        let mut present =
            Vec::from_iter(present.filter(|it| it.id != source && !it.status.has_left()));
        let source_zone = state.node(source).map(|it| zone(it));
        present.sort_by_key(|node| {
            let is_near = source_zone == Some(zone(node));
            (!has_snapshot(node.id), is_retiring(node.id), is_near)
        });
        let mut holders = Holders::default();
        // These stay until a successor works, so that no node is tried twice.
        let mut failed = Vec::new();
        for node in present {
            let has_failed = members.iter().any(|it| self.has_failed(it, node.id, plan));
            if has_failed && is_eligible(node) {
                failed.push(node.id);
                continue;
            }
            let is_awaited = !has_failed && has_snapshot(node.id) && self.may_return(node);
            if is_awaited {
                plan.wake(self.now + RECHECK_INTERVAL);
            }
            if holders.active.len() < copies && (is_awaited || is_eligible(node)) {
                holders.active.insert(node.id);
            } else if has_snapshot(node.id) {
                holders.retiring.insert(node.id);
            }
        }

        while holders.active.len() < copies && failed.len() < copies + FAILED_SUCCESSORS_MAX {
            let used = holders.active.iter().chain([&source]);
            let zones: Vec<&str> = used.filter_map(|id| Some(zone(state.node(*id)?))).collect();
            let candidates = state
                .nodes()
                .filter(|it| !holders.active.contains(&it.id) && !failed.contains(&it.id))
                .filter(|it| is_eligible(it));
            let counts = (self.replica_counts).get_or_insert_with(|| count_replicas(state));
            let best = candidates.min_by_key(|node| {
                let in_zone = zones.iter().filter(|it| **it == zone(node)).count();
                (in_zone, counts.get(&node.id).copied())
            });
            let Some(node) = best.map(|it| it.id) else {
                break;
            };
            holders.active.insert(node);
            *counts.entry(node).or_default() += members.len();
        }
        for node in failed {
            if holders.active.len() < copies {
                holders.active.insert(node);
            } else {
                holders.retiring.insert(node);
            }
        }
        if holders.active.iter().filter(|it| is_healthy(**it)).count() == copies {
            holders.retiring.clear();
        }
        holders
    }

    /// Returns whether a holder has been failing for so long that another should be tried.
    fn has_failed(
        &self,
        record: &VolumeProtection,
        node: NodeId,
        plan: &mut ProtectionPlan,
    ) -> bool {
        let since = record.replicas.get(&node).and_then(|it| it.failing_since);
        let Some((since, policy)) = since.zip(self.state.replication_policy(&record.name)) else {
            return false;
        };
        let grace = Nanos(policy.every.0.saturating_mul(FAILING_INTERVALS));
        let deadline = since + grace.min(REPLACE_AFTER);
        if deadline > self.now {
            plan.wake(deadline);
        }
        deadline <= self.now
    }

    /// Returns whether a holder has only just failed, or is being rebooted.
    fn may_return(&self, node: &Node) -> bool {
        let is_recent = node.silent_since() + REPLACE_AFTER > self.now;
        node.spec.availability == Availability::Active
            && !node.takes_tasks()
            && (is_recent || node.is_expected_back(self.now))
    }
}

fn count_replicas(state: &State) -> BTreeMap<NodeId, usize> {
    let mut counts = BTreeMap::new();
    for node in state.protections().flat_map(|it| it.replicas.keys()) {
        *counts.entry(*node).or_default() += 1;
    }
    counts
}

/// Returns the holder with the newest snapshot on which the scheduler would run a group's tasks, if an
/// automatic failover is due.
pub(super) fn failover_target(
    state: &State,
    name: &str,
    now: Timestamp,
) -> Option<Result<NodeId, Rejected>> {
    let newest = state.automatic_failover(name, now)?;
    let mut first_refusal = newest.err();
    for node in state.protection(name)?.holders() {
        let failover = state.automatic_failover_to(name, Some(node), now)?;
        match failover.and_then(|it| check_failover(state, &it, now)) {
            Ok(()) => return Some(Ok(node)),
            Err(refusal) => first_refusal = first_refusal.or(Some(refusal)),
        }
    }
    first_refusal.map(Err)
}

fn zone(node: &Node) -> &str {
    Autopilot::zone(&node.spec.labels)
}
