//! The endpoints for the snapshots of a stack, and those that preview and begin its restore.

use hyper::StatusCode;
use swarmr_api_types::release_plan::ReleasePlan;
use swarmr_api_types::stack_restore::{RestoreOptions, RestoredCode};
use swarmr_control::compute;
use swarmr_control::restores::{self, PlannedRestore, Wanted};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;

use super::apply::{changed_since_plan, check_turn, plan, still_pulling, survey};
use super::request::Request;
use super::{directories, rollback_problems};
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::destinations;
use crate::handlers::volumes::protection::requested_response;

pub(crate) async fn list_snapshots(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    let destination = req.query.get("destination").filter(|it| !it.is_empty());
    if req.query.strict_flag("stored")? || destination.is_some() {
        return reply::ok(&restores::list_stored(api, stack, destination).await?);
    }
    reply::ok(&restores::list_kept(api, stack).await?)
}

pub(crate) async fn take_snapshot(api: &Api, stack: &str) -> HandlerResult {
    let snapshot = restores::take_snapshot(api, stack).await?;
    reply::json(StatusCode::CREATED, &snapshot)
}

pub(super) async fn preview(api: &Api, stack: &str, request: Request) -> HandlerResult {
    let pulls = request.options.pull_images;
    match prepare(api, stack, request, pulls).await? {
        Prepared::Planned(planned) => reply::ok(&planned.preview),
        Prepared::Pulling(pulling) => reply::ok(&ReleasePlan {
            pulling,
            ..ReleasePlan::default()
        }),
    }
}

pub(crate) async fn begin(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    api.authorize_stack(stack, &api.control.local_state())?;
    let request = Request::parse(&req.body)?;
    if request.stack.is_some() {
        check_turn(api, &*api.read().await?, stack, &request)?;
    }
    let digest = request.options.plan_digest.clone();
    match Box::pin(prepare(api, stack, request, true)).await? {
        Prepared::Pulling(images) => Err(still_pulling(&images.join(", "))),
        Prepared::Planned(planned) => {
            if digest.is_some_and(|it| it != planned.preview.digest) {
                return Err(changed_since_plan(stack));
            }
            requested_response(Some(planned.begin(api).await?))
        }
    }
}

enum Prepared {
    Planned(Box<PlannedRestore>),
    /// The volumes are not known until a node has these images.
    Pulling(Vec<String>),
}

async fn prepare(
    api: &Api,
    stack: &str,
    mut request: Request,
    pulls: bool,
) -> Result<Prepared, ApiError> {
    let Some(restore) = request.options.restore.clone() else {
        return Err(ApiError::bad_request(
            "invalid request: expected Options.Restore",
        ));
    };
    let wanted = wanted(api, &request, &restore)?;
    let source = Box::pin(restores::choose(api, stack, wanted)).await?;
    let unrestricted = api.read_unrestricted().await?;
    let state = api.restrict(unrestricted.clone());
    let code = restore
        .code
        .or(request.rollback.then_some(RestoredCode::Snapshot));
    let mut warnings = Vec::new();
    if let Some(target) = source.release(&state, code, api.control.cluster_time(&state))? {
        let problems = rollback_problems(api, &unrestricted, stack, target).await?;
        let number = target.number;
        let message = format!(
            "the snapshot's release {number} cannot be deployed: {}",
            problems.join("; ")
        );
        if problems.is_empty() {
            request.rollback = true;
            request.options.rollback_to = Some(number);
        } else if code.is_some() {
            return Err(ApiError::new(StatusCode::CONFLICT, message));
        } else {
            warnings.push(message);
        }
    }
    let mut release = None;
    if request.rollback || request.stack.is_some() {
        let found = directories::locate(api, &state, &request).await;
        let findings = survey(api, &state, &unrestricted, stack, &request, pulls).await?;
        if !findings.pulling.is_empty() {
            return Ok(Prepared::Pulling(findings.pulling));
        }
        let facts = &findings.facts;
        release = Some(compute::run(|| plan(api, &state, stack, &request, &found, facts)).await?);
    }
    let planning = restores::plan(api, &unrestricted, stack, &request.options, source, release);
    let mut planned = Box::pin(planning).await?;
    planned.preview.warnings.extend(warnings);
    Ok(Prepared::Planned(Box::new(planned)))
}

fn wanted<'a>(
    api: &Api,
    request: &Request,
    restore: &'a RestoreOptions,
) -> Result<Wanted<'a>, ApiError> {
    let copy = RestoreOptions {
        source_stack: restore.source_stack.clone(),
        unprepared: restore.unprepared,
        ..RestoreOptions::default()
    };
    let problem = if request.stack.is_some() == restore.source_stack.is_empty() {
        "Stack and Options.Restore.SourceStack need each other"
    } else if (request.rollback || request.stack.is_some()) && *restore != copy {
        "Time, ID, Destination and Code of Options.Restore go with neither Stack nor Rollback"
    } else if request.options.run_migrations {
        "Options.RunMigrations does not go with Options.Restore"
    } else if request.rollback {
        let to = request.options.rollback_to;
        return Ok(Wanted::BeforeRelease { to });
    } else if request.stack.is_some() {
        return Ok(Wanted::CopyOf(&restore.source_stack));
    } else {
        return Ok(Wanted::Selected {
            selector: destinations::selector(api, &restore.id, &restore.time)?,
            destination: Some(restore.destination.as_str()).filter(|it| !it.is_empty()),
        });
    };
    Err(ApiError::bad_request(format!("invalid request: {problem}")))
}
