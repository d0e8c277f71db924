//! Creates, starts and restarts the containers of a pod.

use swarmr_runtime::container::DesiredContainer;
use swarmr_runtime::{Phase, RuntimeError};
use swarmr_spec::Digest;
use swarmr_spec::extension::PullPolicy;
use swarmr_spec::image::familiar;
use swarmr_state::objects::node::NodeDescription;

use super::blocked::Cause;
use super::desired::{desired_member, desired_sandbox};
use super::{MemberRuntime, PodWorker};
use crate::images::ObtainedImage;
use crate::task::files::{FileError, container_files};
use crate::task::pod::record::{ExitKind, Instance};
use crate::task::pod::{LABEL_POSITION, LABEL_RESTARTS};
use crate::task::values::Values;
use crate::task::workload::environment::Environment;
use crate::task::workload::service_links;
use crate::task::workload::user::effective_user;
use crate::worker::container::{ContainerError, fields};
use crate::worker::create::Creation;

/// The exit code of a container that could not be started, as in Kubernetes.
const UNSTARTABLE: i64 = 128;

/// Why a container cannot be created or started now.
#[derive(Debug)]
pub(super) enum LaunchError {
    /// Another assignment may remove the cause.
    Awaited(String),
    /// A named volume must not be used now.
    Volume(String),
    Engine(RuntimeError),
    NoImage(String),
    Fatal(String),
    /// The task should no longer run.
    Cancelled,
}

impl From<FileError> for LaunchError {
    fn from(error: FileError) -> Self {
        match error {
            FileError::Awaited { .. } | FileError::Missing { .. } | FileError::Unresolved(_) => {
                Self::Awaited(error.to_string())
            }
            _ => Self::Fatal(error.to_string()),
        }
    }
}

impl From<ContainerError> for LaunchError {
    fn from(error: ContainerError) -> Self {
        Self::Fatal(error.to_string())
    }
}

impl From<RuntimeError> for LaunchError {
    fn from(error: RuntimeError) -> Self {
        Self::Engine(error)
    }
}

impl PodWorker {
    pub(super) async fn pull(&mut self, position: usize) {
        let reference = self.members[position].spec.image.clone();
        let policy = self.members[position].options.pull_policy;
        match self.base.pull(&self.config, reference, policy).await {
            Ok(Some(image)) => self.pulled(position, &image),
            Ok(None) => {}
            Err(error) => self.fail_or_block_on_image(position, error.to_string()),
        }
    }

    /// Gives the image of the container at `position` to all that would pull the same.
    pub(super) fn pulled(&mut self, position: usize, image: &ObtainedImage) {
        let reference = &self.members[position].spec.image;
        let policy = self.members[position].options.pull_policy;
        let all = self.members.iter().zip(&mut self.pod.members);
        for ((member, record), live) in all.zip(&mut self.live) {
            if member.spec.image == *reference && member.options.pull_policy == policy {
                record.image.clone_from(&image.name);
                live.blocked.take_if(|it| it.is_about_image());
                live.needs_image = false;
                live.has_pulled = true;
            }
        }
    }

    pub(super) async fn create_sandbox(&mut self) {
        let Some(kind) = self.sandbox else { return };
        let desired =
            match desired_sandbox(&self.config, &self.node_description(), &self.members, kind) {
                Ok(desired) => desired,
                Err(error) => return self.base.fail(error.to_string()),
            };
        if !self.base.volumes_are_ready(&desired).await {
            return;
        }
        // The engine may have another image under that name, which an operator could have loaded.
        if let Err(error) = self.base.shared.runtime.ensure_sandbox_image().await {
            return self.base.create_failed(error).await;
        }
        match self.base.submit(&self.config, desired).await {
            Creation::Created(id) => self.pod.sandbox = Some(Instance::created(id)),
            Creation::Existing(view) => {
                self.adopt(view);
                self.base.needs_inspection = true;
            }
            // The image was pruned again right after its import.
            Creation::NoImage(error) => self.base.retry_later(&error).await,
            Creation::Refused(error) => self.sandbox_refused(error).await,
            Creation::Failed => {}
        }
    }

    pub(super) async fn start_sandbox(&mut self) {
        if let Some(sandbox) = self.pod.sandbox.clone()
            && let Err(error) = self.start_guarded(&sandbox.id).await
        {
            self.sandbox_refused(error.to_string()).await;
        }
    }

    pub(super) async fn create(&mut self, position: usize) {
        let desired = match self.prepare(position).await {
            Ok(desired) => desired,
            Err(launch_error) => return self.handle(position, launch_error).await,
        };
        let name = desired.name.clone();
        match self.base.submit(&self.config, desired).await {
            Creation::Created(id) => {
                self.pod.members[position].current = Some(Instance::created(id));
                self.live[position].blocked = None;
                self.base.timeouts = 0;
                if self.is_plain {
                    self.update_plain_record();
                    self.sweep().await;
                }
            }
            Creation::Existing(view) => {
                self.adopt(view);
                self.base.needs_inspection = true;
            }
            Creation::NoImage(error) => self.handle_missing_image(position, error.to_string()),
            Creation::Refused(error) => self.fail_or_block(position, Cause::Engine, error),
            Creation::Failed => {
                self.unadopted.push(name);
                self.base.needs_inspection = true;
            }
        }
    }

    /// Returns a container's complete configuration, and prepares everything that it mounts.
    async fn prepare(&mut self, position: usize) -> Result<DesiredContainer, LaunchError> {
        let config = self.config.clone();
        let node_description = self.node_description();
        let member = &self.members[position];
        let record = &self.pod.members[position];
        let sandbox = self.pod.sandbox.as_ref();
        let sandbox = sandbox.filter(|_| self.pod.shares_namespaces);
        let sandbox = sandbox.map(|it| it.id.as_str());
        let mut desired = desired_member(&config, &node_description, member, sandbox)?;
        desired.name = member.container_name(&config, record.restarts);
        if !self.is_plain {
            desired.labels.extend([
                (LABEL_POSITION.to_owned(), position.to_string()),
                (LABEL_RESTARTS.to_owned(), record.restarts.to_string()),
            ]);
        }
        if let Some(image) = &record.image {
            if image.parse::<Digest>().is_ok() && member.spec.image.contains('@') {
                desired.image_tag = Some(familiar(&member.spec.image));
            }
            desired.spec.image.clone_from(image);
        }
        let values = Values {
            config: &config,
            fields: &fields(&config, &node_description),
            node_description: &node_description,
        };
        values.set_variables(&member.options.env_from, &mut desired)?;
        let mut environment = None;
        let mut image_volumes = Vec::new();
        if config.spec.semantics().expands_variables {
            let assignment = self.base.shared.assignment.borrow().clone();
            let links = assignment
                .map(|assignment| service_links::variables(&assignment, &config))
                .unwrap_or_default();
            let variables = Environment::of(&values, links, &member.options.variables)?;
            environment.insert(variables).apply(&mut desired)?;
            image_volumes = self.apply_image(position, &mut desired).await?;
            self.create_host_paths(&mut desired.spec.mounts).await?;
        }
        let volumes = self.base.shared.volumes.clone();
        let checked = volumes.check_mounts(&desired.spec.mounts).await;
        checked.map_err(|error| LaunchError::Volume(error.to_string()))?;
        self.check_outside_writers(position).await?;
        self.create_host_directories(&desired.spec.mounts).await?;
        let files = container_files(&config, &desired.spec, values.fields)?;
        self.join_target(position, &mut desired)?;
        self.mount_message_file(position, &mut desired).await?;
        // The engine mounts the subpaths of a plain task.
        if !self.is_plain {
            let added = self
                .image_volume_mounts(position, &desired.spec.mounts, &image_volumes)
                .await?;
            desired.spec.mounts.extend_from_slice(&added);
            self.mount_volumes(position, &mut desired, environment)
                .await?;
            self.open_image_volumes(&desired.spec, &added).await?;
        }
        if !files.is_empty() {
            let confinement = self.confinement().await?;
            let confinement = confinement.in_mode(&desired.host_config.userns_mode);
            let memory = &self.base.shared.memory;
            let mounts = if self.is_plain {
                memory.put(config.task, &files, confinement)
            } else {
                memory.put_member(config.task, position, &files, confinement)
            };
            desired
                .spec
                .mounts
                .extend(mounts.map_err(FileError::memory)?);
        }
        Ok(desired)
    }

    /// Completes and checks the user of a Kubernetes container, which depends on its image. Returns
    /// the volumes that the image declares.
    async fn apply_image(
        &mut self,
        position: usize,
        desired: &mut DesiredContainer,
    ) -> Result<Vec<String>, LaunchError> {
        let spec = &mut desired.spec;
        let image = self.base.shared.runtime.inspect_image(&spec.image).await?;
        let absent = || LaunchError::NoImage(format!("No such image: {}", spec.image));
        let image = image.ok_or_else(absent)?;
        let must_not_be_root = self.members[position].options.run_as_non_root;
        let user = effective_user(&spec.user, image.user.as_deref(), must_not_be_root);
        spec.user = user.map_err(|error| LaunchError::Fatal(error.to_string()))?;
        self.pod.members[position].image_id = image.id;
        Ok(image.volumes)
    }

    fn handle_missing_image(&mut self, position: usize, error: String) {
        let live = &mut self.live[position];
        live.needs_image = true;
        if live.has_pulled {
            self.fail_or_block_on_image(position, error);
        }
    }

    async fn handle(&mut self, position: usize, launch_error: LaunchError) {
        match launch_error {
            LaunchError::Awaited(reason) => self.block(position, Cause::Source, reason),
            LaunchError::Volume(reason) => self.block(position, Cause::Volume, reason),
            LaunchError::Engine(RuntimeError::Refused(error)) => {
                self.fail_or_block(position, Cause::Engine, error);
            }
            LaunchError::Engine(error) => self.base.create_failed(error).await,
            LaunchError::NoImage(error) => self.handle_missing_image(position, error),
            LaunchError::Fatal(error) => self.fail_or_block(position, Cause::Configuration, error),
            LaunchError::Cancelled => {}
        }
    }

    pub(super) async fn start(&mut self, position: usize) {
        let Some(current) = self.pod.members[position].current.clone() else {
            return;
        };
        if let Err(launch_error) = self.check_outside_writers(position).await {
            return self.handle(position, launch_error).await;
        }
        // Creating the container may have copied the image's files and their owners into a volume.
        if let Err(launch_error) = self.set_groups(position).await {
            return self.handle(position, launch_error).await;
        }
        self.live[position].blocked = None;
        self.live[position].post_start_pending = true;
        if let Err(error) = self.start_guarded(&current.id).await {
            let error = error.to_string();
            if self.is_plain {
                return self.base.fail(error);
            }
            self.exited(
                position,
                UNSTARTABLE,
                Some(error.clone()),
                ExitKind::NeverStarted,
            );
            let phase = Phase::Exited {
                code: UNSTARTABLE,
                out_of_memory: false,
                error,
            };
            self.pod.members[position].current = Some(Instance { phase, ..current });
            self.base.needs_inspection = true;
        }
    }

    async fn start_guarded(&mut self, container: &str) -> Result<(), RuntimeError> {
        if let Err(error) = self.guard(Some(container)).await {
            self.base.retry_later(&error).await;
            return Ok(());
        }
        self.base.start_container(container).await
    }

    /// Registers the running containers of a strict service for fencing, and the one that is about
    /// to start.
    pub(super) async fn guard(&self, starting: Option<&str>) -> Result<(), RuntimeError> {
        if !self.config.is_strict() {
            return Ok(());
        }
        let running = self.pod.running().map(|it| it.id.as_str());
        let containers = running.chain(starting).map(str::to_owned).collect();
        let guarded = self.base.shared.fence.guard_all(self.base.task, containers);
        let guarded = guarded.await;
        guarded.map_err(|error| RuntimeError::Unguarded(error.to_string()))
    }

    /// Keeps a dead container for its logs, in place of the one before it.
    pub(super) async fn restart(&mut self, position: usize) {
        let member = &mut self.pod.members[position];
        let dead = member.as_previous();
        let older = std::mem::replace(&mut member.previous, dead);
        member.reset_for_restart(member.restarts.saturating_add(1));
        self.live[position] = MemberRuntime {
            needs_image: self.members[position].options.pull_policy == Some(PullPolicy::Always),
            ..MemberRuntime::default()
        };
        self.base
            .leftovers
            .extend(older.map(|it| it.id.to_string()));
        self.sweep().await;
    }

    pub(super) async fn sweep(&mut self) {
        if let Err(error) = self.base.sweep().await {
            tracing::warn!(task = %self.base.task, %error, "cannot remove a dead container yet");
        }
    }

    pub(super) fn node_description(&self) -> NodeDescription {
        self.base.shared.node_description.borrow().clone()
    }
}
