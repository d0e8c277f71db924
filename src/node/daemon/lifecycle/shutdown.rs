//! Drains the node when its host shuts down or reboots, so that no requests are lost.
//!
//! systemd stops the daemon in the same way when only swarmr is restarted or upgraded, and
//! containers and their traffic must then be left alone. `shutdown.target` distinguishes the two
//! cases: it has a job only while the whole host stops. The engine and the network stay up until
//! the daemon has exited, because its unit is ordered after theirs.

use std::process::Stdio;
use std::time::Duration;

use anyhow::anyhow;
use swarmr_manager::peers::ask;
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use crate::Daemon;
use crate::node::Node;
use crate::process::socket;

/// Deadline for systemd's response. All services stop at once during a shutdown, so a small host
/// can take seconds to respond.
const SYSTEMD_TIMEOUT: Duration = Duration::from_secs(10);
/// Deadline for the whole drain: the unit's stop timeout, minus the time that the daemon needs to
/// exit.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
/// Interval between checks of the remaining tasks.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Deadline for one manager's response. It may have to find a leader first.
const RESPONSE_TIMEOUT: Duration = Duration::from_millis(1_500);
/// Deadline for any manager to confirm the drain. Without a quorum, the tasks cannot be
/// rescheduled.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the node keeps serving after it has stopped being ready, so that load balancers notice.
const WITHDRAWAL_TIME: Duration = Duration::from_secs(5);

impl Daemon {
    /// Returns when the daemon may exit, which is immediately unless the host is shutting down. A
    /// second signal aborts the drain.
    pub(crate) async fn drain_on_shutdown(&self) -> anyhow::Result<()> {
        let node = self.node.borrow().clone();
        let Some(node) = node else { return Ok(()) };
        if !is_host_shutting_down().await {
            return Ok(());
        }
        tracing::info!("the host is shutting down: draining this node first");
        let notice = node.agent.withdraw().then_some(WITHDRAWAL_TIME);
        let draining = async {
            let drain = timeout(DRAIN_TIMEOUT, drain_node(&node));
            tokio::join!(drain, sleep(notice.unwrap_or_default())).0
        };
        tokio::select! {
            left = draining => match left {
                Ok(Ok(())) => tracing::info!("node drained"),
                Ok(Err(why)) => tracing::warn!(%why, "cannot drain this node; shutting down with tasks still running"),
                Err(_) => tracing::warn!("timed out draining this node; shutting down with tasks still running"),
            },
            signal = socket::wait_for_signal() => signal?,
        }
        node.agent.note_host_shutdown(self.clock.now());
        Ok(())
    }
}

/// Returns whether systemd is shutting the host down. Always `false` without systemd.
async fn is_host_shutting_down() -> bool {
    let query = Command::new("systemctl")
        .args(["show", "--property=Job", "--value", "shutdown.target"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    match timeout(SYSTEMD_TIMEOUT, query).await {
        Ok(Ok(output)) => has_job(&output.stdout),
        Ok(Err(error)) => {
            tracing::debug!(%error, "cannot query systemd");
            false
        }
        Err(_) => {
            tracing::warn!("timed out querying systemd for whether the host is shutting down");
            false
        }
    }
}

/// Returns whether systemd's output is a job ID. It is zero or empty if the unit has no job.
fn has_job(stdout: &[u8]) -> bool {
    let stdout = String::from_utf8_lossy(stdout);
    stdout.trim().parse::<u32>().is_ok_and(|job| job > 0)
}

/// Waits until no task runs on this node. Fails if no manager can perform the drain.
async fn drain_node(node: &Node) -> anyhow::Result<()> {
    transfer_leadership(node).await;
    loop {
        let query = timeout(CONFIRM_TIMEOUT, tasks_left(node)).await;
        let left = query.unwrap_or_else(|_| Err(anyhow!("the managers are not responding")))?;
        if left == 0 {
            return Ok(());
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Transfers leadership first, so that no election pauses writes or delays the drain.
async fn transfer_leadership(node: &Node) {
    let Some(manager) = node.manager() else {
        return;
    };
    let raft = manager.store().raft();
    if raft.status().is_leader()
        && let Err(error) = raft.transfer_leader(None).await
    {
        tracing::info!(%error, "cannot transfer leadership before the shutdown");
    }
}

/// Requests the drain, which is idempotent, and returns the number of tasks left on this node.
async fn tasks_left(node: &Node) -> anyhow::Result<u64> {
    if let Some(manager) = node.manager() {
        return count(manager.answer(node.id, ControlRequest::ShutDown).await);
    }
    let mut reason = anyhow!("no manager is known");
    for manager in node.known_managers() {
        let query = ask(
            &node.pool,
            manager.node,
            &manager.addr,
            &ControlRequest::ShutDown,
            RESPONSE_TIMEOUT,
        );
        match query.await.map_err(Into::into).and_then(count) {
            Ok(left) => return Ok(left),
            Err(error) => reason = error,
        }
    }
    Err(reason)
}

fn count(response: ControlResponse) -> anyhow::Result<u64> {
    match response {
        ControlResponse::TasksLeft(left) => Ok(left),
        ControlResponse::Refused(reason) | ControlResponse::Unknown(reason) => Err(anyhow!(reason)),
        other => Err(anyhow!("unexpected response from a manager: {other:?}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_shutdown_is_detected_from_systemd_jobs() {
        let rows = [("1234\n", true), ("", false), ("\n", false), ("0\n", false)];
        for (stdout, goes_down) in rows {
            assert_eq!(has_job(stdout.as_bytes()), goes_down, "{stdout:?}");
        }
        assert!(!has_job(b"System has not been booted with systemd\n"));
    }
}
