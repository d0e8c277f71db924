//! Named volumes in a service's mounts: which of them keep data on a node, and the `pin` option.

use std::collections::BTreeMap;

use crate::container::Mount;
use crate::mount_options::MountOption;
use crate::protection::{BACKUP_LABEL, REPLICATE_LABEL};
use crate::service::PublishMode;
use crate::template::ORDINAL;
use crate::{ContainerSpec, ServiceSpec, TaskSpec};

/// The volume label that holds a mount's `pin` option. Docker's clients drop unknown fields of a
/// mount when they update a service, but they keep labels.
pub const PIN_LABEL: &str = "io.swarmr.pin";

/// File system types of the `local` driver whose data is not on the node.
const NETWORK_TYPES: [&str; 13] = [
    "nfs",
    "nfs3",
    "nfs4",
    "cifs",
    "smb3",
    "smbfs",
    "ceph",
    "glusterfs",
    "lustre",
    "beegfs",
    "9p",
    "virtiofs",
    "davfs",
];

/// Whether a volume with this driver and these driver options is reachable from several nodes.
pub fn is_network_storage(driver: &str, options: &BTreeMap<String, String>) -> bool {
    let kind = options.get("type").map_or("", String::as_str);
    let kind = kind.to_ascii_lowercase();
    !matches!(driver, "" | "local")
        || NETWORK_TYPES.contains(&kind.as_str())
        || kind.starts_with("fuse.")
}

/// Returns the host directory or device that a volume with this driver and these driver options
/// exposes, if any.
pub fn host_path<'a>(driver: &str, options: &'a BTreeMap<String, String>) -> Option<&'a str> {
    let option = |name: &str| options.get(name).map_or("", String::as_str);
    // The kernel ignores the type of a bind mount.
    let is_bind = option("o")
        .split(',')
        .any(|it| matches!(it, "bind" | "rbind"));
    let is_non_local = option("type") == "tmpfs" || is_network_storage(driver, options);
    let is_local = matches!(driver, "" | "local") && (is_bind || !is_non_local);
    Some(option("device")).filter(|device| is_local && !device.is_empty())
}

/// The scope within which a volume name expands to the same text, as determined by its
/// placeholders. For example, a name with `{{.Task.Slot}}` gives one volume per slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NameScope {
    Service,
    Slot,
    Node,
    /// Each task gets a new volume, so no data outlives a task.
    Task,
}

impl Mount {
    pub fn is_named_volume(&self) -> bool {
        matches!(self.kind.as_deref(), None | Some("" | "volume")) && !self.source.is_empty()
    }

    /// Returns the path within the volume that is mounted instead of its root, if one is set.
    pub fn sub_path(&self) -> Option<&str> {
        self.option(MountOption::VolumeSubpath)
            .as_str()
            .filter(|path| !path.is_empty())
    }

    pub fn name_scope(&self) -> NameScope {
        let has = |placeholder| self.source.contains("{{") && self.source.contains(placeholder);
        let count = |path| self.source.matches(path).count();
        // Whether the template uses `.Task` as a whole, as in `{{with .Task}}{{.ID}}{{end}}`.
        let takes_task = has(".Task") && count(".Task") > count(".Task.");
        let has_own_id = || {
            count(".ID") + count(".Name")
                > count(".Service.ID") + count(".Service.Name") + count(".Node.ID")
        };
        if has(".Task.ID") || has(".Task.Name") || (takes_task && has_own_id()) {
            NameScope::Task
        } else if has(".Node") {
            NameScope::Node
        } else if has(".Task.Slot") || has(ORDINAL) || takes_task {
            NameScope::Slot
        } else {
            NameScope::Service
        }
    }

    /// Returns whether the volume name has slot scope and always contains the slot number
    /// unmodified.
    pub fn name_contains_slot(&self) -> bool {
        let mut actions = self.source.split("{{").skip(1);
        self.name_scope() == NameScope::Slot
            && actions.all(|action| action.trim_start().starts_with('.') && !action.contains('|'))
    }

    /// The `pin` option as it was written.
    pub fn pin_text(&self) -> Option<&str> {
        self.option(MountOption::VolumeLabels)[PIN_LABEL].as_str()
    }

    /// Returns the `pin` option, which sets whether tasks are bound to the node that has the
    /// volume. `None` means that the default applies.
    pub fn pin(&self) -> Option<bool> {
        self.pin_text()?.parse().ok()
    }

    pub fn set_pin(&mut self, pin: bool) {
        self.insert_option(MountOption::VolumeLabels, PIN_LABEL, &pin.to_string());
    }

    fn clear_volume_settings(&mut self) {
        for label in [PIN_LABEL, REPLICATE_LABEL, BACKUP_LABEL] {
            self.remove_volume_label(label);
        }
    }

    /// Returns the host directory or device that the mount's driver options expose, if any.
    pub fn volume_host_path(&self) -> Option<String> {
        host_path(
            self.volume_driver(),
            &self.option_map(MountOption::DriverOptions),
        )
        .map(str::to_owned)
    }

    /// Returns whether the mount's driver options show that the data is not on the node's disk,
    /// because the volume is a tmpfs or network storage.
    pub fn keeps_no_local_data(&self) -> bool {
        let kind = self.option(MountOption::DriverOptions)["type"]
            .as_str()
            .unwrap_or_default();
        let options = BTreeMap::from([("type".to_owned(), kind.to_owned())]);
        kind == "tmpfs" || is_network_storage(self.volume_driver(), &options)
    }
}

impl ServiceSpec {
    pub fn named_volumes(&self) -> impl Iterator<Item = &Mount> + Clone {
        self.mounts().filter(|mount| mount.is_named_volume())
    }

    /// Returns whether the spec keeps its tasks apart, so that they could not all follow one volume.
    pub fn must_spread(&self) -> bool {
        let limits_tasks_per_node = self.task_template.placement().max_replicas > 0
            || self.uses_host_network()
            || self
                .ports()
                .iter()
                .any(|port| port.publish_mode == PublishMode::Host)
            || self
                .swarmr
                .as_ref()
                .is_some_and(|it| !it.anti_affinities.is_empty());
        self.is_global() || (limits_tasks_per_node && !self.is_single())
    }

    /// Returns whether replicas write to this volume, and nothing in the spec suggests that each node
    /// is meant to have its own files.
    pub fn shares_volume(&self, name: &str) -> bool {
        self.replicas().is_some_and(|replicas| replicas > 1)
            && !self.is_workload()
            && !self.must_spread()
            && self.named_volumes().any(|mount| {
                mount.source == name
                    && mount.name_scope() == NameScope::Service
                    && !mount.read_only
                    && mount.pin().is_none()
                    && mount.volume_host_path().is_none()
            })
    }

    pub fn has_named_volumes(&self) -> bool {
        self.named_volumes().next().is_some()
    }
}

impl ContainerSpec {
    /// Removes the mounts' `pin` options and their replication and backup settings.
    pub fn clear_volume_settings(&mut self) {
        self.mounts
            .iter_mut()
            .for_each(Mount::clear_volume_settings);
    }
}

impl TaskSpec {
    /// Returns a copy of this task spec without the mounts' `pin` options and their replication and
    /// backup settings, which do not affect the container.
    pub fn without_pins(&self) -> Self {
        let mut template = self.clone();
        template.container_spec.clear_volume_settings();
        template
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::parse;

    fn mount(text: &str) -> Mount {
        parse::mount(text).unwrap()
    }

    #[test]
    fn network_storage_is_recognized_by_driver_and_type() {
        for (options, expected) in [
            ("", false),
            (",volume-driver=local", false),
            (",volume-opt=type=none,volume-opt=o=bind", false),
            (",volume-opt=type=ext4", false),
            (",volume-opt=type=nfs4", true),
            (",volume-opt=type=CIFS", true),
            (",volume-opt=type=fuse.sshfs", true),
            (",volume-opt=type=tmpfs", true),
            (",volume-driver=rexray", true),
        ] {
            let mount = mount(&format!("src=data,dst=/data{options}"));
            assert_eq!(mount.keeps_no_local_data(), expected, "{options}");
        }
    }

    #[test]
    fn placeholders_determine_the_scope_of_a_name() {
        for (source, scope) in [
            ("data", NameScope::Service),
            ("my.Task.Slot", NameScope::Service),
            ("{{.Service.Name}}", NameScope::Service),
            ("data-{{.Task.Slot}}", NameScope::Slot),
            ("{{.Node.Hostname}}-{{.Task.Slot}}", NameScope::Node),
            ("{{.Task.Name}}", NameScope::Task),
        ] {
            let mount = mount(&format!("src={source},dst=/data"));
            assert_eq!(mount.name_scope(), scope, "{source}");
        }
    }

    #[test]
    fn the_pin_option_is_a_volume_label() {
        let mut pinned = mount("src=data,dst=/data,pin=false");
        assert_eq!(pinned.pin(), Some(false));
        let labelled = mount("src=data,dst=/data,volume-label=io.swarmr.pin=false");
        assert_eq!(pinned, labelled);
        pinned.clear_volume_settings();
        assert_eq!(pinned, mount("src=data,dst=/data"));
    }

    #[test]
    fn the_scope_of_a_name_follows_any_template() {
        for (source, scope, contains_slot) in [
            ("a{{.Task.Slot}}-{{ .Service.Name }}", NameScope::Slot, true),
            (
                r#"{{if eq .Task.Slot "1"}}primary{{else}}replica{{end}}"#,
                NameScope::Slot,
                false,
            ),
            (
                "{{.Service.Name}}{{with .Task}}{{.Slot}}{{end}}",
                NameScope::Slot,
                false,
            ),
            ("{{$task := .Task}}{{$task.ID}}", NameScope::Task, false),
            ("{{with .Node}}{{.Hostname}}{{end}}", NameScope::Node, false),
        ] {
            let mount = Mount {
                source: source.to_owned(),
                ..Mount::default()
            };
            assert_eq!(
                (mount.name_scope(), mount.name_contains_slot()),
                (scope, contains_slot),
                "{source}"
            );
        }
    }
}
