//! Creates a task's container, with its secrets, configs and API socket.

use std::sync::Arc;

use swarmr_runtime::confinement::Confinement;
use swarmr_runtime::container::DesiredContainer;
use swarmr_runtime::{Phase, RuntimeError};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;

use super::Worker;
use super::container::{desired_container, fields};
use super::image::Image;
use super::sockets::SocketError;
use crate::task::config::TaskConfig;
use crate::task::files::{FileError, container_files};
use crate::task::step::ObservedState;

impl Worker {
    pub(super) async fn create(&mut self, config: &Arc<TaskConfig>) {
        let machine = self.shared.machine.borrow().clone();
        let mut want = match desired_container(config, &machine, self.record.stage) {
            Ok(want) => want,
            Err(error) => return self.fail(error.to_string()),
        };
        let confinement = match want.spec.files().next().is_some() {
            true => self.shared.runtime.confinement().await,
            false => Ok(Confinement::default()),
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
        if let Some(sockets) = self.shared.sockets.clone() {
            match sockets.redirect(self.task, &config.task_name(), &mut want.spec.mounts) {
                Ok(()) => {}
                Err(error @ SocketError::NoEngine { .. }) => {
                    let error = RuntimeError::Unavailable(error.to_string());
                    return self.retry_later(&error).await;
                }
                Err(error) => return self.fail(error.to_string()),
            }
        }
        if let Image::Obtained(Some(name)) = &self.image {
            want.spec.image.clone_from(name);
        }
        let runtime = self.shared.runtime.clone();
        let result = self.shared.limit.run(runtime.create(&want)).await;
        match result {
            Ok(id) => {
                self.record.container = Some(ContainerStatus {
                    id: id.as_str().into(),
                    ..ContainerStatus::default()
                });
                self.container = Some(id);
                self.observed = ObservedState::Present(Phase::Created);
                self.sweep_completed_inits().await;
            }
            Err(RuntimeError::NoSuchImage(_)) if self.image == Image::Unknown => {
                self.image = Image::Missing;
            }
            Err(RuntimeError::NameInUse(message)) => self.adopt(&want.name, message).await,
            Err(error) => self.create_failed(error).await,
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
    async fn adopt(&mut self, name: &str, message: String) {
        match self.shared.runtime.inspect(name).await {
            Ok(Some(view)) if self.is_ours(&view) => self.see(Some(view)),
            Ok(Some(_)) => self.fail(message),
            // The container is being removed.
            Ok(None) => self.retry_later(&RuntimeError::NameInUse(message)).await,
            Err(error) => self.retry_later(&error).await,
        }
    }

    async fn create_failed(&mut self, error: RuntimeError) {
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
