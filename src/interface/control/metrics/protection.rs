//! Metrics of the replicas and backups of volumes. Performs no I/O.

use std::collections::BTreeSet;

use swarmr_api_types::status::StatusReport;
use swarmr_metrics::Page;
use swarmr_metrics::table::{
    CLUSTER_BACKUP, VOLUME_BACKUP, VOLUME_REPLICA, VOLUME_REPLICA_PAUSE, VOLUME_REPLICA_SENT,
    VOLUME_VERIFICATION, VOLUMES_UNPROTECTED,
};
use swarmr_spec::Timestamp;
use swarmr_state::State;
use swarmr_state::objects::protection::VolumeProtection;

pub(super) fn collect(state: &State, report: &StatusReport, page: &mut Page) {
    page.add(VOLUMES_UNPROTECTED, &[], report.unprotected_volumes.len());
    for destination in state.destinations() {
        let at = unix_time(destination.cluster_backup.last_success);
        page.add(CLUSTER_BACKUP, &[&destination.name], at);
    }
    for protection in state.protections() {
        collect_replicas(state, protection, page);
        if let Some(policy) = state.backup_policy(&protection.name) {
            let labels = [protection.name.as_str(), policy.destination.as_str()];
            let status = &protection.backup;
            page.add(VOLUME_BACKUP, &labels, unix_time(status.last_success));
            page.add(
                VOLUME_VERIFICATION,
                &labels,
                unix_time(status.last_verified),
            );
        }
    }
}

fn collect_replicas(state: &State, protection: &VolumeProtection, page: &mut Page) {
    let mut hosts = BTreeSet::new();
    for (node, replica) in &protection.replicas {
        let mut host = state.volume_host(&protection.name, *node);
        // Nodes can have the same name, and a series must not be repeated.
        if !hosts.insert(host.clone()) {
            host = node.to_string();
        }
        let labels = [protection.name.as_str(), host.as_str()];
        page.add(VOLUME_REPLICA, &labels, unix_time(replica.snapshot_at));
        page.add(VOLUME_REPLICA_SENT, &labels, replica.bytes_sent);
        page.add(
            VOLUME_REPLICA_PAUSE,
            &labels,
            replica.pause.to_std().as_secs_f64(),
        );
    }
}

/// "Never" is 0, so that a rule on the age also fires for what has never succeeded.
fn unix_time(at: Option<Timestamp>) -> i64 {
    at.map_or(0, |at| at.0 / 1_000_000_000)
}
