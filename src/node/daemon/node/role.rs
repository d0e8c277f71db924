//! Reconciles this node with its assigned role. It renews the certificate, starts or stops the
//! manager, and saves the managers' addresses.

use std::sync::{Arc, Weak};
use std::time::{Duration, SystemTime};

use anyhow::bail;
use swarmr_net::tick;
use swarmr_spec::Role;
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::{Assignment, ManagerAddr};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use super::{Node, certificate, group};

const ACTIVITY: &str = "applying its role and the cluster's format level";
/// Maximum interval between checks of the certificate's age, because the clock may be changed.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// Initial retry delay, doubled after each failure.
const RETRY: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Number of consecutive failures before they are reported to the managers. The retries outlast a
/// leader election, so an election alone causes no report.
const REPORT_AFTER: u32 = 4;
/// How long a demoted manager waits to leave the Raft group before it reports an error.
const LEAVE_GROUP: Duration = Duration::from_secs(10);

/// Reconciles on every new assignment and on a timer, until the node stops.
pub(crate) async fn follow(
    node: Weak<Node>,
    mut managers: watch::Receiver<Vec<ManagerAddr>>,
    mut assigned: watch::Receiver<Option<Arc<Assignment>>>,
    stopping: CancellationToken,
) {
    let mut failures = 0;
    loop {
        let wait = match node.upgrade() {
            None => return,
            Some(node) => {
                let known = managers.borrow_and_update().clone();
                let desired = assigned.borrow_and_update().clone();
                let reconciled = tokio::select! {
                    () = stopping.cancelled() => return,
                    reconciled = reconcile(&node, &known, desired.as_deref(), &assigned) => reconciled,
                };
                match reconciled {
                    Ok(wait) => {
                        failures = 0;
                        node.agent.record_attempt(ACTIVITY, None);
                        wait
                    }
                    Err(error) => {
                        let error = format!("{error:#}");
                        tracing::warn!(
                            error,
                            "cannot reconcile this node's role, certificate or cluster version; retrying"
                        );
                        failures += 1;
                        if failures >= REPORT_AFTER {
                            // A certificate that is due has its own alert.
                            if certificate_is_due(&node, desired.as_deref()) {
                                certificate::report(&node, &error)
                            } else {
                                node.agent.record_attempt(ACTIVITY, Some(&error))
                            }
                        }
                        (RETRY * 2_u32.saturating_pow(failures - 1)).min(RETRY_MAX)
                    }
                }
            }
        };
        tokio::select! {
            () = stopping.cancelled() => return,
            changed = managers.changed() => if changed.is_err() { return },
            changed = assigned.changed() => if changed.is_err() { return },
            () = tick::sleep(wait) => {}
        }
    }
}

/// Runs one reconciliation pass. Returns how long to wait unless something changes.
async fn reconcile(
    node: &Arc<Node>,
    managers: &[ManagerAddr],
    desired: Option<&Assignment>,
    assigned: &watch::Receiver<Option<Arc<Assignment>>>,
) -> anyhow::Result<Duration> {
    if !managers.is_empty() {
        node.update_settings(|settings| settings.managers = managers.to_vec())?;
    }
    let level = desired.map_or(ClusterVersion::FIRST, |desired| desired.level);
    // Managers of a later release may report a cluster version that this node does not support.
    let level = level.min(ClusterVersion::NEWEST);
    if level > node.disk.level() {
        node.prepare_level(level).await?;
    }
    let Some(identity) = node.identity() else {
        return Ok(CHECK_INTERVAL);
    };
    let role_differs = desired.is_some_and(|desired| desired.role != node.role());
    if role_differs || certificate_is_due(node, desired) {
        certificate::renew(node, &identity, managers).await?;
    }
    if node.role() == Role::Worker && node.manager().is_some() {
        step_down(node, assigned).await?;
    }
    let is_manager =
        node.role() == Role::Manager && desired.is_some_and(|it| it.role == Role::Manager);
    let has_contact = node
        .manager()
        .is_some_and(|it| it.store().raft().last_contact().is_some());
    if is_manager
        && !has_contact
        && let Some(raft_id) = group::member_id(node).await
    {
        node.resume_member(raft_id).await?;
    }
    let next = node.identity().map(|identity| identity.renew_at());
    let left = next.and_then(|next| next.duration_since(SystemTime::now()).ok());
    Ok(left.unwrap_or_default().clamp(RETRY, CHECK_INTERVAL))
}

fn certificate_is_due(node: &Node, desired: Option<&Assignment>) -> bool {
    let since = desired.map_or(0, |desired| desired.trust.since);
    // A manager's first certificate lacks the log index at which the managers confirmed its role,
    // so peers that have not learned of that role yet would refuse it. Renew it to add the index.
    let identity = node.identity();
    identity.is_some_and(|identity| {
        let has_role_index = identity.as_of().is_some() || node.role() == Role::Worker;
        certificate::is_due(node, &identity, since) || desired.is_some() && !has_role_index
    })
}

/// Stops this node's manager once it has left the Raft group.
async fn step_down(
    node: &Node,
    assigned: &watch::Receiver<Option<Arc<Assignment>>>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + LEAVE_GROUP;
    while !group::has_left_group(node).await {
        let desired = assigned.borrow().as_ref().map(|assignment| assignment.role);
        if desired == Some(Role::Manager) {
            // The node was promoted again before it left the group. Its manager keeps running, and
            // it gets a new certificate.
            return Ok(());
        }
        if Instant::now() >= deadline {
            bail!("the demoted manager is still in the Raft group");
        }
        tokio::time::sleep(group::POLL_INTERVAL).await;
    }
    node.stop_manager().await?;
    tracing::info!("this node is now a worker");
    Ok(())
}
