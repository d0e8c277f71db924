//! Restarts a manager that has stopped after a fatal error, such as a failed write to its log.
//!
//! The new manager recovers from the disk, as after a crash. The process does not exit for this, because
//! its agent may be what frees the disk. A failed `fsync` of the log does end the process.
//!
//! A manager whose state has diverged from the majority's is restarted on an empty directory.

use std::sync::{Arc, Weak};
use std::time::Duration;

use swarmr_manager::Manager;
use swarmr_raft::Integrity;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Node;

const ACTIVITY: &str = "restarting its manager after a fatal error";
const DELAY_MIN: Duration = Duration::from_millis(500);
const DELAY_MAX: Duration = Duration::from_secs(10);

pub(super) async fn follow(node: Weak<Node>, mut managers: watch::Receiver<Option<Arc<Manager>>>) {
    let mut delay = DELAY_MIN;
    loop {
        let waiting_since = Instant::now();
        let manager = managers.borrow_and_update().clone();
        let error = tokio::select! {
            error = fatal_error(manager) => error,
            changed = managers.changed() => match changed {
                Ok(()) => continue,
                Err(_) => return,
            },
        };
        if waiting_since.elapsed() > DELAY_MAX {
            delay = DELAY_MIN;
        }
        tracing::error!(error, ?delay, "this manager has stopped; restarting it");
        sleep(delay).await;
        delay = (delay * 2).min(DELAY_MAX);
        let Some(node) = node.upgrade() else { return };
        let restarted = match node.restart_diverged_manager().await {
            Ok(()) => node.restart_failed_manager().await,
            failed => failed,
        };
        let error = restarted.err();
        let error = error.map(|error| format!("{error:#}"));
        if let Some(error) = &error {
            tracing::error!(error, "cannot restart this manager");
        }
        node.agent.record_attempt(ACTIVITY, error.as_deref());
    }
}

/// Waits until the manager has failed, and returns why.
async fn fatal_error(manager: Option<Arc<Manager>>) -> String {
    if let Some(raft) = manager.map(|it| it.store().raft().clone()) {
        let mut status = raft.watch();
        let mut integrity = raft.integrity();
        tokio::select! {
            Ok(failed) = status.wait_for(|it| it.failed.is_some()) => {
                return failed.failed.clone().unwrap_or_default();
            }
            Ok(_) = integrity.wait_for(|it| *it == Integrity::Diverged) => {
                return "its state differs from the other managers'".to_owned();
            }
            else => {}
        }
    }
    std::future::pending().await
}
