//! Refuses replication and backup policies that could not take effect in this cluster.

use std::cell::LazyCell;

use swarmr_spec::container::Mount;
use swarmr_spec::protection::BackupPolicy;
use swarmr_spec::{ClusterSpec, ServiceId, ServiceSpec};
use swarmr_state::State;
use swarmr_state::objects::volume::{Affinity, VolumeUse};

use super::AdmissionError;

/// Checks the settings that are new in `spec`. Those that the service already has must not keep it
/// from being scaled or fixed, and `status` reports their problems.
pub(super) fn check_service(
    id: ServiceId,
    spec: &ServiceSpec,
    state: &State,
) -> Result<(), AdmissionError> {
    let stored = state.service(id);
    let uses = LazyCell::new(|| state.slot_volumes(id, spec).concat());
    for mount in spec.named_volumes().filter(|it| it.has_protection_labels()) {
        let protection = mount.protection();
        let is_same = |it: &Mount| it.source == mount.source && it.protection() == protection;
        if stored.is_some_and(|it| it.spec.named_volumes().any(is_same)) {
            continue;
        }
        if let Some(policy) = protection.backup_policy() {
            check_destination(policy, state)?;
        }
        if protection.replication_policy().is_some() || protection.backup_policy().is_some() {
            check_binding(id, spec, mount, &uses, state)?;
        }
    }
    for (mount, policy) in spec.backed_up_binds() {
        if stored
            .is_some_and(|it| it.spec.path_backup(&mount.target) == spec.path_backup(&mount.target))
        {
            continue;
        }
        check_destination(&policy, state)?;
    }
    Ok(())
}

pub(super) fn check_cluster(spec: &ClusterSpec, state: &State) -> Result<(), AdmissionError> {
    let stored = state.cluster().and_then(|it| it.spec.backup_policy());
    match spec.backup_policy() {
        Some(policy) if stored != Some(policy) => check_destination(policy, state),
        _ => Ok(()),
    }
}

fn check_destination(policy: &BackupPolicy, state: &State) -> Result<(), AdmissionError> {
    let name = &policy.destination;
    if state.destination(name).is_some() {
        let checked = state.check_own_destination(name);
        return checked.map_err(|it| AdmissionError::Refused(it.to_string()));
    }
    Err(AdmissionError::Refused(format!(
        "there is no backup destination {name:?}: an admin can add it with swarmr backup destination create"
    )))
}

/// Refuses a policy for a volume that is written to, but that no service would bind.
fn check_binding(
    id: ServiceId,
    spec: &ServiceSpec,
    mount: &Mount,
    uses: &[VolumeUse],
    state: &State,
) -> Result<(), AdmissionError> {
    let name = &mount.source;
    let uses = uses.iter();
    let own: Vec<Affinity> = uses
        .filter(|it| it.name == *name)
        .map(|it| it.affinity)
        .collect();
    let is_bound_by_another = || {
        let mut users = state.volume_users(name).into_iter();
        users.any(|(service, used)| service.id != id && used.affinity == Affinity::Binds)
    };
    let is_unbound = !own.is_empty() && own.iter().all(|it| *it == Affinity::Preferred);
    let needs_binding = mount.protection().replication_policy().is_some();
    let why = if own.contains(&Affinity::None) {
        "its data is not on a node's disk; remove the setting"
    } else if mount.read_only || !is_unbound || !needs_binding || is_bound_by_another() {
        return Ok(());
    } else if spec.is_global() {
        "a global service has a copy of it on each node; remove the setting"
    } else {
        "the service's tasks would each use the copy on their own node; add pin=true to the mount, \
         or put {{.Task.Slot}} into the volume's name"
    };
    Err(AdmissionError::Refused(format!(
        "volume {name} cannot have replicas or backups, because {why}"
    )))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use swarmr_spec::parse;
    use swarmr_state::Op;

    use super::*;
    use crate::admission::check;
    use crate::certificates::testing::{apply, cluster};

    const REPLICATED: &str = "src=data,dst=/data,volume-label=io.swarmr.replicate=every=1m";

    fn create(id: u128, replicas: u64, mount: &str) -> Op {
        let container = json!({"Image": "db:1", "Mounts": [parse::mount(mount).unwrap()]});
        let spec = json!({
            "Name": format!("db{id}"),
            "Mode": {"Replicated": {"Replicas": replicas}},
            "TaskTemplate": {"ContainerSpec": container},
        });
        Op::CreateService {
            id: ServiceId::from_bits(id),
            spec: serde_json::from_value(spec).unwrap(),
            login: None,
        }
    }

    #[test]
    fn a_policy_needs_a_service_that_binds_its_volume() {
        let mut state = cluster();
        let error = check(&create(1, 2, REPLICATED), &state)
            .unwrap_err()
            .to_string();
        assert!(error.contains("add pin=true"), "{error}");
        for allowed in [",pin=true", ",readonly", ",src=data-{{.Task.Slot}}"] {
            let op = create(1, 2, &format!("{REPLICATED}{allowed}"));
            assert_eq!(check(&op, &state), Ok(()), "{allowed}");
        }
        apply(&mut state, create(2, 1, "src=data,dst=/data"));
        assert_eq!(check(&create(1, 2, REPLICATED), &state), Ok(()));
    }

    #[test]
    fn a_backup_policy_needs_its_destination() {
        let state = cluster();
        let op = create(
            1,
            1,
            "src=data,dst=/data,volume-label=io.swarmr.backup=to=offsite",
        );
        let error = check(&op, &state).unwrap_err();
        assert!(
            error
                .to_string()
                .contains("no backup destination \"offsite\""),
            "{error}"
        );
        let mut spec = ClusterSpec::default();
        spec.swarmr.get_or_insert_default().backup = Some(BackupPolicy::new("offsite"));
        assert_eq!(check_cluster(&spec, &state), Err(error));
    }
}
