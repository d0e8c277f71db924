//! The confirmation page for a change, and its execution.

use hyper::{Method, Response, StatusCode};
use maud::{Markup, html};
use swarmr_api_types::format::planning::rehearsed;
use swarmr_api_types::planning::DryRun;
use swarmr_docker_api::{Body, InProcessClient, Refusal, UiRequest};

use super::Plan;
use crate::frame::Frame;
use crate::gate::Visitor;
use crate::reply;

/// Maximum number of dry-run steps shown. There may be thousands.
const STEPS: usize = 100;

impl Plan {
    /// Returns whether the user still has to choose a number.
    const fn is_open(&self) -> bool {
        self.choice.is_some() && self.rehearsal.is_none()
    }

    /// Returns whether the change removes an object.
    fn removes(&self) -> bool {
        self.method == Method::DELETE
    }
}

/// Renders the effects of a change, with a button to confirm it.
pub(crate) async fn ask(visitor: &Visitor, plan: &Plan) -> Response<Body> {
    let told = tell(&visitor.insider, plan).await;
    let status = told
        .as_ref()
        .map_or_else(|refusal| refusal.status, |_| StatusCode::OK);
    question(visitor, plan, status, told)
}

/// Applies a change and redirects to the result.
pub(crate) async fn make(visitor: &Visitor, visit: &UiRequest, plan: Plan) -> Response<Body> {
    if plan.is_open() {
        return question(visitor, &plan, StatusCode::BAD_REQUEST, Ok(String::new()));
    }
    let (method, body) = (plan.method.clone(), plan.body.clone());
    let key = visit.form.get("key");
    let insider = &visitor.insider;
    match insider.change(method, &plan.target, body, key).await {
        Ok(_) => reply::redirect(&plan.after),
        Err(refusal) => question(visitor, &plan, refusal.status, Err(refusal)),
    }
}

/// Runs the dry run and formats it as `swarmr service plan` does.
async fn tell(insider: &InProcessClient, plan: &Plan) -> Result<String, Refusal> {
    let Some(target) = &plan.rehearsal else {
        return Ok(String::new());
    };
    let body = plan.body.clone();
    let answer = insider.change(Method::POST, target, body, None).await?;
    let mut rehearsal: DryRun = serde_json::from_slice(&answer).unwrap_or_default();
    if rehearsal.steps.len() > STEPS {
        rehearsal.steps.truncate(STEPS);
        rehearsal.cut_short = true;
    }
    rehearsal.waiting.truncate(STEPS);
    Ok(rehearsed(&rehearsal))
}

fn question(
    visitor: &Visitor,
    plan: &Plan,
    status: StatusCode,
    told: Result<String, Refusal>,
) -> Response<Body> {
    let can_be_made = told.is_ok() && !plan.is_open();
    let body = html! {
        p { (plan.effect) }
        @if let Some(now) = plan.choice { (chooser(now)) }
        @match told {
            Err(refusal) => p.refusal role="alert" { (refusal.message) },
            Ok(steps) => @if !steps.is_empty() {
                h2 { "What would happen, and after how many seconds" }
                pre tabindex="0" { (steps) }
            },
        }
        @if can_be_made {
            form method="post" {
                input type="hidden" name="token" value=(visitor.token);
                input type="hidden" name="key" value=(visitor.insider.fresh_key());
                @for (name, value) in &plan.said { input type="hidden" name=(name) value=(value); }
                button.main.removes[plan.removes()] { (plan.title) }
            }
        }
        p { a href=(plan.back) { "Back, and change nothing" } }
    };
    Frame::of(visitor, &plan.title).answer(status, body)
}

fn chooser(now: u64) -> Markup {
    html! {
        form {
            label {
                "Tasks "
                input type="number" name="replicas" min="0" max="100000" required value=(now);
            }
            button { "Show what that would do" }
        }
    }
}
