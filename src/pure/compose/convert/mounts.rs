//! Converts volume, bind and tmpfs mounts.

use serde_json::Value;
use swarmr_spec::container::Mount;
use swarmr_spec::mount_options::MountOption;
use swarmr_spec::parse;
use swarmr_spec::protection::ProtectionSpec;
use swarmr_spec::service::Labels;

use super::files::file_mode;
use super::{Scope, ignored, protection};
use crate::fields::Fields;

/// One entry of the top-level `volumes`.
#[derive(Debug, Clone, Default)]
pub(super) struct VolumeDefinition {
    name: String,
    external: bool,
    driver: Option<String>,
    driver_opts: Labels,
    labels: Labels,
    settings: VolumeSettings,
}

pub(super) fn definition(
    scope: &Scope<'_>,
    name: &str,
    mut fields: Fields<'_>,
) -> VolumeDefinition {
    let external = fields.boolean("external").unwrap_or(false);
    let explicit_name = fields.text("name");
    let is_allowed = |char: char| char.is_ascii_alphanumeric() || "._-".contains(char);
    if explicit_name.is_none() && !external && !name.chars().all(is_allowed) {
        fields.error("expected a name of letters, digits, '.', '_' and '-'");
    }
    if external {
        fields.warn_ignored(ignored::EXTERNAL_VOLUME);
    }
    let volume = VolumeDefinition {
        name: explicit_name.unwrap_or_else(|| {
            if external {
                name.to_owned()
            } else {
                scope.scoped(name)
            }
        }),
        external,
        driver: fields.text("driver"),
        driver_opts: fields.pairs("driver_opts"),
        labels: scope.with_stack_label(fields.pairs("labels")),
        settings: defined_settings(&mut fields),
    };
    fields.end();
    volume
}

/// The keys of `x-swarmr` that a volume's definition and a mount both accept.
#[derive(Debug, Clone, Default)]
struct VolumeSettings {
    /// `false` means that the volume does not bind tasks to a node.
    pin: Option<bool>,
    protection: ProtectionSpec,
}

impl VolumeSettings {
    fn read(own: &mut Fields<'_>) -> Self {
        Self {
            pin: own.boolean("pin"),
            protection: protection::settings(own),
        }
    }

    fn or(self, fallback: Self) -> Self {
        Self {
            pin: self.pin.or(fallback.pin),
            protection: self.protection.or(fallback.protection),
        }
    }

    /// Returns the keys that are set.
    fn keys(&self) -> impl Iterator<Item = &'static str> {
        let keys = [
            self.pin.map(|_| "pin"),
            self.protection.replicate.as_ref().map(|_| "replicate"),
            self.protection.backup.as_ref().map(|_| "backup"),
        ];
        keys.into_iter().flatten()
    }

    /// Leaves the labels of missing settings alone, because the file may set them directly.
    fn apply(&self, mount: &mut Mount) {
        if let Some(pin) = self.pin {
            mount.set_pin(pin);
        }
        if let Some(setting) = &self.protection.replicate {
            mount.set_replicate(Some(setting));
        }
        if let Some(setting) = &self.protection.backup {
            mount.set_backup(Some(setting));
        }
    }
}

/// Reads `x-swarmr` of a volume's definition.
fn defined_settings(fields: &mut Fields<'_>) -> VolumeSettings {
    let Some(mut own) = fields.inner("x-swarmr") else {
        return VolumeSettings::default();
    };
    let settings = VolumeSettings::read(&mut own);
    own.end();
    settings
}

/// Reads `x-swarmr` of a mount: the volume's settings, and `bare_engine`.
fn extension(fields: &mut Fields<'_>) -> (VolumeSettings, Option<bool>) {
    let Some(mut own) = fields.inner("x-swarmr") else {
        return (VolumeSettings::default(), None);
    };
    let options = (VolumeSettings::read(&mut own), own.boolean("bare_engine"));
    own.end();
    options
}

/// A service's `volumes`.
pub(super) fn mounts(scope: &Scope<'_>, service: &mut Fields<'_>) -> Vec<Mount> {
    let volumes = service.maps("volumes").into_iter();
    volumes.map(|fields| mount(scope, fields)).collect()
}

const KINDS: [(&str, &str); 6] = [
    ("volume", "volume"),
    ("bind", "bind"),
    ("tmpfs", "tmpfs"),
    ("image", "image"),
    ("npipe", "npipe"),
    ("cluster", "cluster"),
];

fn mount(scope: &Scope<'_>, mut fields: Fields<'_>) -> Mount {
    let kind = fields.word("type", &KINDS).unwrap_or("volume");
    let mut mount = Mount {
        kind: Some(kind.to_owned()),
        source: fields.text("source").unwrap_or_default(),
        target: fields.text("target").unwrap_or_default(),
        read_only: fields.boolean("read_only").unwrap_or(false),
        ..Mount::default()
    };
    if mount.target.is_empty() {
        fields.error("\"target\" is required: the path inside the container");
    }
    set_option_if_some(
        &mut mount,
        MountOption::Consistency,
        fields.text("consistency"),
    );
    if let Some(mut bind) = fields.inner("bind") {
        set_option_if_some(
            &mut mount,
            MountOption::Propagation,
            bind.text("propagation"),
        );
        let creates_path = bind.boolean("create_host_path").filter(|it| *it);
        set_option_if_some(&mut mount, MountOption::CreateMountpoint, creates_path);
        let recursive = [
            ("enabled", None),
            ("disabled", Some(MountOption::NonRecursive)),
            ("writable", Some(MountOption::ReadOnlyNonRecursive)),
            ("readonly", Some(MountOption::ReadOnlyForceRecursive)),
        ];
        if let Some(option) = bind.word("recursive", &recursive).flatten() {
            mount.set_option(option, true);
        }
        bind.warn_ignored(ignored::BIND);
        check_mount_type(&bind, kind, "bind");
        bind.end();
    }
    if let Some(mut volume) = fields.inner("volume") {
        set_option_if_some(
            &mut mount,
            MountOption::NoCopy,
            volume.boolean("nocopy").filter(|it| *it),
        );
        set_option_if_some(
            &mut mount,
            MountOption::VolumeSubpath,
            volume.text("subpath"),
        );
        for (key, value) in volume.pairs("labels") {
            mount.insert_option(MountOption::VolumeLabels, &key, &value);
        }
        check_mount_type(&volume, kind, "volume");
        volume.end();
    }
    if let Some(mut tmpfs) = fields.inner("tmpfs") {
        set_option_if_some(
            &mut mount,
            MountOption::TmpfsSizeBytes,
            tmpfs.amount("size", parse::bytes),
        );
        set_option_if_some(&mut mount, MountOption::TmpfsMode, file_mode(&mut tmpfs));
        check_mount_type(&tmpfs, kind, "tmpfs");
        tmpfs.end();
    }
    if let Some(mut image) = fields.inner("image") {
        set_option_if_some(&mut mount, MountOption::ImageSubpath, image.text("subpath"));
        check_mount_type(&image, kind, "image");
        image.end();
    }
    let defined = scope
        .volumes
        .get(&mount.source)
        .filter(|_| kind == "volume");
    let (settings, bare_engine) = extension(&mut fields);
    match bare_engine {
        Some(_) if kind != "bind" => fields.error(format!(
            "x-swarmr.bare_engine applies only to mounts of type bind, not {kind}"
        )),
        Some(true) => mount.set_bare_engine(),
        _ => {}
    }
    let mut settings = settings.or(defined.map(|it| it.settings.clone()).unwrap_or_default());
    // Only `swarmr deploy` binds a service to a host's directory, and it takes the key itself.
    if kind == "bind" && settings.pin == Some(false) {
        settings.pin = None;
    }
    for key in settings.keys().filter(|_| kind != "volume") {
        fields.error(format!(
            "x-swarmr.{key} applies only to mounts of type volume, not {kind}"
        ));
    }
    if kind == "volume" && !mount.source.is_empty() {
        resolve_named_volume(scope, &fields, &mut mount);
    }
    fields.end();
    settings.apply(&mut mount);
    mount
}

fn check_mount_type(fields: &Fields<'_>, kind: &str, own: &str) {
    if kind != own {
        fields.error(format!(
            "these options apply only to mounts of type {own}, not {kind}"
        ));
    }
}

fn set_option_if_some(mount: &mut Mount, option: MountOption, value: Option<impl Into<Value>>) {
    if let Some(value) = value {
        mount.set_option(option, value);
    }
}

/// Resolves a named volume, which belongs to the stack or is external.
fn resolve_named_volume(scope: &Scope<'_>, fields: &Fields<'_>, mount: &mut Mount) {
    let Some(volume) = scope.volumes.get(&mount.source) else {
        fields.error(format!(
            "volume {:?} is not defined in the top-level \"volumes\": define it there, or start a path with \
             ./ or /",
            mount.source
        ));
        return;
    };
    mount.source.clone_from(&volume.name);
    if volume.external {
        return;
    }
    let mut labels = volume.labels.clone();
    labels.extend(mount.option_map(MountOption::VolumeLabels));
    mount.set_option(MountOption::VolumeLabels, Value::from_iter(labels));
    set_option_if_some(mount, MountOption::DriverName, volume.driver.clone());
    for (key, value) in &volume.driver_opts {
        mount.insert_option(MountOption::DriverOptions, key, value);
    }
}
