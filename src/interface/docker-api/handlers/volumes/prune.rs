//! `POST /volumes/prune`. Since API 1.42 it removes only anonymous volumes, unless the filter `all` is set.
//! Older engines remove named volumes too, and refuse that filter. No engine knows which volumes the cluster
//! still needs.

use std::time::Duration;

use hyper::Method;
use hyper::header::HeaderMap;
use serde_json::{Value, json};
use swarmr_api_types::uri::encode;
use swarmr_control::volumes::deletion::remove_local;
use swarmr_http_server::filters::{Filters, has_label};
use swarmr_http_server::query::ApiVersion;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::service::Labels;

use crate::HandlerResult;
use crate::context::Api;

pub(crate) const ANONYMOUS_ONLY_SINCE: ApiVersion = ApiVersion::new(1, 42);
/// Deadline for deleting one volume. It is long because the engine walks every file.
const ENGINE_DEADLINE: Duration = Duration::from_secs(600);

/// Prunes with the meaning that the request has in the client's API version.
pub(crate) async fn prune(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let is_old_client = req.version < ANONYMOUS_ONLY_SINCE;
    let has_same_semantics =
        is_old_client || api.engine.newest_version().await? >= ANONYMOUS_ONLY_SINCE;
    let control = &api.control;
    if has_same_semantics
        && control.managed_volumes().is_empty()
        && control.protected_volumes().is_empty()
    {
        return Ok(api.engine.pass(req).await?);
    }
    let filters = Filters::parse(req.query.get("filters"), &["all", "label", "label!"])?;
    let includes_named = is_old_client || filters.flag("all")?.unwrap_or(false);
    if has_same_semantics && !includes_named {
        return Ok(api.engine.pass(req).await?);
    }
    let request = |method, path: String| async move {
        api.engine
            .ask(method, &path, HeaderMap::new(), ENGINE_DEADLINE)
            .await
    };
    // This lists the same volumes as the engine's prune considers: local ones without mount options.
    let usage = api.engine.disk_usage().await?;
    let mut deleted = Vec::new();
    let mut reclaimed = 0_u64;
    for volume in usage["Volumes"].as_array().into_iter().flatten() {
        let name = volume["Name"].as_str().unwrap_or_default();
        if !(includes_named || is_anonymous(name)) || !is_selected(volume, &filters) {
            continue;
        }
        match remove_local(api, name).await {
            Ok(false) => {}
            // Its data was set aside, so no space has been reclaimed yet.
            Ok(true) => {
                deleted.push(name);
                continue;
            }
            Err(_in_use) => continue,
        }
        match request(Method::DELETE, format!("/volumes/{}", encode(name))).await? {
            (status, _) if status.is_success() => {
                deleted.push(name);
                reclaimed += volume["UsageData"]["Size"].as_u64().unwrap_or(0);
            }
            // The volume has come into use, or another request has removed it.
            (status, _) if status.is_client_error() => {}
            (status, value) => {
                return Err(swarmr_http_server::error::engine_message(status, &value));
            }
        }
    }
    reply::ok(&json!({"VolumesDeleted": deleted, "SpaceReclaimed": reclaimed}))
}

/// Older engines do not label anonymous volumes, so only the generated name identifies them.
fn is_anonymous(name: &str) -> bool {
    name.len() == 64
        && name
            .bytes()
            .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

fn is_selected(volume: &Value, filters: &Filters) -> bool {
    let labels: Labels = serde_json::from_value(volume["Labels"].clone()).unwrap_or_default();
    let has_options = volume["Options"]
        .as_object()
        .is_some_and(|options| !options.is_empty());
    volume["UsageData"]["RefCount"] == 0
        && volume["Driver"] == "local"
        && !has_options
        && filters.matches_labels("label", &labels)
        && !filters
            .values("label!")
            .iter()
            .any(|label| has_label(&labels, label))
}
