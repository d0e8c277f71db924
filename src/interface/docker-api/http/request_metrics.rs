//! Request metrics of this node's API, by route.

use std::collections::BTreeMap;
use std::time::Duration;

use hyper::{Method, StatusCode};
use parking_lot::{Mutex, MutexGuard};
use swarmr_api_types::route::endpoint;
use swarmr_api_types::uri::segments;
use swarmr_http_server::query::split_version;
use swarmr_metrics::table::{API_REQUEST, API_REQUESTS};
use swarmr_metrics::{Histogram, Page};

/// A request's metric labels: its method and path pattern. They come from the table of
/// endpoints, so that clients cannot create new label values.
pub(crate) type RequestLabels = (&'static str, &'static str);

#[derive(Debug, Default)]
pub(crate) struct Requests(Mutex<BTreeMap<RequestLabels, RequestStats>>);

#[derive(Debug, Default)]
struct RequestStats {
    by_status: BTreeMap<u16, u64>,
    times: Histogram,
}

/// Returns the labels for a request.
pub(crate) fn request_labels(method: &Method, path: &str) -> RequestLabels {
    const OTHER: RequestLabels = ("", "other");
    let Ok((_, path)) = split_version(path) else {
        return OTHER;
    };
    let parts = segments(path);
    let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
    let rule = endpoint::rule(method.as_str(), &parts);
    rule.map_or(OTHER, |(method, path, ..)| (*method, *path))
}

impl Requests {
    pub(crate) fn note(&self, labels: RequestLabels, status: StatusCode, elapsed: Duration) {
        let mut all = self.all();
        let stats = all.entry(labels).or_default();
        *stats.by_status.entry(status.as_u16()).or_default() += 1;
        stats.times.note(elapsed);
    }

    pub(crate) fn write_metrics(&self, page: &mut Page) {
        for ((method, path), stats) in &*self.all() {
            for (status, count) in &stats.by_status {
                page.add(API_REQUESTS, &[method, path, &status.to_string()], count);
            }
            page.add_times(API_REQUEST, &[method, path], &stats.times.read());
        }
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<RequestLabels, RequestStats>> {
        // A panic cannot leave a counter inconsistent.
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_labelled_by_route_not_by_object_name() {
        let requests = Requests::default();
        for (path, status) in [
            ("/v1.41/services/web", StatusCode::OK),
            ("/services/db", StatusCode::NOT_FOUND),
            ("/no/such/page", StatusCode::NOT_FOUND),
        ] {
            let elapsed = Duration::from_millis(2);
            requests.note(request_labels(&Method::GET, path), status, elapsed);
        }
        let mut page = Page::default();
        requests.write_metrics(&mut page);
        let text = page.finish();
        for line in [
            r#"swarmr_api_requests_total{method="GET",path="/services/{}",status="200"} 1"#,
            r#"swarmr_api_requests_total{method="GET",path="/services/{}",status="404"} 1"#,
            r#"swarmr_api_requests_total{path="other",status="404"} 1"#,
            r#"swarmr_api_request_seconds_bucket{method="GET",path="/services/{}",le="0.0025"} 2"#,
            r#"swarmr_api_request_seconds_count{method="GET",path="/services/{}"} 2"#,
        ] {
            assert!(
                text.lines().any(|it| it == line),
                "{line} is not in\n{text}"
            );
        }
    }
}
