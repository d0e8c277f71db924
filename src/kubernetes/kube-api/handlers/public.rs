//! The paths that name no resource: health checks, discovery and OpenAPI.

use hyper::header::{CONTENT_TYPE, HeaderValue, VARY};
use swarmr_control::compute;
use swarmr_http_server::whole;
use swarmr_kube_model::{Registry, Status};

use super::BufferedResponse;
use crate::Response;
use crate::api::Api;
use crate::error;
use crate::request::Params;

const OPENAPI_V2: &str = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf";
/// The versions of aggregated discovery, and their media types.
const AGGREGATED_DISCOVERY: [(&str, &str); 2] = [
    (
        "v2",
        "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList",
    ),
    (
        "v2beta1",
        "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList",
    ),
];

/// Answers a health check, which needs no credentials. Returns `None` for any other path.
pub(crate) async fn health(api: &Api, path: &str, params: &mut Params) -> Option<Response> {
    let path = path.trim_matches('/');
    let (endpoint, only) = path.split_once('/').unwrap_or((path, ""));
    let checks: &[&str] = match endpoint {
        "livez" => &["ping"],
        "healthz" | "readyz" => &["ping", "bootstrap", "quorum"],
        _ => return None,
    };
    if !only.is_empty() && !checks.contains(&only) {
        return Some(plain(404, format!("no such check: {only}\n")));
    }
    let excluded = params.all("exclude");
    let is_verbose = !params.all("verbose").is_empty();
    let mut report = String::new();
    let mut is_healthy = true;
    for check in checks.iter().filter(|it| only.is_empty() || **it == only) {
        let result = match *check {
            _ if excluded.iter().any(|it| it == check) => Ok("excluded: ok"),
            "bootstrap" => api.bootstrapped().await.map(|()| "ok"),
            "quorum" => api.read().await.map(|_| "ok"),
            _ => Ok("ok"),
        };
        is_healthy &= result.is_ok();
        // The reasons name nodes, and the client may be anyone.
        report += &match result {
            Ok(word) => format!("[+]{check} {word}\n"),
            Err(_) => format!("[-]{check} failed: see swarmr status\n"),
        };
    }
    Some(match (is_healthy, is_verbose) {
        (true, false) => plain(200, "ok".to_owned()),
        (true, true) => plain(200, format!("{report}{endpoint} check passed\n")),
        (false, _) => plain(500, format!("{report}{endpoint} check failed\n")),
    })
}

fn plain(code: u16, text: String) -> Response {
    let mut response = typed("text/plain; charset=utf-8", text);
    *response.status_mut() = code.try_into().unwrap_or_default();
    response
}

pub(super) fn typed(content_type: &'static str, body: String) -> Response {
    let mut response = Response::new(whole(body));
    let content_type = HeaderValue::from_static(content_type);
    response.headers_mut().insert(CONTENT_TYPE, content_type);
    response
}

/// Returns an OpenAPI v2 document without content. kubectl requires one for files that hold a
/// `List`, and uses v3 for everything else.
pub(crate) fn openapi_v2(accept: &str) -> Response {
    if accept.contains("protobuf") {
        typed(OPENAPI_V2, String::new())
    } else {
        let info =
            serde_json::json!({"title": "Kubernetes", "version": swarmr_kube_model::VERSION});
        let document = serde_json::json!({"swagger": "2.0", "info": info, "paths": {}});
        typed("application/json", document.to_string())
    }
}

/// Returns aggregated discovery, if the client accepts it and `path` has it.
pub(crate) fn aggregated_discovery(
    registry: &Registry,
    path: &str,
    accept: &str,
) -> Option<Response> {
    let (version, content_type) = accept.split(',').find_map(|range| {
        let parts = Vec::from_iter(range.split(';').map(str::trim));
        let is_offered = |it: &(&str, &str)| it.1.split(';').all(|part| parts.contains(&part));
        AGGREGATED_DISCOVERY.into_iter().find(is_offered)
    })?;
    let document = registry.aggregated_discovery(path, version)?;
    let mut response = typed(content_type, document.to_string());
    let accept = HeaderValue::from_static("Accept");
    response.headers_mut().insert(VARY, accept);
    Some(response)
}

pub(crate) async fn describe(
    registry: &Registry,
    path: &str,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let response = if path.starts_with("/openapi/") {
        // It only distinguishes cached copies.
        params.text("hash");
        compute::run(|| Some(BufferedResponse::new(200, &registry.openapi(path)?))).await
    } else {
        registry
            .discovery(path)
            .map(|it| BufferedResponse::new(200, &it))
    };
    response.ok_or_else(error::unknown_path)
}
