//! What replaced disks have done to the cluster: lost logs, differing histories, lost changes, and
//! nodes that do not follow the leader.

use swarmr_api_types::status::StatusReport;
use swarmr_protocol::status::Consensus;
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::State;
use swarmr_state::objects::node::NodeState;

use super::alerts::{CHANGES_LOST, MANAGER_CATCHING_UP, MANAGERS_DISAGREE, NODE_OUT_OF_STEP};
use super::{name, name_of, summarize_excess};

const REWIND_REPORTED_FOR: Nanos = Nanos::from_secs(24 * 3_600);
const SEE_LOG: &str = "see the node's log for details: journalctl -u swarmr";

pub(super) fn describe(state: &State, consensus: &Consensus, report: &mut StatusReport) {
    let manager = |id: NodeId| match state.node(id) {
        Some(node) => format!("manager {}", name(node)),
        // A manager without its log knows no names.
        None => "this manager".to_owned(),
    };
    for id in &consensus.catching_up {
        report.problem(
            MANAGER_CATCHING_UP,
            (&name_of(state, *id), None),
            format!(
                "{} has lost its log or a part of it, and does not count for the quorum until it has caught up",
                manager(*id)
            ),
            "start all other managers. If too few have their logs, run swarmr recover on one that does; \
             if none has, run swarmr restore"
                .to_owned(),
        );
    }
    for id in &consensus.disputing {
        report.problem(
            MANAGERS_DISAGREE,
            (&name_of(state, *id), None),
            format!(
                "{} has another history than the leader, as after a disk was put back, and serves nothing",
                manager(*id)
            ),
            "start all other managers, so that the majority decides. Without one, compare them with \
             swarmr --stale service ls, and run swarmr recover on the right one"
                .to_owned(),
        );
    }
    let rewind = state.history().last_rewind;
    if let Some(rewind) = rewind.filter(|it| report.at < it.noticed_at + REWIND_REPORTED_FOR) {
        let what = format!(
            "the managers went back in time, as after their disks were put back, and have lost changes \
             that node {} had received (noticed at {})",
            name_of(state, rewind.witness),
            rewind.noticed_at.whole_seconds()
        );
        let next =
            "the nodes follow the older state and keep their volumes; repeat the lost changes";
        report.warning(CHANGES_LOST, "", &what, next);
    }
    // The message of a node that is not ready is the cause of its outage, which is reported as such.
    let ready = state
        .nodes()
        .filter(|node| node.status.state == NodeState::Ready);
    let first = report.problems.len();
    for node in ready.filter(|node| !node.status.message.is_empty()) {
        let what = format!("node {}: {}", name(node), node.status.message);
        report.problem(
            NODE_OUT_OF_STEP,
            (name(node), None),
            what,
            SEE_LOG.to_owned(),
        );
    }
    summarize_excess(
        report,
        first,
        "nodes are out of step",
        "run swarmr node ls to list them",
    );
}
