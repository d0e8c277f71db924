//! Settings that protect the data of volumes: replicas, backups and their destinations.

mod command;
mod destination;
mod location;
mod paths;
mod policy;
#[cfg(test)]
mod tests;

use std::fmt;
use std::str::FromStr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::container::Mount;
use crate::mount_options::MountOption;
use crate::parse::ParseError;

pub use command::SnapshotCommand;
pub use destination::{DestinationError, DestinationSpec, validate_destination_name};
pub use location::Location;
pub use paths::PATH_BACKUP_LABEL;
pub use policy::{BackupPolicy, DEFAULT_MAX_PAUSE, ReplicationPolicy, Retention};

/// The volume label that holds a mount's replication setting. Docker's clients drop unknown fields
/// of a mount when they update a service, but they keep labels.
pub const REPLICATE_LABEL: &str = "io.swarmr.replicate";
/// The volume label that holds a mount's backup setting.
pub const BACKUP_LABEL: &str = "io.swarmr.backup";

/// A policy, or `off`, which overrides a policy that would otherwise apply.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Setting")]
pub enum Setting<T> {
    Off,
    On(T),
}

impl<T> Setting<T> {
    pub const fn policy(&self) -> Option<&T> {
        match self {
            Self::Off => None,
            Self::On(policy) => Some(policy),
        }
    }

    pub fn into_policy(self) -> Option<T> {
        match self {
            Self::Off => None,
            Self::On(policy) => Some(policy),
        }
    }
}

impl<T: FromStr<Err = ParseError>> FromStr for Setting<T> {
    type Err = ParseError;

    fn from_str(text: &str) -> Result<Self, ParseError> {
        match text {
            "off" => Ok(Self::Off),
            _ => text.parse().map(Self::On),
        }
    }
}

impl<T: fmt::Display> fmt::Display for Setting<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Off => f.write_str("off"),
            Self::On(policy) => fmt::Display::fmt(policy, f),
        }
    }
}

/// The settings that one source, such as a mount or a claim, gives a volume. A missing setting is
/// left to the next source.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ProtectionSpec {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replicate: Option<Setting<ReplicationPolicy>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<Setting<BackupPolicy>>,
}

impl ProtectionSpec {
    /// Returns whether neither setting is present.
    pub const fn is_empty(&self) -> bool {
        self.replicate.is_none() && self.backup.is_none()
    }

    /// Returns the replication policy, unless it is missing or off.
    pub fn replication_policy(&self) -> Option<&ReplicationPolicy> {
        self.replicate.as_ref()?.policy()
    }

    /// Returns the backup policy, unless it is missing or off.
    pub fn backup_policy(&self) -> Option<&BackupPolicy> {
        self.backup.as_ref()?.policy()
    }

    /// Takes the settings that are missing from `fallback`.
    pub fn or(self, fallback: Self) -> Self {
        Self {
            replicate: self.replicate.or(fallback.replicate),
            backup: self.backup.or(fallback.backup),
        }
    }

    /// Checks policies that were deserialized. Those parsed from text are already valid.
    pub fn validate(&self) -> Result<(), ParseError> {
        if let Some(policy) = self.replication_policy() {
            policy.validate()?;
        }
        self.backup_policy().map_or(Ok(()), BackupPolicy::validate)
    }
}

impl Mount {
    /// Returns the settings in the volume's labels. An invalid one, which validation refuses, counts
    /// as missing.
    pub fn protection(&self) -> ProtectionSpec {
        let replicate = self.volume_label(REPLICATE_LABEL);
        let backup = self.volume_label(BACKUP_LABEL);
        ProtectionSpec {
            replicate: replicate.and_then(|text| text.parse().ok()),
            backup: backup.and_then(|text| text.parse().ok()),
        }
    }

    /// Returns whether the mount has either label, without parsing them.
    pub fn has_protection_labels(&self) -> bool {
        self.volume_label(REPLICATE_LABEL).is_some() || self.volume_label(BACKUP_LABEL).is_some()
    }

    /// Sets the replication setting, or removes it.
    pub fn set_replicate(&mut self, setting: Option<&Setting<ReplicationPolicy>>) {
        self.set_volume_label(REPLICATE_LABEL, setting.map(ToString::to_string));
    }

    /// Sets the backup setting, or removes it.
    pub fn set_backup(&mut self, setting: Option<&Setting<BackupPolicy>>) {
        self.set_volume_label(BACKUP_LABEL, setting.map(ToString::to_string));
    }

    pub(crate) fn volume_label(&self, label: &str) -> Option<&str> {
        self.option(MountOption::VolumeLabels).get(label)?.as_str()
    }

    fn set_volume_label(&mut self, label: &str, text: Option<String>) {
        match text {
            Some(text) => self.insert_option(MountOption::VolumeLabels, label, &text),
            None => self.remove_volume_label(label),
        }
    }
}
