//! Automatic selection of managers. It changes one node's role at a time, and waits for the Raft
//! membership to follow before the next change.
//!
//! An odd-sized group adds a manager and an even-sized group removes one. A replacement is
//! therefore added before the old manager is removed, the group never settles at an even size, and
//! neither step reduces the fault tolerance. An odd-sized group shrinks only if there are fewer
//! nodes than before or fewer managers are desired.

use std::collections::BTreeMap;
use std::fmt;

use swarmr_spec::{Autopilot, Nanos, NodeId, Role, Timestamp};
use swarmr_state::objects::node::NodeState;
use swarmr_state::{Named as _, Node, State};

/// How long nodes must be stable before a healthy manager is demoted. A flapping node, or a label
/// that is still being edited, therefore causes no change.
const QUIET: Nanos = Nanos::from_secs(60);
/// How long a node may take to become a manager before another one is tried.
const PROMOTION_LIMIT: Nanos = Nanos::from_secs(120);
/// Polling interval while waiting for the Raft membership to follow, which is not fully visible in
/// the state.
const FOLLOWS_WITHIN: Nanos = Nanos::from_secs(1);

/// The Raft voters and leader, as a manager sees them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Voters {
    pub nodes: Vec<NodeId>,
    pub leader: Option<NodeId>,
}

/// The autopilot's status and its next action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outlook {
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

impl fmt::Display for Outlook {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.why.is_empty() {
            return write!(f, "{}, as wanted", self.has);
        }
        write!(
            f,
            "wants {} and has {}: {}",
            self.wanted, self.has, self.why
        )
    }
}

/// Decides the next change of managers. Returns `None` if the autopilot is disabled.
pub fn choose_managers(state: &State, voters: &Voters, now: Timestamp) -> Option<Outlook> {
    let setting = state.autopilot()?;
    let look = Look {
        state,
        voters,
        wanted: usize::from(setting.managers),
        patience: setting.patience(),
        now: now.max(state.clock()),
    };
    let (advice, wake_at) = match look.unsettled() {
        Some(advice) => (advice, Some(look.now + FOLLOWS_WITHIN)),
        None => (look.settled(), look.next_moment()),
    };
    let has = state.nodes().filter(|node| {
        look.is_voter(node) && node.is_manager() && may_manage(node) && answers(node)
    });
    Some(Outlook {
        wanted: look.wanted,
        has: has.count(),
        change: advice.change,
        why: advice.why,
        wake_at,
    })
}

#[derive(Debug)]
struct Advice {
    change: Option<(NodeId, Role)>,
    why: String,
}

impl Advice {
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

struct Look<'a> {
    state: &'a State,
    voters: &'a Voters,
    wanted: usize,
    patience: Nanos,
    now: Timestamp,
}

/// The nodes by category, while no change is in progress.
struct Nodes<'a> {
    /// Managers that stay.
    sound: Vec<&'a Node>,
    /// Managers to demote, with unresponsive ones first and the leader last.
    leaving: Vec<&'a Node>,
    /// Workers that could be managers.
    spares: Vec<&'a Node>,
}

impl<'a> Look<'a> {
    /// Handles a role change that is still in progress, where the Raft membership does not match
    /// the roles yet.
    fn unsettled(&self) -> Option<Advice> {
        let mut waits = None;
        for node in self.state.nodes() {
            let (votes, name) = (self.is_voter(node), node.name_text());
            match (node.is_manager(), votes, node.member.is_some()) {
                (true, true, true) | (false, false, false) => {}
                (true, false, false) if self.has_failed_to_join(node) => {
                    return Some(Advice::demote(node, format!("{name} has not become one")));
                }
                (true, ..) => waits = Some(format!("{name} is becoming one")),
                // Other managers failed before the group could do without this one.
                (false, true, _) if answers(node) && !self.can_do_without(node) => {
                    let why = format!("{name} stays one, for too few others answer");
                    return Some(Advice::promote(node, why));
                }
                (false, ..) => waits = Some(format!("{name} is ceasing to be one")),
            }
        }
        let mut voters = self.voters.nodes.iter();
        if voters.any(|id| self.state.node(*id).is_none()) {
            waits = Some("one that was removed is leaving".to_owned());
        }
        waits.map(Advice::wait)
    }

    /// Whether another node should be tried instead of a manager that has no vote yet.
    fn has_failed_to_join(&self, node: &Node) -> bool {
        node.is_down() || node.meta.updated_at + PROMOTION_LIMIT <= self.now
    }

    fn settled(&self) -> Advice {
        let nodes = self.nodes();
        let Nodes {
            sound,
            leaving,
            spares,
        } = &nodes;
        let count = sound.len() + leaving.len();
        let managers = sound.iter().chain(leaving);
        if managers.filter(|node| answers(node)).count() * 2 <= count {
            return Advice::wait("too few answer for any change".to_owned());
        }
        let goal = odd(self.wanted.min(sound.len() + spares.len()));
        match leaving.as_slice() {
            [first, ..] if count.is_multiple_of(2) => return self.let_go(first),
            _ if sound.len() < goal => return self.take_in(&nodes),
            // No node can replace the last one, and it may return. Removing it would leave an even
            // number of managers and gain no fault tolerance.
            [last] if sound.len() < self.wanted && may_manage(last) => {}
            [first, ..] if count > 1 => return self.let_go(first),
            [] if sound.len() > goal => return self.one_too_many(&nodes),
            _ => {}
        }
        if leaving.is_empty()
            && let Some(node) = self.better_zone(&nodes)
        {
            let why = "so that the loss of a zone leaves a majority";
            return Advice::promote(node, format!("{} becomes one, {why}", node.name_text()));
        }
        Advice::wait(self.lack(&nodes))
    }

    fn nodes(&self) -> Nodes<'a> {
        let all = self.state.nodes().map(|node| node.as_ref());
        let (managers, workers): (Vec<&Node>, Vec<&Node>) = all.partition(|it| it.is_manager());
        let (sound, mut leaving): (Vec<&Node>, Vec<&Node>) = managers
            .into_iter()
            .partition(|node| may_manage(node) && !self.is_gone(node));
        leaving.sort_by_key(|node| (answers(node), self.leads(node)));
        let spares = workers.into_iter();
        Nodes {
            sound,
            leaving,
            spares: spares.filter(|it| self.could_manage(it)).collect(),
        }
    }

    /// Promotes a worker. It prefers one that accepts tasks, then the zone with the fewest
    /// managers, then the node that has been unchanged for longest.
    fn take_in(&self, nodes: &Nodes<'_>) -> Advice {
        let managers = by_zone(&nodes.sound);
        let best = nodes.spares.iter().min_by_key(|node| {
            let neighbours = managers.get(zone(node)).copied().unwrap_or(0);
            let since = node.meta.updated_at;
            (!node.takes_tasks(), neighbours, since, node.id)
        });
        let Some(best) = best else {
            return Advice::wait(self.lack(nodes));
        };
        let name = best.name_text();
        let why = match nodes.leaving.first() {
            Some(former) => format!("{name} takes the place of {}", fault(former)),
            None => format!("{name} becomes one"),
        };
        Advice::promote(best, why)
    }

    /// Demotes a leaving manager, if the others keep a quorum without it.
    fn let_go(&self, node: &Node) -> Advice {
        let former = fault(node);
        match self.can_do_without(node) {
            true => Advice::demote(node, format!("{former}, is one no more")),
            false => Advice::wait(format!("too few others answer to let go of {former}")),
        }
    }

    /// Returns whether a majority of the other voters is responsive.
    fn can_do_without(&self, node: &Node) -> bool {
        let others = self.voters.nodes.iter().filter(|id| **id != node.id);
        let others: Vec<_> = others.map(|id| self.state.node(*id)).collect();
        let answering = others.iter().flatten().filter(|other| answers(other));
        answering.count() * 2 > others.len()
    }

    /// Demotes a healthy surplus manager: the newest in the zone with the most managers, and the
    /// leader only as a last resort.
    fn one_too_many(&self, nodes: &Nodes<'_>) -> Advice {
        let is_steady = |node: &&Node| answers(node) && node.status.since + QUIET <= self.now;
        if !nodes.sound.iter().all(is_steady) {
            let why = format!("one may go when all have answered for {QUIET}");
            return Advice::wait(why);
        }
        let managers = by_zone(&nodes.sound);
        let surplus = nodes.sound.iter().max_by_key(|node| {
            let neighbours = managers.get(zone(node)).copied();
            let raft_id = node.member.map(|member| member.raft_id);
            (neighbours, !self.leads(node), raft_id)
        });
        match surplus {
            Some(node) => {
                let why = format!("{} is one too many", node.name_text());
                Advice::demote(node, why)
            }
            None => Advice::wait(String::new()),
        }
    }

    /// Returns a worker whose promotion spreads the managers better across zones. It does so only
    /// if losing one zone would currently lose the quorum, and a distribution exists in which it
    /// would not.
    fn better_zone(&self, nodes: &Nodes<'a>) -> Option<&'a Node> {
        let managers = by_zone(&nodes.sound);
        let bearable = nodes.sound.len().saturating_sub(1) / 2;
        if managers.values().all(|count| *count <= bearable) {
            return None;
        }
        let is_quiet = |node: &&Node| answers(node) && node.meta.updated_at + QUIET <= self.now;
        let spares = nodes.spares.iter().copied();
        let spares: Vec<&Node> = spares
            .filter(|node| node.takes_tasks() && is_quiet(node))
            .collect();
        let all: Vec<&Node> = nodes.sound.iter().chain(&spares).copied().collect();
        let places = by_zone(&all).into_values().map(|count| count.min(bearable));
        if places.sum::<usize>() < nodes.sound.len() || !nodes.sound.iter().all(is_quiet) {
            return None;
        }
        let neighbours = |node: &Node| managers.get(zone(node)).copied().unwrap_or(0);
        let spares = spares.into_iter();
        spares
            .filter(|node| neighbours(node) < bearable)
            .min_by_key(|node| (neighbours(node), node.meta.updated_at, node.id))
    }

    /// Explains why there are fewer managers than desired and none can be added.
    fn lack(&self, nodes: &Nodes<'_>) -> String {
        let count = nodes.sound.len();
        if let Some(silent) = nodes.sound.iter().find(|node| !answers(node)) {
            let (name, patience) = (silent.name_text(), self.patience);
            return format!("{name} does not answer, and has {patience} to come back");
        }
        let mut workers = self.state.nodes().filter(|node| !node.is_manager());
        let older = workers.find(|node| answers(node) && may_manage(node));
        match (nodes.spares.len(), older) {
            _ if count >= self.wanted => String::new(),
            (0, Some(node)) => format!("{} has an older swarmr", node.name_text()),
            (0, None) => "no other ready node".to_owned(),
            _ => format!(
                "one other ready node, and {} managers may lose no more than {count}",
                count + 1
            ),
        }
    }

    /// Returns the next time at which a timeout may change the decision.
    fn next_moment(&self) -> Option<Timestamp> {
        let moments = self.state.nodes().flat_map(|node| {
            let (since, updated_at) = (node.status.since, node.meta.updated_at);
            [since + self.patience, since + QUIET, updated_at + QUIET]
        });
        moments.filter(|at| *at > self.now).min()
    }

    /// Returns whether a worker can be promoted. Managers reject a node that does not support the
    /// cluster's format level.
    fn could_manage(&self, node: &Node) -> bool {
        let stays = answers(node) && !node.goes_down();
        stays && may_manage(node) && node.description.level() >= self.state.level()
    }

    fn is_voter(&self, node: &Node) -> bool {
        self.voters.nodes.contains(&node.id)
    }

    fn leads(&self, node: &Node) -> bool {
        self.voters.leader == Some(node.id)
    }

    fn is_gone(&self, node: &Node) -> bool {
        !answers(node) && node.silent_since() + self.patience <= self.now
    }
}

fn answers(node: &Node) -> bool {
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
fn fault(node: &Node) -> String {
    let name = node.name_text();
    match may_manage(node) {
        true => format!("{name}, which does not answer"),
        false => format!("{name}, which is to be none"),
    }
}

/// Returns the largest odd number that does not exceed `count`.
const fn odd(count: usize) -> usize {
    count.saturating_sub(1 - count % 2)
}
