//! Handlers for the releases of stacks.

mod apply;
mod check;
mod directories;
mod request;
pub(crate) mod restore;
mod slots;

use std::sync::Arc;

use hyper::StatusCode;
use swarmr_api_types::release::{self as wire, ReleaseCheck, ReleaseCreate, ReleaseCreated};
use swarmr_control::compute;
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_state::objects::release::{Release, ReleaseChange, ReleaseOrigin};
use swarmr_state::{Op, Reply, State};

pub(crate) use self::apply::{apply, preview, status};
use crate::HandlerResult;
use crate::context::Api;
use crate::http::lenient;

/// Lists a stack's releases, newest first.
pub(crate) async fn list(api: &Api, stack: &str) -> HandlerResult {
    let state = api.read().await?;
    if state.stack_history(stack).is_none() {
        require_services(&state, stack)?;
    }
    let now = api.control.cluster_time(&state);
    compute::run(|| reply::ok(&wire::list(&state, stack, now))).await
}

pub(crate) async fn inspect(api: &Api, stack: &str, number: &str) -> HandlerResult {
    let state = api.read().await?;
    let release = find(&state, stack, number)?;
    let now = api.control.cluster_time(&state);
    compute::run(|| reply::ok(&wire::one(&state, release, now))).await
}

pub(crate) async fn create(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    let request: ReleaseCreate = lenient::read(&req.body)?;
    let state = api.read().await?;
    require_services(&state, stack)?;
    let origin = match (request.source, request.rollback_to) {
        (source, None) => ReleaseOrigin::Deploy(Arc::new(source.unwrap_or_default())),
        (None, Some(to)) => ReleaseOrigin::Rollback {
            to: find(&state, stack, &to.to_string())?.number,
        },
        (Some(_), Some(_)) => {
            return Err(ApiError::bad_request(
                "invalid release: a rollback takes the source of its target, so omit Source",
            ));
        }
    };
    let change = ReleaseChange::Create {
        stack: stack.to_owned(),
        author: api.caller.name(),
        origin,
        since: request.since,
    };
    let version = match api.propose(Op::ChangeRelease(Box::new(change))).await? {
        Reply::Written { version } => Some(version),
        _ => None,
    };
    created_response(&*api.read().await?, stack, version)
}

/// Responds with the number of the release that was written at log index `version`.
pub(crate) fn created_response(state: &State, stack: &str, version: Option<u64>) -> HandlerResult {
    let history = state.stack_history(stack).into_iter();
    let mut releases = history.flat_map(|it| &it.releases);
    let release = releases.find(|it| Some(it.meta.version) == version);
    let release = release.ok_or_else(|| {
        let message = format!("the release of stack {stack} was recorded, but is no longer kept");
        ApiError::new(StatusCode::CONFLICT, message)
    })?;
    let created = ReleaseCreated {
        release: release.number,
    };
    reply::json(StatusCode::CREATED, &created)
}

pub(crate) async fn finish(
    api: &Api,
    req: &BufferedRequest,
    stack: &str,
    number: &str,
) -> HandlerResult {
    let converged = req.query.strict_flag("converged")?;
    let number = find(&*api.read().await?, stack, number)?.number;
    let change = ReleaseChange::Finish {
        stack: stack.to_owned(),
        number,
        converged,
    };
    api.propose(Op::ChangeRelease(Box::new(change))).await?;
    reply::empty(StatusCode::OK)
}

/// Reports what keeps the caller from restoring a release.
pub(crate) async fn check(api: &Api, stack: &str, number: &str) -> HandlerResult {
    let unrestricted = api.read_unrestricted().await?;
    let state = api.restrict(unrestricted.clone());
    let release = find(&state, stack, number)?;
    let problems = rollback_problems(api, &unrestricted, stack, release).await?;
    reply::ok(&ReleaseCheck { problems })
}

async fn rollback_problems(
    api: &Api,
    unrestricted: &Arc<State>,
    stack: &str,
    release: &Release,
) -> Result<Vec<String>, ApiError> {
    let state = api.restrict(unrestricted.clone());
    api.authorize_stack(stack, unrestricted)?;
    let checker = check::Checker {
        api,
        state: &state,
        unrestricted,
        stack,
        release,
    };
    Ok(checker.problems().await)
}

fn require_services(state: &State, stack: &str) -> Result<(), ApiError> {
    if state.stack_services(stack).next().is_some() {
        return Ok(());
    }
    let message = format!("stack {stack} not found; \"swarmr stack ls\" lists the stacks");
    Err(ApiError::new(StatusCode::NOT_FOUND, message))
}

fn find<'a>(state: &'a State, stack: &str, number: &str) -> Result<&'a Arc<Release>, ApiError> {
    let number: u64 = number.parse().map_err(|_| {
        ApiError::bad_request(format!(
            "invalid release: got {number:?}, expected a number of 1 or more"
        ))
    })?;
    let release = state.stack_history(stack).and_then(|it| it.release(number));
    release.ok_or_else(|| {
        let message = format!(
            "stack {stack} has no release {number}; \"swarmr stack history {stack}\" lists those that are kept"
        );
        ApiError::new(StatusCode::NOT_FOUND, message)
    })
}
