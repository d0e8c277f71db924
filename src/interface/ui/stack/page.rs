//! Renders the form that deploys a stack, with its diagnostics and its preview.

use hyper::{Response, StatusCode};
use maud::{Markup, html};
use swarmr_compose::Finding;
use swarmr_http_server::Body;

use super::deploy::Outcome;
use super::draft::{Draft, Variable, file_field};
use crate::asset::COMPOSE;
use crate::auth::UiUser;
use crate::credentials;
use crate::layout::{Layout, naming_hint};
use crate::parts::{Tone, count, file_name, path, release_link, state};

/// The height of an empty text area for a file, and the maximum for a stored one, in lines.
const ROWS: usize = 24;
const MIN_ROWS: usize = 6;

/// `outcome` is `None` until the form has been submitted.
pub(super) fn render(ui_user: &UiUser, draft: &Draft, outcome: Option<&Outcome>) -> Response<Body> {
    let title = match draft.base {
        Some(_) => format!("Redeploy stack {}", draft.name),
        None => "Deploy a stack".to_owned(),
    };
    let action = path(&["stacks", "deploy"]);
    let found = outcome.map_or(&[][..], |it| &it.findings);
    let body = html! {
        (introduction(ui_user, draft))
        form.compose method="post" action={ (action) "#preview" } {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            @match &draft.base {
                Some(base) => {
                    input type="hidden" name="stack" value=(draft.name);
                    input type="hidden" name="release" value=(base.release);
                }
                None => label { "Stack " input name="stack" required value=(draft.name) autocomplete="off"; },
            }
            div.sources { @for index in 0..draft.source.files.len() { (file(draft, index)) } }
            div #findings role="status" { (findings(draft, found)) }
            (variables(draft, outcome.is_some()))
            label {
                input type="checkbox" name="prune" value="1" checked[draft.prunes];
                " Remove services that are no longer in the file"
            }
            div.buttons {
                button name="do" value="plan" { "Preview" }
                a.button href=(path(&["stacks"])) { "Cancel" }
            }
            @if let Some(outcome) = outcome { (preview(outcome)) }
        }
        script type="module" src=(COMPOSE.href()) {}
    };
    let status = outcome.map_or(StatusCode::OK, Outcome::status);
    Layout::of(ui_user, &title).answer(status, body)
}

fn introduction(ui_user: &UiUser, draft: &Draft) -> Markup {
    let cluster = ui_user.api_client.state();
    let exists = cluster.stack_services(&draft.name).next().is_some();
    let profiles = &draft.source.profiles;
    html! {
        @match &draft.base {
            Some(base) => p {
                "These are the files of " (release_link(&draft.name, base.release, &format!("release {}", base.release)))
                @if !profiles.is_empty() { ", with the profiles " (profiles.join(", ")) }
                ". Built images, and what came from other files, stay as they are deployed."
                @if draft.source.files.iter().any(|file| file.content.contains("!override")) {
                    " A key with " code { "!override" } " replaces that of the earlier files, so edit it there."
                }
            },
            None => {
                (naming_hint(ui_user))
                @if exists && draft.source.files.iter().all(|it| it.content.is_empty()) {
                    p { "The cluster has no Compose file of stack " (draft.name) ". Paste it here." }
                }
            }
        }
    }
}

fn file(draft: &Draft, index: usize) -> Markup {
    let file = &draft.source.files[index];
    let id = file_field(index);
    let rows = match draft.base {
        Some(_) => (file.content.lines().count() + 1).clamp(MIN_ROWS, ROWS),
        None => ROWS,
    };
    html! {
        label for=(id) {
            @if draft.base.is_some() { (file_name(&draft.source, file)) } @else { "Compose file" }
        }
        // Browsers drop the first line break of a text area.
        textarea id=(id) name=(id) rows=(rows) spellcheck="false" required[index == 0] { "\n" (file.content) }
    }
}

fn variables(draft: &Draft, is_submitted: bool) -> Markup {
    html! {
        @if !draft.variables.is_empty() {
            fieldset {
                legend { "Variables" }
                p.hint {
                    "An empty field keeps what the release had. A variable that you leave unset gets its default \
                     from the files, and a secret that it holds keeps its content."
                }
                div.variables { @for it in &draft.variables { (variable(it, is_submitted)) } }
            }
        }
        details open[!draft.env_file.is_empty()] {
            summary { @if draft.variables.is_empty() { "Variables" } @else { "Other variables" } }
            textarea name="variables" rows="6" spellcheck="false" aria-label="Variables, one NAME=VALUE per line" {
                "\n" (draft.env_file)
            }
        }
    }
}

fn variable(variable: &Variable, is_submitted: bool) -> Markup {
    let id = variable.value_field();
    let is_invalid = is_submitted && variable.is_missing;
    let is_public =
        |value: &str| credentials::find(&format!("{}={value}", variable.name)).is_none();
    let placeholder = match variable.recovered.as_deref() {
        _ if variable.is_missing => "needs a value",
        Some(value) if is_public(value) => value,
        _ => "unchanged",
    };
    html! {
        div.field {
            label for=(id) { code { (variable.name) } }
            input id=(id) name=(id) value=(variable.value) autocomplete="off" autocapitalize="none"
                placeholder=(placeholder) spellcheck="false" aria-invalid=[is_invalid.then_some("true")];
            label {
                input type="checkbox" name=(variable.unset_field()) value="1" checked[variable.is_unset]
                    aria-label={ "Leave unset: " (variable.name) };
                "Leave unset"
            }
        }
    }
}

fn preview(outcome: &Outcome) -> Markup {
    html! {
        section #preview tabindex="-1" aria-labelledby="preview-heading" {
            h2 #preview-heading {
                @if outcome.applied.is_some() { "Result of the deployment" } @else { "Planned changes" }
            }
            @if let Some(refusal) = &outcome.refusal { p.refusal role="alert" { (refusal.message) } }
            @if outcome.findings.iter().any(|it| it.is_error) {
                p.refusal role="alert" { "Correct the " a href="#findings" { "errors" } " first." }
            }
            @if let Some(applied) = &outcome.applied { (applied.render()) }
            @if let Some(plan) = &outcome.plan {
                @if plan.changes.is_empty() { p { "No changes." } }
                (plan.render())
                (plan.previewed_field())
                button.main name="do" value="deploy" { "Deploy" }
            }
        }
    }
}

/// Renders the findings, each with a link that the script uses to jump to its line.
pub(super) fn findings(draft: &Draft, findings: &[Finding]) -> Markup {
    let errors = findings.iter().filter(|it| it.is_error).count();
    html! {
        @if !draft.missing_variables().is_empty() {
            p.next { "The files are checked once these variables are filled in: " (draft.missing_variables().join(", ")) }
        }
        @if !findings.is_empty() {
            p { (count(errors, "error")) ", " (count(findings.len() - errors, "warning")) }
            ul { @for it in findings { li { (finding(draft, it)) } } }
        }
    }
}

fn finding(draft: &Draft, finding: &Finding) -> Markup {
    let line = finding.place.line;
    let files = &draft.source.files;
    let index = files.iter().position(|it| it.path == *finding.place.file);
    let tone = if finding.is_error {
        Tone::Bad
    } else {
        Tone::Busy
    };
    html! {
        @match index {
            Some(index) => {
                a href={ "#" (file_field(index)) } data-line=(line) {
                    "Line " (line)
                    @if files.len() > 1 { " of " (file_name(&draft.source, &files[index])) }
                }
            }
            None => @if finding.place.file.ends_with("/.env") { "Variables, line " (line) },
        }
        " " @if !finding.key.is_empty() { code { (finding.key) } " " }
        (state(tone, &finding.message))
        @if !finding.known.is_empty() {
            details {
                summary { (count(finding.known.len(), "valid key")) }
                (finding.known.join(", "))
            }
        }
    }
}
