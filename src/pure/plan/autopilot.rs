//! Automatic selection of managers. It changes one node's role at a time, and waits for the Raft
//! membership to match before the next change.
//!
//! If a change is needed, an odd-sized group adds a manager and an even-sized group removes one. A
//! replacement is therefore added before the old manager is removed, the group never settles at an
//! even size, and neither step reduces the fault tolerance. An odd-sized group shrinks only if
//! there are fewer nodes than before or fewer managers are desired.

use std::collections::BTreeMap;
use std::fmt;

use swarmr_spec::{Autopilot, Nanos, NodeId, Role, Timestamp};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{Named as _, Node, State};

/// How long nodes must be stable before a healthy manager is demoted. A flapping node, or a label
/// that is still being edited, therefore causes no change.
const STABLE_FOR: Nanos = Nanos::from_secs(60);
/// How long a node may take to become a manager before another one is tried.
const PROMOTION_LIMIT: Nanos = Nanos::from_secs(120);
/// Polling interval while waiting for the Raft membership to match the roles. Polling is needed
/// because not every membership change is visible in the state.
const POLL_INTERVAL: Nanos = Nanos::from_secs(1);

/// The Raft voters and leader, as a manager sees them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Voters {
    pub nodes: Vec<NodeId>,
    pub leader: Option<NodeId>,
}

/// The autopilot's status and its next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutopilotStatus {
    pub wanted: usize,
    /// Number of managers that are responsive and eligible to stay.
    pub has: usize,
    /// The node whose role should change now, and its new role.
    pub change: Option<(NodeId, Role)>,
    /// Describes the change in progress or what is missing. Empty if the managers are as desired.
    pub why: String,
    /// When to evaluate again if the state does not change.
    pub wake_at: Option<Timestamp>,
}

impl fmt::Display for AutopilotStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.why.is_empty() {
            return write!(f, "{}, as desired", self.has);
        }
        write!(
            f,
            "{} desired, {} available: {}",
            self.wanted, self.has, self.why
        )
    }
}

/// Decides the next change of managers. Returns `None` if the autopilot is disabled.
pub fn choose_managers(state: &State, voters: &Voters, now: Timestamp) -> Option<AutopilotStatus> {
    let setting = state.autopilot()?;
    let selector = Selector {
        state,
        voters,
        wanted: usize::from(setting.managers),
        patience: setting.patience(),
        now: now.max(state.clock()),
    };
    let (decision, wake_at) = match selector.unsettled() {
        Some(decision) => (decision, Some(selector.now + POLL_INTERVAL)),
        None => (selector.settled(), selector.next_wake()),
    };
    let has = state.nodes().filter(|node| {
        selector.is_voter(node) && node.is_manager() && may_manage(node) && is_reachable(node)
    });
    Some(AutopilotStatus {
        wanted: selector.wanted,
        has: has.count(),
        change: decision.change,
        why: decision.why,
        wake_at,
    })
}

#[derive(Debug)]
struct Decision {
    change: Option<(NodeId, Role)>,
    why: String,
}

impl Decision {
    fn promote(node: &Node, why: String) -> Self {
        Self {
            change: Some((node.id, Role::Manager)),
            why,
        }
    }

    fn demote(node: &Node, why: String) -> Self {
        Self {
            change: Some((node.id, Role::Worker)),
            why,
        }
    }

    const fn wait(why: String) -> Self {
        Self { change: None, why }
    }
}

struct Selector<'a> {
    state: &'a State,
    voters: &'a Voters,
    wanted: usize,
    patience: Nanos,
    now: Timestamp,
}

/// The nodes by category, while no change is in progress.
struct Nodes<'a> {
    /// Managers that stay.
    healthy: Vec<&'a Node>,
    /// Managers to demote, with unresponsive ones first and the leader last.
    leaving: Vec<&'a Node>,
    /// Workers that could be managers.
    spares: Vec<&'a Node>,
}

impl<'a> Selector<'a> {
    /// Handles a role change that is still in progress, where the Raft membership does not match
    /// the roles yet.
    fn unsettled(&self) -> Option<Decision> {
        let mut wait_reason = None;
        for node in self.state.nodes() {
            let votes = self.is_voter(node);
            let name = node.name_text();
            match (node.is_manager(), votes, node.member.is_some()) {
                (true, true, true) | (false, false, false) => {}
                (true, false, false) if self.has_failed_to_join(node) => {
                    return Some(Decision::demote(
                        node,
                        format!("demoting {name}, which failed to become a manager"),
                    ));
                }
                (true, ..) => wait_reason = Some(format!("{name} is being promoted")),
                // Undo this demotion: other managers have failed since it began, and the quorum
                // needs this node.
                (false, true, _) if is_reachable(node) && !self.has_quorum_without(node) => {
                    let why = format!(
                        "keeping {name} as a manager, because too few others are reachable"
                    );
                    return Some(Decision::promote(node, why));
                }
                (false, ..) => wait_reason = Some(format!("{name} is being demoted")),
            }
        }
        let mut voters = self.voters.nodes.iter();
        if voters.any(|id| self.state.node(*id).is_none()) {
            wait_reason = Some("a removed manager is leaving the Raft group".to_owned());
        }
        wait_reason.map(Decision::wait)
    }

    /// Returns whether a promoted node that is not a voter yet is down or has taken too long, so
    /// that another node should be tried.
    fn has_failed_to_join(&self, node: &Node) -> bool {
        node.is_down() || node.meta.updated_at + PROMOTION_LIMIT <= self.now
    }

    fn settled(&self) -> Decision {
        let nodes = self.nodes();
        let Nodes {
            healthy,
            leaving,
            spares,
        } = &nodes;
        let count = healthy.len() + leaving.len();
        let managers = healthy.iter().chain(leaving);
        if managers.filter(|node| is_reachable(node)).count() * 2 <= count {
            return Decision::wait("too few managers are reachable for any change".to_owned());
        }
        let target_count = round_down_to_odd(self.wanted.min(healthy.len() + spares.len()));
        match leaving.as_slice() {
            [first, ..] if count.is_multiple_of(2) => return self.demote_leaving(first),
            _ if healthy.len() < target_count => return self.promote_spare(&nodes),
            // No node can replace the only lost manager, and it may return. Removing it would leave
            // an even number of managers and gain no fault tolerance.
            [last] if healthy.len() < self.wanted && may_manage(last) => {}
            [first, ..] if count > 1 => return self.demote_leaving(first),
            [] if healthy.len() > target_count => return self.demote_surplus(&nodes),
            _ => {}
        }
        if leaving.is_empty()
            && let Some(node) = self.zone_spread_candidate(&nodes)
        {
            let why = "so that the quorum survives the loss of a zone";
            return Decision::promote(node, format!("promoting {}, {why}", node.name_text()));
        }
        Decision::wait(self.describe_shortfall(&nodes))
    }

    fn nodes(&self) -> Nodes<'a> {
        let all = self.state.nodes().map(|node| node.as_ref());
        let (managers, workers): (Vec<&Node>, Vec<&Node>) = all.partition(|it| it.is_manager());
        let (healthy, mut leaving): (Vec<&Node>, Vec<&Node>) = managers
            .into_iter()
            .partition(|node| may_manage(node) && !self.is_gone(node));
        leaving.sort_by_key(|node| (is_reachable(node), self.is_leader(node)));
        let spares = workers.into_iter();
        Nodes {
            healthy,
            leaving,
            spares: spares.filter(|it| self.is_promotable(it)).collect(),
        }
    }

    /// Promotes a worker. It prefers one that accepts tasks, then the zone with the fewest
    /// managers, then the node that has been unchanged for longest.
    fn promote_spare(&self, nodes: &Nodes<'_>) -> Decision {
        let managers = by_zone(&nodes.healthy);
        let best = nodes.spares.iter().min_by_key(|node| {
            let managers_in_zone = managers.get(zone(node)).copied().unwrap_or(0);
            let since = node.meta.updated_at;
            (!node.takes_tasks(), managers_in_zone, since, node.id)
        });
        let Some(best) = best else {
            return Decision::wait(self.describe_shortfall(nodes));
        };
        let name = best.name_text();
        let why = match nodes.leaving.first() {
            Some(previous) => format!("promoting {name} to replace {}", describe_leaving(previous)),
            None => format!("promoting {name}"),
        };
        Decision::promote(best, why)
    }

    /// Demotes a leaving manager, if the others keep a quorum without it.
    fn demote_leaving(&self, node: &Node) -> Decision {
        let previous = describe_leaving(node);
        if self.has_quorum_without(node) {
            Decision::demote(node, format!("demoting {previous}"))
        } else {
            Decision::wait(format!(
                "too few other managers are reachable to demote {previous}"
            ))
        }
    }

    /// Returns whether a majority of the other voters is responsive.
    fn has_quorum_without(&self, node: &Node) -> bool {
        let others = self.voters.nodes.iter().filter(|id| **id != node.id);
        let others: Vec<_> = others.map(|id| self.state.node(*id)).collect();
        let reachable = others.iter().flatten().filter(|other| is_reachable(other));
        reachable.count() * 2 > others.len()
    }

    /// Demotes a healthy surplus manager: the newest in the zone with the most managers, and the
    /// leader only as a last resort.
    fn demote_surplus(&self, nodes: &Nodes<'_>) -> Decision {
        let is_steady =
            |node: &&Node| is_reachable(node) && node.status.since + STABLE_FOR <= self.now;
        if !nodes.healthy.iter().all(is_steady) {
            let why =
                format!("a manager will be demoted once all have been reachable for {STABLE_FOR}");
            return Decision::wait(why);
        }
        let managers = by_zone(&nodes.healthy);
        let surplus = nodes.healthy.iter().max_by_key(|node| {
            let managers_in_zone = managers.get(zone(node)).copied();
            let raft_id = node.member.map(|member| member.raft_id);
            (managers_in_zone, !self.is_leader(node), raft_id)
        });
        match surplus {
            Some(node) => {
                let why = format!("demoting surplus manager {}", node.name_text());
                Decision::demote(node, why)
            }
            None => Decision::wait(String::new()),
        }
    }

    /// Returns a worker whose promotion spreads the managers better across zones. Returns one only
    /// if the failure of a single zone would currently break the quorum, and the managers can be
    /// distributed so that it would not.
    fn zone_spread_candidate(&self, nodes: &Nodes<'a>) -> Option<&'a Node> {
        let managers = by_zone(&nodes.healthy);
        let tolerated_failures = nodes.healthy.len().saturating_sub(1) / 2;
        if managers.values().all(|count| *count <= tolerated_failures) {
            return None;
        }
        let is_stable =
            |node: &&Node| is_reachable(node) && node.meta.updated_at + STABLE_FOR <= self.now;
        let spares = nodes.spares.iter().copied();
        let spares: Vec<&Node> = spares
            .filter(|node| node.takes_tasks() && is_stable(node))
            .collect();
        let all: Vec<&Node> = nodes.healthy.iter().chain(&spares).copied().collect();
        let zone_capacities = by_zone(&all)
            .into_values()
            .map(|count| count.min(tolerated_failures));
        if zone_capacities.sum::<usize>() < nodes.healthy.len()
            || !nodes.healthy.iter().all(is_stable)
        {
            return None;
        }
        let managers_in_zone = |node: &Node| managers.get(zone(node)).copied().unwrap_or(0);
        let spares = spares.into_iter();
        spares
            .filter(|node| managers_in_zone(node) < tolerated_failures)
            .min_by_key(|node| (managers_in_zone(node), node.meta.updated_at, node.id))
    }

    /// Explains why there are fewer managers than desired and none can be added.
    fn describe_shortfall(&self, nodes: &Nodes<'_>) -> String {
        let count = nodes.healthy.len();
        if let Some(unreachable) = nodes.healthy.iter().find(|node| !is_reachable(node)) {
            let name = unreachable.name_text();
            let time_limit = self.patience;
            return format!("{name} is unreachable and has {time_limit} to recover");
        }
        let mut workers = self.state.nodes().filter(|node| !node.is_manager());
        let older = workers.find(|node| is_reachable(node) && may_manage(node));
        match (nodes.spares.len(), older) {
            _ if count >= self.wanted => String::new(),
            (0, Some(node)) => format!("{} runs an older version of swarmr", node.name_text()),
            (0, None) => "no other ready node".to_owned(),
            _ => format!(
                "only one other ready node, and {} managers tolerate no more failures than {count}",
                count + 1
            ),
        }
    }

    /// Returns the next time at which a timeout may change the decision.
    fn next_wake(&self) -> Option<Timestamp> {
        let wake_times = self.state.nodes().flat_map(|node| {
            let since = node.status.since;
            let updated_at = node.meta.updated_at;
            [
                since + self.patience,
                since + STABLE_FOR,
                updated_at + STABLE_FOR,
            ]
        });
        wake_times.filter(|at| *at > self.now).min()
    }

    /// Returns whether a worker can be promoted. Managers reject a node that does not support the
    /// cluster's format level.
    fn is_promotable(&self, node: &Node) -> bool {
        let stays = is_reachable(node) && !node.goes_down();
        stays && may_manage(node) && node.description.level() >= self.state.level()
    }

    fn is_voter(&self, node: &Node) -> bool {
        self.voters.nodes.contains(&node.id)
    }

    fn is_leader(&self, node: &Node) -> bool {
        self.voters.leader == Some(node.id)
    }

    fn is_gone(&self, node: &Node) -> bool {
        !is_reachable(node) && node.silent_since() + self.patience <= self.now
    }
}

fn is_reachable(node: &Node) -> bool {
    node.status.state == NodeState::Ready
}

fn may_manage(node: &Node) -> bool {
    Autopilot::allows(&node.spec.labels)
}

fn zone(node: &Node) -> &str {
    Autopilot::zone(&node.spec.labels)
}

fn by_zone<'a>(nodes: &[&'a Node]) -> BTreeMap<&'a str, usize> {
    let mut counts = BTreeMap::new();
    for node in nodes {
        *counts.entry(zone(node)).or_default() += 1;
    }
    counts
}

/// Describes a leaving manager and the reason for its demotion.
fn describe_leaving(node: &Node) -> String {
    let name = node.name_text();
    if may_manage(node) {
        format!("{name}, which is unreachable")
    } else {
        format!("{name}, which is excluded by its label")
    }
}

/// Returns the largest odd number that does not exceed `count`.
const fn round_down_to_odd(count: usize) -> usize {
    count.saturating_sub(1 - count % 2)
}
