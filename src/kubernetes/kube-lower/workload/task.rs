//! Writes to the pods of workloads and of Swarm services, which are views of tasks.

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::TASK_ANNOTATION;
use swarmr_kube_model::{Kind, Status, selector};
use swarmr_spec::TaskId;
use swarmr_state::objects::task_labels::SHORT_NAME_LABEL;
use swarmr_state::{Op, Task, TaskMetadata};

use super::swarm::first_change;
use crate::json::changes;
use crate::lowering::Lowering;

const REVISION_LABELS: [&str; 2] = ["pod-template-hash", "controller-revision-hash"];

pub(super) fn task<'a>(lowering: &Lowering<'a>, view: &Value) -> Option<&'a Task> {
    let metadata = k8s::metadata(view);
    let id: TaskId = metadata.annotations().get(TASK_ANNOTATION).parse().ok()?;
    let task = lowering.state.task(id)?;
    (metadata.uid() == lowering.state.pod_uid(task)).then_some(&**task)
}

pub(crate) fn write(
    lowering: &mut Lowering<'_>,
    object: &Value,
    view: &Value,
) -> Result<(), Status> {
    let Some(task) = task(lowering, view) else {
        return Err(Status::not_found(lowering.resource, &lowering.name));
    };
    let allowed = ["metadata.labels", "metadata.annotations"];
    if let Some(path) = first_change(Kind::Pod, object, view, &allowed) {
        let why = "only the labels and annotations of a workload's pod can change; change the workload instead";
        return Err(lowering.refused(path, why));
    }
    let old = k8s::metadata(view);
    let new = k8s::metadata(object);
    let labels = changes(old.labels().json(), new.labels().json());
    let mut annotations = changes(old.annotations().json(), new.annotations().json());
    annotations.retain(|(key, _)| *key != TASK_ANNOTATION);
    let selected = selected_labels(lowering, task);
    if let Some((key, _)) = labels
        .iter()
        .find(|(key, _)| selected.iter().any(|it| it == key))
    {
        let why = "the pod's workload selects it by this label, and single pods cannot be orphaned; add another label";
        return Err(lowering.refused(format!("metadata.labels[{key}]"), why));
    }
    if labels.is_empty() && annotations.is_empty() {
        return Ok(());
    }
    let stored = lowering.state.task_metadata(task.id);
    let mut metadata = stored.map(|it| TaskMetadata::clone(it)).unwrap_or_default();
    let owned = |(key, value): (&str, Option<&str>)| (key.to_owned(), value.map(str::to_owned));
    metadata.labels.extend(labels.into_iter().map(owned));
    metadata
        .annotations
        .extend(annotations.into_iter().map(owned));
    lowering.emit(Op::SetTaskMetadata {
        task: task.id,
        metadata: Box::new(metadata),
    });
    Ok(())
}

/// Returns the keys of the labels that tie a pod to its workload and revision.
fn selected_labels(lowering: &Lowering<'_>, task: &Task) -> Vec<String> {
    let state = lowering.state;
    let service = state.service_or_departed(task.service);
    let Some(workload) = service.and_then(|service| service.spec.workload()) else {
        return vec![SHORT_NAME_LABEL.to_owned()];
    };
    let owner = state.document_by_uid(&workload.uid).map(|it| it.json());
    let owner = owner.unwrap_or_default();
    let selector =
        selector::from_json(k8s::Workload::new(&owner).spec().selector()).unwrap_or_default();
    let expressions = selector.match_expressions.into_iter().map(|it| it.key);
    let keys = selector.match_labels.into_keys().chain(expressions);
    keys.chain(REVISION_LABELS.map(str::to_owned)).collect()
}

pub(crate) fn remove(lowering: &mut Lowering<'_>, view: &Value) {
    if let Some(task) = task(lowering, view) {
        lowering.emit(Op::DeleteTask {
            task: task.id,
            respect_budget: false,
            force: false,
        });
    }
}
