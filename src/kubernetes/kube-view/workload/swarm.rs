//! Swarm's services as Deployments, DaemonSets and Jobs, without their status.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::SERVICE_ANNOTATION;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::{Mode, UpdateOrder, kubernetes};
use swarmr_state::objects::task_labels::selectable_label;
use swarmr_state::{Service, State};

use super::job::newest_run;
use crate::json::computed;
use crate::pod::swarm::labels;
use crate::pod::template::pod_template;

/// The value by which Kubernetes means that there is no limit.
const UNLIMITED: u64 = i32::MAX as u64;

pub(super) fn object(state: &State, service: &Service, kind: Kind, key: (&str, &str)) -> Value {
    let native = &service.spec;
    let (namespace, name) = key;
    let uid = kubernetes::uid(service.id.bits());
    let mut object = computed(kind, key.0, key.1, &uid, service.meta.created_at);
    let mut workload = k8s::Workload::edit(&mut object);
    let mut metadata = workload.metadata();
    metadata.generation().set(service.revision().max(1));
    metadata.labels().set(json!(labels(native, namespace)));
    metadata
        .annotations()
        .set(json!({SERVICE_ANNOTATION: service.id}));

    let mut spec = workload.spec();
    let (label, value) = selectable_label(name);
    spec.selector().match_labels().insert(label, value.as_str());
    spec.template().set(pod_template(native, namespace));
    let policy = state.update_policy(native);
    let at_once = policy
        .parallelism
        .map_or_else(|| json!("100%"), |it| json!(it.min(UNLIMITED)));
    let bounds = match policy.order {
        UpdateOrder::StartFirst => json!({"maxSurge": at_once, "maxUnavailable": 0}),
        UpdateOrder::StopFirst => json!({"maxSurge": 0, "maxUnavailable": at_once}),
    };
    let strategy = json!({"type": "RollingUpdate", "rollingUpdate": bounds});
    match &native.mode {
        Mode::Replicated(_) => {
            let deadline = policy
                .progress_deadline
                .map_or(UNLIMITED, |it| it.to_std().as_secs());
            let is_paused = service
                .rollout
                .as_ref()
                .is_some_and(|it| it.state.is_paused());
            let mut spec = k8s::DeploymentSpec::edit(spec.json());
            spec.strategy().set(strategy);
            spec.progress_deadline_seconds()
                .set(deadline.clamp(1, UNLIMITED));
            spec.paused().set_unless_empty(is_paused);
        }
        Mode::Global(_) => k8s::DaemonSetSpec::edit(spec.json())
            .update_strategy()
            .set(strategy),
        Mode::ReplicatedJob(job) => {
            let mut spec = k8s::JobSpec::edit(spec.json());
            spec.parallelism().set(job.max_concurrent().min(UNLIMITED));
            spec.completions()
                .set(job.total_completions().min(UNLIMITED));
        }
        Mode::GlobalJob(_) => {
            let run = newest_run(service).map(|it| it.1.number);
            let slots = state.tasks_of(service.id).map(|it| it.slot);
            let nodes = BTreeSet::from_iter(slots.filter(|it| it.run() == run)).len();
            let mut spec = k8s::JobSpec::edit(spec.json());
            spec.parallelism().set(nodes);
            spec.completions().set(nodes);
        }
    }
    if kind == Kind::Job {
        let restart = native.task_template.restart_policy.as_ref();
        let attempts = restart
            .and_then(|it| it.max_attempts())
            .unwrap_or(UNLIMITED);
        let mut spec = k8s::JobSpec::edit(spec.json());
        spec.backoff_limit().set(attempts.min(UNLIMITED));
        spec.suspend().set(service.stopped);
    }
    complete(kind.resource(), &mut object, None);
    object
}
