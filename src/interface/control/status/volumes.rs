//! Status findings about volumes: moves, bindings that need attention, and copies that were left behind.

use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::status::StatusReport;
use swarmr_api_types::volume::progress;
use swarmr_spec::NodeId;
use swarmr_spec::shell::quote;
use swarmr_state::objects::volume::{Affinity, BindCause, CopyRecord, Volume, VolumeProblem};
use swarmr_state::{Service, State};

use super::MAX_PROBLEMS;
use super::alerts::{VOLUME_LEFT_BEHIND, VOLUME_LOST};

pub(super) fn describe_volumes(state: &State, report: &mut StatusReport) {
    for moving in state.volume_moves() {
        let Some(name) = moving.volumes.keys().next() else {
            continue;
        };
        let progress = progress(name, moving, state);
        let detail = match progress.message.as_str() {
            "" => String::new(),
            message => format!(": {message}"),
        };
        let names = progress.volumes.join(", ");
        let from = progress.from;
        let to = progress.to;
        report.converging.push(format!(
            "volume {names}: moving from {from} to {to}{detail}"
        ));
    }
    let mut outdated = Vec::new();
    for volume in state.volumes() {
        let is_in_doubt = describe_stale_binding(state, volume, report);
        if !is_in_doubt {
            describe_loss(state, volume, report);
            describe_unknown_copies(state, volume, report);
        }
        describe_upgrade(state, volume, report);
        // An outdated copy may be better than the bound one.
        if state.volume_move(&volume.name).is_none() && !is_in_doubt {
            let copies = state
                .volume_copies(&volume.name)
                .filter(|it| volume.outdated.contains(it));
            outdated.extend(copies.map(|node| (&volume.name, node)));
        }
    }
    for (name, node) in outdated.into_iter().take(MAX_PROBLEMS) {
        let host = state.volume_host(name, node);
        let removal = format!("swarmr volume rm --node {} {name} deletes it", quote(&host));
        let warning = match state.copy_record(name, node) {
            // The node does not know yet that its copy is outdated, or knows that it is not.
            Some(CopyRecord::Current { .. } | CopyRecord::Sending { .. }) => continue,
            Some(record @ (CopyRecord::Released | CopyRecord::Restored)) => {
                let kind = if record == CopyRecord::Released {
                    "released"
                } else {
                    "restored"
                };
                format!(
                    "node {host} keeps a {kind} copy of volume {name}, which may hold data that no other copy \
                     has: swarmr volume backup --node {} {name} saves it",
                    quote(&host)
                )
            }
            Some(CopyRecord::Partial) => {
                format!("node {host} keeps an incomplete copy of volume {name}: {removal}")
            }
            Some(CopyRecord::Moved) | None => {
                format!("node {host} keeps an outdated copy of volume {name}: {removal}")
            }
        };
        report.warnings.push(warning);
    }
    for service in state.services().filter(|it| it.spec.has_named_volumes()) {
        describe_split(state, service, report);
        describe_left_behind(state, service, report);
    }
}

/// Reports a binding that the nodes contradict. Returns whether there is one.
fn describe_stale_binding(state: &State, volume: &Volume, report: &mut StatusReport) -> bool {
    let name = &volume.name;
    let Some(binding) = &volume.binding else {
        return false;
    };
    let bound = state.volume_host(name, binding.node);
    let (what, next) = if let Some(newer) = state.newer_copy(name) {
        let since = |node| {
            let time = state
                .reported_copy(name, node)
                .and_then(|it| it.recorded_at);
            time.map_or_else(|| "an unknown time".to_owned(), |time| time.to_string())
        };
        let bound_since = since(binding.node);
        let newer_since = since(newer);
        let newer = state.volume_host(name, newer);
        (
            format!(
                "two copies of volume {name} may have been written: on node {bound} since {bound_since}, and on \
                 node {newer} since {newer_since}"
            ),
            format!(
                "run swarmr volume bind {name} {} to use the later copy, or name {bound} to keep the earlier one",
                quote(&newer)
            ),
        )
    } else if let Some(advice) = state.later_replica_advice(name) {
        let what = format!(
            "the restored state binds volume {name} to node {bound}, but a replica has later data"
        );
        (what, advice)
    } else if state.is_binding_stale(name) && binding.recovery.is_none() {
        (
            format!(
                "node {bound} has gone back to a time before volume {name} was bound to it, so its copy may be outdated"
            ),
            format!(
                "restore a backup, or select a copy from swarmr volume ls with swarmr volume bind {name} NODE"
            ),
        )
    } else if state.is_binding_stale(name) {
        (
            format!(
                "the restored state binds volume {name} to node {bound}, whose copy may be outdated"
            ),
            format!(
                "bring back the node that used the volume last, or select a copy with swarmr volume bind {name} NODE"
            ),
        )
    } else {
        return false;
    };
    report.problem(VOLUME_LOST, (name, None), what, next);
    true
}

/// Warns about copies that tasks used in log entries which a restore has lost, if the volume was bound
/// again before their nodes reported them.
fn describe_unknown_copies(state: &State, volume: &Volume, report: &mut StatusReport) {
    let (name, Some(binding)) = (&volume.name, &volume.binding) else {
        return;
    };
    for node in state.volume_holders(name) {
        let was_in_use = state
            .copy_record(name, node)
            .is_some_and(|it| !it.is_outdated());
        if was_in_use && node != binding.node {
            let host = state.volume_host(name, node);
            report.warnings.push(format!(
                "node {host} has another copy of volume {name} that tasks have used, and that may hold \
                 later data: swarmr volume backup --node {} {name} saves it",
                quote(&host)
            ));
        }
    }
}

fn describe_loss(state: &State, volume: &Volume, report: &mut StatusReport) {
    let (name, Some(binding)) = (&volume.name, &volume.binding) else {
        return;
    };
    let problem = match state.volume_node_problem(binding.node) {
        Some(VolumeProblem::Removed) => VolumeProblem::Removed,
        _ if state.is_volume_recreated(name) => VolumeProblem::Recreated,
        _ if state.is_volume_missing(name) => VolumeProblem::Missing,
        _ => return,
    };
    let wait = state.volume_wait(name, binding.node, problem);
    let mut options = vec![wait.advice()];
    options.extend(state.salvage_advice(name));
    let advice = options.join(", or ");
    report.problem(VOLUME_LOST, (name, None), wait.summary(), advice);
}

/// Warns about each service that an upgrade of swarmr bound to this volume's node. The warning
/// lasts until the service is next updated.
fn describe_upgrade(state: &State, volume: &Volume, report: &mut StatusReport) {
    let Some(binding) = volume
        .binding
        .as_ref()
        .filter(|it| it.cause == BindCause::Upgrade)
    else {
        return;
    };
    for (service, used) in state.volume_users(&volume.name) {
        let Some(node) = used
            .bound_node()
            .filter(|_| service.spec_written < binding.since)
        else {
            continue;
        };
        let name = &volume.name;
        let host = state.volume_host(&volume.name, node);
        let mut mounts = service.spec.named_volumes();
        let mount = if mounts.clone().any(|mount| mount.source == *name) {
            Some(name)
        } else {
            mounts
                .find(|mount| mount.source.contains("{{"))
                .map(|mount| &mount.target)
        };
        report.warnings.push(format!(
            "the upgrade bound service {0} to volume {name} on node {host}, so it no longer fails over; to unbind \
             it: swarmr service update --volume-pin {1} {0}",
            service.name(),
            quote(&format!("{}=false", mount.unwrap_or(name)))
        ));
    }
}

/// Warns about the volumes that a service's replicas write to on several nodes.
fn describe_split(state: &State, service: &Service, report: &mut StatusReport) {
    let mut writers: BTreeMap<String, BTreeSet<NodeId>> = BTreeMap::new();
    for task in state.tasks_of(service.id).filter(|task| task.is_wanted()) {
        for used in state.task_volumes(task) {
            if used.affinity == Affinity::Preferred {
                writers.entry(used.name).or_default().extend(task.node);
            }
        }
    }
    for (name, nodes) in writers {
        if nodes.len() > 1 && service.spec.shares_volume(&name) {
            report.warnings.push(format!(
                "the replicas of {0} write to separate copies of volume {name} on {1} nodes: merge the \
                 copies on one node and run swarmr volume bind {name} NODE, or keep them separate with \
                 swarmr service update --volume-pin {2} {0}",
                service.name(),
                nodes.len(),
                quote(&format!("{name}=false"))
            ));
        }
    }
}

/// Warns about volume copies left on a node that a replica moved away from. Replicas that share a
/// volume name have a separate copy on each node, so a replica that moves loses access to its data.
fn describe_left_behind(state: &State, service: &Service, report: &mut StatusReport) {
    let desired_tasks = || state.tasks_of(service.id).filter(|task| task.is_wanted());
    let occupied: BTreeSet<NodeId> = desired_tasks().filter_map(|task| task.node).collect();
    let scheduled_slots: BTreeSet<_> = desired_tasks()
        .filter(|it| it.node.is_some())
        .map(|it| it.slot)
        .collect();
    let mut left = BTreeSet::new();
    let earlier = state
        .tasks_of(service.id)
        .filter(|task| !task.is_wanted() && task.running_since.is_some());
    for task in earlier.filter(|task| scheduled_slots.contains(&task.slot)) {
        let Some(node) = task.node.filter(|node| !occupied.contains(node)) else {
            continue;
        };
        let uses = state.task_volumes(task).into_iter();
        let uses = uses.filter(|used| used.writable && used.affinity == Affinity::Preferred);
        let exists = |name: &String| state.volume_holders(name).contains(&node);
        left.extend(
            uses.map(|used| used.name)
                .filter(exists)
                .map(|name| (name, node)),
        );
    }
    let Some((name, node)) = left.first() else {
        return;
    };
    let service = service.name();
    let host = state.volume_host(name, *node);
    let more = match left.len() {
        1 => String::new(),
        count => format!(" ({count} copies in all)"),
    };
    let what = format!(
        "a replica of {service} moved to another node and left its copy of volume {name} behind on node {host}{more}"
    );
    let next = format!(
        "save what you need from it, then run swarmr volume rm --node {} {name}",
        quote(&host)
    );
    report.warning(VOLUME_LEFT_BEHIND, service, &what, &next);
}
