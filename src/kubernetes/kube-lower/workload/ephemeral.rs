//! Ephemeral containers. They are stored with the pod's task, also for a bare pod, so adding one
//! changes no spec and replaces nothing.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::{FieldError, Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{EphemeralContainer, PodField, ValueRef};
use swarmr_spec::validate::validate;
use swarmr_state::{Op, State, Task, TaskMetadata};

use super::task::task;
use crate::lowering::Lowering;
use crate::pod::Pod;
use crate::pod::account::Account;
use crate::pod::standards::Level;
use crate::{Lowered, fields, problems};

const FIELD: &str = "spec.ephemeralContainers";

/// Lowers a valid write to the subresource `ephemeralcontainers`. `object` is the pod's view with the
/// new list.
pub fn add_ephemeral_containers(state: &State, object: &Value) -> Result<Lowered, Status> {
    let mut lowering = Lowering::new(state, Kind::Pod.resource(), object, 0);
    lowering.lowered.is_stored = false;
    let view = k8s::Pod::new(object);
    let task = task(&lowering, object);
    let Some((task, native)) = task.and_then(|it| Some((it, state.spec_of(it)?))) else {
        let why = "the pod has not been scheduled yet; try again";
        return Err(Status::conflict(lowering.resource, &lowering.name, why));
    };
    let stored = state.task_metadata(task.id);
    let mut metadata = stored.map(|it| TaskMetadata::clone(it)).unwrap_or_default();
    let known = state.ephemeral_containers(task.id);
    if view.spec().ephemeral_containers().len() == known.len() {
        return Ok(lowering.lowered);
    }
    check_task(&lowering, task, native)?;
    check_fields(&mut lowering, view)?;
    check_standards(&mut lowering, view)?;
    let account = Account {
        name: String::new(),
        // Kubernetes gives ephemeral containers no token either.
        mounts_token: false,
        pull_secrets: Vec::new(),
    };
    let namespace = lowering.namespace.clone();
    let pod = Pod {
        namespace: &namespace,
        metadata: view.metadata(),
        spec: view.spec(),
        account: &account,
        claim_templates: Vec::new(),
        is_job: false,
    };
    for (index, definition) in view.spec().ephemeral_containers().enumerate() {
        if known
            .iter()
            .any(|it| it.container.name == definition.name())
        {
            continue;
        }
        let path = format!("{FIELD}[{index}]");
        let added = pod.lower_ephemeral(definition, native);
        let mut errors = unmounted_volumes(&path, definition, view.spec());
        errors.extend(unknown_source(&path, &added, native));
        metadata.ephemeral_containers.push(added);
        if errors.is_empty() {
            let found = validate(&native.with_ephemeral(&metadata.ephemeral_containers));
            errors.extend(found.iter().map(|it| problems::at(&path, it)));
        }
        if !errors.is_empty() {
            return Err(lowering.invalid(errors));
        }
    }
    lowering.emit(Op::SetTaskMetadata {
        task: task.id,
        metadata: Box::new(metadata),
    });
    Ok(lowering.lowered)
}

/// Refuses a container that would never start.
fn check_task(lowering: &Lowering<'_>, task: &Task, native: &ServiceSpec) -> Result<(), Status> {
    let why = if !native.is_workload() {
        "the pod is a task of a Swarm service; use kubectl exec"
    } else if task.has_ended() || !task.is_wanted() {
        "the pod has ended or is being deleted; use kubectl debug --copy-to"
    } else {
        return Ok(());
    };
    Err(lowering.refused(FIELD, why))
}

/// Applies the field table to the list alone, because the client has not written the rest.
fn check_fields(lowering: &mut Lowering<'_>, view: k8s::Pod<'_>) -> Result<(), Status> {
    let list = view.spec().ephemeral_containers();
    let written = json!({"spec": {"ephemeralContainers": list.json()}});
    let checked = fields::check(Kind::Pod, &written, None);
    lowering.lowered.notices = checked.map_err(|errors| lowering.invalid(errors))?;
    Ok(())
}

fn check_standards(lowering: &mut Lowering<'_>, view: k8s::Pod<'_>) -> Result<(), Status> {
    lowering.guard(Kind::Namespace.key(), "");
    let Some(namespace) = lowering.state.namespace(&lowering.namespace) else {
        return Ok(());
    };
    let mut spec = view.spec().json().clone();
    for ephemeral in view.spec().ephemeral_containers() {
        k8s::PodSpec::edit(&mut spec)
            .containers()
            .push(ephemeral.json().clone());
    }
    let spec = k8s::PodSpec::new(&spec);
    let violation = |mode| Level::of(&namespace.spec.labels, mode).violation(view.metadata(), spec);
    if let Some(violation) = violation("enforce") {
        return Err(lowering.forbidden(format!("violates {violation}")));
    }
    if let Some(violation) = violation("warn") {
        lowering.notice(format!("would violate {violation}"));
    }
    Ok(())
}

/// The pod was placed and prepared only for the volumes that its own containers mount.
fn unmounted_volumes(
    path: &str,
    definition: k8s::EphemeralContainer<'_>,
    pod: k8s::PodSpec<'_>,
) -> Vec<FieldError> {
    let mounted = pod.all_containers().flat_map(|it| it.volume_mounts());
    let mounts = definition.volume_mounts().enumerate();
    let unmounted = mounts.filter(|(_, mount)| mounted.clone().all(|it| it.name() != mount.name()));
    let why = "no other container of the pod mounts this volume; use kubectl debug --copy-to";
    let error =
        |(index, _)| FieldError::forbidden(format!("{path}.volumeMounts[{index}].name"), why);
    unmounted.map(error).collect()
}

/// A node is sent only the ConfigMaps and Secrets that the specs of its tasks name.
fn unknown_source(
    path: &str,
    added: &EphemeralContainer,
    native: &ServiceSpec,
) -> Option<FieldError> {
    let extended = native.with_ephemeral(std::slice::from_ref(added));
    let is_known = |new: &ValueRef| {
        native
            .value_refs()
            .any(|it| it.kind == new.kind && it.name == new.name)
    };
    let uses_root_ca = |spec: &ServiceSpec| spec.pod_fields().any(|it| *it == PodField::ClusterCa);
    let source = match extended.value_refs().find(|it| !is_known(it)) {
        Some(unknown) => &unknown.name,
        None if uses_root_ca(&extended) && !uses_root_ca(native) => {
            swarmr_kube_model::names::ROOT_CA
        }
        None => return None,
    };
    let why = format!(
        "no other container of the pod uses the ConfigMap or Secret {source:?}; use kubectl debug --copy-to"
    );
    Some(FieldError::forbidden(format!("{path}.env"), why))
}
