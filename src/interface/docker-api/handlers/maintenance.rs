//! Turns the maintenance page of a stack on and off.

use hyper::StatusCode;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_state::objects::release::ReleaseChange;
use swarmr_state::{Feature, Op, State};

use super::drills::require_stack;
use crate::HandlerResult;
use crate::context::Api;

pub(crate) async fn set(api: &Api, stack: &str, is_on: bool) -> HandlerResult {
    let state = api.read().await?;
    let op = Op::ChangeRelease(Box::new(ReleaseChange::SetMaintenance {
        stack: stack.to_owned(),
        is_on,
    }));
    api.authorize(&op)?;
    if is_on || !state.is_stack_in_maintenance(stack) {
        require_stack(&state, stack)?;
    }
    if is_on {
        check_nodes(&state)?;
    }
    api.propose(op).await?;
    reply::empty(StatusCode::OK)
}

/// Refuses while some node would keep forwarding requests.
fn check_nodes(state: &State) -> Result<(), ApiError> {
    let live = state.nodes().filter(|node| !node.is_down());
    let mut descriptions = live.map(|node| &node.description);
    match descriptions.find(|it| !it.supports(Feature::Maintenance)) {
        Some(older) => Err(ApiError::new(
            StatusCode::CONFLICT,
            format!(
                "the swarmr on node {} is too old to show a maintenance page; upgrade that node",
                older.hostname
            ),
        )),
        None => Ok(()),
    }
}
