//! Raises the cluster's level (its format version) as soon as all managers support the next one.
//! Each manager first upgrades its disk format, so that none can be downgraded to a release that
//! would misread later entries.
//!
//! A cluster below [`ClusterVersion::OLDEST_LIVE`] is raised to that level before its leader does
//! anything else, so that no other code has to run at a lower one.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_spec::NodeId;
use swarmr_state::command::{Op, RaiseLevel};
use swarmr_state::{ClusterVersion, Named as _, Reply, State};
use tokio_util::sync::CancellationToken;

use super::batch;
use super::failures::Failures;
use crate::peers::{PeerCallError, ask};
use crate::store::Store;

pub(super) const ACTIVITY: &str = "raising the cluster's format level";
/// Delay before retrying, after a manager was unreachable or a node changed concurrently.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Deadline for a manager to upgrade its disk format, which may rewrite its whole log.
const PREPARE_DEADLINE: Duration = Duration::from_secs(60);

/// Waits until the cluster is at a level at which it can be led. Returns false if `term` ends first.
pub(crate) async fn reach_live_level(store: &Store, term: u64, stop: &CancellationToken) -> bool {
    let mut status = store.raft().watch();
    tokio::select! {
        biased;
        () = raise_old_level(store) => true,
        () = stop.cancelled() => false,
        _ = status.wait_for(|status| !status.is_leader() || status.term != term) => false,
    }
}

async fn raise_old_level(store: &Store) {
    let level = ClusterVersion::OLDEST_LIVE;
    let mut last_error = String::new();
    let mut sent = BTreeSet::new();
    while store.state().level() < level {
        // The rest of the log may raise the level.
        if store.raft().read_barrier().await.is_err() {
            tokio::time::sleep(super::RETRY_AFTER).await;
            continue;
        }
        let state = store.state();
        if state.next_level() != Some(level) {
            return;
        }
        match raise(store, &state, store.here(), level, &mut sent).await {
            Ok(()) => tracing::info!(%level, "raised the level of an older release's cluster"),
            Err(error) => {
                let error = format!("{error:#}");
                if error != last_error {
                    tracing::warn!(%level, error, "cannot lead before the cluster level has risen: upgrade all managers");
                    last_error = error;
                }
                tokio::time::sleep(RETRY_AFTER).await;
            }
        }
    }
}

pub(super) async fn run(
    store: Store,
    me: NodeId,
    failures: Failures,
    term_ended: CancellationToken,
) {
    let mut states = store.watch();
    let mut last_error = String::new();
    // Kept across retries, so that nodes which change often do not restart the whole transfer.
    let mut sent = BTreeSet::new();
    loop {
        let state = states.borrow_and_update().clone();
        let Some(level) = state.next_level() else {
            failures.clear(ACTIVITY);
            sent.clear();
            tokio::select! {
                () = term_ended.cancelled() => return,
                changed = states.changed() => if changed.is_err() { return },
            }
            continue;
        };
        let raised = tokio::select! {
            () = term_ended.cancelled() => return,
            raised = raise(&store, &state, me, level, &mut sent) => raised,
        };
        match raised {
            Ok(()) => {
                tracing::info!(%level, "raised the cluster level; nodes can no longer be downgraded")
            }
            Err(error) => {
                let error = format!("{error:#}");
                failures.failed(ACTIVITY, &error);
                if error != last_error {
                    tracing::info!(%level, error, "cannot raise the cluster level yet");
                    last_error = error;
                }
                tokio::select! {
                    () = term_ended.cancelled() => return,
                    () = tokio::time::sleep(RETRY_AFTER) => {}
                }
            }
        }
    }
}

async fn raise(
    store: &Store,
    state: &Arc<State>,
    me: NodeId,
    level: ClusterVersion,
    sent: &mut BTreeSet<NodeId>,
) -> anyhow::Result<()> {
    let mut managers: Vec<_> = state.managers().collect();
    // Prepare one manager at a time, because each may be briefly unavailable. This manager goes
    // last, because preparing makes it lose leadership.
    managers.sort_by_key(|manager| manager.id == me);
    for manager in managers {
        let request = ControlRequest::PrepareLevel { level };
        let response = ask(
            store.pool(),
            manager.id,
            &manager.addr,
            &request,
            PREPARE_DEADLINE,
        );
        match response.await {
            Ok(ControlResponse::Done) => {}
            Ok(ControlResponse::Refused(why)) => {
                bail!("manager {}: {why}", manager.name_text());
            }
            Ok(other) => {
                bail!(
                    "manager {}: unexpected response: {other:?}",
                    manager.name_text()
                );
            }
            // It cannot be demoted below this level, so waiting could last for ever. It converts its
            // disk when it gets its first assignment.
            Err(PeerCallError::Unreachable { .. }) if level == ClusterVersion::OLDEST_LIVE => {}
            Err(error) => return Err(error.into()),
        }
    }
    let prepared: BTreeSet<NodeId> = state.managers().map(|it| it.id).collect();
    loop {
        let state = store.state();
        let is_prepared = state.managers().all(|it| prepared.contains(&it.id));
        if !is_prepared || state.next_level() != Some(level) {
            bail!("the managers have changed in the meantime");
        }
        let entry = next_entry(&state, level, sent);
        let is_last = entry.level == level;
        let nodes: Vec<NodeId> = entry.nodes.iter().map(|(id, _)| *id).collect();
        match store.propose_local(Op::RaiseLevel(Box::new(entry))).await {
            Ok((Reply::Rejected(why), _)) => return Err(why.into()),
            Ok(_) if is_last => {
                sent.clear();
                return Ok(());
            }
            Ok(_) => sent.extend(nodes),
            Err(error) => return Err(error.into()),
        }
    }
}

/// Returns the next entry of a raise to `level`, with descriptions of nodes that are not in `sent`.
/// Only the last entry raises the level.
fn next_entry(state: &State, level: ClusterVersion, sent: &BTreeSet<NodeId>) -> RaiseLevel {
    let unsent = state.nodes().filter(|node| !sent.contains(&node.id));
    let mut unsent: VecDeque<_> = unsent.map(|node| (node.id, &node.description)).collect();
    let nodes = batch::take(&mut unsent);
    RaiseLevel {
        level: if unsent.is_empty() {
            level
        } else {
            RaiseLevel::DESCRIPTIONS_ONLY
        },
        seen: state.index(),
        nodes: nodes.into_iter().map(|(id, it)| (id, it.clone())).collect(),
    }
}

#[cfg(test)]
mod tests {
    use swarmr_raft::MAX_PROPOSAL_BYTES;
    use swarmr_spec::Role;
    use swarmr_state::Command;
    use swarmr_state::encoding::codec;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    fn apply(state: &mut State, op: Op) {
        let reply = state.apply(state.index() + 1, Command::new(state.clock(), op));
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    /// Returns a cluster at the first level, with 40 workers whose descriptions have `padding` bytes.
    fn cluster(padding: usize) -> State {
        let mut state = State::default();
        let mut first = add_node(1, Role::Manager);
        first.description.release = None;
        apply(&mut state, Op::InitCluster(Box::new(begun_by(first))));
        for id in 2..=41 {
            let mut worker = add_node(id, Role::Worker);
            worker.description.engine_version = "x".repeat(padding);
            apply(&mut state, Op::AddNode(Box::new(worker)));
        }
        state
    }

    #[test]
    fn descriptions_larger_than_a_proposal_reach_all_managers_before_the_level_rises() {
        // The follower has dropped the large field.
        let leader = cluster(MAX_PROPOSAL_BYTES / 32);
        let mut follower = cluster(0);
        let mut sent = BTreeSet::new();
        for _ in 0..41 {
            let entry = next_entry(&leader, ClusterVersion::OLDEST_LIVE, &sent);
            assert!(codec::encode(&entry).unwrap().len() < MAX_PROPOSAL_BYTES / 4);
            sent.extend(entry.nodes.iter().map(|(id, _)| *id));
            apply(&mut follower, Op::RaiseLevel(Box::new(entry)));
            if follower.level() != ClusterVersion::FIRST {
                break;
            }
        }
        assert_eq!(follower.level(), ClusterVersion::OLDEST_LIVE);
        let mut pairs = leader.nodes().zip(follower.nodes());
        assert!(
            pairs.all(|(on_leader, on_follower)| on_leader.description == on_follower.description)
        );
    }
}
