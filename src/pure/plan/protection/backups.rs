//! Starts backup runs according to their schedules. A run that takes longer than its interval is not interrupted.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_spec::Timestamp;
use swarmr_spec::protection::BackupPolicy;
use swarmr_state::objects::protection::{
    BackupStatus, PlannedProtection, StackVolumes, VolumeProtection,
};
use swarmr_state::objects::volume::BindProgress;
use swarmr_state::{Feature, State};

use super::ProtectionPlan;

pub(super) fn schedule_volume(
    state: &State,
    record: &VolumeProtection,
    now: Timestamp,
    plan: &mut ProtectionPlan,
) {
    let name = &record.name;
    let Some(policy) = state.backup_policy(name) else {
        if record.backup.since.is_some() {
            let volume = name.clone();
            plan.changes
                .push(PlannedProtection::CancelBackup { volume });
        }
        return;
    };
    let binding = state.volume_binding(name);
    let exists =
        binding.is_some_and(|it| it.progress == BindProgress::Listed) || !record.copies.is_empty();
    // Until its end, the data may belong to no release.
    let mut restores = (state.active_operations()).filter_map(|it| it.spec.work.restore());
    let is_being_restored = restores.any(|it| it.volumes.iter().any(|it| it.volume == *name));
    if !exists
        || is_being_restored
        || state.is_volume_unprepared(name)
        || state
            .destination(&policy.destination)
            .is_none_or(|it| !it.is_writable())
    {
        return;
    }
    let first = BackupStatus::default();
    let is_same_destination = record.destination.as_ref() == Some(&policy.destination);
    let status = if is_same_destination {
        &record.backup
    } else {
        &first
    };
    // A copy on a node that is down must not stop the backups of the others.
    let is_stalled = !record.copies.is_empty() && state.copies_to_back_up(record).is_empty();
    if (is_stalled || !status.is_in_progress()) && is_due(status, &policy, now, plan) {
        plan.changes.push(PlannedProtection::StartBackup {
            volume: name.clone(),
            verify: needs_verification(status, &policy, now),
        });
    }
}

/// Makes the runs that `plan` starts for the volumes of one stack share a snapshot.
pub(super) fn share_snapshots(state: &State, plan: &mut ProtectionPlan) {
    if !state.supports(Feature::StackBackups) {
        return;
    }
    let mut stacks = BTreeMap::<String, BTreeSet<String>>::new();
    for change in &plan.changes {
        if let PlannedProtection::StartBackup { volume, .. } = change
            && let Some(stack) = state.backup_stack(volume)
        {
            stacks.entry(stack).or_default().insert(volume.clone());
        }
    }
    for (stack, volumes) in stacks {
        let shared = StackVolumes { stack, volumes };
        plan.changes.push(PlannedProtection::ShareSnapshot(shared));
    }
}

pub(super) fn schedule_cluster(state: &State, now: Timestamp, plan: &mut ProtectionPlan) {
    let Some(policy) = state.cluster().and_then(|it| it.spec.backup_policy()) else {
        return;
    };
    if let Some(destination) = state.destination(&policy.destination)
        && destination.is_writable()
        && !destination.cluster_backup.is_in_progress()
        && is_due(&destination.cluster_backup, policy, now, plan)
    {
        plan.changes.push(PlannedProtection::StartClusterBackup {
            destination: destination.name.clone(),
            verify: needs_verification(&destination.cluster_backup, policy, now),
        });
    }
}

/// Returns whether a run must start. All times that were missed result in one run.
fn is_due(
    status: &BackupStatus,
    policy: &BackupPolicy,
    now: Timestamp,
    plan: &mut ProtectionPlan,
) -> bool {
    let Some(last) = status.last_requested else {
        return true;
    };

    let clocks = [policy.schedule_clock(), policy.verify_clock()];
    let times = clocks
        .iter()
        .flatten()
        .filter_map(|clock| clock.after(last));
    let Some(next) = times.min() else {
        return false;
    };
    if next > now {
        plan.wake(next);
    }
    next <= now
}

fn needs_verification(status: &BackupStatus, policy: &BackupPolicy, now: Timestamp) -> bool {
    let last = status.last_verified.or(status.since);
    let next = last.and_then(|last| policy.verify_clock().ok()?.after(last));
    next.is_some_and(|next| next <= now)
}
