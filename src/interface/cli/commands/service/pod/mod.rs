//! The flags for a task's containers and volumes, and for tolerations.
//!
//! `service create` and `service update` share [`PodFlags`]. In an update, its lists end in `-add`.

mod container;
mod options;

use clap::{Arg, Args};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, SlotVolume, TaskContainer};
use swarmr_spec::taint::Toleration;

pub(crate) use self::container::ContainerOption;
use self::options::{OptionFlags, OptionRemovals};
use super::flags::CommonFlags;
use super::{heading, image, merge};
use crate::commands::objects::remove_matching;
use crate::commands::values::Clearable;
use crate::connect::context::Context;
use crate::output::failure::Failure;

/// The flags that add to a list.
const LISTS: [&str; 10] = [
    "sidecar",
    "slot-volume",
    "toleration",
    "post-start",
    "pre-stop",
    "env-secret",
    "env-config",
    "named-port",
    "scratch",
    "config-dir",
];

/// Gives a flag that adds to a list the name that it has in `service update`.
pub(super) fn with_add_suffix(arg: Arg) -> Arg {
    match LISTS.into_iter().find(|list| arg.get_long() == Some(list)) {
        Some(list) => arg.long(format!("{list}-add")),
        None => arg,
    }
}

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = heading::PODS)]
pub(super) struct PodFlags {
    /// Run another container in each task, with the same address; it starts before the main
    /// container and stops after it
    #[arg(long, value_name = "NAME=IMAGE[,ARGUMENT...]")]
    sidecar: Vec<TaskContainer>,
    /// Configure a sidecar, such as logs:env=LEVEL=debug; FLAG is role (init, sidecar or peer), image,
    /// arg, args, or a flag for the main container, such as entrypoint, user, mount, secret,
    /// limit-memory, readiness-probe, scratch or env-rm
    #[arg(long, value_name = "NAME:FLAG=VALUE")]
    container_opt: Vec<ContainerOption>,
    /// Group that owns the task's scratch and named volumes, and that every container belongs to;
    /// "none" removes it
    #[arg(long, value_name = "GID", help_heading = heading::MOUNTS)]
    fs_group: Option<Clearable<u32>>,
    /// Mount a separate named volume, SERVICE-NAME-SLOT, in each slot
    #[arg(long, value_name = "NAME:TARGET", help_heading = heading::MOUNTS)]
    slot_volume: Vec<SlotVolume>,
    /// Also run on the nodes that have this taint; "*" tolerates every taint
    #[arg(long, value_name = "KEY[=VALUE][:EFFECT]", help_heading = heading::PLACEMENT)]
    toleration: Vec<Toleration>,
    #[command(flatten)]
    main: OptionFlags,
}

#[derive(Debug, Default, PartialEq, Args)]
#[command(next_help_heading = heading::PODS)]
pub(super) struct PodRemovals {
    /// Remove a container that --sidecar added
    #[arg(long, value_name = "NAME")]
    sidecar_rm: Vec<String>,
    /// Stop mounting a --slot-volume; its data stays
    #[arg(long, value_name = "NAME|TARGET", help_heading = heading::MOUNTS)]
    slot_volume_rm: Vec<String>,
    /// Remove a toleration, or all tolerations of a key
    #[arg(long, value_name = "KEY[=VALUE][:EFFECT]", help_heading = heading::PLACEMENT)]
    toleration_rm: Vec<String>,
    #[command(flatten)]
    main: OptionRemovals,
}

impl PodFlags {
    /// Qualifies names, looks up secrets and configs, and pins images to their digests.
    pub(super) async fn resolve(
        &mut self,
        context: &Context,
        common: &CommonFlags,
    ) -> Result<(), Failure> {
        self.main.qualify(&context.scope);
        for option in &mut self.container_opt {
            option.resolve(context).await?;
        }
        if !common.no_resolve_image {
            let added = self
                .sidecar
                .iter_mut()
                .map(|it| &mut it.container_spec.image);
            let changed = self
                .container_opt
                .iter_mut()
                .filter_map(ContainerOption::image_mut);
            for image in added.chain(changed) {
                image::pin_additional_image(context, image, common.with_registry_auth).await?;
            }
        }
        Ok(())
    }

    /// Applies the flags to `spec`. `environment` looks up the client's environment variables.
    pub(super) fn apply(
        &self,
        spec: &mut ServiceSpec,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<(), Failure> {
        if *self == Self::default() {
            return Ok(());
        }
        if !self.slot_volume.is_empty() && spec.name.is_empty() {
            return Err(Failure::usage(
                "--slot-volume needs --name, which is part of the volumes' names",
            ));
        }
        let slot_volumes: Vec<_> = self
            .slot_volume
            .iter()
            .map(|it| it.mount(&spec.name))
            .collect();
        let mounts = &mut spec.task_template.container_spec.mounts;
        merge::by_key(mounts, &[], &slot_volumes, |it| it.target.clone());
        let extension = spec.swarmr.get_or_insert_default();
        Clearable::apply(self.fs_group.as_ref(), &mut extension.fs_group);
        merge::by_key(
            &mut extension.tolerations,
            &[],
            &self.toleration,
            Clone::clone,
        );
        for (index, sidecar) in self.sidecar.iter().enumerate() {
            if self.sidecar[..index]
                .iter()
                .any(|it| it.name == sidecar.name)
            {
                return Err(Failure::usage(format!(
                    "--sidecar names {} twice",
                    sidecar.name
                )));
            }
        }
        merge::by_key(&mut extension.containers, &[], &self.sidecar, |it| {
            it.name.clone()
        });
        let main = extension.container.get_or_insert_default();
        self.main.apply(&mut extension.task_volumes, main);
        for option in &self.container_opt {
            option.apply(spec, environment)?;
        }
        drop_unused(spec);
        Ok(())
    }
}

impl PodRemovals {
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        if *self == Self::default() {
            return Ok(());
        }
        for text in &self.slot_volume_rm {
            let name = text.clone();
            let target = text.clone();
            let removed = SlotVolume { name, target }.mount(&spec.name);
            let mounts = &mut spec.task_template.container_spec.mounts;
            remove_matching(mounts, "slot-volume", text, |mount| {
                mount.source == removed.source
                    || (mount.target == removed.target && mount.source.contains(".Task.Slot"))
            })?;
        }
        let extension = spec.swarmr.get_or_insert_default();
        for name in &self.sidecar_rm {
            remove_matching(&mut extension.containers, "sidecar", name, |it| {
                it.name == *name
            })?;
        }
        for text in &self.toleration_rm {
            remove_matching(&mut extension.tolerations, "toleration", text, |it| {
                it.key == *text || text.parse().is_ok_and(|given: Toleration| given == *it)
            })?;
        }
        self.main
            .apply(extension.container.get_or_insert_default())?;
        drop_unused(spec);
        Ok(())
    }
}

/// Removes the task volumes that no container mounts, and the main container's options if it has
/// none, so that undoing a change restores the earlier spec.
fn drop_unused(spec: &mut ServiceSpec) {
    if let Some(extension) = &mut spec.swarmr {
        extension.remove_unused_task_volumes();
        let options = &mut extension.container;
        options.take_if(|it| **it == ContainerOptions::default());
    }
}

#[cfg(test)]
mod tests;
