//! Create, update, patch and server-side apply.

use serde_json::{Value, json};
use swarmr_control::compute;
use swarmr_kube_model::decode::{self, Decoded};
use swarmr_kube_model::k8s;
use swarmr_kube_model::managed::{self, Manager};
use swarmr_kube_model::patch::{self, PatchType};
use swarmr_kube_model::{FieldError, Kind, Resource, Status};
use swarmr_spec::budget::Budget;
use swarmr_state::State;

use super::{BufferedResponse, Call};
use crate::object::parse_version;
use crate::request::{Params, WriteOptions};
use crate::store::{Current, Outcome, Plan, Update, is_current_version};

/// Size of a body above which processing it would delay other requests.
const LARGE_BODY_BYTES: usize = 64 << 10;

/// What the stages of one attempt to plan a write share.
#[derive(Default)]
pub(super) struct Attempt {
    pub(super) budget: Budget,
    /// The warnings about the request's body.
    pub(super) warnings: Vec<String>,
}

pub(super) async fn create(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let options = call.write_options(params, false)?;
    commit(call, &options, |state, attempt| {
        let object = call.object(call.resource, &options, attempt)?;
        call.update(state, &options, false, &attempt.budget)
            .create(object)
    })
    .await
}

pub(super) async fn update(
    call: &Call<'_>,
    params: &mut Params,
) -> Result<BufferedResponse, Status> {
    let options = call.write_options(params, false)?;
    commit(call, &options, |state, attempt| {
        let mut object = call.object(call.resource, &options, attempt)?;
        let update = call.update(state, &options, false, &attempt.budget);
        let Some(current) = call.current(state) else {
            if !is_created_by_update(call.resource.kind) {
                return Err(call.not_found());
            }
            call.check_creation(state, &mut object)?;
            return update.create(object);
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
        update.replace(object, current)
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
    commit(call, &options, |state, attempt| {
        let current = call.current(state).ok_or_else(|| call.not_found())?;
        let object = call.patched(call.resource, kind, current.requested(), &options, attempt)?;
        call.check_version(state, &object, &current)?;
        call.update(state, &options, false, &attempt.budget)
            .replace(object, current)
    })
    .await
}

async fn apply(call: &Call<'_>, options: &WriteOptions) -> Result<BufferedResponse, Status> {
    commit(call, options, |state, attempt| {
        let mut configuration = call.configuration(call.resource, options, attempt)?;
        let current = call.current(state);
        let update = call.update(state, options, true, &attempt.budget);
        match &current {
            Some(current) => call.check_version(state, &configuration, current)?,
            None => call.check_creation(state, &mut configuration)?,
        }
        let before = current.as_ref().map(Current::requested);
        let manager = &update.manager;
        let force = options.force;
        let object = managed::apply(call.resource, before, &configuration, manager, force)?;
        match current {
            Some(current) => update.replace(object, current),
            None => update.create(object),
        }
    })
    .await
}

async fn commit(
    call: &Call<'_>,
    options: &WriteOptions,
    plan: impl Fn(&State, &mut Attempt) -> Result<Plan, Status>,
) -> Result<BufferedResponse, Status> {
    let done = run(call, options, plan).await?;
    let code = match done.outcome {
        Outcome::Created => 201,
        Outcome::Updated | Outcome::Removed => 200,
    };
    Ok(call.respond(code, done.object).with_warnings(done.warnings))
}

/// Commits a write. `plan` runs again if the write loses a race.
pub(super) async fn run(
    call: &Call<'_>,
    options: &WriteOptions,
    plan: impl Fn(&State, &mut Attempt) -> Result<Plan, Status>,
) -> Result<Plan, Status> {
    let transaction = call.transaction(options.is_dry_run);
    let attempt = move |state: &State| {
        let mut attempt = Attempt::default();
        let mut planned = if call.body.len() > LARGE_BODY_BYTES {
            compute::in_place(|| plan(state, &mut attempt))?
        } else {
            plan(state, &mut attempt)?
        };
        planned.warnings.splice(..0, attempt.warnings);
        Ok(planned)
    };
    transaction.run(attempt).await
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
        Kind::Custom | Kind::CustomResourceDefinition | Kind::Lease | Kind::PodDisruptionBudget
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
            Status::new(415, "UnsupportedMediaType", message)
        })
    }

    pub(super) fn current(&self, state: &State) -> Option<Current> {
        Current::get(state, self.resource, &self.path.namespace, &self.path.name)
    }

    pub(super) fn update<'a>(
        &'a self,
        state: &'a State,
        options: &'a WriteOptions,
        is_recorded: bool,
        budget: &'a Budget,
    ) -> Update<'a> {
        Update {
            state,
            resource: self.resource,
            manager: Manager {
                name: &options.manager,
                subresource: &self.path.subresource,
                now: self.context.control.cluster_time(state),
            },
            is_recorded,
            budget,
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
