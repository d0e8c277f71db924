//! swarmr's own service endpoints: rollout control, stop and start, and revisions.

use hyper::StatusCode;
use swarmr_api_types as wire;
use swarmr_api_types::route::service_action::Verb;
use swarmr_control::volumes;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::query::Query;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::command::ServiceAction;
use swarmr_state::{Op, Service, State};

use crate::HandlerResult;
use crate::context::Api;

pub(crate) async fn steer(
    api: &Api,
    req: &BufferedRequest,
    name: &str,
    verb: Verb,
) -> HandlerResult {
    let state = api.read().await?;
    let op = change(&state, state.find_service(name)?, verb, &req.query)?;
    api.propose(op).await?;
    reply::empty(StatusCode::OK)
}

/// Returns the operation that applies a verb to a service.
pub(crate) fn change(
    state: &State,
    service: &Service,
    verb: Verb,
    query: &Query,
) -> Result<Op, ApiError> {
    let steer = match verb {
        Verb::Promote => ServiceAction::Promote {
            from: service.rollout.as_ref().map_or(0, |rollout| rollout.step),
            to_the_end: query.strict_flag("full")?,
        },
        Verb::Pause => ServiceAction::Pause,
        Verb::Resume => ServiceAction::Resume,
        Verb::Rollback => {
            let revision = number(query.get("revision").unwrap_or_default())?;
            volumes::check_rollback(state, service, revision)?;
            ServiceAction::RollBackTo { revision }
        }
        Verb::Restart => ServiceAction::Restart {
            seen: state.index(),
        },
        Verb::Stop => ServiceAction::Stop,
        Verb::Start => ServiceAction::Start,
    };
    let id = service.id;
    Ok(Op::SteerService { id, steer })
}

/// Lists all revisions, newest first.
pub(crate) async fn revisions(api: &Api, name: &str) -> HandlerResult {
    let state = api.read().await?;
    reply::ok(&wire::revision::list(state.find_service(name)?))
}

/// Returns one revision with its spec.
pub(crate) async fn revision(api: &Api, name: &str, revision: &str) -> HandlerResult {
    let number = number(revision)?;
    let state = api.read().await?;
    let service = state.find_service(name)?;
    let found = wire::revision::one(service, number).ok_or_else(|| {
        ApiError::new(
            StatusCode::NOT_FOUND,
            format!(
                "service {0} has no revision {number}; swarmr service history {0} lists them",
                service.name()
            ),
        )
    })?;
    reply::ok(&found)
}

fn number(text: &str) -> Result<u64, ApiError> {
    text.parse().map_err(|_| {
        ApiError::bad_request(format!(
            "invalid revision: got {text:?}, expected a number of 1 or more"
        ))
    })
}
