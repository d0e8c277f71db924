//! The confirmation page for a change, and its execution.

use hyper::{Method, Response, StatusCode};
use maud::{Markup, html};
use swarmr_api_types::format::planning::format_dry_run;
use swarmr_api_types::image::ImageRemoved;
use swarmr_api_types::planning::DryRun;
use swarmr_api_types::route::Route;
use swarmr_http_server::{Body, InProcessClient, Refusal, UiRequest};

use super::{Choice, PendingChange, rehearsal};
use crate::auth::UiUser;
use crate::layout::Layout;
use crate::parts::message;
use crate::reply;

/// Maximum number of dry-run steps shown. There may be thousands.
const STEPS: usize = 100;

impl PendingChange {
    /// Returns whether the user still has to make a choice.
    const fn needs_choice(&self) -> bool {
        match &self.choice {
            None => false,
            Some(Choice::Replicas(_)) => self.dry_run.is_none(),
            Some(Choice::Node { is_submitted, .. }) => !*is_submitted,
        }
    }

    /// Returns whether the change removes an object.
    fn removes(&self) -> bool {
        self.method == Method::DELETE
    }
}

/// Renders the effects of a change, with a button to confirm it.
pub(crate) async fn show_confirmation(ui_user: &UiUser, plan: &PendingChange) -> Response<Body> {
    let outcome = preview(&ui_user.api_client, plan).await;
    let status = outcome
        .as_ref()
        .map_or_else(|refusal| refusal.status, |_| StatusCode::OK);
    confirmation_page(ui_user, plan, status, outcome)
}

/// Applies a change and redirects to the result.
pub(crate) async fn apply(
    ui_user: &UiUser,
    ui_request: &UiRequest,
    plan: PendingChange,
) -> Response<Body> {
    if plan.needs_choice() {
        return confirmation_page(
            ui_user,
            &plan,
            StatusCode::BAD_REQUEST,
            Ok(Markup::default()),
        );
    }
    let method = plan.method.clone();
    let body = plan.body.clone();
    let key = ui_request.form.get("key");
    let api_client = &ui_user.api_client;
    let response = api_client.change(method, &plan.target, body, key).await;
    match response.and_then(|response| check_response(&plan, &response)) {
        Ok(()) => reply::redirect(&plan.after),
        Err(refusal) => confirmation_page(ui_user, &plan, refusal.status, Err(refusal)),
    }
}

/// Fails if the API has answered with a success, but names nodes on which the change failed.
fn check_response(plan: &PendingChange, response: &[u8]) -> Result<(), Refusal> {
    if !matches!(rehearsal::route_of(plan), Route::ImageRemove(_)) {
        return Ok(());
    }
    let removed: ImageRemoved = serde_json::from_slice(response).unwrap_or_default();
    if removed.errors.is_empty() {
        return Ok(());
    }
    let errors = removed.errors.iter();
    let mut lines: Vec<String> = errors
        .map(|it| format!("Cannot remove it from node {}: {}", it.hostname, it.error))
        .collect();
    if !removed.nodes.is_empty() {
        lines.push(format!("It was removed from {}.", removed.nodes.join(", ")));
    }
    Err(Refusal {
        status: StatusCode::CONFLICT,
        message: lines.join("\n"),
    })
}

async fn preview(api_client: &InProcessClient, plan: &PendingChange) -> Result<Markup, Refusal> {
    match (&plan.choice, &plan.dry_run) {
        (
            Some(Choice::Node {
                refusal: Some(why), ..
            }),
            _,
        ) => Err(Refusal {
            status: StatusCode::CONFLICT,
            message: why.clone(),
        }),
        (_, Some(target)) => {
            let steps = dry_run(api_client, target, plan.body.clone()).await?;
            Ok(planned_steps(&steps))
        }
        (_, None) => rehearsal::try_out(api_client, plan).await,
    }
}

/// Runs a dry run and formats it as `swarmr service plan` does.
pub(super) async fn dry_run(
    api_client: &InProcessClient,
    target: &str,
    body: Vec<u8>,
) -> Result<String, Refusal> {
    let response = api_client.change(Method::POST, target, body, None).await?;
    let mut dry_run: DryRun = serde_json::from_slice(&response).unwrap_or_default();
    if dry_run.steps.len() > STEPS {
        dry_run.steps.truncate(STEPS);
        dry_run.cut_short = true;
    }
    dry_run.waiting.truncate(STEPS);
    Ok(format_dry_run(&dry_run))
}

fn confirmation_page(
    ui_user: &UiUser,
    plan: &PendingChange,
    status: StatusCode,
    outcome: Result<Markup, Refusal>,
) -> Response<Body> {
    let denial = rehearsal::authorize(&ui_user.api_client, plan).err();
    let can_apply = outcome.is_ok() && denial.is_none() && !plan.needs_choice();
    let body = html! {
        @if !plan.effect.is_empty() { p { (plan.effect) } }
        @if let Some(choice) = &plan.choice { (chooser(choice)) }
        @match outcome {
            Err(refusal) => {
                p.refusal role="alert" { (message(&refusal.message)) }
                // The form's version is stale after a conflict, and a reload would send it again.
                @if denial.is_none() { p { a href="" { "Preview it again" } } }
            }
            Ok(preview) => {
                @if let Some(denial) = &denial { p.refusal { "You cannot make this change: " (message(&denial.message)) } }
                (preview)
            }
        }
        @if can_apply {
            form #confirm method="post" {
                input type="hidden" name="token" value=(ui_user.token);
                input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
                @for (name, value) in &plan.params { input type="hidden" name=(name) value=(value); }
                button.main.removes[plan.removes()] { (plan.title) }
            }
        }
        p { a href=(plan.back) { "Cancel" } }
    };
    Layout::of(ui_user, &plan.title).answer(status, body)
}

pub(super) fn planned_steps(steps: &str) -> Markup {
    html! {
        @if !steps.is_empty() {
            h2 { "Planned steps (seconds after the change)" }
            pre tabindex="0" { (steps) }
        }
    }
}

fn chooser(choice: &Choice) -> Markup {
    html! {
        form #chooser {
            @match choice {
                Choice::Replicas(now) => label {
                    "Replicas "
                    input type="number" name="replicas" min="0" max="100000" required value=(now);
                },
                Choice::Node { nodes, selected, .. } => label {
                    "Node "
                    select name="node" required {
                        @for (id, name) in nodes { option value=(id) selected[Some(*id) == *selected] { (name) } }
                    }
                },
            }
            button { "Preview" }
        }
    }
}
