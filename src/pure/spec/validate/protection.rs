//! Validates the replication and backup settings of mounts, and the snapshot command.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::drill::check_backup_test;
use super::{Findings, quoted};
use crate::container::Mount;
use crate::extension::ContainerRole;
use crate::mount_options::MountOption;
use crate::parse::ParseError;
use crate::protection::{
    BACKUP_LABEL, BackupPolicy, PATH_BACKUP_LABEL, REPLICATE_LABEL, ReplicationPolicy, Setting,
    SnapshotCommand,
};
use crate::volume::NameScope;
use crate::{Nanos, ServiceSpec};

/// A valid setting, with the mount and the field that have it.
struct Declared<'a, T> {
    mount: &'a Mount,
    field: String,
    setting: Setting<T>,
}

pub(super) fn check_protection(spec: &ServiceSpec, findings: &mut Findings) {
    check_label::<BackupPolicy>(spec, BACKUP_LABEL, findings);
    check_path_labels(spec, findings);
    check_backup_test(spec, findings);
    let replicated = check_label::<ReplicationPolicy>(spec, REPLICATE_LABEL, findings);
    for declared in &replicated {
        let policy = declared.setting.policy();
        let is_automatic = policy.is_some_and(|it| it.auto_failover.is_some());
        if is_automatic && !declared.mount.read_only && !spec.is_strict_single() {
            findings.add(
                &declared.field,
                "auto-failover".to_owned(),
                "a task on a node that is cut off would keep writing to its own copy",
                "add --strict-single (x-swarmr.strict_single), or remove auto-failover",
            );
        }
        let first = &replicated[0];
        if declared.mount.source != first.mount.source && declared.setting != first.setting {
            findings.warn(
                &declared.field,
                format!("another setting than volume {} has", first.mount.source),
                "volumes that a task mounts together are replicated together, by the stricter values",
                "give them the same setting, or set it on only one",
            );
        }
    }
    if let Some(command) = spec.snapshot_command() {
        check_snapshot_command(spec, command, findings);
    }
}

fn check_path_labels(spec: &ServiceSpec, findings: &mut Findings) {
    for (label, text) in &spec.labels {
        let Some(target) = label.strip_prefix(PATH_BACKUP_LABEL) else {
            continue;
        };
        let field = format!("Labels.{label}");
        match text.parse::<Setting<BackupPolicy>>() {
            Err(error) => findings.problems.push(error.into_problem(field)),
            Ok(Setting::On(_))
                if spec
                    .backed_up_binds()
                    .all(|(mount, _)| mount.target != target) =>
            {
                findings.add(
                    field,
                    quoted(text),
                    "the service has no bind mount with that target and a fixed source",
                    "correct the path, or mount a named volume there and give that the policy",
                )
            }
            Ok(_) => {}
        }
    }
}

/// Checks one label of all mounts, and returns the valid settings.
fn check_label<'a, T>(
    spec: &'a ServiceSpec,
    label: &str,
    findings: &mut Findings,
) -> Vec<Declared<'a, T>>
where
    T: FromStr<Err = ParseError> + PartialEq,
{
    let mut all: Vec<Declared<'a, T>> = Vec::new();
    if !spec.mounts().any(Mount::has_protection_labels) {
        return all;
    }
    let mut first_by_volume = BTreeMap::new();
    for (container, fields) in spec.containers_with_fields() {
        for (index, mount) in container.spec.mounts.iter().enumerate() {
            let Some(text) = mount.volume_label(label) else {
                continue;
            };
            let field = format!(
                "{}.Mounts[{index}].VolumeOptions.Labels.{label}",
                fields.spec
            );
            let setting = match text.parse::<Setting<T>>() {
                Ok(setting) => setting,
                Err(error) => {
                    findings.problems.push(error.into_problem(field));
                    continue;
                }
            };
            if let Some(why) = setting.policy().and_then(|_| why_unprotectable(mount)) {
                findings.add(field, quoted(text), why, "remove the setting");
                continue;
            }
            let first = *first_by_volume.entry(&mount.source).or_insert(all.len());
            if all.get(first).is_some_and(|it| it.setting != setting) {
                let why = "another mount of this volume has a different setting";
                findings.add(&field, quoted(text), why, "make them equal");
            }
            all.push(Declared {
                mount,
                field,
                setting,
            });
        }
    }
    all
}

/// Returns why no snapshot can be taken of what the mount refers to, whatever the cluster's state.
fn why_unprotectable(mount: &Mount) -> Option<&'static str> {
    if !mount.is_named_volume() {
        Some("only a named volume can have replicas or backups")
    } else if !matches!(mount.volume_driver(), "" | "local")
        || !mount.option_map(MountOption::DriverOptions).is_empty()
    {
        Some("replicas and backups need a volume of the local driver without driver options")
    } else if mount.pin() == Some(false) {
        Some("replicas and backups need a bound volume, which pin=false prevents")
    } else if matches!(mount.name_scope(), NameScope::Node | NameScope::Task) {
        Some(
            "replicas and backups need a bound volume, so its name cannot depend on the node or the task",
        )
    } else {
        None
    }
}

fn check_snapshot_command(spec: &ServiceSpec, command: &SnapshotCommand, findings: &mut Findings) {
    let field = "Swarmr.SnapshotCommand";
    let is_blank = |word: &String| word.trim().is_empty();
    if command.command.first().is_none_or(is_blank) || command.command == SnapshotCommand::shell("")
    {
        findings.add(
            format!("{field}.Command"),
            "nothing".to_owned(),
            "expected a command",
            "add one, or remove the setting",
        );
    }
    if command.timeout <= Nanos::ZERO || command.timeout > SnapshotCommand::MAX_TIMEOUT {
        findings.add(
            format!("{field}.Timeout"),
            command.timeout.to_string(),
            &format!(
                "expected more than 0s, and at most {}",
                SnapshotCommand::MAX_TIMEOUT
            ),
            "use a duration such as 5m",
        );
    }
    let running = spec
        .containers()
        .filter(|it| it.role != ContainerRole::Init);
    let names: Vec<&str> = running.map(|it| it.name).collect();
    if let Some(name) = command
        .container
        .as_deref()
        .filter(|it| !names.contains(it))
    {
        findings.add(
            format!("{field}.Container"),
            quoted(name),
            &format!(
                "expected a container that keeps running: {}",
                names.join(", ")
            ),
            "omit it to use the main container",
        );
    }
    if !spec.has_named_volumes() {
        findings.warn(
            field,
            "a service without named volumes".to_owned(),
            "the command runs only before a snapshot of a volume",
            "mount a volume, or remove the setting",
        );
    }
}
