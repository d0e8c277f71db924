//! Flags for the replicas and backups of a service's volumes, and for its snapshot command.

use std::str::FromStr;

use clap::Args;
use swarmr_api_types::protection::DEFAULT_SETTING;
use swarmr_spec::container::Mount;
use swarmr_spec::parse::{self, ParseError};
use swarmr_spec::protection::{BackupPolicy, ReplicationPolicy, Setting, SnapshotCommand};
use swarmr_spec::{Nanos, ServiceSpec};

use super::heading;
use crate::commands::values::Clearable;
use crate::connect::scope::Scope;
use crate::output::failure::Failure;

#[derive(Debug, Clone, Default, PartialEq, Args)]
#[command(next_help_heading = heading::PROTECTION)]
pub(super) struct ProtectionFlags {
    /// Keep recent snapshots of a volume on other nodes, such as data:every=1m,copies=1; the policy
    /// "default" removes the setting; restarts no task
    #[arg(long, value_name = "VOLUME:POLICY")]
    volume_replicate: Vec<VolumeSetting<ReplicationPolicy>>,
    /// Back up a volume or bind mount, such as data:to=offsite,schedule=@daily,keep-daily=7; the
    /// policy "off" marks it as disposable, and "default" follows the cluster's; restarts no task
    #[arg(long, value_name = "VOLUME:POLICY")]
    volume_backup: Vec<VolumeSetting<BackupPolicy>>,
    /// Shell command that runs in each task before a snapshot of its volumes, such as a database
    /// dump; "none" removes it; restarts no task
    #[arg(long, value_name = "COMMAND")]
    snapshot_command: Option<Clearable<String>>,
    /// Container in which --snapshot-command runs [default: the main container]
    #[arg(long, value_name = "NAME")]
    snapshot_container: Option<Clearable<String>>,
    /// How long --snapshot-command may run before the snapshot fails [default: 5m]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    snapshot_timeout: Option<Nanos>,
}

/// The value of a flag that changes one setting of a volume.
#[derive(Debug, Clone, PartialEq)]
struct VolumeSetting<T> {
    /// The source or the target of a mount.
    volume: String,
    /// `None` removes the setting.
    setting: Option<Setting<T>>,
}

impl<T: FromStr<Err = ParseError>> FromStr for VolumeSetting<T> {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        let allowed = "a volume's name or mount target, a colon, and a policy, off or default";
        let (volume, setting) = text
            .split_once(':')
            .ok_or_else(|| ParseError::new("volume setting", text, allowed))?;
        Ok(Self {
            volume: volume.to_owned(),
            setting: match setting {
                DEFAULT_SETTING => None,
                _ => Some(setting.parse()?),
            },
        })
    }
}

impl ProtectionFlags {
    /// Qualifies the names of the volumes, as those of the mounts are.
    pub(super) fn qualify(&mut self, scope: &Scope) {
        let replicated = self.volume_replicate.iter_mut().map(|it| &mut it.volume);
        let backed_up = self.volume_backup.iter_mut().map(|it| &mut it.volume);
        for volume in replicated.chain(backed_up) {
            if !volume.starts_with('/') {
                *volume = scope.qualify(volume);
            }
        }
    }

    /// Applies the given flags to a spec that has its final mounts.
    pub(super) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        for flag in &self.volume_replicate {
            for mount in mounts_of(spec, "--volume-replicate", &flag.volume)? {
                mount.set_replicate(flag.setting.as_ref());
            }
        }
        for flag in &self.volume_backup {
            if let Some(target) = path_of(spec, &flag.volume) {
                spec.set_path_backup(&target, flag.setting.as_ref());
                continue;
            }
            for mount in mounts_of(spec, "--volume-backup", &flag.volume)? {
                mount.set_backup(flag.setting.as_ref());
            }
        }
        self.apply_snapshot_command(spec)
    }

    fn apply_snapshot_command(&self, spec: &mut ServiceSpec) -> Result<(), Failure> {
        let has_options = self.snapshot_container.is_some() || self.snapshot_timeout.is_some();
        if self.snapshot_command.is_none() && !has_options {
            return Ok(());
        }
        let setting = &mut spec.swarmr.get_or_insert_default().snapshot_command;
        match &self.snapshot_command {
            Some(Clearable(Some(script))) => {
                setting.get_or_insert_default().command = SnapshotCommand::shell(script);
            }
            Some(Clearable(None)) => *setting = None,
            None => {}
        }
        match setting {
            Some(command) => {
                Clearable::apply(self.snapshot_container.as_ref(), &mut command.container);
                command.timeout = self.snapshot_timeout.unwrap_or(command.timeout);
                Ok(())
            }
            None if has_options => Err(Failure::usage(
                "--snapshot-container and --snapshot-timeout require a snapshot command",
            )
            .next("Set one with --snapshot-command.")),
            None => Ok(()),
        }
    }
}

/// Returns the path in the container that a flag means, unless it means a named volume. The path of an
/// image's anonymous volume is in no mount.
fn path_of(spec: &ServiceSpec, path: &str) -> Option<String> {
    let mount = spec
        .mounts()
        .find(|it| it.target == path)
        .or_else(|| spec.mounts().find(|it| it.source == path));
    match mount {
        Some(mount) => (!mount.is_named_volume()).then(|| mount.target.clone()),
        None => path.starts_with('/').then(|| path.to_owned()),
    }
}

/// Returns the mounts, in all containers, of the named volume with that name or mount target.
fn mounts_of<'a>(
    spec: &'a mut ServiceSpec,
    flag: &str,
    volume: &str,
) -> Result<Vec<&'a mut Mount>, Failure> {
    let selected = spec
        .named_volumes()
        .find(|it| it.source == volume || it.target == volume);
    let Some(source) = selected.map(|it| it.source.clone()) else {
        return Err(Failure::usage(format!(
            "{flag}: the service mounts no named volume {volume:?}"
        ))
        .next("Specify the source or the target of one of its mounts."));
    };
    let mounts = spec.container_specs_mut().flat_map(|it| &mut it.mounts);
    Ok(mounts
        .filter(|it| it.is_named_volume() && it.source == source)
        .collect())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        flags: ProtectionFlags,
    }

    fn apply(spec: &mut ServiceSpec, arguments: &[&str]) -> Result<(), Failure> {
        let command = Command::try_parse_from(["update"].iter().chain(arguments)).unwrap();
        command.flags.apply(spec)
    }

    fn database() -> ServiceSpec {
        let mut spec = ServiceSpec::default();
        let mounts = [
            "src=data,dst=/data",
            "src=data,dst=/again",
            "src=logs,dst=/logs",
        ];
        spec.task_template.container_spec.mounts =
            mounts.map(|it| parse::mount(it).unwrap()).into();
        spec
    }

    #[test]
    fn volume_settings_reach_every_mount_of_the_volume() {
        let mut spec = database();
        apply(
            &mut spec,
            &[
                "--volume-replicate=/data:every=30s",
                "--volume-backup=logs:off",
            ],
        )
        .unwrap();
        let found = Vec::from_iter(spec.mounts().map(Mount::protection));
        assert_eq!(
            found[0].replication_policy().unwrap().every,
            Nanos::from_secs(30)
        );
        assert_eq!(found[1], found[0]);
        assert_eq!(found[2].replicate, None);
        assert_eq!(found[2].backup, Some(Setting::Off));

        apply(
            &mut spec,
            &[
                "--volume-replicate=data:default",
                "--volume-backup=/logs:default",
            ],
        )
        .unwrap();
        assert_eq!(spec, database());
        let failure = apply(&mut spec, &["--volume-backup=other:to=offsite"]).unwrap_err();
        assert!(
            format!("{failure:?}").contains("mounts no named volume"),
            "{failure:?}"
        );
    }

    #[test]
    fn the_snapshot_command_keeps_its_options_until_it_is_removed() {
        let mut spec = database();
        let failure = apply(&mut spec, &["--snapshot-timeout=1m"]).unwrap_err();
        assert!(
            format!("{failure:?}").contains("require a snapshot command"),
            "{failure:?}"
        );

        apply(
            &mut spec,
            &["--snapshot-command=sync", "--snapshot-timeout=1m"],
        )
        .unwrap();
        apply(&mut spec, &["--snapshot-command=dump > /data/dump"]).unwrap();
        let command = spec.snapshot_command().unwrap();
        assert_eq!(command.command, ["/bin/sh", "-c", "dump > /data/dump"]);
        assert_eq!(command.timeout, Nanos::from_secs(60));

        apply(&mut spec, &["--snapshot-command=none"]).unwrap();
        assert_eq!(spec.snapshot_command(), None);
    }
}
