//! Refuses a mount that would leave its deployed data for other data.
//!
//! It compares specs, so it does not matter which key has made the change. Anonymous volumes, and targets
//! that are no longer mounted, are not its subject.

use std::path::Path;

use swarmr_spec::container::Mount;
use swarmr_spec::host_directory::is_system_path;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::namespace::qualify;
use swarmr_spec::service::{Labels, STACK_LABEL};
use swarmr_spec::volume::NameScope;

use crate::IndexedServices;
use crate::application::defaults::nested;
use crate::application::{Application, entries, is_true, items, text};
use crate::convert::Stack;
use crate::finding::Findings;
use crate::node::{Entry, Node};

/// The prefix of the label that confirms a change. The mount's target follows it, and its value names the
/// old data, so that it confirms no later change.
const REPLACES_LABEL: &str = "io.swarmr.replaces:";

impl Application {
    /// `written` is the tree of the user's files.
    pub(in crate::application) fn check_replaced_mounts(
        &self,
        stack: &Stack,
        written: &Node,
        findings: &Findings,
    ) {
        if self.deployed.is_empty() {
            return;
        }
        let mut services = stack.services.clone();
        for spec in &mut services {
            spec.qualify_references(&self.namespace, &[]);
        }
        let services = IndexedServices::new(services);
        for service in entries(written, "services") {
            let deployed = self.deployed.container(&stack.name, &service.key);
            let desired = services.container(&stack.name, &service.key);
            let Some((deployed, desired)) = deployed.zip(desired) else {
                continue;
            };
            for new in &desired.mounts {
                let is_target = |target: &str| Path::new(target) == Path::new(&new.target);
                let Some(old) = deployed.mounts.iter().find(|it| is_target(&it.target)) else {
                    continue;
                };
                let Some(line) = self.missing_confirmation(old, new, service, written, &stack.name)
                else {
                    continue;
                };
                // The file has never named such a volume.
                let keep = match old.origin() {
                    Some(_) => format!("mount a volume with 'name: \"{}\"' there", old.source),
                    None => "undo the change".to_owned(),
                };
                let message = format!(
                    "{} would start without its data in {}; {keep}, or add {line} to confirm it",
                    new.target,
                    describe(old)
                );
                let mut nodes = items(&service.node, "volumes").iter();
                let node = nodes.find(|it| text(it, "target").is_some_and(is_target));
                let place = node.map_or(&service.place, |it| &it.place);
                findings.error(place, &format!("services.{}.volumes", service.key), message);
            }
        }
    }

    /// Returns the line that would confirm a change of the mount's data, and where it goes.
    fn missing_confirmation(
        &self,
        old: &Mount,
        new: &Mount,
        service: &Entry,
        written: &Node,
        stack: &str,
    ) -> Option<String> {
        let label = format!("{REPLACES_LABEL}{}", new.target);
        let data = describe(old);
        let labels = nested(&service.node, "deploy", "labels");
        if !leaves_data(old, new) || labels.and_then(|it| text(it, &label)) == Some(data.as_str()) {
            return None;
        }
        // A volume that stays listed beside its successor has not been renamed by mistake.
        if old.is_named_volume() && new.is_named_volume() && old.source != new.source {
            let volumes = entries(written, "volumes");
            if volumes
                .iter()
                .any(|it| self.name_of(it, stack) == old.source)
            {
                return None;
            }
            if let Some(key) = old.source.strip_prefix(&format!("{stack}_"))
                && old.name_scope() == NameScope::Service
                && volumes.iter().all(|it| it.key != key)
            {
                return Some(format!("\"{key}: {{}}\" to the top-level \"volumes\""));
            }
        }
        Some(format!(
            "'{label}: {data:?}' to the service's deploy.labels"
        ))
    }

    fn name_of(&self, volume: &Entry, stack: &str) -> String {
        let name = match text(&volume.node, "name") {
            Some(name) => name.to_owned(),
            None if is_true(&volume.node, "external") => volume.key.clone(),
            None => format!("{stack}_{}", volume.key),
        };
        qualify(&self.namespace, &name)
    }
}

fn leaves_data(old: &Mount, new: &Mount) -> bool {
    if old.is_bind() {
        let is_data = !old.read_only && !is_system_path(&old.source);
        return is_data && (new.is_bind() || new.is_named_volume()) && !is_same_directory(old, new);
    }
    let is_data = old.is_named_volume()
        && old.name_scope() != NameScope::Task
        && old.option(MountOption::DriverOptions)["type"] != "tmpfs";
    if new.is_named_volume() {
        let has_other_storage = storage(old).zip(storage(new)).is_some_and(|(a, b)| a != b);
        is_data
            && (old.source != new.source || old.sub_path() != new.sub_path() || has_other_storage)
    } else {
        is_data && new.kind.as_deref() != Some("volume") && !is_same_directory(old, new)
    }
}

/// A volume's `driver_opts` can bind a directory too.
fn is_same_directory(old: &Mount, new: &Mount) -> bool {
    let directory = |mount: &Mount| {
        if mount.is_bind() {
            Some(mount.source.clone())
        } else {
            mount.volume_host_path()
        }
    };
    let both = directory(old).zip(directory(new));
    both.is_some_and(|(old, new)| Path::new(&old) == Path::new(&new))
}

/// Returns a volume's driver and its options, unless it is external, and its spec does not have them.
fn storage(mount: &Mount) -> Option<(&str, Labels)> {
    let labels = mount.option_map(MountOption::VolumeLabels);
    let driver = Some(mount.volume_driver()).filter(|it| !it.is_empty());
    labels.contains_key(STACK_LABEL).then(|| {
        (
            driver.unwrap_or("local"),
            mount.option_map(MountOption::DriverOptions),
        )
    })
}

/// Leaves out the driver's other options, which may have a password.
fn describe(mount: &Mount) -> String {
    let mut description = mount.source.clone();
    if let Some(path) = mount.sub_path() {
        description = format!("{description}/{path}");
    }
    if let Some(device) = mount.option(MountOption::DriverOptions)["device"].as_str() {
        description = format!("{description} ({device})");
    }
    description
}
