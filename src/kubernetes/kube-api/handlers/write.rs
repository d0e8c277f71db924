//! Create, update, patch and server-side apply.

use std::sync::Arc;

use serde_json::{Value, json};
use swarmr_control::compute;
use swarmr_kube_model::decode::{self, Decoded};
use swarmr_kube_model::k8s;
use swarmr_kube_model::managed::{self, Manager};
use swarmr_kube_model::patch::{self, PatchType};
use swarmr_kube_model::webhook::Operation;
use swarmr_kube_model::{FieldError, Kind, Resource, Status};
use swarmr_spec::budget::Budget;
use swarmr_state::State;

use super::{BufferedResponse, Call};
use crate::object::parse_version;
use crate::request::{Params, WriteOptions};
use crate::store::{Current, Draft, Outcome, Plan, Update, is_current_version};
use crate::webhooks::{Admission, conversion};

/// Size of a body above which processing it would delay other requests.
const LARGE_BODY_BYTES: usize = 64 << 10;

static NULL: Value = Value::Null;

/// What the stages of one attempt to plan a write share.
#[derive(Default)]
pub(super) struct Attempt {
    pub(super) budget: Budget,
    /// The warnings about the request's body.
    pub(super) warnings: Vec<String>,
}

impl Attempt {
    /// Adds the warnings to a plan.
    pub(super) fn finish(self, mut plan: Plan) -> Plan {
        plan.warnings.splice(..0, self.warnings);
        plan
    }
}

pub(super) async fn create(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let options = call.write_options(params, false)?;
    commit(call, &options, |_, _, attempt| {
        let object = call.object(call.resource, &options, attempt)?;
        Ok(Draft::new(object, None))
    })
    .await
}

pub(super) async fn update(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let options = call.write_options(params, false)?;
    commit(call, &options, |state, current, attempt| {
        let mut object = call.object(call.resource, &options, attempt)?;
        let Some(current) = current else {
            if !is_created_by_update(call.resource.kind) {
                return Err(call.not_found());
            }
            call.check_creation(state, &mut object)?;
            return Ok(Draft::new(object, None));
        };
        let sent = k8s::metadata(&object).uid();
        let stored_uid = k8s::metadata(&current.stored).uid();
        if !sent.is_empty() && sent != stored_uid {
            let why = format!(
                "Precondition failed: UID in precondition: {sent}, UID in object meta: {stored_uid}"
            );
            return Err(Status::conflict(call.resource, &call.path.name, why));
        }
        if k8s::metadata(&object).resource_version().is_empty() && needs_version(call.resource.kind)
        {
            let why = "must be specified for an update";
            let error = FieldError::invalid("metadata.resourceVersion", &json!(0), why);
            return Err(Status::invalid(call.resource, &call.path.name, vec![error]));
        }
        call.check_version(state, &object, &current)?;
        Ok(Draft::new(object, Some(current)))
    })
    .await
}

pub(super) async fn patch(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let kind = call.patch_type()?;
    let options = call.write_options(params, kind == PatchType::Apply)?;
    if kind == PatchType::Apply {
        return apply(call, &options).await;
    }
    commit(call, &options, |state, current, attempt| {
        let current = current.ok_or_else(|| call.not_found())?;
        let object = call.patched(call.resource, kind, current.requested(), &options, attempt)?;
        call.check_version(state, &object, &current)?;
        Ok(Draft::new(object, Some(current)))
    })
    .await
}

async fn apply(call: &Call<'_>, options: &WriteOptions) -> Result<BufferedResponse, Status> {
    commit(call, options, |state, current, attempt| {
        let mut configuration = call.configuration(call.resource, options, attempt)?;
        match &current {
            Some(current) => call.check_version(state, &configuration, current)?,
            None => call.check_creation(state, &mut configuration)?,
        }
        let before = current.as_ref().map(Current::requested);
        let manager = call.manager(state, options);
        let force = options.force;
        let object = managed::apply(call.resource, before, &configuration, &manager, force)?;
        Ok(Draft::recorded(object, current))
    })
    .await
}

async fn commit(
    call: &Call<'_>,
    options: &WriteOptions,
    draft: impl Fn(&State, Option<Current>, &mut Attempt) -> Result<Draft, Status> + Sync,
) -> Result<BufferedResponse, Status> {
    let done = run(call, options, &draft).await?;
    let code = match done.outcome {
        Outcome::Created => 201,
        Outcome::Updated | Outcome::Removed => 200,
    };
    let response = call.respond(code, done.object).await?;
    Ok(response.with_warnings(done.warnings))
}

/// Builds a write's object from the request and the existing object.
type Drafter<'a> =
    dyn Fn(&State, Option<Current>, &mut Attempt) -> Result<Draft, Status> + Sync + 'a;

/// Commits a write. `draft` and the webhooks run again if the write loses a race.
pub(super) async fn run(
    call: &Call<'_>,
    options: &WriteOptions,
    draft: &Drafter<'_>,
) -> Result<Plan, Status> {
    let transaction = call.transaction(options.is_dry_run);
    let planning = |state: Arc<State>| async move { plan(call, options, &state, draft).await };
    transaction.run(planning).await
}

async fn plan(
    call: &Call<'_>,
    options: &WriteOptions,
    state: &State,
    drafter: &Drafter<'_>,
) -> Result<Plan, Status> {
    let mut attempt = Attempt::default();
    let current = call.current(state).await?;
    let mut draft = call.compute(|| {
        let mut draft = drafter(state, current, &mut attempt)?;
        if call.resource.kind == Kind::CertificateSigningRequest {
            super::signing_requests::admit(call, state, &mut draft)?;
        }
        let update = call.update(state, options, &attempt.budget);
        update.complete(&mut draft).map(|()| draft)
    })?;
    let operation = match draft.current {
        Some(_) => Operation::Update,
        None => Operation::Create,
    };
    let admission = call.write_admission(state, operation, options);
    let old = draft.current.as_ref().map_or(&NULL, Current::requested);
    let is_mutated = admission.mutate(&mut draft.object, old).await?;
    call.compute(|| {
        let update = call.update(state, options, &attempt.budget);
        if is_mutated {
            call.locate(call.resource, &mut draft.object)?;
            update.complete(&mut draft)?;
        }
        update.validate(&mut draft)
    })?;
    let old = draft.current.as_ref().map_or(&NULL, Current::requested);
    admission.validate(&draft.object, old).await?;
    draft.converted = conversion::to_storage(call.api, state, call.resource, &draft.object).await?;
    let plan = call.compute(|| call.update(state, options, &attempt.budget).plan(draft))?;
    Ok(attempt.finish(plan))
}

const fn is_created_by_update(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Service
            | Kind::Endpoints
            | Kind::Event
            | Kind::LimitRange
            | Kind::Lease
            | Kind::Role
            | Kind::RoleBinding
            | Kind::ClusterRole
            | Kind::ClusterRoleBinding
    )
}

/// Returns whether Kubernetes refuses unconditional updates of a kind.
const fn needs_version(kind: Kind) -> bool {
    matches!(
        kind,
        Kind::Custom
            | Kind::CustomResourceDefinition
            | Kind::Lease
            | Kind::MutatingWebhookConfiguration
            | Kind::PodDisruptionBudget
            | Kind::ValidatingWebhookConfiguration
    )
}

impl Call<'_> {
    pub(super) fn write_options(
        &self,
        params: &mut Params,
        is_apply: bool,
    ) -> Result<WriteOptions, Status> {
        WriteOptions::parse(self.verb, is_apply, self.user_agent, params)
    }

    pub(super) fn patch_type(&self) -> Result<PatchType, Status> {
        PatchType::from_content_type(self.content_type).ok_or_else(|| {
            let message = format!(
                "the content type {:?} is not that of a patch; expected application/json-patch+json, \
                 application/merge-patch+json, application/strategic-merge-patch+json or \
                 application/apply-patch+yaml",
                self.content_type
            );
            crate::error::with_empty_details(Status::new(415, "UnsupportedMediaType", message))
        })
    }

    /// Returns the object that the path names, if it exists.
    pub(super) async fn current(&self, state: &State) -> Result<Option<Current>, Status> {
        let mut current = Current::get(state, self.resource, &self.path.namespace, &self.path.name);
        if let Some(current) = &mut current
            && conversion::has_webhook(self.resource)
        {
            let converted = self.converted(current.stored.clone()).await?;
            current.set_converted(self.resource, converted);
        }
        Ok(current)
    }

    pub(super) fn manager<'a>(&'a self, state: &State, options: &'a WriteOptions) -> Manager<'a> {
        Manager {
            name: &options.manager,
            subresource: &self.path.subresource,
            now: self.context.control.cluster_time(state),
        }
    }

    pub(super) fn update<'a>(
        &'a self,
        state: &'a State,
        options: &'a WriteOptions,
        budget: &'a Budget,
    ) -> Update<'a> {
        Update {
            state,
            resource: self.resource,
            manager: self.manager(state, options),
            budget,
        }
    }

    pub(super) fn write_admission<'a>(
        &'a self,
        state: &'a State,
        operation: Operation,
        options: &WriteOptions,
    ) -> Admission<'a> {
        let kind = match operation {
            Operation::Create => "CreateOptions",
            _ => "UpdateOptions",
        };
        Admission {
            options: options.to_json(kind),
            is_dry_run: options.is_dry_run,
            ..self.admission(state, operation)
        }
    }

    /// Runs a step whose cost grows with the body.
    fn compute<T>(&self, step: impl FnOnce() -> T) -> T {
        if self.body.len() > LARGE_BODY_BYTES {
            compute::in_place(step)
        } else {
            step()
        }
    }

    /// Decodes the body as an object of `resource`.
    pub(super) fn object(
        &self,
        resource: &Resource,
        options: &WriteOptions,
        attempt: &mut Attempt,
    ) -> Result<Value, Status> {
        let decoded = self.decode(&attempt.budget)?;
        self.admit(resource, decoded, options, attempt)
    }

    /// Decodes the body as the configuration of a server-side apply.
    pub(super) fn configuration(
        &self,
        resource: &Resource,
        options: &WriteOptions,
        attempt: &mut Attempt,
    ) -> Result<Value, Status> {
        let mut decoded = self.decode(&attempt.budget)?;
        let sent = &mut decoded.value;
        let version = k8s::Object::new(sent).api_version();
        let kind = k8s::Object::new(sent).kind();
        if version.is_empty() || kind.is_empty() {
            return Err(Status::bad_request(format!(
                "invalid object type: {version}, Kind={kind}: an applied object needs apiVersion and kind"
            )));
        }
        if k8s::metadata(sent).name().is_empty() {
            k8s::Object::edit(sent)
                .metadata()
                .name()
                .set(self.path.name.as_str());
        }
        managed::check_declared(resource, sent)?;
        self.admit(resource, decoded, options, attempt)
    }

    /// Applies the body as a patch.
    pub(super) fn patched(
        &self,
        resource: &Resource,
        kind: PatchType,
        current: &Value,
        options: &WriteOptions,
        attempt: &mut Attempt,
    ) -> Result<Value, Status> {
        let mut decoded = decode::body_within("application/json", &self.body, &attempt.budget)?;
        decoded.value =
            patch::apply_within(resource, kind, current, &decoded.value, &attempt.budget)?;
        if kind == PatchType::Strategic {
            // Kubernetes ignores the type in such a patch. Ansible sends a workload's kind for its Scale.
            k8s::Object::edit(&mut decoded.value).kind().take();
            k8s::Object::edit(&mut decoded.value).api_version().take();
        }
        self.locate(resource, &mut decoded.value)?;
        let pruned = options.prune(resource, &mut decoded.value, &decoded.duplicates);
        attempt.warnings.extend(pruned.map_err(|status| {
            let error = FieldError::invalid("patch", &json!(""), status.message);
            Status::invalid(resource, &self.path.name, vec![error])
        })?);
        Ok(decoded.value)
    }

    fn admit(
        &self,
        resource: &Resource,
        decoded: Decoded,
        options: &WriteOptions,
        attempt: &mut Attempt,
    ) -> Result<Value, Status> {
        let mut object = decoded.value;
        super::check_type(resource, &mut object)?;
        attempt
            .warnings
            .extend(options.prune(resource, &mut object, &decoded.duplicates)?);
        self.locate(resource, &mut object)?;
        Ok(object)
    }

    /// Checks the resource version in `sent`, if it has one.
    pub(super) fn check_version(
        &self,
        state: &State,
        sent: &Value,
        current: &Current,
    ) -> Result<(), Status> {
        let version = parse_version(k8s::metadata(sent).resource_version())?.filter(|it| *it != 0);
        let is_current =
            |it| is_current_version(self.api, state, self.resource, &current.stored, it);
        if version.is_none_or(is_current) {
            return Ok(());
        }
        let why = "the object has been modified; please apply your changes to the latest version and try again";
        Err(Status::conflict(self.resource, &self.path.name, why))
    }

    /// Checks that an update or apply may create its missing object.
    fn check_creation(&self, state: &State, object: &mut Value) -> Result<(), Status> {
        if !self.path.subresource.is_empty() || !self.resource.verbs.contains(&"create") {
            return Err(self.not_found());
        }
        self.require("create", state)?;
        let uid = k8s::metadata(object).uid();
        if !uid.is_empty() {
            let why = format!(
                "uid mismatch: the provided object specified UID {uid}, and no existing object was found"
            );
            return Err(Status::conflict(self.resource, &self.path.name, why));
        }
        k8s::Object::edit(object)
            .metadata()
            .resource_version()
            .take();
        Ok(())
    }
}
