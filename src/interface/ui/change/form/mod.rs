//! The forms that create and edit a service.
//!
//! An edit writes only the fields that the user changed into the service's current spec, so it
//! keeps all other settings, and what others changed meanwhile. It is applied only if its difference
//! from the current spec is the one that the user previewed.

mod attachments;
mod difference;
mod extension;
mod field;
mod lists;
mod page;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use hyper::{Method, Response, StatusCode};
use parking_lot::Mutex;
use swarmr_api_types::format::familiar_image;
use swarmr_client::api;
use swarmr_client::deploy::{pin, unpinned_warning};
use swarmr_client::watch::Operation;
use swarmr_http_server::{Body, InProcessClient, Query, Refusal};
use swarmr_spec::ServiceSpec;
use swarmr_spec::remote::ClientRole;
use swarmr_state::{Service, State};

use self::difference::Difference;
use self::field::Field;
use super::confirm::dry_run;
use super::rehearsal::authorize_service;
use crate::auth::UiUser;
use crate::live::digest;
use crate::outcome::follow_service;
use crate::parts::path;
use crate::reply;

/// Returns the role that the API requires to create or update a service.
pub(crate) fn required_role() -> ClientRole {
    api::services::create().required_role()
}

/// The user's input.
struct Draft<'a> {
    /// The service that is edited. `None` for a new one.
    service: Option<&'a Service>,
    /// The cluster, for the names of secrets, configs and networks.
    state: &'a State,
    base: ServiceSpec,
    /// The fields whose text differs from `base`.
    edited: BTreeMap<Field, String>,
    /// The edited fields that someone else has changed since the form was rendered.
    conflicts: Vec<Field>,
    /// Whether to resolve the image's tag again, although it is unchanged.
    resolves: bool,
}

/// The result of submitting a form that was not applied.
#[derive(Default)]
struct Outcome {
    errors: BTreeMap<Field, String>,
    /// `None` until the input is valid.
    differences: Option<Vec<Difference>>,
    warnings: Vec<String>,
    /// The output of the dry run.
    steps: String,
    refusal: Option<Refusal>,
    /// Whether the user tried to apply something other than what was previewed.
    is_outdated: bool,
}

impl<'a> Draft<'a> {
    fn read(state: &'a State, service: Option<&'a Service>, form: &Query) -> Self {
        let mut draft = Self {
            service,
            state,
            base: service.map_or_else(ServiceSpec::default, |it| ServiceSpec::clone(&it.spec)),
            edited: BTreeMap::new(),
            conflicts: Vec::new(),
            resolves: form.get("resolve").is_some(),
        };
        for &field in draft.fields() {
            let Some(text) = form.get(field.name()) else {
                continue;
            };
            // Browsers submit line breaks as CRLF.
            let text = text.replace("\r\n", "\n");
            let current = draft.stored_text(field);
            let original = form.get(&field.original());
            let original: Option<u64> = original.and_then(|it| it.parse().ok());
            if text == current || original == Some(digest(&text)) {
                continue;
            }
            if original.is_some_and(|original| original != digest(&current)) {
                draft.conflicts.push(field);
            }
            draft.edited.insert(field, text);
        }
        draft
    }

    const fn fields(&self) -> &'static [Field] {
        match self.service {
            Some(_) => &Field::EDITABLE,
            None => &Field::ALL,
        }
    }

    /// Checks that the user's role permits the request that applies the form.
    fn authorize(&self, api: &InProcessClient) -> Result<(), Refusal> {
        api.authorize_request(&Method::POST, &self.requests().0)?;
        self.service
            .map_or(Ok(()), |service| authorize_service(api, service.id))
    }

    fn text(&self, field: Field) -> String {
        let edited = self.edited.get(&field).cloned();
        edited.unwrap_or_else(|| self.stored_text(field))
    }

    fn stored_text(&self, field: Field) -> String {
        field.read(&self.base, self.state)
    }

    /// Builds the new spec, or returns the error of each invalid field.
    fn spec(&self) -> Result<ServiceSpec, BTreeMap<Field, String>> {
        let mut spec = self.base.clone();
        let mut errors = BTreeMap::new();
        for &field in self.fields() {
            if (self.service.is_none() || self.edited.contains_key(&field))
                && let Err(error) = field.write(&mut spec, &self.text(field), self.state)
            {
                errors.insert(field, error.to_string());
            }
        }
        if errors.is_empty() {
            errors = self.missing_resources(&spec);
        }
        errors.is_empty().then_some(spec).ok_or(errors)
    }

    /// Returns an error for each empty field of a resource that the namespace has a quota on, and no
    /// default for.
    fn missing_resources(&self, spec: &ServiceSpec) -> BTreeMap<Field, String> {
        let namespace = self.state.namespace(self.state.namespace_of(&spec.name));
        let Some(namespace) = namespace else {
            return BTreeMap::new();
        };
        let mut spec = spec.clone();
        namespace.spec.apply_defaults(&mut spec);
        let problems = namespace.spec.missing_resources(&spec).into_iter();
        let errors = problems.filter_map(|problem| {
            let field = match problem.field.strip_prefix("TaskTemplate.Resources.")? {
                "Reservations.NanoCPUs" => Field::CpuReservation,
                "Reservations.MemoryBytes" => Field::MemoryReservation,
                "Limits.NanoCPUs" => Field::CpuLimit,
                "Limits.MemoryBytes" => Field::MemoryLimit,
                _ => return None,
            };
            Some((field, problem.allowed))
        });
        errors.collect()
    }

    /// Pins a new image to its digest, as the CLI does. Returns warnings, or why the form cannot be applied.
    async fn resolve(
        &self,
        api: &InProcessClient,
        spec: &mut ServiceSpec,
    ) -> Result<Vec<String>, String> {
        let current = &self.base.task_template.container_spec.image;
        let is_new = spec.task_template.container_spec.image != *current;
        if !is_new && !self.resolves {
            return Ok(Vec::new());
        }
        let mut pinned = spec.clone();
        if !is_new {
            pinned.task_template.container_spec.image = familiar_image(current).to_owned();
        }
        let warnings = Mutex::new(Vec::new());
        let warn = |text: &str| {
            let mut warnings = warnings.lock();
            warnings.push(text.to_owned());
        };
        match pin(&api.client(), &mut pinned, true, warn).await {
            // The form does not show the images of the other containers, so they stay as they are.
            Ok(()) => spec.task_template = pinned.task_template,
            Err(why) if why.is_fatal => {
                return Err(format!(
                    "{}; try again, or name the image with its digest",
                    why.reason
                ));
            }
            Err(why) if is_new => warn(&unpinned_warning(&why.reason)),
            Err(why) => warn(&format!(
                "warning: {}; the service keeps {current}",
                why.reason
            )),
        }

        Ok(warnings.into_inner())
    }

    /// Returns the API requests for the change and for its dry run.
    fn requests(&self) -> (String, String) {
        let Some(service) = self.service else {
            let dry_run = api::services::plan_create().target();
            return (api::services::create().target(), dry_run);
        };
        let id = service.id.to_string();
        let version = service.meta.version.to_string();
        (
            api::services::update(&id).version(&version).target(),
            api::services::plan_update(&id).target(),
        )
    }
}

impl Outcome {
    fn status(&self) -> StatusCode {
        match &self.refusal {
            Some(refusal) => refusal.status,
            None if !self.errors.is_empty() => StatusCode::BAD_REQUEST,
            None if self.is_outdated => StatusCode::CONFLICT,
            None => StatusCode::OK,
        }
    }
}

/// Renders the form for a service, or for a new one. A link cannot prefill it, so users apply only
/// what they entered themselves.
pub(crate) fn show(ui_user: &UiUser, service: Option<&Service>) -> Response<Body> {
    let state = ui_user.api_client.state();
    let draft = Draft::read(&state, service, &Query::default());
    match draft.authorize(&ui_user.api_client) {
        Ok(()) => page::render(ui_user, &draft, &Outcome::default()),
        Err(refusal) => page::forbidden(ui_user, &draft, &refusal),
    }
}

/// Handles the submitted form: previews the change, or applies it.
pub(crate) async fn submit(
    ui_user: &UiUser,
    service: Option<&Service>,
    form: &Query,
) -> Response<Body> {
    let api = &ui_user.api_client;
    let state = ui_user.api_client.state();
    let draft = Draft::read(&state, service, form);
    if let Err(refusal) = draft.authorize(api) {
        return page::forbidden(ui_user, &draft, &refusal);
    }
    let mut outcome = Outcome::default();
    let mut spec = match draft.spec() {
        Ok(spec) => spec,
        Err(errors) => return page::render(ui_user, &draft, &Outcome { errors, ..outcome }),
    };
    match draft.resolve(api, &mut spec).await {
        Ok(warnings) => outcome.warnings = warnings,
        Err(error) => {
            outcome.errors.insert(Field::Image, error);
            return page::render(ui_user, &draft, &outcome);
        }
    }
    let differences = difference::between(&draft, &spec);
    let applies = form.get("do") == Some("apply");
    let previewed: Option<u64> = form.get("previewed").and_then(|it| it.parse().ok());
    let is_previewed = previewed == Some(digest(&differences)) && draft.conflicts.is_empty();
    let (request, plan) = draft.requests();
    let body = serde_json::to_vec(&spec).unwrap_or_default();
    let result = path(&["services", &spec.name]);
    if differences.is_empty() {
        // The service is already as requested, as it is when a form is submitted twice.
        if applies {
            return reply::redirect(&result);
        }
    } else if applies && is_previewed {
        match api
            .change(Method::POST, &request, body, form.get("key"))
            .await
        {
            Ok(_) => {
                let before = service
                    .and_then(|it| swarmr_api_types::service::render(it, &state).update_status);
                return reply::redirect(
                    &follow_service(api, &spec.name, Operation::update(before)).await,
                );
            }
            Err(refusal) => outcome.refusal = Some(refusal),
        }
    } else {
        outcome.is_outdated = applies;
        match dry_run(api, &plan, body).await {
            Ok(steps) => outcome.steps = steps,
            Err(refusal) => outcome.refusal = Some(refusal),
        }
    }
    outcome.differences = Some(differences);
    page::render(ui_user, &draft, &outcome)
}
