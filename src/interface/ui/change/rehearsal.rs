//! What the API would answer to a change, found without making it. The API's own checks decide, so a
//! page offers no button that it would refuse.

use maud::{Html, html};
use swarmr_api_types::format::planning::format_drain_plan;
use swarmr_api_types::route::object::{ObjectAction, ObjectKind};
use swarmr_api_types::route::{Route, route};
use swarmr_client::api;
use swarmr_http_server::{InProcessClient, Refusal};
use swarmr_spec::{Availability, NodeSpec, ServiceId};
use swarmr_state::{Op, State};

use super::PendingChange;
use crate::parts::message;

/// Checks that the user's role permits a change.
pub(super) fn authorize(api_client: &InProcessClient, plan: &PendingChange) -> Result<(), Refusal> {
    api_client.authorize_request(&plan.method, &plan.target)?;
    let state = api_client.state();
    match route_of(plan) {
        Route::ServiceUpdate(name) | Route::ServiceSteer(name, _) | Route::ServiceRun(name) => {
            let service = state.find_service(&name);
            service.map_or(Ok(()), |service| authorize_service(api_client, service.id))
        }
        _ => operation(&state, plan).map_or(Ok(()), |op| api_client.authorize(&op)),
    }
}

/// Checks that the user may change a service at all. Every such change needs what its removal does.
pub(crate) fn authorize_service(
    api_client: &InProcessClient,
    id: ServiceId,
) -> Result<(), Refusal> {
    api_client.authorize(&Op::RemoveService { id })
}

/// Tries a removal or a node's update on a copy of the state. Renders what a drain would do.
pub(super) async fn try_out(
    api_client: &InProcessClient,
    plan: &PendingChange,
) -> Result<Html, Refusal> {
    let state = api_client.state();
    let Some(op) = operation(&state, plan) else {
        return Ok(Html::default());
    };
    // A user who may not make the change may still see its dry run.
    if api_client.authorize(&op).is_ok() {
        api_client.try_out(&op)?;
    }
    let Op::UpdateNode { id, spec, .. } = op else {
        return Ok(Html::default());
    };
    let keeps_role = state.node(id).is_some_and(|it| it.spec.role == spec.role);
    if spec.availability != Availability::Drain || !keeps_role {
        return Ok(Html::default());
    }
    let request = api::nodes::plan_drain(&id.to_string());
    let drain = api_client.client().call(request).await?;
    Ok(html! {
        h2 { "What happens to its tasks" }
        ul { @for line in format_drain_plan(&drain).lines() { li { (message(&line)) } } }
    })
}

fn route_of(plan: &PendingChange) -> Route {
    route(
        &plan.method,
        plan.target.split('?').next().unwrap_or_default(),
    )
}

/// Returns the operation that the request would propose, if the API has no dry run for it.
fn operation(state: &State, plan: &PendingChange) -> Option<Op> {
    Some(match route_of(plan) {
        Route::NodeUpdate(name) => {
            let node = state.find_node(&name).ok()?;
            Op::UpdateNode {
                id: node.id,
                version: node.meta.version,
                spec: serde_json::from_slice::<NodeSpec>(&plan.body).ok()?,
                drain_limit: None,
            }
        }
        Route::NodeRemove(name) => Op::RemoveNode {
            id: state.find_node(&name).ok()?.id,
            force: false,
        },
        Route::ServiceRemove(name) => Op::RemoveService {
            id: state.find_service(&name).ok()?.id,
        },
        Route::NetworkRemove(name) => Op::RemoveNetwork {
            id: state.find_network(&name).ok()?.id,
        },
        Route::SecretRemove(name) => Op::RemoveSecret {
            id: state.find_secret(&name).ok()?.id,
        },
        Route::ConfigRemove(name) => Op::RemoveConfig {
            id: state.find_config(&name).ok()?.id,
        },
        Route::Object(kind, ObjectAction::Remove(name)) => match kind {
            ObjectKind::Namespace => Op::RemoveNamespace { name },
            ObjectKind::SelectorService => Op::RemoveSelectorService { name },
            ObjectKind::NetworkPolicy => Op::RemoveNetworkPolicy { name },
        },
        _ => return None,
    })
}
