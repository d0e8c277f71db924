//! The `scale` subresource.

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_kube_model::patch::PatchType;
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{FieldError, Kind, Resource, Status, k8s, managed};
use swarmr_state::State;

use super::write::Attempt;
use super::{BufferedResponse, Call};
use crate::error;
use crate::object::set;
use crate::request::{Params, WriteOptions};
use crate::store::{Current, Draft, Plan};
use crate::webhooks::conversion;

pub(super) async fn get(call: &Call<'_>) -> Result<BufferedResponse, Status> {
    respond(call, call.view(&call.state)?).await
}

async fn respond(call: &Call<'_>, parent: Value) -> Result<BufferedResponse, Status> {
    let scale = scale_of(call.resource, &call.converted(parent).await?)?;
    Ok(BufferedResponse::new(200, &scale))
}

pub(super) async fn write(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let kind = (call.verb == "patch")
        .then(|| call.patch_type())
        .transpose()?;
    let options = &call.write_options(params, kind == Some(PatchType::Apply))?;
    let planning = |state: Arc<State>| async move { plan(call, kind, options, &state).await };
    let plan = call.transaction(options.is_dry_run).run(planning).await?;
    let response = respond(call, plan.object).await?;
    Ok(response.with_warnings(plan.warnings))
}

/// Admission webhooks see the Scale, and not its parent.
async fn plan(
    call: &Call<'_>,
    kind: Option<PatchType>,
    options: &WriteOptions,
    state: &State,
) -> Result<Plan, Status> {
    let resource = Kind::Scale.resource();
    let mut attempt = Attempt::default();
    let current = call.current(state).await?;
    let current = current.ok_or_else(|| call.not_found())?;
    let before = scale_of(call.resource, current.requested())?;
    let mut scale = match kind {
        None => call.object(resource, options, &mut attempt),
        Some(PatchType::Apply) => call.configuration(resource, options, &mut attempt),
        Some(kind) => call.patched(resource, kind, &before, options, &mut attempt),
    }?;
    call.check_version(state, &scale, &current)?;
    let admission = call.write_admission(state, Operation::Update, options);
    if admission.mutate(&mut scale, &before).await? {
        options.prune(resource, &mut scale, &[])?;
    }
    let replicas = k8s::Scale::new(&scale).spec().replicas();
    if replicas.is_some_and(|it| it < 0) {
        let why = "must be greater than or equal to 0";
        let error = FieldError::invalid("spec.replicas", &json!(replicas), why);
        return Err(Status::invalid(resource, &call.path.name, vec![error]));
    }
    admission.validate(&scale, &before).await?;

    let mut parent = if kind == Some(PatchType::Apply) {
        applied(call, options, state, &current, replicas)?
    } else {
        let mut parent = current.requested().clone();
        let replicas = replicas.unwrap_or_default();
        if replicas != k8s::Scale::new(&before).spec().replicas().unwrap_or(0) {
            set(&mut parent, &replicas_path(call.resource), json!(replicas));
            managed::record_scale(call.resource, &mut parent, &call.manager(state, options));
        }
        parent
    };
    let uid = k8s::metadata(&scale).uid();
    k8s::Object::edit(&mut parent).metadata().uid().set(uid);
    let mut draft = Draft::recorded(parent, Some(current));
    {
        let update = call.update(state, options, &attempt.budget);
        update.complete(&mut draft)?;
        update.validate(&mut draft)?;
    }
    draft.converted = conversion::to_storage(call.api, state, call.resource, &draft.object).await?;
    let plan = call.update(state, options, &attempt.budget).plan(draft)?;
    Ok(attempt.finish(plan))
}

/// Returns the parent after a server-side apply of its number of replicas.
fn applied(
    call: &Call<'_>,
    options: &WriteOptions,
    state: &State,
    current: &Current,
    replicas: Option<i64>,
) -> Result<Value, Status> {
    let parent = call.resource;
    let mut configuration = json!({
        "apiVersion": parent.api_version(),
        "kind": parent.kind_name,
        "metadata": {"name": call.path.name},
    });
    set(&mut configuration, &replicas_path(parent), json!(replicas));
    let before = Some(current.requested());
    let manager = call.manager(state, options);
    managed::apply(parent, before, &configuration, &manager, options.force)
}

fn scale_of(resource: &Resource, object: &Value) -> Result<Value, Status> {
    swarmr_kube_view::scale(resource, object).ok_or_else(|| {
        let path = replicas_path(resource).join(".");
        error::internal(format!(
            "the spec replicas field \".{path}\" does not exist"
        ))
    })
}

fn replicas_path(resource: &Resource) -> Vec<&str> {
    let paths = resource.custom.as_ref().and_then(|it| it.scale.as_ref());
    let path = paths.map_or(".spec.replicas", |it| &it.spec_replicas);
    path.split('.').filter(|it| !it.is_empty()).collect()
}
