//! The confirmation page that returns a stack's data, and by default its code, to a snapshot or a backup.

use hyper::{Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::release_plan::ReleaseOptions;
use swarmr_api_types::stack_restore::{RestoreOptions, RestorePlan, RestoredCode};
use swarmr_client::deploy::{ChangeLog, DeployMode, Plan};
use swarmr_http_server::{Body, Query, Refusal};

use super::progress::{ProgressLog, outdated_preview, refusal_of};
use super::{prefix, required_role};
use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::live::digest;
use crate::outcome::Subject;
use crate::parts::{ago, links, message, stack_path};
use crate::reply;

/// The values of the parameter `code`, and their labels.
const CODES: [(&str, Option<RestoredCode>, &str); 3] = [
    ("", None, "the snapshot's, if possible"),
    ("snapshot", Some(RestoredCode::Snapshot), "the snapshot's"),
    (
        "current",
        Some(RestoredCode::Current),
        "current, with its migrations",
    ),
];

/// Previews the restore that `params` select or, if they were submitted with that preview, begins it.
pub(crate) async fn respond(
    ui_user: &UiUser,
    stack: &str,
    params: &Query,
    is_submitted: bool,
) -> Response<Body> {
    let title = format!("Restore stack {stack}");
    let role = ui_user.role_for(&prefix(stack));
    if role < required_role() {
        return forbidden(ui_user, &title, role, required_role());
    }
    let client = ui_user.api_client.client();
    let planned = Plan::restore(&client, stack, &options(params)).await;
    let mut refusal = None;
    let mut preview = None;
    let is_confirmed = is_submitted && params.get("do") != Some("preview");
    match planned {
        Err(error) => refusal = Some(Refusal::from(error)),
        Ok(plan) => {
            let previewed = identify(ui_user, stack, &plan, params);
            if is_confirmed && params.get("previewed") != Some(previewed.as_str()) {
                refusal = Some(outdated_preview());
            } else if is_confirmed {
                match plan.begin_restore(&client).await {
                    Ok(id) => {
                        return reply::redirect(&Subject::Operation(id).on(&stack_path(stack)));
                    }
                    Err(error) => refusal = Some(error.into()),
                }
            }
            preview = Some(confirmation(ui_user, stack, &plan, &previewed));
        }
    }
    let body = html! {
        p { "All services stop while the data is replaced. The replaced data is kept as a snapshot, from which this can be undone." }
        // One form, so that the confirmation submits the choices as they are on the screen.
        form.confirm method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            (chooser(params))
            @if let Some(refusal) = &refusal { p.refusal role="alert" { (message(&refusal.message)) } }
            (preview.unwrap_or_else(|| cancel(stack)))
        }
    };
    Layout::of(ui_user, &title)
        .below(&stack_path(stack))
        .answer(refusal.map_or(StatusCode::OK, |it| it.status), body)
}

fn param<'a>(params: &'a Query, name: &str) -> &'a str {
    params.get(name).unwrap_or_default().trim()
}

fn options(params: &Query) -> ReleaseOptions {
    let code = CODES
        .into_iter()
        .find(|(value, ..)| *value == param(params, "code"));
    ReleaseOptions {
        restore: Some(RestoreOptions {
            id: param(params, "id").to_owned(),
            time: param(params, "time").to_owned(),
            code: code.and_then(|(_, code, _)| code),
            ..RestoreOptions::default()
        }),
        ..ReleaseOptions::default()
    }
}

/// Identifies a preview. The same restore has the same plan again afterwards, so its own operation outdates it.
fn identify(ui_user: &UiUser, stack: &str, plan: &Plan, params: &Query) -> String {
    let state = ui_user.api_client.state();
    let operations = state
        .operations()
        .filter(|it| it.spec.stacks.contains(stack));
    let last = operations.map(|it| it.id).max().unwrap_or_default();
    let choices = digest(&["id", "time", "code"].map(|name| param(params, name)));
    format!("{}-{last}-{choices}", plan.preview.digest)
}

fn chooser(params: &Query) -> Html {
    html! {
        p.tools.search {
            @match param(params, "id") {
                "" => label { "Not after " input name="time" value=(param(params, "time")) placeholder="48h, or a time"; },
                id => { input type="hidden" name="id" value=(id); }
            }
            label {
                "Release "
                select name="code" {
                    @for (value, _, label) in CODES { option value=(value) selected[value == param(params, "code")] { (label) } }
                }
            }
            button name="do" value="preview" { "Preview" }
        }
    }
}

fn cancel(stack: &str) -> Html {
    html! { a.button href=(stack_path(stack)) { "Cancel" } }
}

fn confirmation(ui_user: &UiUser, stack: &str, plan: &Plan, previewed: &str) -> Html {
    let log = ProgressLog::default();
    if let Err(error) = plan.report(&mut ChangeLog::new(&log, DeployMode::DryRun, false)) {
        return html! { p.refusal { (message(&refusal_of(error.into()).message)) } };
    }
    let Some(RestorePlan {
        snapshot: Some(snapshot),
        volumes,
        losses,
    }) = &plan.preview.restore
    else {
        return html! { p.refusal { "The manager has planned no restore." } };
    };
    html! {
        section.card aria-labelledby="changes-heading" {
            h2 #changes-heading { "Planned changes" }
            p {
                "Snapshot " code { (snapshot.id) } " ("
                (ago(snapshot.time, ui_user.api_client.now())) ", " (snapshot.cause_in_words()) ") replaces "
                (links(volumes.iter().map(|it| it.name.as_str()), "volumes")) "."
            }
            (log.finish().render())
            @for loss in losses { p { strong { (loss) } } }
            input type="hidden" name="previewed" value=(previewed);
            div.buttons { button.main.removes { "Replace the data" } (cancel(stack)) }
        }
    }
}
