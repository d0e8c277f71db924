//! The form that creates a secret or a config.

use hyper::{Method, Response, StatusCode};
use maud::{Html, html};
use serde::Serialize;
use swarmr_client::api;
use swarmr_http_server::{Body, Query, Refusal};
use swarmr_spec::config::Payload;
use swarmr_spec::file::FileKind;
use swarmr_spec::remote::ClientRole;

use crate::auth::UiUser;
use crate::layout::{Layout, forbidden, naming_hint};
use crate::parts::{message, path};
use crate::reply;

/// Returns the role that the API requires to create or change a secret or a config.
pub(super) fn required_role() -> ClientRole {
    api::secrets::renew("any").required_role()
}

const KINDS: [FileKind; 2] = [FileKind::Secret, FileKind::Config];

/// The body of the API request. `SecretSpec` refuses to write its content as JSON.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct NewFile<'a> {
    name: &'a str,
    data: Payload,
}

pub(crate) fn create_buttons(role: ClientRole) -> Html {
    html! {
        @if role >= required_role() {
            p.buttons {
                @for kind in KINDS { a.button href=(path(&["new", kind.word()])) { "Create " (kind.word()) } }
            }
        }
    }
}

/// Parses the path of the form.
pub(crate) fn parse(parts: &[&str]) -> Option<FileKind> {
    KINDS.into_iter().find(|kind| parts == ["new", kind.word()])
}

/// Renders the form or, if it was `submitted`, creates the object.
pub(crate) async fn respond(
    ui_user: &UiUser,
    kind: FileKind,
    submitted: Option<&Query>,
) -> Response<Body> {
    let title = format!("Create a {}", kind.word());
    let api = &ui_user.api_client;
    if api.role() < required_role() {
        return forbidden(ui_user, &title, api.role(), required_role());
    }
    let layout = Layout::of(ui_user, &title);
    let Some(form) = submitted else {
        return layout.answer(StatusCode::OK, render(ui_user, kind, "", "", None));
    };
    let name = form.get("name").unwrap_or_default().trim();
    let content = submitted_content(form);
    let file = NewFile {
        name,
        data: Payload(content.clone().into()),
    };
    let body = serde_json::to_vec(&file).unwrap_or_default();
    let collection = format!("{}s", kind.word());
    let request = api::collections::create(&collection).target();
    let created = api.change(Method::POST, &request, body, form.get("key"));
    let Err(refusal) = created.await else {
        return reply::redirect(&path(&[&collection, name]));
    };
    let content = match kind {
        FileKind::Secret => "",
        FileKind::Config => content.as_str(),
    };
    let page = render(ui_user, kind, name, content, Some(&refusal));
    layout.answer(refusal.status, page)
}

fn render(
    ui_user: &UiUser,
    kind: FileKind,
    name: &str,
    content: &str,
    refusal: Option<&Refusal>,
) -> Html {
    html! {
        (naming_hint(ui_user))
        form.fields.card method="post" {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            @if let Some(refusal) = refusal { p.refusal role="alert" { (message(&refusal.message)) } }
            div.field {
                label for="name" { "Name" }
                input #name name="name" value=(name) required autocomplete="off" autocapitalize="none"
                    spellcheck="false";
            }
            (content_field(kind, content, "create"))
            div.buttons {
                button.main { "Create " (kind.word()) }
                a.button href=(path(&["files"])) { "Cancel" }
            }
        }
    }
}

/// `verb` names the command that does the same with binary data.
pub(super) fn content_field(kind: FileKind, content: &str, verb: &str) -> Html {
    html! {
        div.field {
            label for="content" { "Content" }
            // Browsers drop the first line break of a text area.
            textarea #content name="content" rows="10" required autocomplete="off" autocapitalize="none"
                spellcheck="false" aria-describedby="content-hint" { "\n" (content) }
            p #content-hint .hint {
                "Stored as typed, including a final line break. "
                @if kind == FileKind::Secret { "It is never shown again, not even after an error. " }
                "For binary data, use " code { "swarmr " (kind.word()) " " (verb) } "."
            }
        }
    }
}

pub(super) fn submitted_content(form: &Query) -> String {
    // Browsers submit line breaks as CRLF.
    form.get("content")
        .unwrap_or_default()
        .replace("\r\n", "\n")
}
