//! `/metrics`: this node's metrics and, on managers, the cluster's, in Prometheus' text format.
//!
//! Any client that may read the cluster can fetch them through the API. With `--metrics`, the
//! daemon also serves only this path, unauthenticated, at a separate address, because Prometheus
//! has no certificate of the cluster.

mod listen;

use bytes::Bytes;
use hyper::Response;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use swarmr_control::compute;
use swarmr_control::metrics::{cluster, node, routes};
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;

pub(crate) use self::listen::follow;
use swarmr_control::status::status_report;
use swarmr_metrics::Page;

use crate::context::Api;
use crate::{Body, HandlerResult};

pub(crate) async fn answer(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let by_task = req.query.strict_flag("tasks")?;
    Ok(response(text(api, by_task).await))
}

fn response(text: impl Into<Bytes>) -> Response<Body> {
    let mut response = Response::new(reply::whole(text));
    let kind = HeaderValue::from_static(Page::CONTENT_TYPE);
    response.headers_mut().insert(CONTENT_TYPE, kind);
    response
}

async fn text(api: &Api, by_task: bool) -> String {
    let control = &api.control;
    let metrics = control.figures().await;
    let mut page = Page::default();
    node::collect(&metrics, by_task, &mut page);
    if let (Some(load), Some(assignment)) = (&metrics.load, control.assignment()) {
        routes::collect_traffic(&load.routes, &assignment.routing.routes, &mut page);
    }
    api.requests.write_metrics(&mut page);
    let state = control.local_state();
    if let (Some(here), Some(_)) = (api.here(), state.cluster()) {
        let consensus = control.consensus();
        let node_state = control.standing();
        let collect = || {
            let report = status_report(
                &state,
                &consensus,
                &node_state,
                control.cluster_time(&state),
            );
            cluster::collect(&state, &report, &mut page);
        };
        compute::run(collect).await;
        if let Some(timeout) = control.election_timeout() {
            cluster::collect_election_timeout(timeout, &mut page);
        }
        if let Some(manager) = &metrics.manager {
            cluster::collect_manager(here, &consensus, manager, &mut page);
        }
    }
    page.finish()
}
