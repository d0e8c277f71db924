//! The paths that Prometheus scrapes on an API server and on kubelets. Managers serve them for all nodes.

use std::net::SocketAddr;

use swarmr_access::rbac::Attributes;
use swarmr_control::compute;
use swarmr_kube_model::{Status, VERSION};
use swarmr_kube_view::cadvisor;
use swarmr_metrics::Page;
use swarmr_metrics::kubelet::BUILD;
use swarmr_state::{Node, State};

use super::{Call, public};
use crate::api::Api;
use crate::auth::Identity;
use crate::{Response, error};

pub(crate) const METRICS: &str = "/metrics";
pub(crate) const CADVISOR: &str = "/metrics/cadvisor";
/// Kubernetes' port, which some scrape configurations spell out.
const KUBELET_PORT: &str = "10250";

/// Serves `nodes/NAME[:PORT]/proxy`.
pub(super) async fn proxy(call: &Call<'_>, name: &str, port: &str) -> Result<Response, Status> {
    if call.verb != "get" {
        return Err(error::method_not_allowed());
    }
    let node = call
        .state
        .kubernetes_node(name)
        .ok_or_else(|| call.not_found())?;
    let path = call.path.rest.as_str();
    if !matches!((port, path), ("" | KUBELET_PORT, METRICS | CADVISOR)) {
        let why = format!("a node's proxy serves only the kubelet's {METRICS} and {CADVISOR}");
        return Err(Status::new(404, "NotFound", why));
    }
    of_node(call.api, &call.state, node, path).await
}

/// Serves a request to the address `host`. Pods' connections to a worker's address are redirected to a
/// manager, so only that header identifies the node.
pub(crate) async fn direct(
    api: &Api,
    state: &State,
    identity: &Identity,
    host: &str,
    path: &str,
) -> Result<Response, Status> {
    let rbac = api.rbac(state);
    let node = node_at(state, host);
    // A manager's address is that of both an API server and a kubelet.
    if path == METRICS && node.is_none_or(|node| Some(node.id) == api.context.here()) {
        let attributes = Attributes {
            verb: "get",
            path,
            ..Attributes::default()
        };
        if identity.allows(&rbac, &attributes) {
            return Ok(build_info());
        }
        if node.is_none() {
            let user = &identity.name;
            let why = format!("forbidden: User {user:?} cannot get path {path:?}");
            return Err(error::with_empty_details(error::forbidden(why)));
        }
    }
    let node = node.ok_or_else(|| {
        let why = format!("no node has the address {host}; use /api/v1/nodes/NAME/proxy{path}");
        Status::new(404, "NotFound", why)
    })?;
    let name = state.kubernetes_node_name(node);
    let attributes = Attributes {
        verb: "get",
        resource: "nodes",
        subresource: "metrics",
        name: &name,
        ..Attributes::default()
    };
    identity.require(&rbac, &attributes)?;
    of_node(api, state, node, path).await
}

fn node_at<'a>(state: &'a State, host: &str) -> Option<&'a Node> {
    let with_port = host.parse::<SocketAddr>().map(|address| address.ip());
    let address = with_port.or_else(|_| host.parse()).ok()?;
    let nodes = state
        .nodes()
        .filter(|node| node.advertised_addresses()[0] == address);
    // A host that has joined again shares its address with its previous node.
    nodes.max_by_key(|node| node.responds()).map(|node| &**node)
}

/// Fails unless the node responds, so that Prometheus' `up` describes the node and not the manager.
async fn of_node(api: &Api, state: &State, node: &Node, path: &str) -> Result<Response, Status> {
    let control = &api.context.control;
    let loads = control
        .loads(&[node.id])
        .await
        .map_err(error::unavailable)?;
    let unavailable = |why: &str| {
        let name = state.kubernetes_node_name(node);
        error::service_unavailable(format!("cannot read the metrics of node {name}: {why}"))
    };
    let Some(load) = loads.nodes.get(&node.id) else {
        let why = loads.missing.get(&node.id);
        return Err(unavailable(why.map_or("no response", String::as_str)));
    };
    if path == METRICS {
        return Ok(build_info());
    }
    let now = control.now();
    let text = compute::run(|| cadvisor::page(state, load, now).map(|page| page.finish())).await;
    let text = text.ok_or_else(|| unavailable("it is starting, or needs an upgrade of swarmr"))?;
    Ok(public::typed(Page::CONTENT_TYPE, text))
}

fn build_info() -> Response {
    let mut page = Page::default();
    page.add(BUILD, &[VERSION], 1);
    public::typed(Page::CONTENT_TYPE, page.finish())
}
