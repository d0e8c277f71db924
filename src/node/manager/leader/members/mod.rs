//! Reconciles the Raft group with the nodes' roles, one change at a time. A new manager is asked to
//! start its Raft member, is added as a learner, and becomes a voter once it has caught up. A
//! demoted or deleted manager is removed from the group. If that is the leader itself, it transfers
//! leadership first.

mod next;

use std::sync::Arc;
use std::time::Duration;

use anyhow::bail;
use swarmr_net::tick;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_raft::Member;
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::command::Op;
use tokio_util::sync::CancellationToken;

use self::next::{MembershipChange, decide};
use super::failures::Failures;
use crate::peers::ask;
use crate::store::Store;

pub(super) const ACTIVITY: &str = "changing the set of managers";
/// Delay before retrying a failed change.
const RETRY_AFTER: Duration = Duration::from_millis(300);
/// Deadline for a new member to catch up with the log.
const CATCH_UP_DEADLINE: Duration = Duration::from_secs(60);
const PREPARE_DEADLINE: Duration = Duration::from_secs(3);

pub(super) async fn run(
    store: Store,
    me: NodeId,
    failures: Failures,
    term_ended: CancellationToken,
) {
    let mut states = store.watch();
    loop {
        let state = states.borrow_and_update().clone();
        let next = decide(&state, &store.status().members, me);
        let outcome = tokio::select! {
            () = term_ended.cancelled() => return,
            outcome = execute(&store, &state, &next) => outcome,
        };
        match &outcome {
            Ok(()) => failures.clear(ACTIVITY),
            Err(error) => failures.failed(ACTIVITY, error),
        }
        if next != MembershipChange::Nothing {
            match outcome {
                Ok(()) => tracing::info!(?next, "Raft membership changed"),
                Err(error) => {
                    tracing::warn!(
                        ?next,
                        error = format!("{error:#}"),
                        "cannot change the Raft membership yet"
                    );
                    tokio::select! {
                        () = term_ended.cancelled() => return,
                        () = tokio::time::sleep(RETRY_AFTER) => {}
                    }
                }
            }
            continue;
        }
        tokio::select! {
            () = term_ended.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = tick::sleep(Duration::from_secs(2)) => {}
        }
    }
}

async fn execute(store: &Store, state: &Arc<State>, next: &MembershipChange) -> anyhow::Result<()> {
    match next {
        MembershipChange::Nothing => Ok(()),
        MembershipChange::Add { node, addr } => {
            // No member has ever had this ID, because log indexes only grow and membership changes
            // happen one at a time.
            let raft_id = next_raft_id(store, state);
            let prepared = ask(
                store.pool(),
                *node,
                addr,
                &ControlRequest::PrepareMember {
                    raft_id,
                    level: state.level(),
                },
                PREPARE_DEADLINE,
            )
            .await;
            let raft_id = match prepared? {
                ControlResponse::Done => raft_id,
                // An earlier attempt with an unknown outcome already prepared the node, with this
                // ID.
                ControlResponse::Prepared { raft_id } => raft_id,
                other => bail!("unexpected response: {other:?}"),
            };
            let member = Member {
                id: raft_id,
                label: node.to_string(),
                addr: addr.clone(),
            };
            store.raft().add_member(member, CATCH_UP_DEADLINE).await?;
            record(store, *node, Some(raft_id)).await
        }
        MembershipChange::Record { node, raft_id } => record(store, *node, *raft_id).await,
        MembershipChange::Remove { raft_id, node } => {
            store.raft().remove_member(*raft_id).await?;
            match node {
                Some(node) => record(store, *node, None).await,
                None => Ok(()),
            }
        }
        MembershipChange::HandOver => store.raft().transfer_leader(None).await.map_err(Into::into),
        MembershipChange::ChangeAddr {
            raft_id,
            node,
            addr,
        } => {
            let member = Member {
                id: *raft_id,
                label: node.to_string(),
                addr: addr.clone(),
            };
            store
                .raft()
                .update_member_addr(member)
                .await
                .map_err(Into::into)
        }
    }
}

/// Returns a Raft member ID that was never used. It exceeds the current members' IDs and the log
/// index, from which the IDs of removed members were also derived.
fn next_raft_id(store: &Store, state: &State) -> u64 {
    let max_id = store
        .status()
        .members
        .iter()
        .map(|member| member.id)
        .max()
        .unwrap_or(0);
    state.index().max(max_id) + 1
}

async fn record(store: &Store, node: NodeId, raft_id: Option<u64>) -> anyhow::Result<()> {
    store
        .propose_local(Op::SetMember { node, raft_id })
        .await
        .map(|_| ())
        .map_err(Into::into)
}
