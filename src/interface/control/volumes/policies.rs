//! The policies of replicas and backups that a change of one service would end.

use swarmr_spec::ServiceSpec;
use swarmr_spec::protection::ProtectionSpec;
use swarmr_state::{Rejected, Service, State};

/// Refuses a rollback that would end a policy. One to the previous spec passes, because it undoes
/// only the update that has set the policy.
pub fn check_rollback(state: &State, service: &Service, revision: u64) -> Result<(), Rejected> {
    let previous = service.previous.as_ref().map(|it| &it.spec);
    let target = service.revision_at(revision).map(|it| &it.spec);
    let Some(target) = target.filter(|_| target != previous) else {
        return Ok(());
    };
    let ended = ended_policies(state, &service.spec, target);
    if ended.is_empty() {
        return Ok(());
    }
    let problem = format!(
        "cannot roll service {} back to revision {revision}: {}. Give the volume that policy with \
         `swarmr volume update`, or set the mount's to off, and roll back again",
        service.name(),
        ended.join("; ")
    );
    Err(Rejected::Conflict { problem })
}

/// Describes each policy that a path has in `old` but not in `new`, unless its volume has a setting of its own.
pub(super) fn ended_policies(state: &State, old: &ServiceSpec, new: &ServiceSpec) -> Vec<String> {
    let mut ended = Vec::new();
    for target in new.mounts().map(|mount| mount.target.as_str()) {
        let before = settings(state, old, target);
        let after = settings(state, new, target);
        if let (Some(policy), None) = (before.backup_policy(), after.backup_policy()) {
            ended.push(format!(
                "{target} loses its backup policy, which was {policy}"
            ));
        }
        if let (Some(policy), None) = (before.replication_policy(), after.replication_policy()) {
            ended.push(format!(
                "{target} loses its replication policy, which was {policy}"
            ));
        }
    }
    ended
}

fn settings(state: &State, spec: &ServiceSpec, target: &str) -> ProtectionSpec {
    let Some(mount) = spec.mounts().find(|mount| mount.target == target) else {
        return ProtectionSpec::default();
    };
    let of_volume = state
        .protection(&mount.source)
        .map(|it| it.overrides.clone());
    let of_path = ProtectionSpec {
        replicate: None,
        backup: spec.path_backup(target),
    };
    of_volume
        .unwrap_or_default()
        .or(mount.protection())
        .or(of_path)
}
