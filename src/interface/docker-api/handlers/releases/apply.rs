//! The endpoints that preview and begin a release. Both use the same plan.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures::StreamExt as _;
use hyper::StatusCode;
use swarmr_api_types::ErrorCode;
use swarmr_api_types::release as wire;
use swarmr_api_types::release_plan::{ReleasePlan, Rotation, StackStatus};
use swarmr_control::compute;
use swarmr_control::releases::{
    Deployment, FoundDirectories, Planned, Planner, ReleaseSnapshot, SlotFacts, keeps_slots,
};
use swarmr_control::request::{RequestError, WriteError};
use swarmr_http_server::error::ApiError;
use swarmr_http_server::reply;
use swarmr_http_server::request::BufferedRequest;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::summary::{FEW_SUBJECTS, Summary};
use swarmr_spec::{ConfigSpec, SecretSpec, ServiceSpec};
use swarmr_state::objects::release::{Release, ReleaseStatus};
use swarmr_state::{Feature, Op, Reply, State};

use super::request::{DockerValidator, Request};
use super::slots::{self, Findings, Survey};
use super::{created_response, directories, find, require_services, restore, rollback_problems};
use crate::HandlerResult;
use crate::context::Api;
use crate::handlers::files::admit_renewal;
use crate::handlers::imports;
use crate::handlers::services::{auth_port, mounts};

/// Number of services whose bind mounts are looked up concurrently.
const CONCURRENCY: usize = 16;

pub(crate) async fn status(api: &Api, stack: &str) -> HandlerResult {
    let state = api.read().await?;
    if state
        .namespace(state.namespace_of(&format!("{stack}_")))
        .is_none()
    {
        require_services(&state, stack)?;
    }
    let now = api.control.cluster_time(&state);
    let newest = state.newest_release(stack);
    reply::ok(&StackStatus {
        applies_releases: true,
        keeps_inputs: state.supports(Feature::ReleaseInputs),
        maintenance: state.is_stack_in_maintenance(stack),
        newest: compute::in_place(|| newest.map(|it| wire::summary(&state, it, now))),
    })
}

pub(crate) async fn preview(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    let mut request = Request::parse(&req.body)?;
    if request.options.restore.is_some() {
        return Box::pin(restore::preview(api, stack, request)).await;
    }
    let unrestricted = api.read_unrestricted().await?;
    let state = api.restrict(unrestricted.clone());
    request.expand(api, &state, &unrestricted, stack).await?;
    if request.rollback {
        let target = compute::in_place(|| rollback_target(api, &state, stack, &request))?;
        let problems = rollback_problems(api, &unrestricted, stack, target).await?;
        if !problems.is_empty() {
            let rollback_to = Some(target.number);
            return reply::ok(&ReleasePlan {
                rollback_to,
                problems,
                ..ReleasePlan::default()
            });
        }
    }
    let found = directories::locate(api, &state, &request).await;
    let pulls = request.options.pull_images;
    let findings = survey(api, &state, &unrestricted, stack, &request, pulls).await?;
    let facts = &findings.facts;
    let mut planned = compute::run(|| plan(api, &state, stack, &request, &found, facts)).await?;
    if let Some(snapshot) = ReleaseSnapshot::of(api, &state, &request.options, &planned) {
        let may_deploy = api.authorize_stack(stack, &unrestricted).is_ok();
        snapshot.describe(&mut planned, may_deploy).await;
    }
    let Planned {
        mut preview,
        commit,
        ..
    } = planned;
    if !findings.missing.is_empty() && !request.rollback {
        preview.notes.push(format!(
            "the plan lacks the volumes of these images, which no node has yet: {}",
            findings.missing.join(", ")
        ));
    }
    preview.pulling = findings.pulling;
    request.add_remarks(&mut preview);
    match compute::run(|| api.check_release(&commit, &unrestricted)).await {
        // Only a caller who is allowed to mount a path may learn whether it exists.
        Ok(()) => {
            // A deployment waits for a copy or a restore that may yet succeed.
            let is_awaited = unrestricted
                .active_operations()
                .any(|it| it.error.is_none() && it.spec.stacks.contains(stack));
            if !commit.is_rotation && !is_awaited {
                state.check_stack_prepared(stack)?;
            }
            // New content of a file can change the ports of a service whose spec is not written.
            let renews = |op: &Op| matches!(op, Op::RenewSecret { .. } | Op::RenewConfig { .. });
            if request.stack.is_some() && !commit.effects.iter().any(renews) {
                let specs = Vec::from_iter(commit.written_services().map(|(_, spec)| spec));
                let warnings = auth_port::check(api, &specs).await?;
                preview.warnings.extend(warnings);
            }
            let mut lookups = Vec::new();
            for (_, spec) in commit.written_services() {
                lookups.push(mounts::check(api, spec));
            }
            let missing: Vec<_> = futures::stream::iter(lookups)
                .buffered(CONCURRENCY)
                .collect()
                .await;
            let mut summary = Summary::default();
            for ((_, spec), warnings) in commit.written_services().zip(missing) {
                for warning in warnings {
                    let text = format!("{}: {}", spec.name, warning.text);
                    match &warning.missing_path {
                        Some(path) => summary.add("missing source", path, text, usize::MAX),
                        None => summary.add(&warning.text, &spec.name, text, FEW_SUBJECTS),
                    }
                }
            }
            preview.warnings.extend(summary.lines());
        }
        // Viewers may preview what they cannot deploy.
        Err(WriteError::Forbidden(_)) if api.caller.role() < ClientRole::Operator => {}
        Err(WriteError::Forbidden(why)) => preview
            .warnings
            .push(format!("you may not deploy this: {why}")),
        Err(error) => return Err(error.into()),
    }
    reply::ok(&preview)
}

pub(crate) async fn apply(api: &Api, req: &BufferedRequest, stack: &str) -> HandlerResult {
    api.authorize_stack(stack, &api.control.local_state())?;
    let mut request = Request::parse(&req.body)?;
    if request.options.restore.is_some() {
        return Err(ApiError::bad_request(format!(
            "invalid request: send one with Options.Restore to /swarmr/v1/stacks/{stack}/restore"
        )));
    }
    let unrestricted = api.read_unrestricted().await?;
    let state = api.restrict(unrestricted.clone());
    request.expand(api, &state, &unrestricted, stack).await?;
    let options = &request.options;
    check_turn(api, &state, stack, &request)?;
    let found = directories::locate(api, &state, &request).await;
    let findings = survey(api, &state, &unrestricted, stack, &request, true).await?;
    if let Some(image) = findings.pulling.first() {
        return Err(still_pulling(image));
    }
    let facts = &findings.facts;
    let planned = compute::run(|| plan(api, &state, stack, &request, &found, facts)).await?;
    let snapshot = ReleaseSnapshot::of(api, &state, options, &planned);
    let Planned {
        preview,
        mut commit,
        adoptions,
        ..
    } = planned;
    if options
        .plan_digest
        .as_ref()
        .is_some_and(|it| *it != preview.digest)
    {
        return Err(changed_since_plan(stack));
    }
    if let Some(snapshot) = snapshot
        && snapshot.is_due().await
    {
        // A release that will be refused must pause nothing, and displace no earlier snapshot.
        compute::run(|| api.check_release(&commit, &unrestricted)).await?;
        commit.snapshot = Some(snapshot.take().await?);
    }
    if !adoptions.is_empty() {
        compute::run(|| api.check_release(&commit, &unrestricted)).await?;
        Box::pin(slots::adopt(api, &unrestricted, &adoptions)).await?;
    }
    if let Some(node) = options.imports_from {
        imports::hold(api, &state, node, stack).await?;
    }
    let version = match api.propose_release(commit, &unrestricted).await? {
        Reply::Written { version } => Some(version),
        _ => None,
    };
    if let Some(node) = options.imports_from {
        imports::released(api, &state, node, stack).await;
    }
    created_response(&api.local_state(), stack, version)
}

pub(super) fn check_turn(
    api: &Api,
    state: &State,
    stack: &str,
    request: &Request,
) -> Result<(), ApiError> {
    if let Some(newest) = state
        .newest_release(stack)
        .filter(|_| !request.rollback && !request.options.supersede)
    {
        let now = api.control.cluster_time(state);
        if compute::in_place(|| wire::summary(state, newest, now)).blocks_deployments() {
            return Err(stale(format!(
                "release {} of stack {stack}, by {}, has not finished; wait for it, or supersede it",
                newest.number, newest.author
            )));
        }
    }
    Ok(())
}

/// Only a caller who may deploy the stack gets to ask the nodes. A rollback pulls nothing in advance.
pub(super) async fn survey(
    api: &Api,
    state: &State,
    unrestricted: &State,
    stack: &str,
    request: &Request,
    pulls: bool,
) -> Result<Findings, ApiError> {
    if request.rotation.is_some()
        || !keeps_slots(state, stack, &request.options)
        || api.authorize_stack(stack, unrestricted).is_err()
    {
        return Ok(Findings::default());
    }
    let (specs, logins) = compute::in_place(|| -> Result<_, ApiError> {
        let Some(desired) = &request.stack else {
            let released = rollback_target(api, state, stack, request)?.services.iter();
            let specs = Vec::from_iter(released.map(|it| ServiceSpec::clone(&it.spec)));
            return Ok((specs, BTreeMap::new()));
        };
        let specs = desired.specs()?;
        let logins = desired.logins(&specs);
        Ok((specs, logins))
    })?;
    let survey = Survey {
        api,
        state: unrestricted,
        stack,
        specs: &specs,
        logins: &logins,
        pulls: pulls && !request.rollback,
    };
    let findings = Box::pin(survey.run()).await;
    if findings.failures.is_empty() {
        return Ok(findings);
    }
    let failures = findings.failures.join("\n  ");
    Err(ApiError::bad_request(format!(
        "invalid release:\n  {failures}"
    )))
}

pub(super) fn plan(
    api: &Api,
    state: &State,
    stack: &str,
    request: &Request,
    found: &FoundDirectories,
    facts: &SlotFacts,
) -> Result<Planned, ApiError> {
    let newest = state.newest_release(stack).map_or(0, |it| it.number);
    if request.options.after.is_some_and(|it| it != newest) {
        return Err(changed_since_plan(stack));
    }
    let planner = Planner::new(api, &DockerValidator, state, stack, &request.options);
    let planner = planner.with_slot_facts(facts);
    let planned = match (&request.stack, &request.rotation) {
        (Some(desired), _) if api.is_viewer_of(state, &format!("{stack}_")) => {
            preview_for_viewer(planner, desired.decode()?, found)
        }
        (Some(desired), _) => planner.deployment(desired.decode()?, found),
        (None, Some(Rotation::Secret(body))) => {
            planner.rotation(admit_renewal::<SecretSpec>(body.to_string().as_bytes())?)
        }
        (None, Some(Rotation::Config(body))) => {
            planner.rotation(admit_renewal::<ConfigSpec>(body.to_string().as_bytes())?)
        }
        (None, None) => planner.rollback(rollback_target(api, state, stack, request)?),
    };
    Ok(planned?)
}

/// The deployed specs are redacted, so only redacted ones compare with them.
fn preview_for_viewer(
    planner: Planner<'_>,
    mut desired: Deployment,
    found: &FoundDirectories,
) -> Result<Planned, RequestError> {
    for spec in &mut desired.specs.services {
        spec.redact();
    }
    let mut planned = planner.deployment(desired, found)?;
    let note = "your role cannot see whether the values of variables or commands change";
    planned.preview.notes.push(note.to_owned());
    Ok(planned)
}

/// By default it is the last release that succeeded before the newest. If the newest one succeeded, and a
/// command that records none has changed the stack since, it is the newest.
fn rollback_target<'a>(
    api: &Api,
    state: &'a State,
    stack: &str,
    request: &Request,
) -> Result<&'a Arc<Release>, ApiError> {
    let not_found = |message| ApiError::new(StatusCode::NOT_FOUND, message);
    let history = state.stack_history(stack).into_iter();
    let mut releases = Vec::from_iter(history.flat_map(|history| &history.releases));
    // A rollback keeps rotated values, so undoing only a rotation would change nothing.
    if releases.iter().any(|release| !release.is_rotation) {
        releases.retain(|release| !release.is_rotation || release.progress.is_some());
    }
    let Some(newest) = releases.pop() else {
        require_services(state, stack)?;
        return Err(not_found(format!(
            "stack {stack} has no releases, because only \"swarmr stack deploy\" and the web UI record them; \
             \"swarmr service rollback\" rolls back one service"
        )));
    };
    if let Some(to) = request.options.rollback_to {
        return find(state, stack, &to.to_string());
    }
    let now = api.control.cluster_time(state);
    let has_succeeded =
        |it: &Release| state.release_outcome(it, now).status == ReleaseStatus::Succeeded;
    if has_succeeded(newest)
        && Planner::new(api, &DockerValidator, state, stack, &request.options).differs_from(newest)
    {
        return Ok(newest);
    }
    if let Some(previous) = releases.last()
        && has_succeeded(newest)
        && has_succeeded(previous)
        && !Planner::new(api, &DockerValidator, state, stack, &request.options)
            .differs_from(previous)
    {
        return Err(not_found(format!(
            "release {} of stack {stack} has the same services as release {}, so a rollback would change nothing; \
             choose a release from \"swarmr stack history {stack}\" with --to",
            newest.number, previous.number
        )));
    }
    releases.into_iter().rfind(|it| has_succeeded(it)).ok_or_else(|| {
        not_found(format!(
            "stack {stack} has no earlier release that succeeded; choose one from \"swarmr stack history {stack}\" with --to"
        ))
    })
}

pub(super) fn still_pulling(image: &str) -> ApiError {
    stale(format!(
        "a node is still pulling image {image}, so nothing was applied; try again"
    ))
}

pub(super) fn changed_since_plan(stack: &str) -> ApiError {
    stale(format!(
        "stack {stack} has changed since the release was planned, so nothing was applied; try again"
    ))
}

fn stale(message: String) -> ApiError {
    let mut error = ApiError::new(StatusCode::CONFLICT, message);
    error.body.code = Some(ErrorCode::Stale);
    error
}
