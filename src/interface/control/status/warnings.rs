//! Warnings in the status report: conditions that are not yet problems.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::cluster::changed_raft_settings;
use swarmr_api_types::status::StatusReport;
use swarmr_protocol::status::Consensus;
use swarmr_spec::extension::Connections;
use swarmr_spec::{Availability, Nanos};
use swarmr_state::objects::level::Release;
use swarmr_state::objects::volume::DeletionReason;
use swarmr_state::{ClusterVersion, Service, State};

use super::alerts::{
    BACKUP_OLD, MANAGERS_MISSING, NETWORK_FULL, SERVICE_FLAPPING, VERSIONS_DIFFER, VOLUME_PURGED,
    WEBHOOK_FAILING,
};
use super::name;

/// Maximum number of nodes that are listed per version.
const MAX_LISTED: usize = 5;

/// A service is flapping if this many of its tasks have failed within this period.
const FLAPPING: (usize, Nanos) = (5, Nanos::from_secs(600));
/// A service is flapping only if it also has at least one failure per this many tasks, because a
/// service with thousands of tasks always has a few failures.
const TASKS_PER_FAILURE: usize = 50;
/// Maximum age of the last backup.
const BACKED_UP_WITHIN: Nanos = Nanos::from_secs(7 * 24 * 3600);

pub(super) fn add_service_warnings(state: &State, report: &mut StatusReport) {
    for service in state.services().filter(|it| !it.spec.is_temporary()) {
        warn_of_weights(state, service, report);
        warn_of_failures(state, service, report);
        if let Some(why) = state.missing_rollback_file(service) {
            let name = service.name();
            report.warnings.push(format!(
                "service {name} cannot be rolled back to its previous spec: {why}"
            ));
        }
    }
}

pub(super) fn add_cluster_warnings(
    state: &State,
    consensus: &Consensus,
    report: &mut StatusReport,
) {
    warn_of_nodes(state, consensus, report);
    warn_of_versions(state, report);
    report.warnings.extend(super::engines::warnings(state));
    warn_of_full_networks(state, report);
    warn_of_missing_managers(state, report);
    warn_of_old_backup(state, report);
    warn_of_purged_volumes(state, report);
    warn_of_raft_settings(state, report);
    for webhook in state
        .webhooks()
        .filter(|it| !it.progress.trouble.is_empty())
    {
        let name = &webhook.name;
        let what = format!(
            "cannot deliver events to webhook {name}: {}",
            webhook.progress.trouble
        );
        let next = format!(
            "check it with swarmr webhook test {name}; pending events are sent once it responds"
        );
        report.warning(WEBHOOK_FAILING, name, &what, &next);
    }
}

/// Reports replaced content that a node has purged early, for as long as it would have kept it.
fn warn_of_purged_volumes(state: &State, report: &mut StatusReport) {
    let Some(retention) = state.cluster().map(|it| it.spec.volume_retention()) else {
        return;
    };
    let now = report.at;
    for node in state.nodes() {
        let evicted = node.description.deleted_volumes.evicted.iter();
        let volumes: BTreeSet<&str> = evicted
            .filter(|it| it.reason == DeletionReason::Replaced && now - it.deleted_at < retention)
            .map(|it| it.name.as_str())
            .collect();
        if !volumes.is_empty() {
            let what = format!(
                "node {} was low on disk space, and has purged the content that a restore replaced in volume {}",
                name(node),
                Vec::from_iter(volumes).join(", ")
            );
            let next = "only a backup can bring it back; free space on that node";
            report.warning(VOLUME_PURGED, name(node), &what, next);
        }
    }
}

fn warn_of_failures(state: &State, service: &Service, report: &mut StatusReport) {
    let (threshold, window) = FLAPPING;
    let since = report.at + Nanos(-window.0);
    let tasks = || state.tasks_of(service.id);
    let failed = tasks().filter(|task| task.has_failed() && task.status.applied_at >= since);
    let count = failed.count();
    if count >= threshold
        && count * TASKS_PER_FAILURE >= tasks().filter(|it| it.is_wanted()).count()
    {
        let name = service.name();
        let what = format!("{count} tasks of {name} have failed within 10 minutes");
        let next = format!(
            "swarmr service ps {name} shows the errors, and swarmr service logs {name} the output"
        );
        report.warning(SERVICE_FLAPPING, name, &what, &next);
    }
}

/// Reports that there are fewer managers than autopilot is configured to keep. Adds an alert but no
/// warning, because the report's autopilot line already shows the shortage.
fn warn_of_missing_managers(state: &State, report: &mut StatusReport) {
    let Some(desired) = state.autopilot().map(|it| usize::from(it.managers)) else {
        return;
    };
    let managers = state
        .nodes()
        .filter(|node| node.member.is_some() && !node.is_down());
    let has = managers.count();
    if has < desired {
        let what = format!("the cluster has {has} of {desired} desired managers");
        let next = "add a node, or start those that are down; swarmr status shows the cause";
        report.alert(MANAGERS_MISSING, ("", None), &what, next);
    }
}

/// Warns about Raft settings that have no effect. The warning is in the status report, because the
/// response to a swarm update cannot carry warnings.
fn warn_of_raft_settings(state: &State, report: &mut StatusReport) {
    let changed = state.cluster().map(|it| changed_raft_settings(&it.spec));
    if let Some(names) = changed.filter(|names| !names.is_empty()) {
        report.warnings.push(format!(
            "these Raft settings of the swarm have no effect, because swarmr chooses its own: {}",
            names.join(", ")
        ));
    }
}

fn warn_of_old_backup(state: &State, report: &mut StatusReport) {
    let Some(cluster) = state.cluster() else {
        return;
    };
    let (since, what) = match state.backed_up_at() {
        Some(at) => (
            at,
            format!("the cluster was last backed up at {}", at.whole_seconds()),
        ),
        None => (
            cluster.meta.created_at,
            "the cluster has never been backed up".to_owned(),
        ),
    };
    if report.at - since > BACKED_UP_WITHIN {
        let next = "run swarmr backup create to save the cluster state to a file";
        report.warning(BACKUP_OLD, "", &what, next);
    }
}

fn warn_of_nodes(state: &State, consensus: &Consensus, report: &mut StatusReport) {
    // With autopilot, an even number of managers is only temporary.
    let voters = consensus.voters.len();
    if voters > 0 && voters.is_multiple_of(2) && state.autopilot().is_none() {
        report.warnings.push(match voters {
            2 => "two managers cannot tolerate any failure: add a third, or demote one".to_owned(),
            _ => format!(
                "{voters} managers tolerate the loss of {}, the same as {} managers: add one, or demote one",
                voters / 2 - 1,
                voters - 1
            ),
        });
    }
    let idle = state
        .nodes()
        .filter(|node| node.spec.availability != Availability::Active)
        .count();
    if idle > 0 && idle == state.nodes().count() {
        report
            .warnings
            .push("no node accepts tasks: all are paused or drained".to_owned());
    }
}

/// Warns of an upgrade that is in progress or was not completed.
fn warn_of_versions(state: &State, report: &mut StatusReport) {
    let mut releases: BTreeMap<Option<&Release>, Vec<&str>> = BTreeMap::new();
    for node in state.nodes().filter(|node| !node.status.has_left()) {
        let release = node.description.release.as_ref();
        releases.entry(release).or_default().push(name(node));
    }
    if releases.len() > 1 {
        let versions: Vec<String> = releases
            .iter()
            .map(|(release, nodes)| {
                let version =
                    release.map_or("an older version", |release| release.version.as_str());
                match nodes.as_slice() {
                    [.., last] if nodes.len() > MAX_LISTED => {
                        format!("{version} on {} nodes, including {last}", nodes.len())
                    }
                    nodes => format!("{version} on {}", nodes.join(", ")),
                }
            })
            .collect();
        let what = format!(
            "nodes run different versions of swarmr: {}",
            versions.join("; ")
        );
        report.alert(
            VERSIONS_DIFFER,
            ("", None),
            &what,
            "upgrade the remaining nodes",
        );
        report.warnings.push(what);
        // Their sessions are refused, so they are down, or about to be.
        let present = state.nodes().filter(|node| !node.status.has_left());
        let too_old = present.filter_map(|node| node.description.check_release().err());
        report
            .warnings
            .extend(too_old.take(MAX_LISTED).map(|error| error.to_string()));
    }
    if state.cluster().is_some_and(|it| it.spec.holds_level())
        && state.level() < ClusterVersion::NEWEST
    {
        report.warnings.push(format!(
            "the cluster is held at level {}, so newer features are disabled: \"swarmr update --hold-level=false\" \
             enables them, after which nodes cannot be downgraded",
            state.level()
        ));
    }
}

fn warn_of_full_networks(state: &State, report: &mut StatusReport) {
    for network in state.networks().filter(|network| network.is_nearly_full()) {
        let name = network.name();
        let subnet = network.subnet;
        let free = network.free();
        let usable = network.usable();
        let what = format!("network {name} has {free} of {usable} addresses left in {subnet}");
        let next = "move services to another network, or to one with a larger --subnet";
        report.warning(NETWORK_FULL, name, &what, next);
    }
}

fn warn_of_weights(state: &State, service: &Service, report: &mut StatusReport) {
    let Some(connections) = service.spec.connections() else {
        return;
    };
    for node in state.nodes() {
        if let Some(value) = connections.no_weight(&node.spec.labels) {
            report.warnings.push(format!(
                "service {} uses weight 1 for node {}: its label {}={value} is not a number from 1 to {}",
                service.name(),
                name(node),
                connections.weight_label,
                Connections::HEAVIEST
            ));
        }
    }
}
