//! The backup settings of paths that are not named volumes: bind mounts and anonymous volumes.
//!
//! Such mounts have no labels of their own, so the settings are labels of the service.

use super::{BackupPolicy, Setting};
use crate::ServiceSpec;
use crate::container::Mount;
use crate::validate::is_name_char;

/// The start of a service label that ends with a path in the container, and holds its backup setting.
pub const PATH_BACKUP_LABEL: &str = "io.swarmr.backup:";

impl ServiceSpec {
    /// Returns the backup setting of a path in the container.
    pub fn path_backup(&self, target: &str) -> Option<Setting<BackupPolicy>> {
        self.labels
            .get(&format!("{PATH_BACKUP_LABEL}{target}"))?
            .parse()
            .ok()
    }

    /// Sets the backup setting of a path in the container, or removes it.
    pub fn set_path_backup(&mut self, target: &str, setting: Option<&Setting<BackupPolicy>>) {
        let label = format!("{PATH_BACKUP_LABEL}{target}");
        match setting {
            Some(setting) => self.labels.insert(label, setting.to_string()),
            None => self.labels.remove(&label),
        };
    }

    /// Returns the bind mounts that have a backup policy.
    pub fn backed_up_binds(&self) -> impl Iterator<Item = (&Mount, BackupPolicy)> {
        self.mounts()
            .filter(|mount| mount.is_bind() && !mount.source.contains("{{"))
            .filter_map(|mount| Some((mount, self.path_backup(&mount.target)?.into_policy()?)))
    }

    /// Returns the name under which a bind mount is backed up, such as `web.bind.srv.media`.
    pub fn bind_backup_name(&self, target: &str) -> String {
        let path = target.trim_end_matches('/').replace('/', ".");
        format!(
            "{}.bind{}",
            self.name,
            path.replace(|char| !is_name_char(char), "-")
        )
    }
}
