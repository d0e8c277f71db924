//! `/swarmr/v1/network/doctor`: every node compares its networks with the desired state.

use futures::StreamExt;
use swarmr_api_types::doctor::NodeReport;
use swarmr_control::status::conditions::with_host_names;
use swarmr_control::status::name;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_protocol::status::LocalNodeState;
use swarmr_spec::{NodeId, Role};
use swarmr_state::Node;
use swarmr_state::objects::node::NodeState;

use crate::HandlerResult;
use crate::context::Api;

/// Number of nodes that are queried concurrently.
const CONCURRENCY: usize = 32;

/// A node to examine.
struct TargetNode {
    node: NodeId,
    hostname: String,
    addr: String,
    is_down: bool,
}

/// Examines every node when called on a manager, and only the local node on a worker.
pub(crate) async fn examine(api: &Api, req: &BufferedRequest) -> HandlerResult {
    let repair = req.query.strict_flag("mend")?;
    let targets = match api.control.standing() {
        LocalNodeState::Member {
            node,
            role: Role::Worker,
            addr,
            ..
        } => vec![TargetNode {
            node,
            hostname: String::new(),
            addr,
            is_down: false,
        }],
        _ => api
            .read()
            .await?
            .nodes()
            .map(|node| target_node(node))
            .collect(),
    };
    let reports = futures::stream::iter(targets)
        .map(|target_node| report(api, target_node, repair))
        .buffered(CONCURRENCY)
        .collect::<Vec<_>>();
    reply::ok(&reports.await)
}

fn target_node(node: &Node) -> TargetNode {
    TargetNode {
        node: node.id,
        hostname: name(node).to_owned(),
        addr: node.addr.clone(),
        is_down: node.status.state == NodeState::Down,
    }
}

async fn report(api: &Api, target_node: TargetNode, repair: bool) -> NodeReport {
    let examined = if target_node.is_down {
        Err("the node is down".to_owned())
    } else {
        api.control
            .examine(target_node.node, &target_node.addr, repair)
            .await
    };
    let (mut examination, error) = match examined {
        Ok(examination) => (examination, String::new()),
        Err(error) => (Default::default(), error),
    };
    let state = api.control.local_state();
    for drift in examination
        .found
        .iter_mut()
        .chain(&mut examination.remaining)
    {
        drift.what = with_host_names(&drift.what, &state);
    }
    NodeReport {
        node: target_node.node.to_string(),
        hostname: target_node.hostname,
        examination,
        error,
    }
}
