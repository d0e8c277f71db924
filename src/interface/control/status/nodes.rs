//! The nodes in the status report: the list, missing nodes and blocked drains.

use std::collections::BTreeSet;

use swarmr_api_types::node::{binding_directory, binding_volume, blocker_text, is_blocked};
use swarmr_api_types::status::{StatusNode, StatusProblem, StatusReport};
use swarmr_protocol::status::Consensus;
use swarmr_spec::shell::quote;
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::objects::drain_blocker::DrainBlocker;
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Node, State};

use super::alerts::{DRAIN_BLOCKED, MANAGER_SILENT, NODE_DOWN, QUORUM_AT_RISK, QUORUM_LOST};
use super::{MAX_PROBLEMS, name, name_of};

pub(super) fn describe_nodes(state: &State, consensus: &Consensus, report: &mut StatusReport) {
    for node in state.nodes() {
        let is_unreachable = consensus.unreachable.contains(&node.id);
        let described = StatusNode {
            id: node.id.to_string(),
            hostname: name(node).to_owned(),
            addr: node.addr.clone(),
            state: match (is_unreachable, node.status.state) {
                (false, _) if node.goes_down() => "going down",
                _ if node.is_expected_back(report.at) => "shut down",
                (true, _) => "unreachable",
                _ if node.is_unreachable() => "unreachable",
                (false, NodeState::Ready) if node.is_engine_down() => "engine down",
                (false, NodeState::Ready) => "ready",
                (false, NodeState::Down) => "down",
                (false, NodeState::Unknown) => "unknown",
            }
            .to_owned(),
            availability: node.spec.availability.to_string(),
            tasks: state
                .tasks_on(node.id)
                .filter(|task| state.is_serving(task))
                .count() as u64,
        };
        if node.is_manager() {
            report.managers.push(described);
        } else {
            report.workers.push(described);
        }
    }
}

pub(super) fn missing_managers(
    state: &State,
    consensus: &Consensus,
    now: Timestamp,
    report: &mut StatusReport,
) {
    let is_lost = |id: &&NodeId| {
        let node = state.node(**id);
        node.is_none_or(|node| !node.is_expected_back(now))
    };
    // Also count managers that the state marks as down: Raft reports only on its own members, and a
    // follower may not know of an outage yet.
    let down = state
        .nodes()
        .filter(|node| node.is_manager() && node.is_down());
    let down = down.map(|node| &node.id);
    let missing: BTreeSet<&NodeId> = consensus.unreachable.iter().chain(down).collect();
    let abstains =
        |id: &NodeId| consensus.catching_up.contains(id) || consensus.disputing.contains(id);
    let lost = missing.into_iter().filter(|id| !abstains(id));
    let lost: Vec<&NodeId> = lost.filter(is_lost).collect();
    for id in lost.iter().copied() {
        let node = state.node(*id);
        let since = match consensus.missed_since.get(id) {
            Some(since) => format_elapsed(*since, now),
            None => node.map(|node| since(node, now)).unwrap_or_default(),
        };
        let addr = node.map_or("unknown", |node| node.addr.as_str());
        let name = name_of(state, *id);
        let missed_since = consensus.missed_since.get(id).copied();
        let mut next = format!("restart it, or check that UDP traffic to {addr} is allowed");
        if state.cluster().is_some_and(|it| it.unlock_key.is_some()) {
            next = format!("if it has restarted, run swarmr unlock on it; otherwise {next}");
        }
        // Removing a node needs a quorum.
        if report.has_quorum {
            next += &format!("; if it is permanently lost: swarmr node rm --force {id}");
        }
        report.problem(
            MANAGER_SILENT,
            (&name, missed_since),
            format!("manager {name} ({addr}) is unreachable{since}"),
            next,
        );
    }
    let is_at_risk =
        !consensus.unreachable.is_empty() && consensus.reachable_voters() == consensus.quorum();
    if !report.has_quorum {
        let voters = consensus.voters.len();
        let has_abstentions = !consensus.catching_up.is_empty() || !consensus.disputing.is_empty();
        let cause = if has_abstentions {
            "too few managers have a usable log".to_owned()
        } else {
            let reachable = voters.saturating_sub(consensus.unreachable.len());
            format!(
                "{} of {voters} managers are required, {reachable} reachable",
                consensus.quorum()
            )
        };
        let what = format!(
            "no quorum: {cause}; no changes are possible, but running tasks are not affected"
        );
        let next = if has_abstentions {
            "follow the advice for those managers below".to_owned()
        } else if consensus.unreachable.is_empty() {
            "wait for the managers to elect a leader; if they cannot reach each other for good, run swarmr recover on one"
                .to_owned()
        } else {
            let lost: Vec<String> = consensus
                .unreachable
                .iter()
                .map(|id| name_of(state, *id))
                .collect();
            format!(
                "restart {}; if they are permanently lost, or all managers have new addresses, run swarmr init --force-new-cluster here",
                lost.join(" or ")
            )
        };
        report.alert(QUORUM_LOST, ("", None), &what, &next);
        report.problems.insert(0, StatusProblem { what, next });
    } else if is_at_risk && lost.is_empty() && !consensus.unreachable.iter().any(abstains) {
        let what = "the cluster cannot tolerate another manager failure until the managers that were shut down are back";
        report.warnings.push(what.to_owned());
    } else if is_at_risk {
        report.problem(
            QUORUM_AT_RISK,
            ("", None),
            "the cluster cannot tolerate another manager failure: it would lose its quorum"
                .to_owned(),
            "start the missing managers, or promote another node: swarmr node promote".to_owned(),
        );
    }
}

pub(super) fn missing_workers(state: &State, now: Timestamp, report: &mut StatusReport) {
    let mut down: Vec<_> = state
        .nodes()
        .filter(|node| !node.responds() && !node.is_manager() && !node.is_expected_back(now))
        .collect();
    // Oldest first, so that a new failure does not push a node that is still down off the truncated
    // list, which would resolve that node's alert.
    down.sort_by_key(|node| node.status.since);
    for node in down.iter().take(MAX_PROBLEMS) {
        let name = name(node);
        let since = since(node, now);
        let why = match node.reason() {
            "" => String::new(),
            reason => format!(": {reason}"),
        };
        let (what, next) = if node.is_down() {
            (
                "down",
                format!(
                    "restart it; if it runs, its log says why it cannot connect; if it is permanently lost: swarmr node rm {}",
                    quote(name)
                ),
            )
        } else {
            (
                "unreachable",
                "restart its daemon before the node is declared down".to_owned(),
            )
        };
        let what = format!("node {name} ({}) is {what}{since}{why}", node.addr);
        report.problem(NODE_DOWN, (name, Some(node.status.since)), what, next);
    }
    if let Some(more) = down
        .len()
        .checked_sub(MAX_PROBLEMS)
        .filter(|more| *more > 0)
    {
        report.problems.push(StatusProblem {
            what: format!("{more} more nodes are down"),
            next: "run swarmr node ls to list them".to_owned(),
        });
    }
}

/// Reports nodes that cannot be drained because no other node can take their tasks, or because of a
/// disruption budget.
pub(super) fn blocked_drains(state: &State, report: &mut StatusReport) {
    for node in state.nodes().filter(|node| node.is_drained()) {
        let blocked: Vec<_> = state
            .tasks_on(node.id)
            .filter_map(|task| match task.waiting.as_deref() {
                Some(Waiting::Leaving(blocker)) if is_blocked(task, blocker, state) => {
                    Some((task, blocker))
                }
                _ => None,
            })
            .collect();
        let Some((task, first)) = blocked.first() else {
            continue;
        };
        let name = name(node);
        let count = blocked.len();
        let tasks = if count == 1 { "task" } else { "tasks" };
        let reason = blocker_text(task, first, state);
        let move_volumes = format!(
            "move its volumes with swarmr node drain --move-volumes {}",
            quote(name)
        );
        let suggestion = match first {
            DrainBlocker::Budget { .. } => {
                "make more tasks of that service ready, relax its disruption budget"
            }
            _ if binding_directory(task, state).is_some() => {
                "copy the files to another node and select that with a constraint on node.hostname"
            }
            _ if binding_volume(task, state).is_some() => move_volumes.as_str(),
            _ => "free up capacity on other nodes, relax the service's constraints",
        };
        report.problem(
            DRAIN_BLOCKED,
            (name, None),
            format!("node {name} is not drained: {count} {tasks} left: {reason}"),
            format!(
                "{suggestion}, or stop the remaining tasks with swarmr node drain --force {}",
                quote(name)
            ),
        );
    }
}

fn since(node: &Node, now: Timestamp) -> String {
    if node.is_down() {
        format_elapsed(node.status.since, now)
    } else {
        String::new()
    }
}

fn format_elapsed(then: Timestamp, now: Timestamp) -> String {
    let seconds = (now - then).0.max(0) / 1_000_000_000;
    let age = match seconds {
        0..120 => format!("{seconds} s"),
        120..7200 => format!("{} min", seconds / 60),
        7200..172_800 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    };
    format!(" since {then} ({age})")
}
