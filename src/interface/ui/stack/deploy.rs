//! Deploys a stack from a pasted Compose file, or again from the files and inputs of a release, or changes
//! only its variables.

use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_client::deploy::{ChangeLog, DeployMode, DeployOptions, Plan, ResolvePolicy};
use swarmr_compose::application::{is_environment, is_project};
use swarmr_compose::{Finding, stack_name};
use swarmr_control::releases::check_unchanged;
use swarmr_http_server::{Body, Query, Refusal};

use swarmr_state::State;

use super::draft::{Converted, Draft, Mistake};
use super::page;
use super::progress::{Progress, ProgressLog, Run, carry_out, outdated_preview, refusal_of};
use super::required_role;
use crate::auth::UiUser;
use crate::layout::Layout;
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

/// Renders the form, with the files of the stack's current release or of the one that is named. A link
/// cannot prefill it with anything else.
pub(crate) async fn show(ui_user: &UiUser, query: &Query) -> Response<Body> {
    let role = ui_user.api_client.role();
    if role < required_role() {
        let body = html! { p { "You are signed in as " (role) ", but deploying requires the " (required_role()) " role." } };
        return Layout::of(ui_user, "Deploy a stack").answer(StatusCode::OK, body);
    }
    let name = query.get("stack").unwrap_or_default();
    let state = ui_user.api_client.state();
    let named = query.get("release").filter(|_| query.get("only").is_none());
    let number = named.and_then(|it| it.parse().ok()).or_else(|| {
        let history = state.stack_history(name)?;
        Some(history.current().or(history.releases.last())?.number)
    });
    let draft = Draft::open(&state, name, number, query).await;
    page::render(ui_user, &draft, None)
}

/// Handles the submitted form: validates the files, runs a dry run, or deploys them.
pub(crate) async fn submit(ui_user: &UiUser, form: &Query) -> Response<Body> {
    let name = form.get("stack").unwrap_or_default().trim();
    let state = ui_user.api_client.state();
    let number: Option<u64> = form.get("release").and_then(|it| it.parse().ok());
    let mut draft = Draft::open(&state, name, number, form).await;
    draft.read(form);
    let action = form.get("do").unwrap_or_default();
    let converted = match obstacle(ui_user, &state, &draft) {
        Some(outcome) => Err(Box::new(outcome)),
        None => convert(&draft).await,
    };
    let respond = |outcome: Outcome| match action {
        // `compose.js` sends this request while the user types.
        "check" => reply::html(StatusCode::OK, page::findings(&draft, &outcome.findings)),
        _ => page::render(ui_user, &draft, Some(&outcome)),
    };
    let (converted, findings) = match converted {
        Ok(converted) => converted,
        Err(outcome) => return respond(*outcome),
    };
    let mut outcome = Outcome {
        findings,
        ..Outcome::default()
    };
    if action == "check" {
        return respond(outcome);
    }
    if let Err(why) = stack_name(name) {
        let message = format!("invalid stack name: {why}");
        return respond(Outcome::refused(StatusCode::BAD_REQUEST, message));
    }
    if let Converted::Files(redeployment, source) = &converted
        && is_project(source)
        && let Err(message) = check_unchanged(&state, name, &redeployment.stack.services)
    {
        return respond(Outcome::refused(StatusCode::CONFLICT, message));
    }
    if action != "deploy" || form.get("previewed").is_some() {
        let mut dry_run = run(ui_user, &draft, &converted, form, DeployMode::DryRun).await;
        if let Err(refusal) = dry_run.result {
            outcome.refusal = Some(refusal);
            return respond(outcome);
        }
        let is_edited = form.get("entered").is_some_and(|it| it != draft.digest());
        if action != "deploy" || is_edited || !dry_run.progress.was_previewed(form) {
            if let Converted::Files(redeployment, _) = converted {
                dry_run.progress.notes.extend(redeployment.kept);
            }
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

/// Returns why a draft cannot be deployed whatever its files contain.
fn obstacle(ui_user: &UiUser, state: &State, draft: &Draft) -> Option<Outcome> {
    let role = ui_user.api_client.role();
    if role < required_role() {
        let message = format!(
            "you are signed in as {role}, but deploying requires the {} role",
            required_role()
        );
        return Some(Outcome::refused(StatusCode::FORBIDDEN, message));
    }
    let newest = state.newest_release(&draft.name).map(|it| it.number);
    if let Some(shown) = draft.after.filter(|shown| newest != Some(*shown)) {
        let message = format!(
            "When this form was opened, the last attempt was release {shown}, which is no longer the stack's newest one. Copy your \
             changes, and start again from the stack's page."
        );
        return Some(Outcome::refused(StatusCode::CONFLICT, message));
    }
    let name = &draft.name;
    let deployed = &state.stack_history(name)?.current()?.source;
    let message = if is_project(deployed) && !is_project(&draft.source) {
        format!(
            "stack {name} is a project, and these files lack the defaults of \"swarmr deploy\"; use Redeploy on \
             the stack's page"
        )
    } else if draft.has_edited_files() && is_environment(deployed) {
        format!(
            "stack {name} is an environment, and keeping it apart from production needs the project; change \
             only its variables here, or edit the project and run \"swarmr deploy -E\""
        )
    } else {
        return None;
    };
    Some(Outcome::refused(StatusCode::CONFLICT, message))
}

async fn convert(draft: &Draft) -> Result<(Converted, Vec<Finding>), Box<Outcome>> {
    draft.convert().await.map_err(|mistake| {
        Box::new(match mistake {
            Mistake::Variables(message) => Outcome::refused(StatusCode::BAD_REQUEST, message),
            Mistake::Files(findings) => Outcome {
                findings,
                ..Outcome::default()
            },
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
    let plan = match converted {
        Converted::Variables(values) => {
            let options = ReleaseOptions::default();
            Plan::variables(&client, &draft.name, values, &options, &change_log).await
        }
        Converted::Files(redeployment, source) => {
            let current = state.stack_history(&draft.name).and_then(|it| it.current());
            let base = draft.base.as_ref().map(|it| it.number);
            let release_options = ReleaseOptions {
                keep_skipped: current.is_some_and(|it| Some(it.number) == base),
                pull_images: mode == DeployMode::Apply,
                // As `swarmr deploy` does.
                always_roll_back: is_project(source),
                ..ReleaseOptions::default()
            };
            // A dry run would assume that missing images get built, which the web UI never does.
            let planning = ChangeLog::new(&log, DeployMode::Apply, false);
            let (stack, source) = (redeployment.stack.clone(), source.clone());
            Plan::deployment(&options, &release_options, stack, source, &planning).await
        }
    };
    let result = match plan {
        Ok(plan) => carry_out(&plan, &client, Some(form), &mut change_log).await,
        Err(error) => Err(refusal_of(error)),
    };
    Run {
        progress: log.finish(),
        result,
    }
}
