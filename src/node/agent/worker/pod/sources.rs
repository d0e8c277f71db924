//! Keeps a pod's secrets and configs in memory: its directories, and the payloads that a restart in
//! place needs if the agent itself has restarted and no manager is reachable.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarmr_runtime::RuntimeError;
use swarmr_runtime::confinement::Confinement;
use swarmr_spec::extension::TaskVolume;
use tokio::time::Instant;

use super::PodWorker;
use super::launch::LaunchError;
use crate::task::files::FileError;
use crate::task::values::Values;
use crate::worker::container::{desired_container, fields};
use crate::worker::memory::Entry;
use crate::worker::storage::directory;

/// Delay before a failed update is repeated.
const RETRY: Duration = Duration::from_secs(5);

impl PodWorker {
    /// Returns the engine's confinement. It is remembered, so that directories are updated while
    /// the engine is down.
    pub(super) async fn confinement(&mut self) -> Result<Confinement, RuntimeError> {
        if self.confinement.is_none() {
            self.confinement = Some(self.base.shared.runtime.confinement().await?);
        }
        Ok(self.confinement.unwrap_or_default())
    }

    /// Returns the confinement for files that all containers share.
    pub(super) async fn shared_confinement(&mut self) -> Result<Confinement, RuntimeError> {
        let confinement = self.confinement().await?;
        Ok(confinement.in_mode(&self.members[self.main()].host_config.userns_mode))
    }

    /// Brings the files in memory up to date with the configuration, if that is due.
    pub(super) async fn refresh_files(&mut self) {
        if self.refresh_at.is_none_or(|at| at > Instant::now()) {
            return;
        }
        self.refresh_at = None;
        let mut results = vec![self.retain_payloads().await];
        let config = self.config.clone();
        for volume in config
            .spec
            .task_volumes()
            .iter()
            .filter(|it| !it.is_scratch())
        {
            results.push(self.publish_directory(volume).await.map(drop));
        }
        let mut failure = None;
        for result in results {
            let error = match result {
                // A directory keeps its files while a new version is not available.
                Ok(()) | Err(LaunchError::Awaited(_) | LaunchError::Cancelled) => continue,
                Err(LaunchError::Engine(error)) => error.to_string(),
                Err(
                    LaunchError::Fatal(error)
                    | LaunchError::NoImage(error)
                    | LaunchError::Volume(error),
                ) => error,
            };
            tracing::warn!(task = %config.task, error, "cannot update the task's secrets and configs; retrying");
            self.refresh_at = Some(Instant::now() + RETRY);
            failure = Some(format!("task {}: {error}", config.task));
        }
        self.refreshing.record(failure.as_deref());
    }

    async fn retain_payloads(&mut self) -> Result<(), LaunchError> {
        if !self.pod.shares_namespaces || self.config.files.is_empty() {
            return Ok(());
        }
        let memory = self.base.shared.memory.clone();
        let task = self.base.task;
        if self.config.files.iter().any(|file| file.data.is_none()) {
            for file in &mut Arc::make_mut(&mut self.config).files {
                file.data = file.data.take().or_else(|| memory.payload(task, file.id));
            }
        }
        let confinement = self.confinement().await?;
        let kept = memory.retain_payloads(task, &self.config.files, confinement);
        Ok(kept.map_err(FileError::memory)?)
    }

    /// Writes the newest versions of a directory's files, and returns its path on the host.
    pub(super) async fn publish_directory(
        &mut self,
        volume: &TaskVolume,
    ) -> Result<Option<PathBuf>, LaunchError> {
        let confinement = self.shared_confinement().await?;
        let config = &self.config;
        let node_description = self.node_description();
        let values = Values {
            config,
            fields: &fields(config, &node_description),
            node_description: &node_description,
        };
        let main = desired_container(config, &node_description, u32::MAX)?;
        let memory = &self.base.shared.memory;
        let name = format!("directory-{}", volume.name);
        let files = match values.directory(volume, &main.spec) {
            Ok(files) => files,
            // A container that restarts gets the version that the others still see.
            Err(error) => {
                let found = memory.find(config.task, &name);
                let Some(path) = found.filter(|path| directory::is_published(path)) else {
                    return Err(error.into());
                };
                if !matches!(error, FileError::Awaited { .. }) {
                    tracing::warn!(task = %config.task, volume = volume.name, %error, "cannot update a directory; it keeps its files");
                }
                return Ok(Some(path));
            }
        };
        let published = memory.change(
            &Entry::new(config.task, &name, &files),
            confinement,
            |folder| {
                let path = folder.join(&name);
                directory::publish(&path, &files, confinement).map(|()| path)
            },
        );
        Ok(published.map_err(FileError::memory)?)
    }
}
