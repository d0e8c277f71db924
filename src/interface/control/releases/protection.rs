//! The policies of replicas and backups that a release keeps although its specs lack them.

use swarmr_spec::ServiceSpec;
use swarmr_spec::protection::{PATH_BACKUP_LABEL, Setting};

use super::Planner;

impl Planner<'_> {
    /// Only `off` ends the backups of a mount, so that neither a rollback nor a file that lacks a policy
    /// from `service update` does.
    pub(super) fn keep_protection(&mut self, old: &ServiceSpec, new: &mut ServiceSpec) {
        let mut kept = Vec::new();
        for (mount, policy) in old.backed_up_binds() {
            if new.path_backup(&mount.target).is_none()
                && new
                    .mounts()
                    .any(|other| other.is_bind() && other.target == mount.target)
            {
                new.set_path_backup(&mount.target, Some(&Setting::On(policy)));
                kept.push((
                    &mount.target,
                    format!(
                        "the label {PATH_BACKUP_LABEL}{} under deploy.labels",
                        mount.target
                    ),
                ));
            }
        }
        for mount in old.named_volumes() {
            let Some(policy @ Setting::On(_)) = mount.protection().backup else {
                continue;
            };
            let others = new
                .swarmr
                .iter_mut()
                .flat_map(|extension| &mut extension.containers)
                .flat_map(|container| &mut container.container_spec.mounts);
            let same_volume: Vec<_> = new
                .task_template
                .container_spec
                .mounts
                .iter_mut()
                .chain(others)
                .filter(|other| other.source == mount.source)
                .collect();
            if !same_volume.is_empty()
                && same_volume
                    .iter()
                    .all(|other| other.protection().backup.is_none())
            {
                for other in same_volume {
                    other.set_backup(Some(&policy));
                }
                kept.push((&mount.target, "x-swarmr.backup of its volume".to_owned()));
            }
        }
        let name = &new.name;
        for (target, key) in kept {
            self.preview.warnings.push(format!(
                "{target} of service {name} keeps a backup policy that the file lacks: set {key} to a policy, or to off"
            ));
        }
    }
}
