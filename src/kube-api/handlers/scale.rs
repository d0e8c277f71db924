//! The `scale` subresource.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::patch::PatchType;
use swarmr_kube_model::{FieldError, Kind, Resource, Status, managed};

use super::{BufferedResponse, Call, write};
use crate::error;
use crate::object::set;
use crate::request::Params;

pub(super) fn get(call: &Call<'_>) -> Result<BufferedResponse, Status> {
    let scale = scale_of(call.resource, &call.view(&call.state)?)?;
    Ok(BufferedResponse::new(200, &scale))
}

pub(super) async fn write(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let kind = (call.verb == "patch")
        .then(|| call.patch_type())
        .transpose()?;
    let options = call.write_options(params, kind == Some(PatchType::Apply))?;
    let parent = call.resource;
    let resource = Kind::Scale.resource();
    let plan = write::run(call, &options, |state, attempt| {
        let current = call.current(state).ok_or_else(|| call.not_found())?;
        let before = scale_of(parent, &current.stored)?;
        let scale = match kind {
            None => call.object(resource, &options, attempt),
            Some(PatchType::Apply) => call.configuration(resource, &options, attempt),
            Some(kind) => call.patched(resource, kind, &before, &options, attempt),
        }?;
        call.check_version(state, &scale, &current)?;
        let replicas = k8s::Scale::new(&scale).spec().replicas();
        if replicas.is_some_and(|it| it < 0) {
            let why = "must be greater than or equal to 0";
            let error = FieldError::invalid("spec.replicas", &json!(replicas), why);
            return Err(Status::invalid(resource, &call.path.name, vec![error]));
        }
        let update = call.update(state, &options, true, &attempt.budget);
        let path = replicas_path(parent);
        let mut object = match kind {
            Some(PatchType::Apply) => {
                let mut configuration =
                    json!({"apiVersion": parent.api_version(), "kind": parent.kind_name});
                k8s::Object::edit(&mut configuration)
                    .metadata()
                    .name()
                    .set(call.path.name.as_str());
                set(&mut configuration, &path, json!(replicas));
                let before = Some(current.requested());
                let manager = &update.manager;
                managed::apply(parent, before, &configuration, manager, options.force)?
            }
            _ => {
                let mut object = current.requested().clone();
                let replicas = replicas.unwrap_or_default();
                if replicas
                    != k8s::Scale::new(&before)
                        .spec()
                        .replicas()
                        .unwrap_or_default()
                {
                    set(&mut object, &path, json!(replicas));
                    managed::record_scale(parent, &mut object, &update.manager);
                }
                object
            }
        };
        k8s::Object::edit(&mut object)
            .metadata()
            .uid()
            .set(k8s::metadata(&scale).uid());
        update.replace(object, current)
    })
    .await?;
    Ok(BufferedResponse::new(200, &scale_of(parent, &plan.object)?).with_warnings(plan.warnings))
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
