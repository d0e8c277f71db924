//! Get and list.

use serde_json::{Value, json};
use swarmr_control::compute;
use swarmr_kube_model::{Kind, Status};

use super::{BufferedResponse, Call, metrics};
use crate::error;
use crate::object::{list_version, needs_conversion};
use crate::request::{ListOptions, Representation};
use crate::store::state_at;

pub(super) async fn get(call: &Call<'_>) -> Result<BufferedResponse, Status> {
    let mut objects = [call.view(&call.state)?];
    add_usage(call, &mut objects).await;
    let [object] = objects;
    Ok(call.respond(200, object))
}

pub(super) async fn list(
    call: &Call<'_>,
    options: &ListOptions,
) -> Result<BufferedResponse, Status> {
    let resource = call.resource;
    let scope = call.path.scope();
    let filter = &options.filter;
    let (state, version) = match options.version.filter(|_| options.is_exact) {
        Some(version) if version / 2 != call.state.index() => {
            let state = state_at(call.api, version / 2);
            (state.ok_or_else(|| error::expired(version))?, version)
        }
        exact => {
            let version = exact.unwrap_or(list_version(call.state.index()));
            (call.state.clone(), version)
        }
    };
    let version = version.to_string();
    if call.format.representation == Representation::Object
        && !needs_conversion(resource)
        && resource.kind != Kind::HorizontalPodAutoscaler
    {
        let api_version = json!(resource.api_version());
        let kind = json!(resource.list_kind());
        let mut json = format!(
            r#"{{"kind":{kind},"apiVersion":{api_version},"metadata":{{"resourceVersion":"{version}"}},"items":"#
        )
        .into_bytes();
        compute::run(|| swarmr_kube_view::write_items(&state, resource, scope, filter, &mut json))
            .await;
        json.push(b'}');
        let code = 200;
        let warnings = Vec::new();
        return Ok(BufferedResponse {
            code,
            json,
            warnings,
        });
    }
    let mut objects =
        compute::run(|| swarmr_kube_view::list(&state, resource, scope, filter)).await;
    add_usage(call, &mut objects).await;
    let render = || {
        BufferedResponse::new(
            200,
            &call.format.list(resource, objects, &version, call.now()),
        )
    };
    Ok(compute::run(render).await)
}

/// Adds the current metrics to autoscalers. They are measured, and so not in the state.
async fn add_usage(call: &Call<'_>, objects: &mut [Value]) {
    if call.resource.kind == Kind::HorizontalPodAutoscaler
        && !objects.is_empty()
        && let Ok(loads) = metrics::loads(call).await
    {
        for autoscaler in objects {
            swarmr_kube_view::metrics::add_current(&call.state, &loads, autoscaler);
        }
    }
}
