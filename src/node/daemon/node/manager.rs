//! Starts and stops a node's manager, and restarts it when the cluster version is raised.

use std::sync::Arc;

use anyhow::Context as _;
use swarmr_manager::{Manager, ManagerConfig};
use swarmr_net::critical::SpawnCritical as _;
use swarmr_raft::Integrity;
use swarmr_state::objects::level::NotUnderstood;
use swarmr_state::{ClusterVersion, State};

use super::Node;
use crate::peers::loads::UsageClient;
use crate::peers::releases::AgentInspector;
use crate::storage::keyring;

impl Node {
    /// Starts the manager with this Raft ID. Does nothing if one is already running.
    pub(crate) async fn start_manager(&self, raft_id: u64) -> anyhow::Result<Arc<Manager>> {
        let _guard = self.manager_lock.lock().await;
        match self.manager() {
            Some(manager) => Ok(manager),
            None => self.launch_manager(raft_id).await,
        }
    }

    /// Replaces a manager that has stopped after a fatal error. Until that succeeds, the failed one stays
    /// in place, and answers requests with its error.
    pub(super) async fn restart_failed_manager(&self) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        let manager = self.manager();
        if let Some(failed) = manager.filter(|it| it.store().status().failed.is_some()) {
            failed.stop().await;
            self.launch_manager(failed.raft_id()).await?;
            tracing::info!("this manager runs again");
        }
        Ok(())
    }

    /// Sets the log of a manager that has diverged aside, and starts it again to catch up. Until that
    /// succeeds, the old one stays in place, and serves nothing.
    pub(super) async fn restart_diverged_manager(&self) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        let has_diverged =
            |it: &Arc<Manager>| *it.store().raft().integrity().borrow() == Integrity::Diverged;
        if let Some(diverged) = self.manager().filter(has_diverged) {
            diverged.stop().await;
            self.states.send_replace(Arc::default());
            self.disk.set_diverged_raft_aside()?;
            self.launch_manager(diverged.raft_id()).await?;
        }
        Ok(())
    }

    /// Runs the member that the Raft group has for this node, if the disk is from before it was added.
    pub(super) async fn resume_member(&self, raft_id: u64) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        // IDs only grow.
        let own = self.settings().raft_id;
        if own > Some(raft_id) || (own == Some(raft_id) && self.manager().is_some()) {
            return Ok(());
        }
        tracing::warn!(
            raft_id,
            "this node's disk is from before it became this manager; catching up"
        );
        self.end_manager().await;
        self.disk.archive_raft()?;
        self.update_settings(|settings| settings.raft_id = Some(raft_id))?;
        self.launch_manager(raft_id).await.map(drop)
    }

    async fn launch_manager(&self, raft_id: u64) -> anyhow::Result<Arc<Manager>> {
        anyhow::ensure!(!self.stopping.is_cancelled(), "this node is stopping");
        let has_joined = self.settings().raft_id.is_some();
        if !has_joined {
            // A failed attempt may have left a log with another ID.
            self.disk.clear_raft()?;
        }
        self.disk.commit_or_discard_next_raft(raft_id)?;
        let sealing = self.disk.keyring().sealing()?;
        let loads = UsageClient {
            agent: self.agent.clone(),
            pool: self.pool.clone(),
        };
        let config = ManagerConfig {
            loads: Arc::new(loads),
            inspector: Arc::new(AgentInspector(self.agent.clone())),
            node: self.id,
            raft_id,
            dir: self.disk.raft(),
            has_joined,
            timing: self.raft_timing,
            fresh_id: super::fresh_id,
            sealing,
            introduced: self.introduced.clone(),
        };
        let manager = Manager::start(
            config,
            self.pool.clone(),
            self.clock.clone(),
            self.membership.clone(),
        )
        .await
        .context("cannot start the replicated store")?;
        // The started manager has encrypted its whole log with the newest key, so the previous key
        // can be discarded.
        let settled = self.disk.discard_previous_key();
        let saved = settled
            .and_then(|()| self.update_settings(|settings| settings.raft_id = Some(raft_id)));
        if let Err(error) = saved {
            // The manager is not published yet, so nothing else would stop it.
            manager.stop().await;
            return Err(error);
        }
        self.manager.send_replace(Some(manager.clone()));
        let mut published = manager.store().watch();
        let states = self.states.clone();
        let stopping = self.stopping.clone();
        self.tracker.spawn_critical(async move {
            loop {
                let state = published.borrow_and_update().clone();
                // A restarted manager replays its log, so ignore states older than the one already
                // published.
                states.send_if_modified(|known| {
                    let is_current = state.index() >= known.index();
                    if is_current {
                        *known = state;
                    }
                    is_current
                });
                tokio::select! {
                    () = stopping.cancelled() => return,
                    changed = published.changed() => if changed.is_err() { return },
                }
            }
        });
        Ok(manager)
    }

    /// Upgrades this node's state directory to cluster version `level`, after which older swarmr
    /// releases cannot use it. The upgrade continues if the caller is cancelled.
    pub(crate) async fn prepare_level(
        self: &Arc<Self>,
        level: ClusterVersion,
    ) -> anyhow::Result<()> {
        if level > ClusterVersion::NEWEST {
            return Err(NotUnderstood(level).into());
        }
        let node = self.clone();
        let preparing = self
            .tracker
            .spawn(async move { node.upgrade_disk(level).await });
        match preparing.await {
            Ok(upgraded) => upgraded,
            Err(error) => Err(error.into()),
        }
    }

    async fn upgrade_disk(&self, level: ClusterVersion) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        self.disk.raise_level(level)?;
        let raft_id = self.settings().raft_id;
        let is_fully_started = raft_id.is_none() || self.manager().is_some();
        if self.disk.keyring().is_reencrypted() && is_fully_started {
            return Ok(());
        }
        // Restart the manager, because the Raft log is re-encrypted when the manager starts.
        if let Some(manager) = self.manager.send_replace(None) {
            manager.stop().await;
        }
        let sealed = self.disk.reencrypt();
        match raft_id {
            Some(raft_id) => drop(self.launch_manager(raft_id).await?),
            None => self.disk.discard_previous_key()?,
        }
        sealed
    }

    /// Stops the manager and deletes its log.
    pub(crate) async fn stop_manager(&self) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        if !self.end_manager().await {
            return Ok(());
        }
        self.update_settings(|settings| settings.raft_id = None)?;
        self.disk.clear_raft()?;
        self.disk.keyring().remove_lock()
    }

    /// Stops a manager whose Raft group was replaced by a recovery. Its log is archived instead of
    /// deleted, because it may hold entries that the new group lacks.
    pub(crate) async fn retire_manager(&self) -> anyhow::Result<()> {
        let _guard = self.manager_lock.lock().await;
        if !self.end_manager().await {
            return Ok(());
        }
        self.update_settings(|settings| settings.raft_id = None)?;
        self.disk.archive_raft()?;
        self.disk.archive_audit()?;
        self.disk.keyring().remove_lock()
    }

    /// Stops the manager and leaves its files in place.
    pub(crate) async fn halt_manager(&self) {
        let _guard = self.manager_lock.lock().await;
        self.end_manager().await;
    }

    async fn end_manager(&self) -> bool {
        let Some(manager) = self.manager.send_replace(None) else {
            return false;
        };
        manager.stop().await;
        self.states.send_replace(Arc::new(State::default()));
        true
    }

    /// Applies the latest state's autolock setting to this manager's keys synchronously.
    pub(crate) fn sync_autolock(&self) -> anyhow::Result<()> {
        let state = self.manager().map(|manager| manager.state());
        state.map_or(Ok(()), |state| keyring::follow(&self.disk, &state))
    }
}
