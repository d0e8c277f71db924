//! The confirmation page for a change, and its execution.

use hyper::{Method, Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::format::planning::format_dry_run;
use swarmr_api_types::planning::DryRun;
use swarmr_http_server::{Body, InProcessClient, Refusal, UiRequest};

use super::after::carry_out;
use super::{After, Choice, PendingChange, rehearsal};
use crate::auth::UiUser;
use crate::layout::Layout;
use crate::parts::message;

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

    /// Returns whether the change removes an object or loses data.
    fn removes(&self) -> bool {
        self.method == Method::DELETE
            || matches!(
                self.after,
                After::Operation {
                    loses_data: true,
                    ..
                }
            )
    }

    /// Returns the value that the user has chosen.
    fn chosen(&self) -> Option<String> {
        match self.choice.as_ref()? {
            Choice::Replicas(replicas) => Some(replicas.to_string()),
            Choice::Node { selected, .. } => selected.map(|it| it.to_string()),
        }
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
        return confirmation_page(ui_user, &plan, StatusCode::BAD_REQUEST, Ok(Html::default()));
    }
    let form = &ui_request.form;
    // A choice that was changed after the preview gets its own.
    let previewed = form.get("previewed");
    if form.get("do") == Some("preview")
        || previewed.is_some_and(|it| Some(it) != plan.chosen().as_deref())
    {
        return show_confirmation(ui_user, &plan).await;
    }
    match carry_out(&ui_user.api_client, &plan, form.get("key")).await {
        Ok(response) => response,
        Err(refusal) => confirmation_page(ui_user, &plan, refusal.status, Err(refusal)),
    }
}

async fn preview(api_client: &InProcessClient, plan: &PendingChange) -> Result<Html, Refusal> {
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

pub(super) fn confirmation_page(
    ui_user: &UiUser,
    plan: &PendingChange,
    status: StatusCode,
    outcome: Result<Html, Refusal>,
) -> Response<Body> {
    let denial = rehearsal::authorize(&ui_user.api_client, plan).err();
    let can_apply = outcome.is_ok() && denial.is_none() && !plan.needs_choice();
    let result = match outcome {
        Err(refusal) => html! {
            p.refusal role="alert" { (message(&refusal.message)) }
            // The form's version is stale after a conflict, and a reload would send it again.
            @if denial.is_none() { p { a href="" { "Preview it again" } } }
        },
        Ok(preview) => html! {
            @if let Some(denial) = &denial { p.refusal { "You cannot make this change: " (message(&denial.message)) } }
            (preview)
        },
    };
    let body = html! {
        @if !plan.effect.is_empty() { p { (plan.effect) } }
        @if can_apply {
            form.confirm method="post" {
                input type="hidden" name="token" value=(ui_user.token);
                input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
                @if let Some(choice) = &plan.choice {
                    input type="hidden" name="previewed" value=[plan.chosen()];
                    p.tools { (chooser(choice)) button name="do" value="preview" { "Preview" } }
                }
                // The choice comes first, and so overrides its earlier value.
                @for (name, value) in &plan.params { input type="hidden" name=(name) value=(value); }
                (result)
                button.main.removes[plan.removes()] { (plan.title) }
            }
        } @else {
            @if let Some(choice) = &plan.choice { form { (chooser(choice)) button { "Preview" } } }
            (result)
        }
        p { a href=(plan.back) { "Cancel" } }
    };
    Layout::of(ui_user, &plan.title)
        .below(&plan.back)
        .answer(status, body)
}

pub(super) fn planned_steps(steps: &str) -> Html {
    html! {
        @if !steps.is_empty() {
            h2 { "Planned steps (seconds after the change)" }
            pre tabindex="0" { (steps) }
        }
    }
}

fn chooser(choice: &Choice) -> Html {
    html! {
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
    }
}
