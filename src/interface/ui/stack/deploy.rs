//! Deploys a stack from a pasted Compose file, or again from the files of its newest release.

use hyper::{Response, StatusCode};
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_client::deploy::{ChangeLog, DeployMode, DeployOptions, Plan, ResolvePolicy};
use swarmr_compose::{Finding, stack_name};
use swarmr_http_server::{Body, Query, Refusal};

use swarmr_state::State;

use super::ROLE;
use super::draft::{Converted, Draft};
use super::page;
use super::progress::{Progress, ProgressLog, Run, carry_out, outdated_preview, refusal_of};
use crate::auth::UiUser;
use crate::outcome::Subject;
use crate::parts::stack_path;
use crate::reply;

/// The result of submitting the form.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) findings: Vec<Finding>,
    /// An error that prevents the deployment, apart from the findings.
    pub(super) refusal: Option<Refusal>,
    /// The output of a dry run that succeeded.
    pub(super) plan: Option<Progress>,
    /// The output of a deployment that failed.
    pub(super) applied: Option<Progress>,
}

impl Outcome {
    fn refused(status: StatusCode, message: String) -> Self {
        Self {
            refusal: Some(Refusal { status, message }),
            ..Self::default()
        }
    }

    pub(super) fn status(&self) -> StatusCode {
        match &self.refusal {
            Some(refusal) => refusal.status,
            None if self.findings.iter().any(|it| it.is_error) => StatusCode::BAD_REQUEST,
            None => StatusCode::OK,
        }
    }
}

/// Renders the form, with the files of the stack's newest release if it has one. A link cannot prefill
/// it with anything else.
pub(crate) async fn show(ui_user: &UiUser, query: &Query) -> Response<Body> {
    let name = query.get("stack").unwrap_or_default();
    let state = ui_user.api_client.state();
    let release = state.newest_release(name);
    let draft = release.and_then(|release| Draft::of_release(&state, name, release));
    let mut draft = draft.unwrap_or_else(|| Draft::empty(name));
    if !draft.variables.is_empty() && ui_user.api_client.role() >= ROLE {
        // Only to learn which variables need a value.
        drop(draft.convert_in_background().await);
    }
    page::render(ui_user, &draft, None)
}

/// Handles the submitted form: validates the files, runs a dry run, or deploys them.
pub(crate) async fn submit(ui_user: &UiUser, form: &Query) -> Response<Body> {
    let name = form.get("stack").unwrap_or_default().trim();
    let state = ui_user.api_client.state();
    let number: Option<u64> = form.get("release").and_then(|it| it.parse().ok());
    let release = number.and_then(|number| state.stack_history(name)?.release(number));
    let draft = release.and_then(|release| Draft::of_release(&state, name, release));
    let mut draft = draft.unwrap_or_else(|| Draft::empty(name));
    draft.read(form);
    let action = form.get("do").unwrap_or_default();
    let converted = match obstacle(ui_user, &state, &draft, number) {
        Some(outcome) => Err(Box::new(outcome)),
        None => convert(&mut draft).await,
    };
    let respond = |outcome: Outcome| match action {
        // `compose.js` sends this request while the user types.
        "check" => reply::html(StatusCode::OK, page::findings(&draft, &outcome.findings)),
        _ => page::render(ui_user, &draft, Some(&outcome)),
    };
    let mut converted = match converted {
        Ok(converted) => converted,
        Err(outcome) => return respond(*outcome),
    };
    let mut outcome = Outcome {
        findings: std::mem::take(&mut converted.warnings),
        ..Outcome::default()
    };
    if action == "check" {
        return respond(outcome);
    }
    if let Err(why) = stack_name(name) {
        let message = format!("invalid stack name: {why}");
        return respond(Outcome::refused(StatusCode::BAD_REQUEST, message));
    }
    if action != "deploy" || form.get("previewed").is_some() {
        let mut dry_run = run(ui_user, &draft, &converted, form, DeployMode::DryRun).await;
        if let Err(refusal) = dry_run.result {
            outcome.refusal = Some(refusal);
            return respond(outcome);
        }
        if action != "deploy" || !dry_run.progress.was_previewed(form) {
            let notes = &mut dry_run.progress.notes;
            notes.extend(converted.redeployment.kept);
            outcome.refusal = (action == "deploy").then(outdated_preview);
            outcome.plan = Some(dry_run.progress);
            return respond(outcome);
        }
    }
    let applied = run(ui_user, &draft, &converted, form, DeployMode::Apply).await;
    match applied.result {
        Err(refusal) => outcome.refusal = Some(refusal),
        Ok(Some(release)) => {
            return reply::redirect(
                &Subject::Release(name.to_owned(), release).on(&stack_path(name)),
            );
        }
        Ok(None) => return reply::redirect(&stack_path(name)),
    }
    outcome.applied = Some(applied.progress);
    respond(outcome)
}

/// Returns why a draft cannot be deployed whatever its files contain. `release` is the one that the form
/// showed.
fn obstacle(
    ui_user: &UiUser,
    state: &State,
    draft: &Draft,
    release: Option<u64>,
) -> Option<Outcome> {
    let role = ui_user.api_client.role();
    if role < ROLE {
        let message =
            format!("you are signed in as {role}, but deploying requires the {ROLE} role");
        return Some(Outcome::refused(StatusCode::FORBIDDEN, message));
    }
    let newest = state.newest_release(&draft.name).map(|it| it.number);
    if let Some(shown) = release.filter(|shown| newest != Some(*shown)) {
        let message = format!(
            "These are the files of release {shown}, which is no longer the stack's newest one. Copy your \
             changes, and start again from the list of stacks."
        );
        return Some(Outcome::refused(StatusCode::CONFLICT, message));
    }
    None
}

async fn convert(draft: &mut Draft) -> Result<Converted, Box<Outcome>> {
    let converted = draft.convert_in_background().await;
    let missing = draft.missing_variables();
    if !missing.is_empty() {
        let message = format!(
            "These variables need a value, because the cluster does not store it: {}",
            missing.join(", ")
        );
        return Err(Outcome::refused(StatusCode::BAD_REQUEST, message).into());
    }
    converted.map_err(|findings| {
        Box::new(Outcome {
            findings,
            ..Outcome::default()
        })
    })
}

async fn run(
    ui_user: &UiUser,
    draft: &Draft,
    converted: &Converted,
    form: &Query,
    mode: DeployMode,
) -> Run {
    let client = ui_user.api_client.client();
    let log = ProgressLog::default();
    let state = ui_user.api_client.state();
    let is_new = state.stack_services(&draft.name).next().is_none();
    let options = DeployOptions {
        client: &client,
        // A preview waits for registries only if a tag that has moved would be a change to show.
        resolve: match mode {
            DeployMode::DryRun if is_new => ResolvePolicy::Never,
            _ => ResolvePolicy::Always,
        },
        logins: Vec::new(),
        prunes: draft.prunes,
    };
    let mut change_log = ChangeLog::new(&log, mode, false);
    let mut stack = converted.redeployment.stack.clone();
    stack.omit_copy_jobs();
    let source = converted.source.clone();
    let release_options = ReleaseOptions {
        pull_images: mode == DeployMode::Apply,
        ..ReleaseOptions::default()
    };
    let plan = Plan::deployment(&options, &release_options, stack, source, &change_log).await;
    let result = match plan {
        Ok(plan) => carry_out(&plan, &client, Some(form), &mut change_log).await,
        Err(error) => Err(refusal_of(error)),
    };
    Run {
        progress: log.finish(),
        result,
    }
}
