//! Keeps a manager's key file in sync with the cluster's autolock setting.

use std::sync::Arc;
use std::time::Duration;

use swarmr_state::State;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::storage::disk::StateDirectory;

/// Delay before retrying a failed write.
const RETRY: Duration = Duration::from_secs(1);

/// Applies the autolock setting in `state` to this manager's keys.
pub(crate) fn follow(disk: &StateDirectory, state: &State) -> anyhow::Result<()> {
    state.cluster().map_or(Ok(()), |cluster| {
        let lock = cluster.unlock_key.as_ref();
        disk.keyring().follow(lock, cluster.meta.version)
    })
}

/// Applies the autolock setting of every new state until the node stops. `report` receives the error
/// of each attempt, or `None`.
pub(crate) async fn follow_autolock(
    disk: StateDirectory,
    mut states: watch::Receiver<Arc<State>>,
    report: impl Fn(Option<&str>),
    stopping: CancellationToken,
) {
    loop {
        let state = states.borrow_and_update().clone();
        let error = follow(&disk, &state).err().map(|it| format!("{it:#}"));
        report(error.as_deref());
        if let Some(error) = &error {
            tracing::error!(
                error,
                "cannot apply the cluster's autolock setting to this manager's keys"
            );
        }
        tokio::select! {
            () = stopping.cancelled() => return,
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(RETRY), if error.is_some() => {}
        }
    }
}
