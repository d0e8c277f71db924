//! Handles a locked node, which can rejoin its cluster with the unlock key or leave without it.

use std::sync::atomic::Ordering;
use std::time::Duration;

use swarmr_control::daemon::LifecycleError;
use swarmr_spec::UnlockKey;
use swarmr_state::ClusterVersion;

use super::failed;
use crate::Daemon;

/// Delay after a wrong key, before the next one is checked.
const WRONG_KEY_PAUSE: Duration = Duration::from_secs(1);

impl Daemon {
    pub(crate) fn is_locked(&self) -> bool {
        self.locked.load(Ordering::Relaxed)
    }

    /// Enters the locked state. The daemon still responds to clients, and containers keep running.
    pub(super) fn wait_for_key(&self) {
        self.locked.store(true, Ordering::Relaxed);
        tracing::warn!(
            "this manager is locked: run swarmr unlock with the unlock key to rejoin the cluster"
        );
    }

    pub(crate) async fn unlock_cluster(&self, key: UnlockKey) -> Result<(), LifecycleError> {
        let _guard = self.lifecycle.write().await;
        if !self.is_locked() {
            return Err(LifecycleError::NotLocked);
        }
        if self.disk.keyring().unlock(&key).is_err() {
            tracing::warn!("unlock attempt with an invalid key");
            tokio::time::sleep(WRONG_KEY_PAUSE).await;
            return Err(LifecycleError::WrongKey);
        }
        self.resume().await.map_err(failed)?;
        self.locked.store(false, Ordering::Relaxed);
        Ok(())
    }

    /// Leaves without notifying the managers, which would require the private key.
    pub(super) async fn leave_locked(&self, force: bool) -> Result<(), LifecycleError> {
        if !self.is_locked() {
            return Err(LifecycleError::NotMember);
        }
        if !force {
            return Err(LifecycleError::Unsafe(
                "Swarm is encrypted and locked. Please unlock it first or use `--force` to ignore this message."
                    .to_owned(),
            ));
        }
        let subject = self.disk.subject();
        let subject = subject.map_err(failed)?;
        if let Some(cluster) = subject.and_then(|it| it.cluster.parse().ok()) {
            self.engine.remove_everything(cluster).await;
        }
        self.reset_state(ClusterVersion::FIRST)?;
        self.locked.store(false, Ordering::Relaxed);
        Ok(())
    }
}
