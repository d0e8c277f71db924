//! Get and list.

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_control::compute;
use swarmr_kube_model::{Kind, Status, k8s};
use swarmr_kube_view::PageRange;
use swarmr_state::State;

use super::{BufferedResponse, Call, metrics};
use crate::api::ListId;
use crate::error;
use crate::object::{list_version, needs_conversion, set};
use crate::request::{ContinueToken, ListOptions, Representation};
use crate::store::state_at;
use crate::token_secrets;
use crate::webhooks::conversion;

pub(super) async fn get(call: &Call<'_>) -> Result<BufferedResponse, Status> {
    let mut objects = [call.view(&call.state)?];
    add_usage(call, &mut objects).await;
    call.token_reader().fill(call.resource, &mut objects);
    let [object] = objects;
    call.respond(200, object).await
}

pub(super) async fn list(
    call: &Call<'_>,
    options: &ListOptions,
) -> Result<BufferedResponse, Status> {
    let resource = call.resource;
    let is_plain = call.format.representation == Representation::Object
        && !needs_conversion(resource)
        && !token_secrets::exist(&call.state, resource, call.path.scope())
        && resource.kind != Kind::HorizontalPodAutoscaler;
    if !is_plain || options.range != PageRange::default() {
        let page = page(call, options).await?;
        return Ok(compute::run(|| page.respond(call)).await);
    }
    let (state, version) = snapshot(call, options).await?;
    let api_version = json!(resource.api_version());
    let kind = json!(resource.list_kind());
    let mut json = format!(
        r#"{{"kind":{kind},"apiVersion":{api_version},"metadata":{{"resourceVersion":"{version}"}},"items":"#
    )
    .into_bytes();
    let scope = call.path.scope();
    let filter = &options.filter;
    let redaction = call.redaction();
    let write =
        || swarmr_kube_view::write_items(&state, resource, scope, filter, redaction, &mut json);
    compute::run(write).await;
    json.push(b'}');
    Ok(BufferedResponse {
        code: 200,
        json,
        warnings: Vec::new(),
    })
}

/// The views that one request for a list gets.
pub(super) struct Page {
    pub(super) objects: Vec<Value>,
    version: u64,
    next: Option<ContinueToken>,
    /// The number of objects on later pages, if there are any and it is known.
    remaining: Option<usize>,
}

impl Page {
    pub(super) fn respond(mut self, call: &Call<'_>) -> BufferedResponse {
        let redaction = call.redaction();
        for object in &mut self.objects {
            redaction.apply(object);
        }
        let version = self.version.to_string();
        let format = call.format;
        let mut list = format.list(call.resource, self.objects, &version, call.now());
        if let Some(token) = self.next {
            set(&mut list, &["metadata", "continue"], token.encode().into());
        }
        let remaining = self.remaining.into();
        set(&mut list, &["metadata", "remainingItemCount"], remaining);
        BufferedResponse::new(200, &list)
    }
}

pub(super) async fn page(call: &Call<'_>, options: &ListOptions) -> Result<Page, Status> {
    let resource = call.resource;
    let (state, version) = snapshot(call, options).await?;
    // The fields of a selector are those of the requested version.
    let is_converted = conversion::has_webhook(resource);
    let filter = if is_converted {
        &options.filter.of_metadata()
    } else {
        &options.filter
    };
    let scope = call.path.scope();
    let id = ListId {
        version,
        resource: resource.key().to_owned(),
        namespace: scope.map(str::to_owned),
    };
    let mut listing = call.api.take_listing(&id);
    let find = || {
        swarmr_kube_view::page(
            &state,
            resource,
            scope,
            filter,
            &options.range,
            &mut listing,
        )
    };
    let swarmr_kube_view::Page {
        mut objects,
        has_more,
        remaining,
    } = compute::run(find).await;
    if has_more {
        call.api.keep_listing(id, listing);
    }
    let last = objects.last().filter(|_| has_more).map(k8s::metadata);
    let next = last.map(|it| ContinueToken {
        version,
        namespace: it.namespace().to_owned(),
        name: it.name().to_owned(),
    });
    if is_converted {
        conversion::from_storage(call.api, resource, objects.iter_mut().collect()).await?;
        objects.retain(|it| options.filter.matches(it));
    }
    add_usage(call, &mut objects).await;
    call.token_reader().fill(resource, &mut objects);
    Ok(Page {
        objects,
        version,
        remaining: remaining.filter(|_| options.filter.is_empty()),
        next,
    })
}

/// Returns the state that a list shows, and the list's version.
async fn snapshot(call: &Call<'_>, options: &ListOptions) -> Result<(Arc<State>, u64), Status> {
    let Some(version) = options.version.filter(|_| options.is_exact) else {
        return Ok((call.state.clone(), list_version(call.state.index())));
    };
    let index = version / 2;
    // The previous page may have come from a manager that is further ahead.
    let latest = if index > call.state.index() {
        call.api.read().await?
    } else {
        call.state.clone()
    };
    if index > latest.index() {
        return Err(error::future_version(version, list_version(latest.index())));
    }
    let state = Some(latest).filter(|it| it.index() == index);
    let state = state.or_else(|| state_at(call.api, index));
    Ok((state.ok_or_else(|| error::expired(version))?, version))
}

/// Adds the current metrics to autoscalers. They are measured, and so not in the state.
async fn add_usage(call: &Call<'_>, objects: &mut [Value]) {
    if call.resource.kind == Kind::HorizontalPodAutoscaler
        && !objects.is_empty()
        && let Ok(loads) = metrics::loads(call).await
    {
        swarmr_kube_view::metrics::add_current(&call.state, &loads, objects);
    }
}
