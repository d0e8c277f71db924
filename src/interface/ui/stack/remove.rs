//! The confirmation page that removes a stack. Its volumes stay.

use hyper::{Response, StatusCode};
use maud::html;
use swarmr_client::deploy::{ChangeLog, DeployMode, REMOVAL_TIMEOUT, remove_stack};
use swarmr_http_server::{Body, Query, Refusal};

use super::progress::{Progress, ProgressLog, outdated_preview, refusal_of};
use super::{prefix, required_role};
use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::parts::{message, path, stack_path};
use crate::reply;

/// Previews the removal or, if the form was `submitted`, carries it out and responds when the tasks have stopped.
pub(crate) async fn respond(
    ui_user: &UiUser,
    stack: &str,
    submitted: Option<&Query>,
) -> Response<Body> {
    let title = format!("Remove stack {stack}");
    let role = ui_user.role_for(&prefix(stack));
    if role < required_role() {
        return forbidden(ui_user, &title, role, required_role());
    }
    let (mut progress, mut refusal) = run(ui_user, stack, DeployMode::DryRun).await;
    let mut can_apply = refusal.is_none() && !progress.changes.is_empty();
    if let Some(form) = submitted.filter(|_| can_apply) {
        if progress.was_previewed(form) {
            (progress, refusal) = run(ui_user, stack, DeployMode::Apply).await;
            if refusal.is_none() {
                return reply::redirect(&path(&["stacks"]));
            }
            can_apply = false;
        } else {
            refusal = Some(outdated_preview());
        }
    }
    let body = html! {
        p { "The services stop, dependants first, and the stack's releases are forgotten. Its volumes and their data stay." }
        section.card aria-labelledby="changes-heading" {
            h2 #changes-heading { "Changes" }
            @if let Some(refusal) = &refusal { p.refusal role="alert" { (message(&refusal.message)) } }
            @else if !can_apply { p { "There is nothing to remove." } }
            (progress.render())
            form method="post" {
                input type="hidden" name="token" value=(ui_user.token);
                input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
                (progress.previewed_field())
                div.buttons {
                    @if can_apply { button.main.removes { (title) } a.button href=(stack_path(stack)) { "Cancel" } }
                    @else { a.button href=(path(&["stacks"])) { "Back to stacks" } }
                }
            }
        }
    };
    Layout::of(ui_user, &title).answer(refusal.map_or(StatusCode::OK, |it| it.status), body)
}

async fn run(ui_user: &UiUser, stack: &str, mode: DeployMode) -> (Progress, Option<Refusal>) {
    let client = ui_user.api_client.client();
    let log = ProgressLog::default();
    let mut change_log = ChangeLog::new(&log, mode, false);
    let removed = remove_stack(&client, stack, Some(REMOVAL_TIMEOUT), true, &mut change_log).await;
    let errors = removed.map_or_else(|error| vec![error], |it| it.errors);
    let refusal = errors
        .into_iter()
        .map(refusal_of)
        .reduce(|first, next| Refusal {
            message: format!("{}\n{}", first.message, next.message),
            ..first
        });
    (log.finish(), refusal)
}
