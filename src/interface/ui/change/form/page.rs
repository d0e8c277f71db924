//! Renders the service form, and the preview beside it.

use hyper::Response;
use maud::{Html, html};
use swarmr_api_types::format::{familiar_image, natural};
use swarmr_http_server::{Body, Refusal};

use super::lists::label_routes;
use super::{Difference, Draft, Field, Outcome};
use crate::auth::UiUser;
use crate::change::confirm::planned_steps;
use crate::credentials;
use crate::layout::{self, Layout, naming_hint};
use crate::live::digest;
use crate::parts::{Tone, message, path, state};

/// Maximum height of a text area, in lines.
const MAX_ROWS: usize = 16;
/// Maximum number of names suggested below a field.
const MAX_SUGGESTIONS: usize = 12;

fn title(draft: &Draft<'_>) -> String {
    match draft.service {
        Some(service) => format!("Edit service {}", service.name()),
        None => "Create a service".to_owned(),
    }
}

pub(super) fn forbidden(ui_user: &UiUser, draft: &Draft<'_>, refusal: &Refusal) -> Response<Body> {
    layout::refused(ui_user, &title(draft), refusal)
}

pub(super) fn render(ui_user: &UiUser, draft: &Draft<'_>, outcome: &Outcome) -> Response<Body> {
    let hidden = html! {
        input type="hidden" name="token" value=(ui_user.token);
        input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
    };
    let body = html! {
        @if draft.service.is_none() { (naming_hint(ui_user)) }
        (form(draft, outcome, &hidden))
    };
    Layout::of(ui_user, &title(draft)).answer(outcome.status(), body)
}

pub(super) fn form(draft: &Draft<'_>, outcome: &Outcome, hidden: &Html) -> Html {
    // By ID, so that the form cannot change another service that is given the same name later.
    let (action, back) = match draft.service {
        Some(service) => (
            path(&["services", &service.id.to_string(), "edit"]),
            path(&["services", service.name()]),
        ),
        None => (path(&["new", "service"]), path(&["services"])),
    };
    let fields = draft.fields().iter().copied();
    let (short, others): (Vec<Field>, Vec<Field>) = fields.partition(|it| it.is_short());
    html! {
        form.editor method="post" action=(action) {
            (hidden)
            div.fields.card {
                @for field in others {
                    @if hides_credentials(draft, field) {
                        details { summary { "Show the environment, which has credentials" } (input(draft, outcome, field)) }
                    } @else { (input(draft, outcome, field)) }
                }
                div.pairs { @for field in short { (input(draft, outcome, field)) } }
                // The first button is the one that the Enter key presses.
                div.buttons {
                    button name="do" value="preview" formaction={ (action) "#preview" } { "Preview" }
                    a.button href=(back) { "Cancel" }
                }
            }
            section #preview .card tabindex="-1" aria-labelledby="preview-heading" {
                h2 #preview-heading { "Preview" }
                (preview(draft, outcome))
            }
        }
    }
}

/// An edited environment stays visible.
fn hides_credentials(draft: &Draft<'_>, field: Field) -> bool {
    let text = draft.text(field);
    field == Field::Environment
        && text == draft.stored_text(field)
        && text.lines().any(|line| credentials::find(line).is_some())
}

fn input(draft: &Draft<'_>, outcome: &Outcome, field: Field) -> Html {
    let name = field.name();
    let text = draft.text(field);
    let error = outcome.errors.get(&field);
    let hint_id = format!("{name}-hint");
    let error_id = format!("{name}-error");
    let described = match error {
        Some(_) => Some(&error_id),
        None => field.hint().map(|_| &hint_id),
    };
    let invalid = error.map(|_| "true");
    html! {
        div.field {
            label for=(name) { (field.label()) }
            // An input element would drop the line breaks of a probe's script.
            @if field.is_list() || text.contains('\n') {
                @let rows = (text.lines().count() + 1).clamp(2, MAX_ROWS);
                // Browsers drop the first line break of a text area.
                textarea id=(name) name=(name) rows=(rows) spellcheck="false" aria-invalid=[invalid]
                    aria-describedby=[described] { "\n" (text) }
            } @else {
                input id=(name) name=(name) value=(text) required[field.is_required()] autocomplete="off"
                    autocapitalize="none" spellcheck="false" aria-invalid=[invalid] aria-describedby=[described];
            }
            @if draft.service.is_some() {
                input type="hidden" name=(field.original()) value=(digest(&draft.stored_text(field)));
            }
            @if let Some(error) = error { p.refusal id=(error_id) { (error) } }
            @if let Some((syntax, example)) = field.hint() {
                p.hint id=(hint_id) { (syntax) ", such as " code { (example) } }
            }
            (field_extras(draft, field))
        }
    }
}

/// Renders what belongs to a field but is not in its text.
fn field_extras(draft: &Draft<'_>, field: Field) -> Html {
    let image = &draft.base.task_template.container_spec.image;
    let names = attachable(draft, field);
    html! {
        @if field == Field::Image && familiar_image(image) != image {
            label {
                input type="checkbox" name="resolve" value="1" checked[draft.resolves];
                "Use the newest image with this tag"
            }
        }
        @if field == Field::Routes {
            @for route in label_routes(&draft.base) {
                p.hint { "A label also defines " code { (route) } ". That route is kept." }
            }
        }
        @if !names.is_empty() {
            p.hint {
                "Available: " (names[..names.len().min(MAX_SUGGESTIONS)].join(", "))
                @if names.len() > MAX_SUGGESTIONS { " and " (names.len() - MAX_SUGGESTIONS) " more" }
            }
        }
    }
}

/// Returns the names of the objects that a field can attach.
fn attachable<'a>(draft: &Draft<'a>, field: Field) -> Vec<&'a str> {
    let state = draft.state;
    let mut names: Vec<&str> = match field {
        Field::Secrets => state.secrets().map(|it| it.spec.name.as_str()).collect(),
        Field::Configs => state.configs().map(|it| it.spec.name.as_str()).collect(),
        Field::Networks => {
            let networks = state.networks().filter(|it| !it.spec.ingress);
            networks.map(|it| it.name()).collect()
        }
        _ => Vec::new(),
    };
    // Only networks can be shared between namespaces.
    if let Some(service) = draft.service.filter(|_| field != Field::Networks) {
        let namespace = state.namespace_of(service.name());
        names.retain(|name| state.namespace_of(name) == namespace);
    }
    names.sort_by(|one, other| natural::compare(one, other));
    names
}

fn preview(draft: &Draft<'_>, outcome: &Outcome) -> Html {
    let conflicts: Vec<&str> = draft.conflicts.iter().map(|it| it.label()).collect();
    html! {
        @if !conflicts.is_empty() {
            p.refusal role="alert" {
                "Someone else changed these settings while you were editing them: " (conflicts.join(", "))
                ". Your input would replace their change, so check the preview."
            }
        } @else if outcome.is_outdated {
            p.refusal role="alert" { "Nothing was applied, because the change differs from its preview. Check it again." }
        }
        @for (field, error) in &outcome.errors {
            p.refusal role="alert" { a href={ "#" (field.name()) } { (field.label()) } ": " (error) }
        }
        @if let Some(refusal) = &outcome.refusal { p.refusal role="alert" { (message(&refusal.message)) } }
        @for warning in &outcome.warnings { p { (state(Tone::Busy, warning)) } }
        @match outcome.differences.as_deref() {
            None if outcome.errors.is_empty() => p.next { "Nothing changes until you have previewed and confirmed it." },
            None => {}
            Some([]) => p { "No changes." },
            Some(differences) => {
                (changes(differences))
                @if let Some(stack) = draft.base.stack() {
                    p.next { "The next deployment of stack " (stack) " will undo this, unless its Compose file is changed too." }
                }
                @if outcome.refusal.is_none() {
                    input type="hidden" name="previewed" value=(digest(&differences));
                    p.buttons {
                        button.main name="do" value="apply" {
                            @if draft.service.is_some() { "Apply changes" } @else { "Create service" }
                        }
                    }
                }
                (planned_steps(&outcome.steps))
            }
        }
    }
}

fn changes(differences: &[Difference]) -> Html {
    html! {
        dl.difference {
            @for difference in differences {
                dt { (difference.setting) }
                dd {
                    @for line in &difference.removed { del { "− " (line) } }
                    @for line in &difference.added { ins { "+ " (line) } }
                }
            }
        }
    }
}
