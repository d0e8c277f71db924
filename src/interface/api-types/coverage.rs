//! What would be lost with a node or with the whole cluster: `/swarmr/v1/coverage`.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use swarmr_spec::Timestamp;
use swarmr_spec::nullable::is_default;
use swarmr_spec::protection::PATH_BACKUP_LABEL;
use swarmr_spec::shell::quote;

use crate::protection::VolumeBackups;

#[derive(
    Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum DataKind {
    /// A volume on the node that it is bound to.
    #[default]
    Volume,
    /// One node's copy of a named volume.
    UnboundVolume,
    /// A volume that is deleted with its task.
    AnonymousVolume,
    BindMount,
    /// Network storage or a PersistentVolume.
    ExternalVolume,
    /// An image that no registry has.
    Image,
}

impl fmt::Display for DataKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Volume => "volume",
            Self::UnboundVolume => "unbound volume",
            Self::AnonymousVolume => "anonymous volume",
            Self::BindMount => "bind mount",
            Self::ExternalVolume => "external volume",
            Self::Image => "image",
        })
    }
}

/// A place to which tasks write, or a built image, with its last backup and replica.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct Coverage {
    pub kind: DataKind,
    /// The name of a volume or an image, or else the path in the container.
    pub name: String,
    pub services: Vec<String>,
    /// The stack whose files hold the setting of a path.
    #[serde(skip_serializing_if = "is_default")]
    pub stack: String,
    /// The node that has the data. For an image, all that have a copy.
    pub nodes: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_backup: Option<Timestamp>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_replica: Option<Timestamp>,
    /// Whether its backup setting is `off`.
    #[serde(skip_serializing_if = "is_default")]
    pub disposable: bool,
    /// The name under which it is backed up, if it has a policy.
    #[serde(skip_serializing_if = "is_default")]
    pub backup_name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backups: Option<VolumeBackups>,
    /// Whether its tasks may have started without the backed-up data, on other nodes or in a restored cluster.
    #[serde(skip_serializing_if = "is_default")]
    pub awaits_restore: bool,
}

impl Coverage {
    /// Returns whether the loss of all nodes would lose it, and nobody has accepted that.
    pub const fn lacks_backup(&self) -> bool {
        self.last_backup.is_none() && !self.disposable
    }

    /// Returns whether a service writes it to a node's disk, and it has neither a policy nor the setting `off`.
    pub const fn needs_policy(&self) -> bool {
        self.lacks_backup()
            && self.backups.is_none()
            && !self.services.is_empty()
            && !matches!(self.kind, DataKind::ExternalVolume | DataKind::Image)
    }

    /// Returns how to get it backed up, or to mark it as disposable.
    pub fn advice(&self) -> String {
        let name = &self.name;
        let service = self.services.first().map_or("SERVICE", String::as_str);
        let set = |setting: &str| {
            let setting = quote(&format!("{name}:{setting}"));
            format!("swarmr service update --volume-backup {setting} {service}")
        };
        match self.kind {
            _ if self.backups.is_some() => format!("run swarmr backup run {}", self.backup_name),
            DataKind::Volume | DataKind::UnboundVolume if !name.contains("{{") => {
                format!(
                    "run swarmr volume update {name} --backup to=DESTINATION, or --backup off if it is disposable"
                )
            }
            DataKind::BindMount if !self.stack.is_empty() => format!(
                "add {PATH_BACKUP_LABEL}{name}=to=DESTINATION to its deploy.labels, or =off if it is disposable"
            ),
            DataKind::AnonymousVolume if !self.stack.is_empty() => format!(
                "mount a named volume there, or if it is disposable, add {PATH_BACKUP_LABEL}{name}=off to its deploy.labels"
            ),
            DataKind::BindMount => format!(
                "run {}, or with {} if it is disposable",
                set("to=DESTINATION"),
                quote(&format!("{name}:off"))
            ),
            DataKind::AnonymousVolume => format!(
                "mount a named volume there, or if it is disposable, run {}",
                set("off")
            ),
            DataKind::Image => "push it to a registry, or build it with swarmr".to_owned(),
            _ => format!("back it up by other means, and run {}", set("off")),
        }
    }
}

impl fmt::Display for Coverage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind, self.name)?;
        if !self.services.is_empty() {
            write!(f, " of {}", self.services.join(", "))?;
        }
        if !self.nodes.is_empty() {
            write!(f, " on {}", self.nodes.join(", "))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_stays_one_word_of_the_suggested_command() {
        let mount = Coverage {
            kind: DataKind::BindMount,
            name: "/my files $(id)".to_owned(),
            services: vec!["web".to_owned()],
            ..Coverage::default()
        };
        assert_eq!(
            mount.advice(),
            "run swarmr service update --volume-backup '/my files $(id):to=DESTINATION' web, or with \
             '/my files $(id):off' if it is disposable"
        );
    }
}
