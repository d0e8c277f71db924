//! The form that rotates a secret, as `swarmr secret update` does. That of a stack is rotated by a release.

use hyper::{Method, Response, StatusCode};
use maud::{Html, html};
use serde::Serialize;
use serde_json::{Value, json};
use swarmr_client::api;
use swarmr_client::deploy::DeployMode;
use swarmr_compose::NAMESPACE;
use swarmr_http_server::{Body, InProcessClient, Query, Refusal};
use swarmr_spec::config::{Payload, Templating};
use swarmr_spec::file::FileKind;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::service::Labels;
use swarmr_state::{Secret, State};

use super::file::{content_field, required_role, submitted_content};
use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::outcome::Subject;
use crate::parts::{links, message, path, stack_path};
use crate::stack::rotation;
use crate::{missing, reply};

/// The body of the API request, which replaces the whole spec.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Renewal<'a> {
    name: &'a str,
    labels: &'a Labels,
    templating: Option<&'a Templating>,
    data: Payload,
}

pub(crate) fn rotate_button(role: ClientRole, name: &str) -> Html {
    html! { @if role >= required_role() { a.button href=(path(&["secrets", name, "rotate"])) { "Rotate" } } }
}

/// Renders the form or, if it was `submitted`, stores the new version.
pub(crate) async fn respond(
    ui_user: &UiUser,
    name: &str,
    submitted: Option<&Query>,
) -> Response<Body> {
    let api = &ui_user.api_client;
    let state = api.state();
    let secret = match state.find_secret(name) {
        Ok(secret) => secret,
        Err(error) => return missing(ui_user, &error.to_string()),
    };
    let spec = &secret.spec;
    let title = format!("Rotate secret {}", spec.name);
    if api.role() < required_role() {
        return forbidden(ui_user, &title, api.role(), required_role());
    }
    let stack = spec.labels.get(NAMESPACE).map(String::as_str);
    let stack = stack.filter(|it| state.stack_history(it).is_some());
    let mut refusal = None;
    if let Some(form) = submitted {
        match rotate(api, secret, stack, form).await {
            Ok(next) => return reply::redirect(&next),
            Err(error) => refusal = Some(error),
        }
    }
    let effect = match stack {
        Some(stack) => release_effect(api, secret, stack).await,
        None => renewal_effect(&state, secret),
    };
    let status = refusal.as_ref().map_or(StatusCode::OK, |it| it.status);
    Layout::of(ui_user, &title).answer(status, render(ui_user, secret, &effect, refusal.as_ref()))
}

fn renewal(secret: &Secret, content: String) -> Value {
    let spec = &secret.spec;
    json!(Renewal {
        name: &spec.name,
        labels: &spec.labels,
        templating: spec.templating.as_ref(),
        data: Payload(content.into()),
    })
}

/// Returns the page that follows the rotation.
async fn rotate(
    api: &InProcessClient,
    secret: &Secret,
    stack: Option<&str>,
    form: &Query,
) -> Result<String, Refusal> {
    let name = &secret.spec.name;
    let page = path(&["secrets", name]);
    let version = form.get("version").unwrap_or_default();
    let renewal = renewal(secret, submitted_content(form));
    let Some(stack) = stack else {
        let request = api::secrets::renew(name).version(version).target();
        let body = renewal.to_string().into_bytes();
        api.change(Method::POST, &request, body, form.get("key"))
            .await?;
        // After a read through the API, this manager's own state has the new version too.
        drop(
            api.client()
                .call(api::collections::inspect("secrets", name))
                .await,
        );
        let number = api.state().find_secret(name).map_or(0, |it| it.number);
        return Ok(Subject::Secret(name.clone(), number).on(&page));
    };
    if version != secret.meta.version.to_string() {
        return Err(Refusal {
            status: StatusCode::CONFLICT,
            message:
                "Nothing was changed, because the secret has changed since you opened this form."
                    .to_owned(),
        });
    }
    let (_, release) = rotation::run(api, stack, renewal, DeployMode::Apply).await?;
    Ok(release.map_or(page, |it| {
        Subject::Release(stack.to_owned(), it).on(&stack_path(stack))
    }))
}

/// Renders a dry run. What it would do does not depend on the content.
async fn release_effect(api: &InProcessClient, secret: &Secret, stack: &str) -> Html {
    let planned = rotation::run(
        api,
        stack,
        renewal(secret, api.fresh_key()),
        DeployMode::DryRun,
    )
    .await;
    html! {
        p { "It begins a release of stack " (stack) ". If that is rolled back, the secret keeps its present value." }
        @match planned {
            Ok((notes, _)) if notes.is_empty() => p { "No running service uses it, so none will try the new value." },
            Ok((notes, _)) => ul.notes { @for note in &notes { li { (note) } } },
            Err(refusal) => p.refusal { (message(&refusal.message)) },
        }
    }
}

fn renewal_effect(state: &State, secret: &Secret) -> Html {
    let name = &secret.spec.name;
    let mut updated = Vec::new();
    let mut others = Vec::new();
    for service in state.services() {
        let spec = &service.spec;
        let is_mounted = spec
            .files()
            .any(|file| file.kind == FileKind::Secret && file.name == *name);
        if is_mounted && (service.job.is_none() || spec.schedule().is_some()) {
            updated.push(service.name());
        } else if spec
            .value_refs()
            .any(|value| value.kind == FileKind::Secret && value.name == *name)
        {
            others.push(service.name());
        }
    }
    html! {
        @if updated.is_empty() && others.is_empty() { p { "No running service uses it, so none will try the new value." } }
        @if !updated.is_empty() { p { "These services get a rolling update: " (links(updated, "services")) } }
        @if !others.is_empty() { p { "Restart these afterwards, if they read it only when they start: " (links(others, "services")) } }
    }
}

fn render(ui_user: &UiUser, secret: &Secret, effect: &Html, refusal: Option<&Refusal>) -> Html {
    let name = &secret.spec.name;
    html! {
        p { "This replaces version " (secret.number) ". It does not change a password that a database has stored." }
        (effect)
        form.fields.card method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            input type="hidden" name="version" value=(secret.meta.version);
            @if let Some(refusal) = refusal { p.refusal role="alert" { (message(&refusal.message)) } }
            (content_field(FileKind::Secret, "", "update"))
            div.buttons {
                button.main { "Rotate secret" }
                a.button href=(path(&["secrets", name])) { "Cancel" }
            }
        }
    }
}
