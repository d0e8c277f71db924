//! The confirmation page that returns a stack to an earlier release.

use hyper::{Response, StatusCode};
use maud::html;
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan, RollbackError, older_secrets_warning};
use swarmr_http_server::{Body, Query, Refusal};

use super::progress::{ProgressLog, Run, carry_out, outdated_preview};
use super::{prefix, required_role};
use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::outcome::Subject;
use crate::parts::{message, releases_path, stack_path};
use crate::reply;

/// Previews the rollback to release `to` or, if the form was `submitted`, applies it.
pub(crate) async fn respond(
    ui_user: &UiUser,
    stack: &str,
    to: u64,
    submitted: Option<&Query>,
) -> Response<Body> {
    let title = format!("Roll back {stack} to release {to}");
    let role = ui_user.role_for(&prefix(stack));
    if role < required_role() {
        return forbidden(ui_user, &title, role, required_role());
    }
    let mut last = run(ui_user, stack, to, submitted, DeployMode::DryRun).await;
    let is_planned = last.result.is_ok();
    let is_confirmed = is_planned && submitted.is_some_and(|it| last.progress.was_previewed(it));
    if is_confirmed {
        last = run(ui_user, stack, to, submitted, DeployMode::Apply).await;
    }
    let progress = &last.progress;
    let has_changes = !progress.changes.is_empty();
    let refusal = match last.result {
        Err(refusal) => Some(refusal),
        Ok(Some(release)) if is_confirmed => {
            return reply::redirect(
                &Subject::Release(stack.to_owned(), release).on(&stack_path(stack)),
            );
        }
        Ok(_) => (submitted.is_some() && !is_confirmed && has_changes).then(outdated_preview),
    };
    let can_apply = is_planned && !is_confirmed && has_changes;
    let body = html! {
        p { "The stack's services return to their specs in that release. The data in volumes does not change; to take it back too, restore a snapshot from the timeline." }
        section.card aria-labelledby="changes-heading" {
            h2 #changes-heading { @if is_confirmed { "Result of the rollback" } @else { "Planned changes" } }
            @if let Some(refusal) = &refusal { p.refusal role="alert" { (message(&refusal.message)) } }
            @else if !has_changes { p { "No changes: the stack already runs that release." } }
            (progress.render())
            form method="post" {
                input type="hidden" name="token" value=(ui_user.token);
                input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
                (progress.previewed_field())
                div.buttons {
                    @if can_apply { button.main { "Roll back" } }
                    a.button href=(releases_path(stack)) { @if can_apply { "Cancel" } @else { "Back to releases" } }
                }
            }
        }
    };
    let status = refusal.map_or(StatusCode::OK, |it| it.status);
    Layout::of(ui_user, &title)
        .below(&stack_path(stack))
        .answer(status, body)
}

async fn run(
    ui_user: &UiUser,
    stack: &str,
    to: u64,
    form: Option<&Query>,
    mode: DeployMode,
) -> Run {
    let client = ui_user.api_client.client();
    let log = ProgressLog::default();
    let mut change_log = ChangeLog::new(&log, mode, false);
    let refusal = |error| match error {
        RollbackError::Client(error) => error.into(),
        error @ RollbackError::Impossible { .. } => Refusal {
            status: StatusCode::CONFLICT,
            message: error.to_string(),
        },
    };
    let options = ReleaseOptions {
        rollback_to: Some(to),
        ..ReleaseOptions::default()
    };
    let planned = async {
        let mut plan = Plan::rollback(&client, stack, &options).await?;
        let warning = older_secrets_warning(&client, stack, to).await?;
        plan.preview.warnings.extend(warning);
        Ok::<_, RollbackError>(plan)
    };
    let result = match planned.await {
        Ok(plan) => carry_out(&plan, &client, form, &mut change_log).await,
        Err(error) => Err(refusal(error)),
    };
    Run {
        progress: log.finish(),
        result,
    }
}
