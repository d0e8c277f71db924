//! Creates a task's container, with its secrets, configs and API socket.

use std::sync::Arc;

use swarmr_runtime::confinement::Confinement;
use swarmr_runtime::container::DesiredContainer;
use swarmr_runtime::{ContainerView, Phase, RuntimeError};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;
use tokio::time::Instant;

use super::container::{desired_container, fields};
use super::image::Image;
use super::sockets::SocketError;
use super::{VOLUME_RETRY, Worker};
use crate::task::config::TaskConfig;
use crate::task::files::{FileError, container_files};
use crate::task::step::ObservedState;

/// The result of a request to create a container.
pub(super) enum Creation {
    Created(String),
    /// An earlier request has created it.
    Existing(ContainerView),
    NoImage(RuntimeError),
    Refused(String),
    /// The task has been failed, or the delay before the next attempt has passed.
    Failed,
}

impl Worker {
    pub(super) async fn create(&mut self, config: &Arc<TaskConfig>) {
        let machine = self.shared.machine.borrow().clone();
        let mut want = match desired_container(config, &machine, self.record.stage) {
            Ok(want) => want,
            Err(error) => return self.fail(error.to_string()),
        };
        if !self.volumes_are_ready(&want).await {
            return;
        }
        let confinement = if want.spec.files().next().is_some() {
            self.shared.runtime.confinement().await
        } else {
            Ok(Confinement::default())
        };
        let confinement = match confinement {
            Ok(confinement) => confinement.in_mode(&want.host_config.userns_mode),
            Err(error) => return self.create_failed(error).await,
        };
        match self.put_files(config, &machine, confinement, &mut want) {
            Ok(()) => {}
            Err(error @ FileError::Awaited { .. }) => {
                self.explain(error.to_string());
                return self.changed(None).await;
            }
            Err(error) => return self.fail(error.to_string()),
        }
        if let Image::Obtained(Some(name)) = &self.image {
            want.spec.image.clone_from(name);
        }
        match self.submit(config, want).await {
            Creation::Created(id) => {
                self.record.container = Some(ContainerStatus {
                    id: id.as_str().into(),
                    ..ContainerStatus::default()
                });
                self.container = Some(id);
                self.observed = ObservedState::Present(Phase::Created);
                self.sweep_completed_inits().await;
            }
            Creation::Existing(view) => self.see(Some(view)),
            Creation::NoImage(_) if self.image == Image::Unknown => self.image = Image::Missing,
            Creation::NoImage(error) => self.fail(error.to_string()),
            Creation::Refused(error) => self.fail(error),
            Creation::Failed => {}
        }
    }

    /// Returns whether the container may use its volumes now. If not, reports why and waits a moment.
    pub(super) async fn volumes_are_ready(&mut self, want: &DesiredContainer) -> bool {
        let checked = self.shared.volumes.check_mounts(&want.spec.mounts).await;
        let Err(reason) = checked else {
            return true;
        };
        self.explain(reason.to_string());
        self.changed(Some(Instant::now() + VOLUME_RETRY)).await;
        false
    }

    /// Gives a container its API socket, if it mounts one, and has the engine create it.
    pub(super) async fn submit(
        &mut self,
        config: &TaskConfig,
        mut want: DesiredContainer,
    ) -> Creation {
        if let Some(sockets) = self.shared.sockets.clone()
            && let Err(error) =
                sockets.redirect(self.task, &config.task_name(), &mut want.spec.mounts)
        {
            let error = match error {
                SocketError::NoEngine { .. } => RuntimeError::Unavailable(error.to_string()),
                SocketError::Listen { .. } => RuntimeError::Refused(error.to_string()),
            };
            self.create_failed(error).await;
            return Creation::Failed;
        }
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.create(&want)).await;
        match result {
            Ok(id) => Creation::Created(id),
            Err(error @ RuntimeError::NoSuchImage(_)) => Creation::NoImage(error),
            Err(RuntimeError::Refused(error)) => Creation::Refused(error),
            Err(RuntimeError::NameInUse(message)) => self.name_in_use(&want.name, message).await,
            Err(error) => {
                self.create_failed(error).await;
                Creation::Failed
            }
        }
    }

    /// Puts the container's secrets and configs into memory and mounts them.
    fn put_files(
        &self,
        config: &TaskConfig,
        machine: &NodeDescription,
        confinement: Confinement,
        want: &mut DesiredContainer,
    ) -> Result<(), FileError> {
        let files = container_files(config, &want.spec, &fields(config, machine))?;
        let mounts = self.shared.memory.put(self.task, &files, confinement);
        want.spec.mounts.extend(mounts.map_err(FileError::memory)?);
        Ok(())
    }

    /// Handles a name conflict: adopts the existing container if it is this task's, and fails
    /// otherwise.
    async fn name_in_use(&mut self, name: &str, message: String) -> Creation {
        match self.shared.runtime.inspect(name).await {
            Ok(Some(view)) if self.is_ours(&view) => return Creation::Existing(view),
            Ok(Some(_)) => self.fail(message),
            // The container is being removed.
            Ok(None) => self.retry_later(&RuntimeError::NameInUse(message)).await,
            Err(error) => self.retry_later(&error).await,
        }
        Creation::Failed
    }

    pub(super) async fn create_failed(&mut self, error: RuntimeError) {
        match error {
            RuntimeError::Unavailable(_) => self.retry_later(&error).await,
            RuntimeError::NoSuchNetwork(_) | RuntimeError::Deadline { .. } if self.may_retry() => {
                // The network was removed externally, or the engine timed out. Inspect, then retry.
                self.shared.signals.missing.notify_one();
                self.retry_later(&error).await;
            }
            error => self.fail(error.to_string()),
        }
    }
}
