//! The status of Deployments, StatefulSets and DaemonSets.
//!
//! `observedGeneration` always equals `generation`, so the counts refer to a new template from the
//! log entry that stores it. Otherwise clients that wait for a rollout would return early.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_spec::extension::Amount;
use swarmr_spec::kubernetes::Workload;
use swarmr_spec::taint::TaintEffect;
use swarmr_spec::{Nanos, ServiceSpec, Timestamp};
use swarmr_state::objects::service::Hold;
use swarmr_state::{Node, Service, State, Task};

use super::revision;
use crate::json::{compact, condition, condition_status, number, stamp};
use crate::pod::find::is_withheld;
use crate::pod::template::pod_template;

/// The `progressDeadlineSeconds` that means none.
const NO_DEADLINE: i64 = i32::MAX as i64;

/// The numbers of some pods that are neither terminating nor finished.
#[derive(Default)]
pub(super) struct Counts {
    pub(super) replicas: u64,
    pub(super) ready: u64,
    pub(super) available: u64,
    pub(super) updated: u64,
    /// When the last of them became available.
    last_available: Option<Timestamp>,
}

impl Counts {
    pub(super) fn of(
        state: &State,
        service: Option<&Service>,
        keep: impl Fn(&Task) -> bool,
    ) -> Self {
        let mut counts = Self::default();
        let Some(service) = service else {
            return counts;
        };
        let is_updated = is_updated_predicate(service);
        for task in state
            .tasks_of(service.id)
            .filter(|it| is_active(it) && keep(it))
        {
            counts.replicas += 1;
            counts.updated += u64::from(is_updated(task));
            if is_ready(state, task) {
                counts.ready += 1;
                if has_been_ready_long_enough(service, task) {
                    counts.available += 1;
                    counts.last_available = counts.last_available.max(Some(task.status.applied_at));
                }
            }
        }
        counts
    }
}

pub(super) fn is_active(task: &Task) -> bool {
    task.is_wanted() && !task.has_ended() && !is_withheld(task)
}

pub(super) fn is_ready(state: &State, task: &Task) -> bool {
    task.is_serving() && state.is_on_live_node(task)
}

/// Views have no clock, but the planner writes a task when `minReadySeconds` has passed.
fn has_been_ready_long_enough(service: &Service, task: &Task) -> bool {
    let min_ready = service
        .spec
        .workload()
        .map_or(Nanos::ZERO, |it| it.min_ready);
    let written_at = task.meta.updated_at.max(service.meta.updated_at);
    min_ready == Nanos::ZERO || task.status.applied_at + min_ready <= written_at
}

/// Returns a test of whether a task runs the service's current template.
fn is_updated_predicate(service: &Service) -> impl Fn(&Task) -> bool {
    let current = service.spec.workload().map(|it| &it.template_hash);
    let is_settled = service
        .rollout
        .as_ref()
        .is_none_or(|it| !it.is_unfinished());
    move |task| match current {
        _ if task.spec_version == service.spec_version => true,
        Some(hash) => revision::of_task(service, task).is_some_and(|it| it.template_hash == *hash),
        // A finished rollout leaves only tasks of equivalent specs.
        None => is_settled,
    }
}

/// Parses an `IntOrString` that is a count or a percentage.
pub(super) fn amount(value: Option<k8s::IntOrString<'_>>) -> Option<Amount> {
    value?.amount()
}

/// Returns how far a Deployment's update may go above and below its replicas.
pub(super) fn bounds(spec: k8s::DeploymentSpec<'_>, replicas: u64) -> (u64, u64) {
    let rolling = spec.strategy().rolling_update();
    let surge = amount(rolling.max_surge()).map_or(0, |it| it.round_up(replicas));
    let unavailable = amount(rolling.max_unavailable()).map(|it| it.round_down(replicas));
    match (surge, unavailable) {
        (0, Some(0)) => (0, 1),
        (surge, unavailable) => (surge, unavailable.unwrap_or(0)),
    }
}

/// Returns the condition that explains why a quota keeps pods from being created.
pub(super) fn replica_failure(state: &State, service: Option<&Service>) -> Option<Value> {
    state.tasks_of(service?.id).find_map(|task| {
        let message = crate::cluster::quota::refusal(state, task)?;
        let why = ("FailedCreate", message.as_str());
        Some(condition(
            "ReplicaFailure",
            "True",
            task.meta.created_at,
            why,
        ))
    })
}

/// Returns whether a service's newest template has been rolled out. That stays so when it is scaled,
/// or when a pod fails.
fn has_rolled_out(state: &State, service: &Service) -> bool {
    if let Some(rollout) = &service.rollout {
        return !rollout.is_unfinished() && rollout.completed_at >= service.started_at;
    }
    // A new service has no rollout, and scaling clears a finished one. A pod that is older than the
    // first one to run belongs to the rollout, and any other was added afterwards.
    let has_been_available = |task: &Task| {
        if task.is_serving() {
            has_been_ready_long_enough(service, task)
        } else {
            (task.running_since).is_some_and(|it| it != task.status.applied_at)
        }
    };
    let tasks = || {
        let tasks = state.tasks_of(service.id);
        tasks.filter(|it| it.is_wanted() && !it.has_ended())
    };
    let proven = tasks().filter(|it| has_been_available(it));
    let first_run = proven.filter_map(|it| it.running_since).min();
    first_run.is_some_and(|at| tasks().all(|it| has_been_available(it) || it.meta.created_at > at))
}

/// Returns whether a Deployment was created paused and has never been resumed. It has no ReplicaSet.
pub(super) fn is_unstarted(spec: k8s::DeploymentSpec<'_>, service: &Service) -> bool {
    spec.paused() && service.stopped && service.suspended_by.is_none()
}

pub(super) fn deployment(
    state: &State,
    object: k8s::Deployment<'_>,
    service: Option<&Service>,
) -> Value {
    let spec = object.spec();
    let created_at = object.metadata().creation_timestamp().unwrap_or_default();
    let desired = number(spec.replicas());
    let is_paused = spec.paused();
    let mut counts = Counts::of(state, service, |_| true);
    let workload = service.and_then(|it| it.spec.workload());
    // A paused Deployment's service keeps its old template.
    if let Some(service) = service.filter(|_| is_paused && workload.is_some())
        && pod_template(&service.spec, "") != *spec.template().json()
    {
        counts.updated = 0;
    }
    let rollout = service.and_then(|it| it.rollout.as_ref());
    let started_at = rollout.map_or(created_at, |it| it.started_at);
    let progressed_at = counts
        .last_available
        .map_or(started_at, |it| it.max(started_at));

    let is_available = counts.available >= desired.saturating_sub(bounds(spec, desired).1);
    let (since, why) = if is_available {
        (
            counts.last_available.unwrap_or(created_at),
            (
                "MinimumReplicasAvailable",
                "Deployment has minimum availability.",
            ),
        )
    } else {
        (
            started_at,
            (
                "MinimumReplicasUnavailable",
                "Deployment does not have minimum availability.",
            ),
        )
    };
    let available = condition("Available", condition_status(is_available), since, why);

    let subject = match workload {
        Some(workload) => format!("ReplicaSet {:?}", revision::name(workload)),
        None => "The service".to_owned(),
    };
    let is_complete = [counts.replicas, counts.updated, counts.available] == [desired; 3];
    let is_overdue = rollout
        .filter(|it| it.is_unfinished())
        .is_some_and(|it| match workload {
            Some(_) => !it.overdue.is_empty(),
            None => matches!(it.hold, Some(Hold::Deadline(_))),
        });
    let has_rolled_out =
        counts.replicas == counts.updated && service.is_some_and(|it| has_rolled_out(state, it));
    let (status, reason, message) = if is_overdue && !is_complete {
        let message = format!("{subject} has timed out progressing.");
        ("False", "ProgressDeadlineExceeded", message)
    } else if is_paused {
        let message = "Deployment is paused".to_owned();
        ("Unknown", "DeploymentPaused", message)
    } else if is_complete || has_rolled_out {
        let message = format!("{subject} has successfully progressed.");
        ("True", "NewReplicaSetAvailable", message)
    } else {
        let message = format!("{subject} is progressing.");
        ("True", "ReplicaSetUpdated", message)
    };
    let since = if status == "True" {
        created_at
    } else {
        started_at
    };
    let progressing = (spec.progress_deadline_seconds() != Some(NO_DEADLINE)).then(|| {
        let mut progressing = condition("Progressing", status, since, (reason, &message));
        k8s::DeploymentCondition::edit(&mut progressing)
            .last_update_time()
            .set(stamp(progressed_at));
        progressing
    });
    let mut conditions = vec![with_update_time(available)];
    conditions.extend(progressing);
    conditions.extend(replica_failure(state, service).map(with_update_time));
    let expected = if service.is_some_and(|it| is_unstarted(spec, it)) {
        0
    } else {
        desired.max(counts.replicas)
    };
    let status = json!({
        "observedGeneration": object.metadata().generation(),
        "replicas": counts.replicas,
        "updatedReplicas": counts.updated,
        "readyReplicas": counts.ready,
        "availableReplicas": counts.available,
        "unavailableReplicas": expected.saturating_sub(counts.available),
        "conditions": conditions,
    });
    compact(status, &[])
}

/// Completes a Deployment's condition that changes only with its status.
fn with_update_time(mut condition: Value) -> Value {
    let mut editor = k8s::DeploymentCondition::edit(&mut condition);
    let changed_at = editor.last_transition_time().json().clone();
    editor.last_update_time().set(changed_at);
    condition
}

pub(super) fn stateful_set(
    state: &State,
    object: k8s::StatefulSet<'_>,
    service: Option<&Service>,
) -> Value {
    let counts = Counts::of(state, service, |_| true);
    let update = service.and_then(|it| it.spec.workload());
    // The current revision is the oldest one that still has a pod. An update becomes the current one
    // only once all of its pods are ready.
    let current = service.and_then(|service| {
        let is_outdated =
            |it: &&Workload| Some(&it.template_hash) != update.map(|it| &it.template_hash);
        let live = state.tasks_of(service.id).filter(|it| !it.has_ended());
        let in_use = live.filter_map(|task| revision::of_task(service, task));
        let oldest = in_use.filter(is_outdated).min_by_key(|it| it.revision);
        let is_updating = counts.ready < number(object.spec().replicas())
            && (service.rollout.as_ref()).is_some_and(|it| it.is_unfinished());
        let earlier = service.revisions.iter().filter_map(|it| it.spec.workload());
        let previous = earlier.rev().find(is_outdated).filter(|_| is_updating);
        oldest.or(previous).or(update)
    });
    let current_counts = Counts::of(state, service, |task| {
        let task_revision = service.and_then(|service| revision::of_task(service, task));
        task_revision.map(|it| &it.template_hash) == current.map(|it| &it.template_hash)
    });
    let status = json!({
        "observedGeneration": object.metadata().generation(),
        "replicas": counts.replicas,
        "readyReplicas": counts.ready,
        "availableReplicas": counts.available,
        "currentReplicas": current_counts.replicas,
        "updatedReplicas": counts.updated,
        "currentRevision": current.map(revision::name),
        "updateRevision": update.map(revision::name),
        "collisionCount": 0,
    });
    compact(status, &["replicas", "availableReplicas", "collisionCount"])
}

pub(super) fn daemon_set(
    state: &State,
    object: k8s::DaemonSet<'_>,
    service: Option<&Service>,
) -> Value {
    // Counting nodes rather than tasks gives the right number before the planner has run, and
    // while an update has two tasks on a node.
    let [
        mut scheduled,
        mut ready,
        mut available,
        mut outdated,
        mut desired,
    ] = [(); 5].map(|()| BTreeSet::new());
    if let Some(service) = service {
        let is_updated = is_updated_predicate(service);
        for task in state.tasks_of(service.id).filter(|it| is_active(it)) {
            let node = task.slot.node();
            scheduled.extend(node);
            outdated.extend(node.filter(|_| !is_updated(task)));
            let node = node.filter(|_| is_ready(state, task));
            ready.extend(node);
            available.extend(node.filter(|_| has_been_ready_long_enough(service, task)));
        }
        let eligible = state
            .nodes()
            .filter(|it| !service.stopped && is_eligible_node(state, it, &service.spec));
        desired.extend(eligible.map(|it| it.id).chain(scheduled.iter().copied()));
    }
    let status = json!({
        "observedGeneration": object.metadata().generation(),
        "desiredNumberScheduled": desired.len(),
        "currentNumberScheduled": scheduled.len(),
        "numberMisscheduled": 0,
        "updatedNumberScheduled": scheduled.len() - outdated.len(),
        "numberReady": ready.len(),
        "numberAvailable": available.len(),
        "numberUnavailable": desired.len() - available.len(),
    });
    let required = [
        "desiredNumberScheduled",
        "currentNumberScheduled",
        "numberMisscheduled",
        "numberReady",
    ];
    compact(status, &required)
}

/// Returns whether the planner gives a node a new task of a global service.
fn is_eligible_node(state: &State, node: &Node, spec: &ServiceSpec) -> bool {
    let mut taints = node.spec.taints();
    node.takes_tasks_with(state.tolerates_pause(spec))
        && node.unmet_constraint(spec).is_none()
        && node.runs_platform_of(spec)
        && taints.all(|taint| {
            taint.effect == TaintEffect::PreferNoSchedule
                || spec.tolerations().iter().any(|it| it.tolerates(&taint))
        })
}
