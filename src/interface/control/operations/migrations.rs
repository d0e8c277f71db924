//! Chooses the jobs that run again after a restore, so that the data fits the deployed release.
//!
//! A job runs again if a service awaits its completion. Any other may send mail or import data. One that a
//! rollback has skipped stays skipped if the data may already have the schema that came after it.

use std::collections::BTreeSet;

use swarmr_compose::references::files_of;
use swarmr_spec::{ServiceId, Timestamp};
use swarmr_state::objects::migration::is_awaited;
use swarmr_state::objects::volume::{Restore, RestoreSource, VolumeRestore};
use swarmr_state::{Service, State};

/// The jobs of a stack that run again, and what the user must know about the others.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Migrations {
    pub rerun: BTreeSet<ServiceId>,
    pub warnings: Vec<String>,
}

/// `saved_at` is the time of the data, or `None` if it may be of any age.
pub fn migrations(state: &State, stack: &str, saved_at: Option<Timestamp>) -> Migrations {
    let mut chosen = Migrations::default();
    let services = state
        .stack_services(stack)
        .filter(|it| !it.spec.runs_on_copy());
    for job in services.filter(|it| state.is_job(it) && !it.spec.is_one_off()) {
        let name = job.name();
        let command = repeat_command(job);
        let history = state.stack_history(stack).filter(|_| job.is_skipped());
        // The loss of a node changes its tasks, so they count only if no release has recorded the run.
        let last_run = history
            .and_then(|it| it.migrated_at(name))
            .or_else(|| state.tasks_of(job.id).map(|it| it.status.applied_at).max());
        // Its tasks may have been removed with their node.
        let has_run_since = saved_at
            .zip(last_run)
            .is_none_or(|(saved, ran)| saved < ran);
        let is_migration = is_awaited(&job.spec, state.dependents(job));
        if !is_migration || is_off(job) {
            if has_run_since || is_migration {
                chosen.warnings.push(format!(
                    "{name} may not have run on this data, and is not repeated. If the deployed code needs \
                     its changes, run {command}"
                ));
            }
        } else if job.is_skipped() && !has_run_since {
            chosen.warnings.push(format!(
                "{name} is not repeated: a rollback has skipped it, and this data may have a newer schema. \
                 If it has an older one, run {command}"
            ));
        } else {
            chosen.rerun.insert(job.id);
            if waits_for_stopped_service(state, job) {
                chosen.warnings.push(format!(
                    "{name} runs again once the services that it depends on run. The next deployment waits \
                     for it, and retries it if it has failed or timed out"
                ));
            }
        }
    }
    chosen
}

/// Returns a restore of single volumes, with the migrations of the stacks that use them.
pub(super) fn restore_of(state: &State, volumes: Vec<VolumeRestore>, force: bool) -> Restore {
    let mut users: Vec<&Service> = Vec::new();
    for volume in volumes.iter().filter(|it| will_be_used(state, it)) {
        for (service, _) in state.volume_users(&volume.volume) {
            users.push(service);
        }
    }
    let saved_at = volumes.iter().map(|it| it.source.time()).min().flatten();
    let mut restore = Restore {
        force,
        warnings: newer_secrets(state, &users, saved_at),
        ..Restore::default()
    };
    let is_in_use = !users.iter().all(|it| is_off(it));
    for stack in BTreeSet::from_iter(users.iter().filter_map(|it| it.spec.stack())) {
        let chosen = migrations(state, stack, saved_at);
        restore.warnings.extend(chosen.warnings);
        for job in chosen.rerun.iter().filter_map(|id| state.service(*id)) {
            if is_in_use || waits_for_stopped_service(state, job) {
                restore.rerun.insert(job.id);
            } else {
                restore.warnings.push(format!(
                    "{} is not repeated, because no service that uses the data runs. Once they do, run {}",
                    job.name(),
                    repeat_command(job)
                ));
            }
        }
        for name in state.mounted_volumes(stack) {
            if state.is_volume_lost(&name) && volumes.iter().all(|it| it.volume != name) {
                restore.warnings.push(format!(
                    "volume {name} is still lost, so the services that need it are not waited for"
                ));
            }
        }
    }
    restore.volumes = volumes;
    restore
}

/// Returns whether tasks get the restored data, and not another node's copy.
fn will_be_used(state: &State, restore: &VolumeRestore) -> bool {
    let name = &restore.volume;
    matches!(restore.source, RestoreSource::Deleted { .. })
        || state.is_volume_lost(name)
        || state.volume_node(name).is_none_or(|it| it == restore.node)
}

/// Returns a warning for each secret of `users` that has changed since the data was saved.
pub fn newer_secrets(
    state: &State,
    users: &[&Service],
    saved_at: Option<Timestamp>,
) -> Vec<String> {
    let used = BTreeSet::from_iter(users.iter().flat_map(|it| files_of(&it.spec)));
    let newer = state.secrets().filter(|secret| {
        saved_at.is_some_and(|at| at < secret.meta.updated_at) && used.contains(&secret.spec.name)
    });
    Vec::from_iter(newer.map(|secret| {
        format!(
            "secret {} is newer than this backup. If it is a database's password, set it in the restored \
             database again",
            secret.spec.name
        )
    }))
}

fn waits_for_stopped_service(state: &State, job: &Service) -> bool {
    let mut dependencies = state.transitive_dependencies(job).into_iter();
    dependencies.any(|(dependency, service)| !dependency.optional && is_off(service))
}

fn is_off(service: &Service) -> bool {
    service.stopped || service.spec.replicas() == Some(0)
}

fn repeat_command(service: &Service) -> String {
    format!("`swarmr service update --force {}`", service.name())
}
