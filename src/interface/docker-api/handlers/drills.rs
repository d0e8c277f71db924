//! Requests a drill of a stack's backups, and shows its progress and result.

use hyper::StatusCode;
use swarmr_api_types::drill::Drill;
use swarmr_control::drills;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_state::objects::drill::DrillStep;
use swarmr_state::{Reply, State};

use super::volumes::protection::requested_response;
use crate::HandlerResult;
use crate::context::Api;

pub(crate) async fn inspect(api: &Api, stack: &str) -> HandlerResult {
    let state = api.read().await?;
    require_stack(&state, stack)?;
    match state.drill(stack) {
        Some(drill) => reply::ok(&**drill),
        None => reply::ok(&Drill {
            stack: stack.to_owned(),
            ..Drill::default()
        }),
    }
}

pub(crate) async fn request(api: &Api, stack: &str) -> HandlerResult {
    let state = api.read().await?;
    let op = drills::step(stack, DrillStep::Request);
    api.authorize(&op)?;
    require_stack(&state, stack)?;
    // No later drill could end the alert of this one.
    if !state
        .stack_services(stack)
        .any(|it| it.spec.has_named_volumes() || it.spec.backed_up_binds().next().is_some())
    {
        let message = format!("stack {stack} has no named volumes, so it has no backups to test");
        return Err(ApiError::new(StatusCode::CONFLICT, message));
    }
    match api.propose(op).await? {
        Reply::Written { version } => requested_response(Some(version)),
        _ => requested_response(None),
    }
}

pub(super) fn require_stack(state: &State, stack: &str) -> Result<(), ApiError> {
    match state.stack_services(stack).next() {
        Some(_) => Ok(()),
        None => Err(ApiError::new(
            StatusCode::NOT_FOUND,
            format!("stack {stack} not found"),
        )),
    }
}
