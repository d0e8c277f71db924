//! Warnings about the volumes of a service spec that is being written.

use std::collections::BTreeSet;

use swarmr_spec::shell::quote;
use swarmr_spec::volume::NameScope;
use swarmr_spec::{ServiceId, ServiceSpec, UpdateOrder};
use swarmr_state::State;
use swarmr_state::objects::volume::{Affinity, VolumeUse};

use super::policies::ended_policies;

/// Maximum number of per-volume warnings. A service with one volume per slot would otherwise get a
/// warning for every slot.
const WARNINGS_MAX: usize = 5;

pub fn warnings(state: &State, id: ServiceId, spec: &ServiceSpec) -> Vec<String> {
    let uses: Vec<VolumeUse> = state.slot_volumes(id, spec).into_iter().flatten().collect();
    let mut seen = BTreeSet::new();
    let distinct = uses.iter().filter(|used| seen.insert(&used.name));
    let mut warnings: Vec<String> = distinct
        .filter_map(|used| volume_warning(state, spec, used))
        .take(WARNINGS_MAX)
        .collect();
    if let Some(service) = state.service(id) {
        warnings.extend(ended_policies(state, &service.spec, spec));
    }
    let mut bound = uses
        .iter()
        .filter(|it| matches!(it.affinity, Affinity::Binds | Affinity::Bound(_)));
    let starts_first = [spec.update_policy(), spec.rollback_policy()]
        .iter()
        .any(|it| it.order == UpdateOrder::StartFirst);
    if let Some(used) = bound.clone().find(|used| used.writable && starts_first) {
        warnings.push(format!(
            "with the order start-first, two containers write to volume {} at once during an update; use \
             stop-first unless the application supports that",
            used.name
        ));
    }
    if let Some(used) = bound.next().filter(|_| spec.replace_after().is_some()) {
        warnings.push(format!(
            "--replace-after has no effect while volume {} binds the tasks to its node; mount it with \
             pin=false to let them start elsewhere without the data",
            used.name
        ));
    }
    warnings
}

fn volume_warning(state: &State, spec: &ServiceSpec, used: &VolumeUse) -> Option<String> {
    if let Some(wait) = state.unreported_volume(used) {
        return Some(format!("new tasks will wait: {wait}"));
    }
    let name = &used.name;
    match used.affinity {
        Affinity::Binds if state.volume_node(name).is_none() => {
            let mut holders = state.volume_holders(name);
            holders.retain(|id| {
                state
                    .node(*id)
                    .is_some_and(|it| it.unmet_constraint(spec).is_none())
            });
            let mut hosts: Vec<String> = holders
                .iter()
                .map(|id| state.volume_host(name, *id))
                .collect();
            hosts.sort();
            (hosts.len() > 1).then(|| {
                format!(
                    "the nodes {} each have a volume {name}, and the task will be bound to one of them; choose \
                     with `swarmr volume bind {name} NODE` or a constraint",
                    hosts.join(", ")
                )
            })
        }
        Affinity::Bound(node) => {
            if let Some(problem) = state.volume_node_problem(node) {
                return Some(format!(
                    "new tasks will wait: {}",
                    state.volume_wait(name, node, problem)
                ));
            }
            let mut mounts = spec.named_volumes();
            let is_shared = mounts.any(|it| {
                it.name_scope() == NameScope::Service && it.source == *name && it.pin().is_none()
            });
            (is_shared && used.writable && !spec.is_single()).then(|| {
                format!(
                    "volume {name} is bound to node {}, so all tasks run there and write to the same files; put \
                     {{{{.Task.Slot}}}} in its name for one volume per replica, or mount it with pin=false",
                    state.volume_host(name, node)
                )
            })
        }
        Affinity::Preferred => {
            single_copy_warning(state, spec, name).or_else(|| split_warning(state, spec, name))
        }
        Affinity::Binds | Affinity::None => None,
    }
}

/// Replicas do not follow an unbound volume, even if it was filled for them.
fn single_copy_warning(state: &State, spec: &ServiceSpec, name: &str) -> Option<String> {
    let [holder] = state.volume_holders(name)[..] else {
        return None;
    };
    let may_spread = spec.replicas()? > 1
        && spec.named_volumes().any(|mount| mount.source == name)
        && state.nodes().any(|node| {
            node.id != holder && node.takes_tasks() && node.unmet_constraint(spec).is_none()
        });
    may_spread.then(|| {
        let host = state.volume_host(name, holder);
        format!(
            "only node {host} has volume {name}, so tasks on other nodes start without its data; \
             keep them there with `swarmr volume bind {name} {}`, or mount it with pin=false",
            quote(&host)
        )
    })
}

fn split_warning(state: &State, spec: &ServiceSpec, name: &str) -> Option<String> {
    let eligible = state
        .nodes()
        .filter(|node| node.takes_tasks() && node.unmet_constraint(spec).is_none());
    (spec.shares_volume(name) && eligible.count() > 1).then(|| {
        let first_step = if state.volume_holders(name).len() > 1 { "merge the copies, then " } else { "" };
        format!(
            "while volume {name} is not bound, replicas on different nodes do not see each other's \
             files; {first_step}mount it with pin=true to run them on one node, or with pin=false for \
             separate data (x-swarmr.pin in a Compose file)"
        )
    })
}
