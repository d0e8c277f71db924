//! Switches the prepared nodes, one at a time: workers, then followers, then the leader.

use std::time::Duration;

use swarmr_api_types::Node;
use swarmr_api_types::node::Reachability;
use swarmr_api_types::upgrade::{UpgradeOrder, UpgradePhase, UpgradeProgress};
use swarmr_client::api;
use swarmr_spec::NodeId;
use tokio::time::Instant;

use super::UpgradeArgs;
use super::access::Access;
use super::prepare::Target;
use crate::connect::context::Context;
use crate::output::failure::{Exit, Failure};
use crate::progress::PollTimer;

/// How long the cluster may take to recover from a restart.
pub(super) const SETTLE_DEADLINE: Duration = Duration::from_secs(60);
/// How much longer than its timeout a node may be silent: it stops a daemon that hangs, and starts
/// the old one.
const SILENCE_ALLOWANCE: Duration = Duration::from_secs(180);

pub(super) async fn run(
    context: &Context,
    args: &UpgradeArgs,
    targets: &[Target<'_>],
) -> Result<(), Failure> {
    let mut pending = Vec::from_iter(targets.iter().filter(|it| !it.program.is_current));
    let total = pending.len();
    loop {
        let pending_ids = Vec::from_iter(pending.iter().map(|it| it.node.id));
        let nodes = wait_until_safe(context, targets, &pending_ids).await?;
        let next = next_node(&nodes, &pending_ids).map(|it| it.id);
        let Some(index) = pending_ids.iter().position(|id| Some(*id) == next) else {
            return Ok(());
        };
        let target = pending.remove(index);
        let name = target.node.name();
        let number = total - pending.len();
        context.say(&format!(
            "{name}: switching to {} ({number} of {total})",
            target.program.version
        ));
        let switched = switch(context, args, target).await;
        switched.map_err(|failure| failure.about(name))?;
    }
}

/// Waits until all targets are healthy, and the next one can be spared. Returns the cluster's nodes.
async fn wait_until_safe(
    context: &Context,
    targets: &[Target<'_>],
    pending: &[NodeId],
) -> Result<Vec<Node>, Failure> {
    let included = Vec::from_iter(targets.iter().map(|it| it.node.id));
    let deadline = Instant::now() + SETTLE_DEADLINE;
    let mut shown = None;
    let timer = PollTimer::start();
    loop {
        let failure = match context.call(api::nodes::list()).await {
            Ok(nodes) => match obstacle(&nodes, &included, next_node(&nodes, pending)) {
                Some(reason) => Failure::new(Exit::Unreachable, reason),
                None => return Ok(nodes),
            },
            Err(failure) => failure,
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        if shown.as_ref() != Some(&failure.message) {
            context.say(&format!("Waiting: {}", failure.message));
            shown = Some(failure.message);
        }
        timer.tick().await;
    }
}

/// The leader is looked up each time, because it may change.
fn next_node<'a>(nodes: &'a [Node], pending: &[NodeId]) -> Option<&'a Node> {
    let pending = nodes.iter().filter(|node| pending.contains(&node.id));
    pending.min_by_key(|&node| {
        (
            node.manager_status.as_ref().map(|it| it.leader),
            node.name(),
        )
    })
}

fn is_healthy(node: &Node) -> bool {
    let manager = node.manager_status.as_ref();
    !node.is_down() && manager.is_none_or(|it| it.reachability == Reachability::Reachable)
}

/// Returns the reason why `next` must not be restarted now, or the upgrade not be finished.
fn obstacle(nodes: &[Node], included: &[NodeId], next: Option<&Node>) -> Option<String> {
    if let Some(node) = nodes
        .iter()
        .find(|it| included.contains(&it.id) && !is_healthy(it))
    {
        return Some(format!("node {} is down or unreachable", node.name()));
    }
    let next = next.filter(|it| it.manager_status.is_some())?;
    let managers = Vec::from_iter(nodes.iter().filter(|it| it.manager_status.is_some()));
    let healthy = managers.iter().filter(|it| is_healthy(it)).count();
    // With one or two managers, every restart interrupts the quorum.
    let is_safe = healthy == managers.len() || healthy.saturating_sub(1) > managers.len() / 2;
    (!is_safe).then(|| {
        format!(
            "only {healthy} of {} managers are reachable, so a restart of {} would lose the quorum",
            managers.len(),
            next.name()
        )
    })
}

async fn switch(context: &Context, args: &UpgradeArgs, target: &Target<'_>) -> Result<(), Failure> {
    let order = UpgradeOrder {
        attempt: rand::random(),
        artifact: target.artifact,
        is_rollback: args.rollback,
        timeout_seconds: args.timeout,
    };
    target.access.start(context, order).await?;
    let outcome = follow(context, args, &target.node, &target.access, order.attempt).await?;
    let name = target.node.name();
    let message = outcome.message;
    match outcome.phase {
        UpgradePhase::Done => {
            if !message.is_empty() {
                context.say(&format!("Warning: {name}: {message}"));
            }
            context.say(&format!("{name}: healthy"));
            Ok(())
        }
        UpgradePhase::Reverted => Err(Failure::new(
            Exit::RolledBack,
            format!("the switch failed, and the node runs its old program: {message}"),
        )),
        UpgradePhase::Failed => Err(Failure::error(message)),
        UpgradePhase::Running | UpgradePhase::Interrupted => Err(Failure::error(format!(
            "the switch was interrupted while {message}; its host may have rebooted"
        ))),
    }
}

/// Waits for the end of a switch. Errors are expected meanwhile, because the node restarts, and it
/// may be the manager that this client uses.
pub(super) async fn follow(
    context: &Context,
    args: &UpgradeArgs,
    node: &Node,
    access: &Access<'_>,
    attempt: u32,
) -> Result<UpgradeProgress, Failure> {
    let silence_limit = Duration::from_secs(args.timeout.into()) + SILENCE_ALLOWANCE;
    let mut last_seen = Instant::now();
    let mut shown = String::new();
    let timer = PollTimer::start();
    loop {
        let reason = match access.progress(context).await {
            Ok(Some(progress)) if progress.attempt == attempt => {
                if progress.phase != UpgradePhase::Running {
                    return Ok(progress);
                }
                if progress.message != shown {
                    context.say(&format!("{}: {}", node.name(), progress.message));
                    shown = progress.message;
                }
                last_seen = Instant::now();
                String::new()
            }
            Ok(_) => "it does not know this switch".to_owned(),
            Err(failure) => failure.message.to_string(),
        };
        if last_seen.elapsed() > silence_limit {
            let seconds = silence_limit.as_secs();
            let message = format!("the node has reported no outcome for {seconds} s: {reason}");
            return Err(Failure::new(Exit::OutcomeUnknown, message)
                .next("Check its daemon. The file upgrade/record.json in its state directory has the outcome."));
        }
        timer.tick().await;
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Builds nodes from letters: `L` is the leader, `f` a follower, `u` an unreachable manager, `w`
    /// a worker, and `d` a worker that is down.
    fn nodes(letters: &str) -> Vec<Node> {
        let node = |(number, letter): (usize, char)| {
            let manager = json!({
                "Leader": letter == 'L',
                "Reachability": if letter == 'u' { "unreachable" } else { "reachable" },
                "Addr": "",
            });
            let node = json!({
                "ID": NodeId::from_bits(number as u128 + 1),
                "Version": {"Index": 1},
                "CreatedAt": "2026-01-01T00:00:00Z",
                "UpdatedAt": "2026-01-01T00:00:00Z",
                "Spec": {"Name": format!("{letter}{number}"), "Role": "worker", "Availability": "active"},
                "Status": {"State": if letter == 'd' { "down" } else { "ready" }},
                "ManagerStatus": "Lfu".contains(letter).then_some(manager),
            });
            serde_json::from_value(node).unwrap()
        };
        letters.chars().enumerate().map(node).collect()
    }

    #[test]
    fn workers_go_first_and_the_leader_last() {
        let nodes = nodes("Lfwf");
        let mut pending = Vec::from_iter(nodes.iter().map(|it| it.id));
        let mut order = Vec::new();
        while let Some(next) = next_node(&nodes, &pending) {
            order.push(next.name());
            pending.retain(|id| *id != next.id);
        }
        assert_eq!(order, ["w2", "f1", "f3", "L0"]);
    }

    #[test]
    fn no_restart_loses_a_quorum_that_could_be_kept() {
        // The first node is next, and all unhealthy nodes are skipped.
        for (letters, is_safe) in [
            ("L", true),
            ("fL", true),
            ("fLfd", true),
            ("fLu", false),
            ("wfLu", true),
            ("fLfu", false),
            ("fLffu", true),
            ("fLfuu", false),
        ] {
            let nodes = nodes(letters);
            let found = obstacle(&nodes, &[nodes[0].id], nodes.first());
            assert_eq!(found.is_none(), is_safe, "{letters}: {found:?}");
        }
        let nodes = nodes("Ld");
        let found = obstacle(&nodes, &[nodes[1].id], None);
        assert_eq!(found.unwrap(), "node d1 is down or unreachable");
    }
}
