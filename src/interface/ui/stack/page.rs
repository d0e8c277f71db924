//! Renders the form that deploys a stack, with its diagnostics and its preview.

use hyper::{Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::uri::encode;
use swarmr_compose::{Finding, KeptProject};
use swarmr_control::releases::KeptRelease;
use swarmr_http_server::Body;

use super::deploy::Outcome;
use super::draft::{Draft, Variable, file_field};
use crate::asset::COMPOSE;
use crate::auth::UiUser;
use crate::credentials;
use crate::layout::{Layout, naming_hint};
use crate::parts::{Tone, count, file_name, message, path, release_link, stack_path, state};

/// The height of an empty text area for a file, and the maximum for a stored one, in lines.
const ROWS: usize = 24;
const MIN_ROWS: usize = 6;

/// `outcome` is `None` until the form has been submitted.
pub(super) fn render(ui_user: &UiUser, draft: &Draft, outcome: Option<&Outcome>) -> Response<Body> {
    let title = match draft.base {
        Some(_) if draft.is_only_variables => format!("Variables of stack {}", draft.name),
        Some(_) => format!("Redeploy stack {}", draft.name),
        None => "Deploy a stack".to_owned(),
    };
    let action = path(&["stacks", "deploy"]);
    let back = match draft.base {
        Some(_) => stack_path(&draft.name),
        None => path(&["stacks"]),
    };
    let found = outcome.map_or(&[][..], |it| &it.findings);
    let body = html! {
        (introduction(ui_user, draft))
        form.compose method="post" action={ (action) "#preview" } {
            input type="hidden" name="token" value=(ui_user.token);
            input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
            @match &draft.base {
                Some(base) => {
                    input type="hidden" name="stack" value=(draft.name);
                    input type="hidden" name="release" value=(base.number);
                    @if let Some(after) = draft.after { input type="hidden" name="after" value=(after); }
                }
                None => label { "Stack " input name="stack" required value=(draft.name) autocomplete="off"; },
            }
            @if draft.is_only_variables {
                input type="hidden" name="only" value="variables";
            } @else {
                div.sources { @for index in 0..draft.source.files.len() { (file(draft, index, found)) } }
            }
            div #findings role="status" { (findings(draft, found)) }
            (variables(draft, outcome.is_some()))
            @if !draft.is_only_variables {
                label {
                    input type="checkbox" name="prune" value="1" checked[draft.prunes];
                    " Remove services that are no longer in the file"
                }
            }
            div.buttons {
                button name="do" value="plan" { "Preview" }
                a.button href=(back) { "Cancel" }
            }
            @if let Some(outcome) = outcome {
                input type="hidden" name="entered" value=(draft.digest());
                (preview(outcome))
            }
        }
        script type="module" src=(COMPOSE.href()) {}
    };
    let status = outcome.map_or(StatusCode::OK, Outcome::status);
    Layout::of(ui_user, &title)
        .below(&back)
        .answer(status, body)
}

fn introduction(ui_user: &UiUser, draft: &Draft) -> Html {
    let cluster = ui_user.api_client.state();
    let exists = cluster.stack_services(&draft.name).next().is_some();
    let profiles = &draft.source.profiles;
    html! {
        @match &draft.base {
            Some(base) if draft.is_only_variables => p {
                "This deploys " (release_link(&draft.name, base.number, &format!("release {}", base.number)))
                " again with other values, and rolls back if that fails. Images, shipped files and rotated secrets stay."
            },
            Some(base) => p {
                "These are the files of " (release_link(&draft.name, base.number, &format!("release {}", base.number)))
                @if !profiles.is_empty() { ", with the profiles " (profiles.join(", ")) }
                ". Built images, and what came from other files, stay as they are deployed."
                @if draft.source.files.iter().any(|file| file.content.contains("!override")) {
                    " A key with " code { "!override" } " replaces that of the earlier files, so edit it there."
                }
                (other_releases(ui_user, draft, base))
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

/// Says if the stack does not run the form's release, or if a later one was rolled back.
fn other_releases(ui_user: &UiUser, draft: &Draft, base: &KeptRelease) -> Html {
    let cluster = ui_user.api_client.state();
    let history = cluster.stack_history(&draft.name);
    let current = history.and_then(|it| it.current()).map(|it| it.number);
    let shown = history.and_then(|it| it.release(base.number));
    let undone = cluster.newest_release(&draft.name);
    let undone =
        undone.filter(|it| it.was_rolled_back && it.number != base.number && !it.is_rotation);
    let open = |number: u64| {
        let form = path(&["stacks", "deploy"]);
        html! { a href={ (form) "?stack=" (encode(&draft.name)) "&release=" (number) } { "Open the files of release " (number) } "." }
    };
    html! {
        @if shown.is_some_and(|it| it.failure.is_some()) { " " strong { "This release has failed." } }
        @if let Some(current) = current.filter(|it| *it != base.number) {
            " The stack runs release " (current) ". " (open(current))
        }
        @if let Some(undone) = undone {
            " Release " (undone.number) " has failed and was rolled back. " (open(undone.number))
        }
    }
}

fn file(draft: &Draft, index: usize, findings: &[Finding]) -> Html {
    let file = &draft.source.files[index];
    let id = file_field(index);
    let rows = match draft.base {
        Some(_) => (file.content.lines().count() + 1).clamp(MIN_ROWS, ROWS),
        None => ROWS,
    };
    let has_credential = draft.base.is_some()
        && file
            .content
            .lines()
            .any(|line| credentials::find(line).is_some());
    let has_error = findings
        .iter()
        .any(|it| it.is_error && file.path == *it.place.file);
    let area = html! {
        // Browsers drop the first line break of a text area.
        textarea id=(id) name=(id) rows=(rows) spellcheck="false" required[index == 0] { "\n" (file.content) }
    };
    html! {
        label for=(id) {
            @if draft.base.is_some() { (file_name(&draft.source, file)) } @else { "Compose file" }
        }
        @if has_credential {
            details open[has_error] { summary { "Show the file, which has credentials" } (area) }
        } @else { (area) }
    }
}

fn variables(draft: &Draft, is_submitted: bool) -> Html {
    html! {
        @if !draft.variables.is_empty() {
            fieldset {
                legend { "Variables" }
                p.hint {
                    @if draft.asks_for_values() {
                        "This release has not kept the values, so enter them once. "
                    } @else {
                        "An empty field keeps the release's value. The project's next deployment brings its own values. "
                    }
                    "A variable that you leave unset gets its default from the files."
                }
                div.variables { @for it in &draft.variables { (variable(it, draft.asks_for_values(), is_submitted)) } }
            }
        }
        details open[!draft.env_file.is_empty()] {
            summary { @if draft.variables.is_empty() { "Variables" } @else { "Other variables" } }
            p.hint {
                "One " code { "NAME=VALUE" } " per line, as in a " code { ".env" } " file. Put a value with "
                code { "#" } " or " code { "$" } " in single quotes."
            }
            textarea name="variables" rows="6" spellcheck="false" aria-label="Variables, one NAME=VALUE per line" {
                "\n" (draft.env_file)
            }
        }
    }
}

fn variable(variable: &Variable, needs_value: bool, is_submitted: bool) -> Html {
    let id = variable.value_field();
    let is_invalid = is_submitted && needs_value && variable.value.is_empty() && !variable.is_unset;
    let placeholder = if needs_value {
        "needs a value"
    } else {
        "unchanged"
    };
    let value = match variable.value.as_str() {
        "" => variable.shown().unwrap_or_default(),
        entered => entered,
    };
    html! {
        div.field {
            label for=(id) { code { (variable.name) } }
            input id=(id) name=(id) value=(value) autocomplete="off" autocapitalize="none"
                placeholder=(placeholder) spellcheck="false" aria-invalid=[is_invalid.then_some("true")];
            label {
                input type="checkbox" name=(variable.unset_field()) value="1" checked[variable.is_unset]
                    aria-label={ "Leave unset: " (variable.name) };
                "Leave unset"
            }
        }
    }
}

fn preview(outcome: &Outcome) -> Html {
    html! {
        section #preview tabindex="-1" aria-labelledby="preview-heading" {
            h2 #preview-heading {
                @if outcome.applied.is_some() { "Result of the deployment" } @else { "Planned changes" }
            }
            @if let Some(refusal) = &outcome.refusal { p.refusal role="alert" { (message(&refusal.message)) } }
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
pub(super) fn findings(draft: &Draft, findings: &[Finding]) -> Html {
    let errors = findings.iter().filter(|it| it.is_error).count();
    html! {
        @if !findings.is_empty() {
            p { (count(errors, "error")) ", " (count(findings.len() - errors, "warning")) }
            ul { @for it in findings { li { (finding(draft, it)) } } }
        }
    }
}

fn finding(draft: &Draft, finding: &Finding) -> Html {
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
            None => @if *finding.place.file == *KeptProject::DEFINITIONS { "Variables, line " (line) },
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
