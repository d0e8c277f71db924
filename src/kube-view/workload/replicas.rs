//! The status of Deployments, StatefulSets and DaemonSets.
//!
//! `observedGeneration` always equals `generation`, so the counts refer to a new template from the
//! log entry that stores it. Otherwise clients that wait for a rollout would return early.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_spec::extension::Amount;
use swarmr_spec::taint::TaintEffect;
use swarmr_spec::{Nanos, ServiceSpec, Timestamp};
use swarmr_state::objects::service::Hold;
use swarmr_state::objects::task::Waiting;
use swarmr_state::{Node, Service, State, Task};

use super::revision;
use crate::json::{compact, condition, condition_status, number, stamp};
use crate::pod::find::is_withheld;
use crate::pod::template::pod_template;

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
        let waiting = task.waiting.as_deref();
        let message = waiting
            .filter(|it| matches!(it, Waiting::Quota(_)))?
            .to_string();
        let why = ("FailedCreate", message.as_str());
        Some(condition(
            "ReplicaFailure",
            "True",
            task.meta.created_at,
            why,
        ))
    })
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
    let (status, reason, outcome) = if is_overdue && !is_complete {
        (
            "False",
            "ProgressDeadlineExceeded",
            "has timed out progressing.",
        )
    } else if is_paused {
        ("Unknown", "DeploymentPaused", "is paused.")
    } else if is_complete {
        (
            "True",
            "NewReplicaSetAvailable",
            "has successfully progressed.",
        )
    } else {
        ("True", "ReplicaSetUpdated", "is progressing.")
    };
    let since = if status == "True" {
        created_at
    } else {
        started_at
    };
    let why = (reason, &*format!("{subject} {outcome}"));
    let mut conditions = vec![available, condition("Progressing", status, since, why)];
    conditions.extend(replica_failure(state, service));
    for condition in &mut conditions {
        let mut condition = k8s::DeploymentCondition::edit(condition);
        let changed_at = condition.last_transition_time().json().clone();
        condition.last_update_time().set(changed_at);
    }
    k8s::DeploymentCondition::edit(&mut conditions[1])
        .last_update_time()
        .set(stamp(progressed_at));
    let status = json!({
        "observedGeneration": object.metadata().generation(),
        "replicas": counts.replicas,
        "updatedReplicas": counts.updated,
        "readyReplicas": counts.ready,
        "availableReplicas": counts.available,
        "unavailableReplicas": desired.max(counts.replicas).saturating_sub(counts.available),
        "conditions": conditions,
    });
    compact(status, &[])
}

pub(super) fn stateful_set(
    state: &State,
    object: k8s::StatefulSet<'_>,
    service: Option<&Service>,
) -> Value {
    let counts = Counts::of(state, service, |_| true);
    let update = service.and_then(|it| it.spec.workload());
    // The current revision is the oldest one that still has a pod.
    let current = service.and_then(|service| {
        let live = state.tasks_of(service.id).filter(|it| !it.has_ended());
        let revisions = live.filter_map(|task| revision::of_task(service, task));
        let outdated =
            revisions.filter(|it| Some(&it.template_hash) != update.map(|it| &it.template_hash));
        outdated.min_by_key(|it| it.revision).or(update)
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
            .filter(|it| !service.stopped && is_eligible_node(it, &service.spec));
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
fn is_eligible_node(node: &Node, spec: &ServiceSpec) -> bool {
    let mut taints = node.spec.taints();
    node.takes_tasks()
        && node.unmet_constraint(spec).is_none()
        && node.runs_platform_of(spec)
        && taints.all(|taint| {
            taint.effect == TaintEffect::PreferNoSchedule
                || spec.tolerations().iter().any(|it| it.tolerates(&taint))
        })
}
