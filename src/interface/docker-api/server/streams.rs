//! Recognizes the requests that may last as long as their client likes, which count as streams.

use hyper::{Method, Request};
use swarmr_api_types::route::Route;
use swarmr_api_types::uri::segments;
use swarmr_http_server::hop::wants_upgrade;

/// `path` has no version.
pub(super) fn is_stream<B>(request: &Request<B>, route: &Route, path: &str) -> bool {
    match route {
        Route::Events
        | Route::ServiceLogs(_)
        | Route::ServiceOneOff(_)
        | Route::TaskLogs(_)
        | Route::LogHistory
        | Route::Build
        | Route::ContainerConnect(_)
        | Route::VolumeBackup(_)
        | Route::VolumeRestore(_)
        | Route::VolumeRestoreBackup(_) => true,
        Route::Engine => wants_upgrade(request.headers()) || engine_streams(request.method(), path),
        _ => false,
    }
}

fn engine_streams(method: &Method, path: &str) -> bool {
    let parts = segments(path);
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    // The name of a container or image may be one of these words.
    *method != Method::DELETE
        && matches!(
            parts.as_slice(),
            [
                "containers",
                _,
                ..,
                "logs" | "stats" | "attach" | "wait" | "export" | "archive"
            ] | ["exec", _, "start"]
                | ["images", .., "create" | "load" | "get" | "push"]
                | ["plugins", .., "pull" | "push" | "upgrade"]
                | ["build"]
        )
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::route::route;

    use super::*;

    #[test]
    fn only_requests_without_a_natural_end_are_streams() {
        for (method, path, expected) in [
            ("GET", "/events", true),
            ("GET", "/services/web/logs", true),
            ("GET", "/containers/web/stats", true),
            ("POST", "/containers/web/wait", true),
            ("POST", "/exec/1/start", true),
            ("POST", "/images/registry/web/push", true),
            ("GET", "/services", false),
            ("GET", "/containers/logs/json", false),
            ("POST", "/containers/web/start", false),
            ("DELETE", "/images/load", false),
        ] {
            let request = Request::builder().method(method).body(()).unwrap();
            let route = route(request.method(), path);
            assert_eq!(is_stream(&request, &route, path), expected, "{path}");
        }
    }
}
