//! Swarm's services as Deployments, DaemonSets and Jobs, without their status.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::names::SERVICE_ANNOTATION;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::{Mode, UpdateOrder, kubernetes};
use swarmr_state::objects::task_labels::SHORT_NAME_LABEL;
use swarmr_state::{Service, State};

use super::job::newest_run;
use crate::json::{self, computed};
use crate::pod::swarm::labels;
use crate::pod::template::pod_template;

/// The value by which Kubernetes means that there is no limit.
const UNLIMITED: u64 = i32::MAX as u64;

pub(super) fn object(state: &State, service: &Service, kind: Kind, key: (&str, &str)) -> Value {
    let native = &service.spec;
    let (namespace, name) = key;
    let uid = kubernetes::uid(service.id.bits());
    let mut object = computed(kind, key, &uid, service.meta.created_at);
    let metadata = &mut object["metadata"];
    metadata["generation"] = service.revision().max(1).into();
    metadata["labels"] = json!(labels(native, namespace));
    metadata["annotations"] = json!({SERVICE_ANNOTATION: service.id});

    let spec = &mut object["spec"];
    spec["selector"] = json!({"matchLabels": {SHORT_NAME_LABEL: name}});
    spec["template"] = pod_template(native, namespace);
    let policy = native.update_policy();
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
            spec["strategy"] = strategy;
            spec["progressDeadlineSeconds"] = deadline.clamp(1, UNLIMITED).into();
            json::set(spec, "paused", is_paused.into());
        }
        Mode::Global(_) => spec["updateStrategy"] = strategy,
        Mode::ReplicatedJob(job) => {
            spec["parallelism"] = job.max_concurrent().min(UNLIMITED).into();
            spec["completions"] = job.total_completions().min(UNLIMITED).into();
        }
        Mode::GlobalJob(_) => {
            let run = newest_run(service).map(|it| it.1.number);
            let slots = state.tasks_of(service.id).map(|it| it.slot);
            let nodes = BTreeSet::from_iter(slots.filter(|it| it.run() == run)).len();
            spec["parallelism"] = nodes.into();
            spec["completions"] = nodes.into();
        }
    }
    if kind == Kind::Job {
        let restart = native.task_template.restart_policy.as_ref();
        let attempts = restart
            .and_then(|it| it.max_attempts())
            .unwrap_or(UNLIMITED);
        spec["backoffLimit"] = attempts.min(UNLIMITED).into();
        spec["suspend"] = service.stopped.into();
    }
    complete(kind.resource(), &mut object, None);
    object
}
