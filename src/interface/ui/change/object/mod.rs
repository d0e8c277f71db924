//! The forms that create and edit namespaces, selector services and network policies.
//!
//! An edit writes only the changed fields into the current spec, and applies only to the version of
//! the object that the form showed. After a conflict, the form shows the current version with the
//! user's edits.

mod fields;

use std::collections::BTreeMap;

use hyper::{Method, Response, StatusCode};
use maud::{Html, html};
use swarmr_api_types::route::object::ObjectKind;
use swarmr_client::api;
use swarmr_http_server::{Body, Query, Refusal};
use swarmr_spec::namespace::NamespaceSpec;
use swarmr_spec::network_policy::NetworkPolicySpec;
use swarmr_spec::remote::ClientRole;
use swarmr_spec::selector::SelectorServiceSpec;

use self::fields::{Editable, Field, Input};
use crate::auth::UiUser;
use crate::context::ViewContext;
use crate::layout::{Layout, forbidden, naming_hint};
use crate::live::digest;
use crate::parts::{message, not_found, path};
use crate::reply;

/// Returns the role that the API requires to write an object.
fn required_role(kind: ObjectKind) -> ClientRole {
    api::objects::create(kind.path()).required_role()
}

pub(crate) fn create_button(ctx: &ViewContext, kind: ObjectKind) -> Html {
    html! {
        @if ctx.role >= required_role(kind) {
            p.buttons { a.button.main href=(path(&["new", kind.path()])) { "Create " (kind.noun()) } }
        }
    }
}

pub(crate) fn edit_button(role: ClientRole, kind: ObjectKind, name: &str) -> Html {
    html! { @if role >= required_role(kind) { a.button href=(path(&[kind.path(), name, "edit"])) { "Edit" } } }
}

/// Parses the path of a form. The name is `None` for a new object.
pub(crate) fn parse<'a>(parts: &[&'a str]) -> Option<(ObjectKind, Option<&'a str>)> {
    match *parts {
        ["new", kind] => Some((ObjectKind::parse(kind)?, None)),
        [kind, name, "edit"] => Some((ObjectKind::parse(kind)?, Some(name))),
        _ => None,
    }
}

/// Renders the form or, if it was `submitted`, previews or applies it.
pub(crate) async fn respond(
    ui_user: &UiUser,
    (kind, name): (ObjectKind, Option<&str>),
    submitted: Option<&Query>,
) -> Response<Body> {
    match kind {
        ObjectKind::Namespace => handle::<NamespaceSpec>(ui_user, name, submitted).await,
        ObjectKind::SelectorService => {
            handle::<SelectorServiceSpec>(ui_user, name, submitted).await
        }
        ObjectKind::NetworkPolicy => handle::<NetworkPolicySpec>(ui_user, name, submitted).await,
    }
}

/// The state of a form.
struct Draft<'a, S> {
    /// The object that is edited. `None` for a new one.
    name: Option<&'a str>,
    version: String,
    base: S,
    /// The fields that the user has edited, and someone else has changed too, by their labels.
    conflicts: Vec<&'static str>,
    /// The text of the fields that differ from `base`, by their names.
    edited: BTreeMap<&'static str, String>,
    errors: BTreeMap<&'static str, String>,
    preview: Option<String>,
    refusal: Option<Refusal>,
}

async fn handle<S: Editable>(
    ui_user: &UiUser,
    name: Option<&str>,
    submitted: Option<&Query>,
) -> Response<Body> {
    let state = ui_user.api_client.state();
    let (base, version) = match name.map(|name| (name, S::find(&state, name))) {
        None => (S::default(), 0),
        Some((_, Some(found))) => found,
        Some((name, None)) => return crate::missing(ui_user, &not_found(S::KIND, name)),
    };
    let mut draft = Draft {
        name,
        version: version.to_string(),
        base,
        conflicts: Vec::new(),
        edited: BTreeMap::new(),
        errors: BTreeMap::new(),
        preview: None,
        refusal: None,
    };
    let role = match name {
        Some(name) => ui_user.role_for(name),
        None => ui_user.api_client.role(),
    };
    if role < required_role(S::KIND) {
        return forbidden(ui_user, &draft.title(), role, required_role(S::KIND));
    }
    if let Some(form) = submitted
        && let Some(spec) = draft.read(form)
    {
        if form.get("do") == Some("apply") {
            let body = serde_json::to_vec(&spec).unwrap_or_default();
            let api = &ui_user.api_client;
            let request = draft.request();
            match api
                .change(Method::POST, &request, body, form.get("key"))
                .await
            {
                Ok(_) => return reply::redirect(&path(&[S::KIND.path(), spec.name()])),
                Err(refusal) => draft.refusal = Some(refusal),
            }
        } else {
            let op = spec.operation(&state, name.map(|_| version));
            let op = op.map_err(Refusal::from);
            match op.and_then(|op| ui_user.api_client.try_out(&op)) {
                Ok(()) => draft.preview = spec.preview(&state),
                Err(refusal) => draft.refusal = Some(refusal),
            }
        }
    }
    draft.rebase(version);
    let status = match &draft.refusal {
        Some(refusal) => refusal.status,
        None if !draft.errors.is_empty() => StatusCode::BAD_REQUEST,
        None => StatusCode::OK,
    };
    Layout::of(ui_user, &draft.title()).answer(status, draft.render(ui_user))
}

impl<S: Editable> Draft<'_, S> {
    fn fields(&self) -> impl Iterator<Item = &'static Field<S>> + use<S> {
        let is_new = self.name.is_none();
        S::FIELDS.iter().filter(move |it| is_new || !it.is_fixed)
    }

    /// Takes the submitted input. Returns the new spec unless a field is invalid.
    fn read(&mut self, form: &Query) -> Option<S> {
        form.get("version")
            .unwrap_or_default()
            .clone_into(&mut self.version);
        let mut spec = self.base.clone();
        for field in self.fields() {
            // Browsers submit line breaks as CRLF, and nothing for a box that is not checked.
            let text = form
                .get(field.name)
                .unwrap_or_default()
                .replace("\r\n", "\n");
            let current = (field.read)(&self.base);
            let original = form.get(&original_name(field));
            let original: Option<u64> = original.and_then(|it| it.parse().ok());
            if text == current || original == Some(digest(&text)) {
                continue;
            }
            if original.is_some_and(|original| original != digest(&current)) {
                self.conflicts.push(field.label);
            }
            if let Err(error) = (field.write)(&mut spec, text.trim()) {
                self.errors.insert(field.name, error.to_string());
            }
            self.edited.insert(field.name, text);
        }
        self.errors.is_empty().then_some(spec)
    }

    /// Moves the form to the object's current version, and says so if it showed an earlier one.
    fn rebase(&mut self, current: u64) {
        let current = current.to_string();
        if self.name.is_none() || self.version == current {
            return;
        }
        self.version = current;
        let mut message = format!(
            "Nothing was applied, because someone else has changed this {} since you opened the form. \
             The form now has their changes and your edits.",
            S::KIND.noun()
        );
        if !self.conflicts.is_empty() {
            message += " Your input would replace their change of: ";
            message += &self.conflicts.join(", ");
        }
        self.refusal = Some(Refusal {
            status: StatusCode::CONFLICT,
            message,
        });
    }

    fn request(&self) -> String {
        let kind = S::KIND.path();
        match self.name {
            None => api::objects::create(kind).target(),
            Some(name) => {
                let version = [("version", self.version.as_str())];
                api::objects::update(kind, name).query(&version).target()
            }
        }
    }

    fn title(&self) -> String {
        match self.name {
            Some(name) => format!("Edit {} {name}", S::KIND.noun()),
            None => format!("Create a {}", S::KIND.noun()),
        }
    }

    fn render(&self, ui_user: &UiUser) -> Html {
        let back = match self.name {
            Some(name) => path(&[S::KIND.path(), name]),
            None => path(&[S::KIND.path()]),
        };
        html! {
            @if self.name.is_none() { (naming_hint(ui_user)) }
            form.fields.card method="post" {
                input type="hidden" name="token" value=(ui_user.token);
                input type="hidden" name="key" value=(ui_user.api_client.fresh_key());
                input type="hidden" name="version" value=(self.version);
                @if let Some(refusal) = &self.refusal { p.refusal role="alert" { (message(&refusal.message)) } }
                @for field in self.fields() { (self.input(field)) }
                @if let Some(preview) = &self.preview { p role="status" { (preview) } }
                // The first button is the one that the Enter key presses.
                div.buttons {
                    @if S::HAS_PREVIEW { button name="do" value="preview" { "Preview" } }
                    button.main name="do" value="apply" {
                        @if self.name.is_some() { "Apply changes" } @else { "Create " (S::KIND.noun()) }
                    }
                    a.button href=(back) { "Cancel" }
                }
            }
        }
    }

    fn input(&self, field: &Field<S>) -> Html {
        let name = field.name;
        let error = self.errors.get(field.name);
        let text = self.edited.get(name).cloned();
        let text = text.unwrap_or_else(|| (field.read)(&self.base));
        let note = format!("{name}-note");
        let invalid = error.map(|_| "true");
        html! {
            div.field {
                @match field.input {
                    Input::Flag => {
                        label {
                            input type="checkbox" name=(name) value="1" checked[!text.is_empty()]
                                aria-describedby=(note);
                            (field.label)
                        }
                    }
                    Input::Lines => {
                        label for=(name) { (field.label) }
                        textarea id=(name) name=(name) rows="4" spellcheck="false" aria-invalid=[invalid]
                            aria-describedby=(note) { "\n" (text) }
                    }
                    Input::Line => {
                        label for=(name) { (field.label) }
                        input id=(name) name=(name) value=(text) autocomplete="off" autocapitalize="none"
                            spellcheck="false" aria-invalid=[invalid] aria-describedby=(note);
                    }
                }
                @if self.name.is_some() {
                    input type="hidden" name=(original_name(field)) value=(digest(&(field.read)(&self.base)));
                }
                div id=(note) {
                    @if let Some(error) = error { p.refusal role="alert" { (error) } }
                    p.hint { (field.hint) }
                }
            }
        }
    }
}

/// Returns the name of the hidden field with the hash of the text that a field had in the object.
fn original_name<S>(field: &Field<S>) -> String {
    format!("original-{}", field.name)
}
