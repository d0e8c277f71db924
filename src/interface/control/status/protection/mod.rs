//! Status findings about replicas and backups: those that fail or are overdue, and volumes without any.

#[cfg(test)]
pub(crate) mod tests;

use swarmr_api_types::coverage::DataKind;
use swarmr_api_types::format::age;
use swarmr_api_types::status::{StatusReport, UnprotectedVolume};
use swarmr_spec::protection::{BackupPolicy, ReplicationPolicy};
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::State;
use swarmr_state::objects::protection::{
    BackupStatus, DestinationAccess, Replica, VolumeProtection,
};

use super::alerts::{
    BACKUP_FAILING, BACKUP_OVERDUE, BACKUP_UNVERIFIED, REPLICA_FAILING, REPLICA_OVERDUE,
};
use crate::coverage;

/// Precedes the destination's name in the subject of an alert about backups of the cluster's state.
/// No volume has a slash in its name.
pub(super) const DESTINATION_PREFIX: &str = "destination/";
const CLAIMS: &str = "persistentvolumeclaims";
/// A replica, a backup or a verification is overdue after this many of its intervals.
const OVERDUE_INTERVALS: u8 = 3;

pub(super) fn describe_volumes(state: &State, report: &mut StatusReport) {
    for protection in state.protections() {
        let name = &protection.name;
        // The policy of a volume that no task has used yet has nothing to act on.
        if !state.has_volume_data(name) && protection.copies.is_empty() {
            continue;
        }
        describe_policy_problem(state, protection, report);
        if let Some(policy) = state.replication_policy(name) {
            let replicas = protection.replicas.iter();
            for (node, replica) in replicas.filter(|(_, it)| !it.is_retiring) {
                describe_replica(state, name, *node, replica, &policy, report);
            }
        }
        if let Some(policy) = state.backup_policy(name) {
            let backups = Backups {
                about: name.clone(),
                title: format!("volume {name} to {}", policy.destination),
                run_command: format!("swarmr backup run {name}"),
                status: &protection.backup,
                policy: Some(&policy),
            };
            backups.describe(report);
        }
    }
    describe_persistent_claims(state, report);
    describe_coverage(state, report);
}

/// Lists the data that would be lost with its node.
fn describe_coverage(state: &State, report: &mut StatusReport) {
    for row in coverage::of_mounts(state) {
        if row.awaits_restore && row.backups.is_some() {
            report.warnings.push(format!(
                "{row} may lack the data that was backed up on another host: restore one of swarmr backup ls {0}, \
                 or accept it with swarmr backup run {0}",
                row.backup_name
            ));
        }
        match row.kind {
            _ if !row.lacks_backup() || row.last_replica.is_some() || row.nodes.is_empty() => {}
            DataKind::Volume => report.unprotected_volumes.push(UnprotectedVolume {
                name: row.name,
                node: row.nodes.concat(),
            }),
            _ => report.unprotected_mounts.push(row),
        }
    }
}

pub(super) fn describe_cluster_backups(state: &State, report: &mut StatusReport) {
    let policy = state.cluster().and_then(|it| it.spec.backup_policy());
    for destination in state.destinations() {
        let name = &destination.name;
        if matches!(destination.access, DestinationAccess::Restored { .. }) {
            let what = format!("nothing is backed up to {name} since the cluster was restored");
            let next =
                "once the old cluster is off and the volumes are back, run swarmr backup run";
            report.problem(
                BACKUP_FAILING,
                (&format!("{DESTINATION_PREFIX}{name}"), None),
                what,
                next.to_owned(),
            );
            continue;
        }
        let backups = Backups {
            about: format!("{DESTINATION_PREFIX}{name}"),
            title: format!("the cluster's state to {name}"),
            run_command: "swarmr backup run".to_owned(),
            status: &destination.cluster_backup,
            policy: policy.filter(|it| it.destination == *name),
        };
        backups.describe(report);
    }
}

fn describe_policy_problem(
    state: &State,
    protection: &VolumeProtection,
    report: &mut StatusReport,
) {
    let Some(problem) = &protection.problem else {
        return;
    };
    let name = &protection.name;
    let lacks_destination = state.check_protection(&protection.settings()).is_err();
    let kind = if state.replication_policy(name).is_some() && !lacks_destination {
        REPLICA_FAILING
    } else {
        BACKUP_FAILING
    };
    let what = format!("volume {name} is not protected as its policy requires: {problem}");
    let next = format!("fix the cause, or change the policy with swarmr volume update {name}");
    report.warning(kind, name, &what, &next);
}

fn describe_replica(
    state: &State,
    name: &str,
    node: NodeId,
    replica: &Replica,
    policy: &ReplicationPolicy,
    report: &mut StatusReport,
) {
    let title = || {
        format!(
            "the replica of volume {name} on node {}",
            state.volume_host(name, node)
        )
    };
    let age = report.at - replica.snapshot_at.unwrap_or(replica.since);
    if let Some(error) = &replica.error {
        let what = format!("{} cannot be updated: {error}", title());
        let next = state.loss_advice(name).unwrap_or_else(|| {
            format!("fix the cause; it is retried automatically, or at once by swarmr volume sync {name}")
        });
        report.problem(REPLICA_FAILING, (name, None), what, next);
    }
    if age <= Nanos(policy.every.0.saturating_mul(OVERDUE_INTERVALS.into())) {
        return;
    }
    let age = format_age(age);
    let what = match replica.snapshot_at {
        Some(_) => format!(
            "{} is {age} old, but is due every {}",
            title(),
            policy.every
        ),
        None => format!("{} has no complete copy after {age}", title()),
    };
    let next = state
        .loss_advice(name)
        .unwrap_or_else(|| format!("swarmr volume sync {name} shows what it waits for"));
    report.problem(REPLICA_OVERDUE, (name, None), what, next);
}

/// Warns about claims whose policy has no effect, because they were bound to a PersistentVolume.
fn describe_persistent_claims(state: &State, report: &mut StatusReport) {
    for claim in state.documents(CLAIMS, None) {
        let settings = &claim.content.protection;
        let has_policy =
            settings.replication_policy().is_some() || settings.backup_policy().is_some();
        if has_policy && state.bound_volume(claim).is_some() {
            report.warnings.push(format!(
                "claim {}/{} has no replicas or backups, because it is bound to a PersistentVolume: protect that \
                 storage by other means, and set the annotations swarmr.io/replicate and swarmr.io/backup to off",
                claim.key.namespace, claim.key.name
            ));
        }
    }
}

fn format_age(length: Nanos) -> String {
    age::in_words(length).to_lowercase()
}

/// The backups of one volume, or those of the cluster's state to one destination.
struct Backups<'a> {
    /// The subject of their alerts.
    about: String,
    /// What is backed up, and where to.
    title: String,
    run_command: String,
    status: &'a BackupStatus,
    /// `None` if they have no schedule of their own.
    policy: Option<&'a BackupPolicy>,
}

impl Backups<'_> {
    fn describe(&self, report: &mut StatusReport) {
        let Self {
            about,
            title,
            run_command,
            status,
            ..
        } = self;
        if let Some(error) = &status.error {
            let what = format!("the backup of {title} fails: {error}");
            let next =
                format!("fix the cause; it is retried automatically, or at once by {run_command}");
            report.problem(BACKUP_FAILING, (about, None), what, next);
        }
        if let Some(warning) = &status.warning {
            report
                .warnings
                .push(format!("the last backup of {title}: {warning}"));
        }
        let now = report.at;
        let last = |at: Option<Timestamp>| match at {
            Some(at) => format!("the last one was {} ago", format_age(now - at)),
            None => "there has been none".to_owned(),
        };
        if self
            .backup_deadline()
            .is_some_and(|deadline| now > deadline)
        {
            let what = format!(
                "the backup of {title} is overdue: {}",
                last(status.last_success)
            );
            let next = format!("{run_command} shows what it waits for");
            report.problem(BACKUP_OVERDUE, (about, None), what, next);
        } else if self
            .verification_deadline()
            .is_some_and(|deadline| now > deadline)
        {
            let what = format!(
                "the verification of the backups of {title} is overdue: {}",
                last(status.last_verified)
            );
            let next = format!("run {run_command} --verify");
            report.problem(BACKUP_UNVERIFIED, (about, None), what, next);
        }
    }

    fn backup_deadline(&self) -> Option<Timestamp> {
        let from = self.status.last_success.max(self.status.since)?;
        let schedule = self.policy?.schedule_clock().ok()?;
        schedule
            .times_after(from)
            .take(OVERDUE_INTERVALS.into())
            .last()
    }

    /// A verification is part of a backup run, so rare runs postpone it.
    fn verification_deadline(&self) -> Option<Timestamp> {
        let from = self.status.last_verified.max(self.status.since)?;
        let policy = self.policy?;
        let clocks = [policy.verify_clock().ok()?, policy.schedule_clock().ok()?];
        let deadlines = clocks.iter().filter_map(|clock| {
            clock
                .times_after(from)
                .take(OVERDUE_INTERVALS.into())
                .last()
        });
        deadlines.max()
    }
}
