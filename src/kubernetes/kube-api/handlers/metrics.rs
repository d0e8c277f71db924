//! `metrics.k8s.io`: the resource usage of nodes and pods.

use swarmr_control::compute;
use swarmr_kube_model::k8s;
use swarmr_kube_model::{Kind, Status};
use swarmr_kube_view::metrics;
use swarmr_protocol::load::Loads;

use super::{BufferedResponse, Call};
use crate::error;
use crate::request::ListOptions;

pub(super) async fn loads(call: &Call<'_>) -> Result<Loads, Status> {
    let nodes = call.state.nodes().filter(|node| node.responds());
    let nodes: Vec<_> = nodes.map(|node| node.id).collect();
    let loads = call.context.control.loads(&nodes).await;
    loads.map_err(error::unavailable)
}

pub(super) async fn read(
    call: &Call<'_>,
    list: Option<ListOptions>,
) -> Result<BufferedResponse, Status> {
    let loads = loads(call).await?;
    let now = call.now();
    let mut objects = compute::run(|| match call.resource.kind {
        Kind::NodeMetrics => metrics::nodes(&call.state, &loads, now),
        _ => metrics::pods(&call.state, &loads, call.path.scope(), now),
    })
    .await;
    let Some(options) = list else {
        let mut all = objects.into_iter();
        let object = all.find(|it| k8s::metadata(it).name() == call.path.name);
        let object = object.ok_or_else(|| call.not_found())?;
        return call.respond(200, object).await;
    };
    if options.is_exact {
        return Err(Status::bad_request(
            "resourceVersionMatch=Exact is not supported for metrics, which have no versions",
        ));
    }
    objects.retain(|it| options.filter.matches(it));
    let list = call.format.list(call.resource, objects, "", now);
    Ok(BufferedResponse::new(200, &list))
}
