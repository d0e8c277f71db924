//! Chooses the replica to which a volume fails over.

use std::time::Duration;

use swarmr_io::framing;
use swarmr_protocol::volume::{ArchiveError, ArchiveMessage};
use swarmr_spec::NodeId;
use swarmr_state::State;
use swarmr_state::objects::protection::{FailoverPlan, ProtectionChange};
use tokio::time::timeout;

use super::{operation, refused};
use crate::compute;
use crate::request::{RequestContext, RequestError};

/// Deadline for each message of a holder, which sends one every few seconds while it reads a replica. It
/// leaves time for the failover itself within the deadline of any client.
const REPLY_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a request waits for a holder that is still reading. It is below the deadline of our own client.
const VERIFICATION_TIMEOUT: Duration = Duration::from_secs(3600);

/// Returns the failover to the requested node, or else to the newest intact replica on whose node the
/// scheduler would run the tasks. `state` is unrestricted.
pub async fn choose_replica(
    api: &RequestContext,
    state: &State,
    name: &str,
    requested: Option<NodeId>,
    force: bool,
) -> Result<FailoverPlan, RequestError> {
    let first = state.failover_plan(name, requested, force);
    let first = first.map_err(|rejection| api.conceal_rejection(rejection))?;
    // The plan and the refusal describe the whole group, so the caller must be allowed to change it.
    api.authorize(&operation(ProtectionChange::Failover {
        name: name.to_owned(),
        node: first.to,
        snapshot_at: first.snapshot_at,
        force,
    }))?;
    let check = async |plan: &FailoverPlan| {
        let placed = compute::dry_run(|| api.control.check_failover(state, plan)).await;
        placed.map_err(|rejection| api.conceal_rejection(rejection))?;
        check_replica(api, state, name, plan).await
    };
    let Err(refusal) = check(&first).await else {
        return Ok(first);
    };
    let protection = state.protection(name).filter(|_| requested.is_none());
    let mut others: Vec<FailoverPlan> = protection
        .into_iter()
        .flat_map(|it| it.replicas.keys())
        .filter(|node| **node != first.to)
        .filter_map(|node| state.failover_plan(name, Some(*node), force).ok())
        .collect();
    others.sort_by_key(|plan| std::cmp::Reverse(plan.snapshot_at));
    for plan in others {
        if check(&plan).await.is_ok() {
            return Ok(plan);
        }
    }
    Err(refusal)
}

/// Refuses a failover to a replica that its holder finds damaged. Without an answer the failover goes
/// ahead, because the volume may be down, and the promotion checks the replica again.
async fn check_replica(
    api: &RequestContext,
    state: &State,
    name: &str,
    plan: &FailoverPlan,
) -> Result<(), RequestError> {
    let request = ArchiveMessage::CheckReplica {
        volumes: plan.volumes.clone(),
        snapshot_at: plan.snapshot_at,
    };
    let exchange = async {
        let connect = async {
            let mut stream = api.control.reach_volumes(plan.to).await.ok()?;
            framing::send(&mut stream, &request).await.ok()?;
            Some(stream)
        };
        let mut stream = timeout(REPLY_TIMEOUT, connect).await.ok()??;
        loop {
            let reply = framing::receive::<ArchiveMessage>(&mut stream);
            match timeout(REPLY_TIMEOUT, reply).await.ok()?.ok()? {
                ArchiveMessage::Progress { .. } => {}
                ArchiveMessage::Error(ArchiveError::Conflict(reason)) => return Some(reason),
                _ => return None,
            }
        }
    };
    let Ok(damage) = timeout(VERIFICATION_TIMEOUT, exchange).await else {
        let problem = format!(
            "node {} is still verifying its replica. That goes on, so repeat the request",
            state.volume_host(name, plan.to)
        );
        return Err(refused(name, problem).into());
    };
    let Some(reason) = damage else {
        return Ok(());
    };
    let problem = format!(
        "its replica on node {} is unusable, because {reason}. If node {} still has the volume, `swarmr \
         volume sync {name}` repairs the replica. Otherwise use another replica or a backup, if there is one",
        state.volume_host(name, plan.to),
        state.volume_host(name, plan.from),
    );
    Err(refused(name, problem).into())
}
