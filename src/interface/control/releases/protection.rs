//! The policies of replicas and backups that a release keeps although its specs lack them.
//!
//! Only `off` ends one, so that neither a rollback nor a file that lacks a policy from `service update` does.

use swarmr_spec::ServiceSpec;
use swarmr_spec::container::Mount;
use swarmr_spec::protection::{PATH_BACKUP_LABEL, Setting};

use super::Planner;

impl Planner<'_> {
    pub(super) fn keep_protection(&mut self, old: &ServiceSpec, new: &mut ServiceSpec) {
        let mut kept = Vec::new();
        for (mount, policy) in old.backed_up_binds() {
            let target = &mount.target;
            if new.path_backup(target).is_none()
                && new.mounts().any(|it| it.is_bind() && it.target == *target)
            {
                new.set_path_backup(target, Some(&Setting::On(policy)));
                let key = format!("the label {PATH_BACKUP_LABEL}{target} under deploy.labels");
                kept.push((target, "backup", key));
            }
        }
        for mount in old.named_volumes() {
            let mut mounts = mounts_of(new, &mount.source);
            if mounts.is_empty() {
                continue;
            }
            let protection = mount.protection();
            if protection.backup_policy().is_some()
                && mounts.iter().all(|it| it.protection().backup.is_none())
            {
                for other in &mut mounts {
                    other.set_backup(protection.backup.as_ref());
                }
                let key = "x-swarmr.backup of its volume".to_owned();
                kept.push((&mount.target, "backup", key));
            }
            if protection.replication_policy().is_some()
                && mounts.iter().all(|it| it.protection().replicate.is_none())
            {
                for other in &mut mounts {
                    other.set_replicate(protection.replicate.as_ref());
                }
                let key = "x-swarmr.replicate of its volume".to_owned();
                kept.push((&mount.target, "replication", key));
            }
        }
        let name = &new.name;
        for (target, kind, key) in kept {
            self.preview.warnings.push(format!(
                "{target} of service {name} keeps a {kind} policy that the file lacks: set {key} to a policy, or to off"
            ));
        }
    }
}

/// Returns the mounts of a volume in all containers.
fn mounts_of<'a>(spec: &'a mut ServiceSpec, volume: &str) -> Vec<&'a mut Mount> {
    let others = spec
        .swarmr
        .iter_mut()
        .flat_map(|extension| &mut extension.containers)
        .flat_map(|container| &mut container.container_spec.mounts);
    let main = spec.task_template.container_spec.mounts.iter_mut();
    main.chain(others)
        .filter(|it| it.source == volume)
        .collect()
}
