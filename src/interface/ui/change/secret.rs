//! The form that rotates a secret, as `swarmr secret update` does.

use hyper::{Method, Response, StatusCode};
use maud::{Markup, html};
use serde::Serialize;
use swarmr_client::api;
use swarmr_http_server::{Body, Query, Refusal};
use swarmr_spec::config::{Payload, Templating};
use swarmr_spec::file::FileKind;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::service::Labels;
use swarmr_state::{Secret, State};

use super::file::{ROLE, content_field, submitted_content};
use crate::auth::UiUser;
use crate::layout::{Layout, forbidden};
use crate::parts::{links, path};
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

pub(crate) fn rotate_button(role: ClientRole, name: &str) -> Markup {
    html! { @if role >= ROLE { a.button href=(path(&["secrets", name, "rotate"])) { "Rotate" } } }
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
    if api.role() < ROLE {
        return forbidden(ui_user, &title, api.role(), ROLE);
    }
    let layout = Layout::of(ui_user, &title);
    let Some(form) = submitted else {
        return layout.answer(StatusCode::OK, render(ui_user, &state, secret, None));
    };
    let renewal = Renewal {
        name: &spec.name,
        labels: &spec.labels,
        templating: spec.templating.as_ref(),
        data: Payload(submitted_content(form).into()),
    };
    let body = serde_json::to_vec(&renewal).unwrap_or_default();
    let query = [("version", form.get("version").unwrap_or_default())];
    let request = api::secrets::renew(&spec.name).query(&query).target();
    match api
        .change(Method::POST, &request, body, form.get("key"))
        .await
    {
        Ok(_) => reply::redirect(&path(&["secrets", &spec.name])),
        Err(refusal) => layout.answer(
            refusal.status,
            render(ui_user, &state, secret, Some(&refusal)),
        ),
    }
}

fn render(ui_user: &UiUser, state: &State, secret: &Secret, refusal: Option<&Refusal>) -> Markup {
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
        p { "This replaces version " (secret.number) ". It does not change a password that a database has stored." }
        @if !updated.is_empty() { p { "These services get a rolling update: " (links(updated, "services")) } }
        @if !others.is_empty() { p { "Restart these afterwards, if they read it only when they start: " (links(others, "services")) } }
        form.fields.card method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            input type="hidden" name="version" value=(secret.meta.version);
            @if let Some(refusal) = refusal { p.refusal role="alert" { (refusal.message) } }
            (content_field(FileKind::Secret, "", "update"))
            div.buttons {
                button.main { "Rotate secret" }
                a.button href=(path(&["secrets", name])) { "Cancel" }
            }
        }
    }
}
