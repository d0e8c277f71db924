//! The steps from a client's object to a planned write, which all creations and updates share.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::managed::{self, Manager};
use swarmr_kube_model::{FieldError, Kind, Resource, Status, convert, time};
use swarmr_spec::budget::{Budget, memory_of};
use swarmr_spec::kubernetes::uid;
use swarmr_state::{DocumentKey, DocumentScope, DocumentWrite, State};

use super::documents::{change, is_finalized, removal, write_of};
use super::{Outcome, Plan};
use crate::object::{from_storage, key_of, needs_conversion, set};
use crate::token_secrets;

/// The metadata that only the server writes.
const SYSTEM_FIELDS: [&str; 7] = [
    "uid",
    "resourceVersion",
    "generation",
    "creationTimestamp",
    "deletionTimestamp",
    "deletionGracePeriodSeconds",
    "selfLink",
];
/// Without vowels and digits that resemble them, so that no words arise.
const SUFFIX_ALPHABET: &[u8] = b"bcdfghjklmnpqrstvwxz2456789";
const SUFFIX_LENGTH: usize = 5;
const MAX_PREFIX_LENGTH: usize = 63 - SUFFIX_LENGTH;
const NAME_ATTEMPTS: usize = 8;

/// The view of an existing object.
pub(crate) struct Current {
    pub(crate) stored: Value,
    converted: Option<Value>,
}

impl Current {
    pub(crate) fn get(
        state: &State,
        resource: &Resource,
        namespace: &str,
        name: &str,
    ) -> Option<Self> {
        let stored = swarmr_kube_view::get(state, resource, namespace, name)?;
        let converted = needs_conversion(resource).then(|| from_storage(resource, stored.clone()));
        Some(Self { stored, converted })
    }

    /// Takes the view in the request's API version from a conversion webhook.
    pub(crate) fn set_converted(&mut self, resource: &Resource, object: Value) {
        self.converted = Some(from_storage(resource, object));
    }

    /// Returns the view in the request's API version.
    pub(crate) fn requested(&self) -> &Value {
        self.converted.as_ref().unwrap_or(&self.stored)
    }
}

/// An object on its way from a request to a plan.
pub(crate) struct Draft {
    /// In the request's API version.
    pub(crate) object: Value,
    /// `None` for a creation.
    pub(crate) current: Option<Current>,
    /// Whether the object's `managedFields` already reflect this write.
    pub(crate) is_recorded: bool,
    /// The object in its stored version, if a conversion webhook has produced that.
    pub(crate) converted: Option<Value>,
}

impl Draft {
    pub(crate) const fn new(object: Value, current: Option<Current>) -> Self {
        Self {
            object,
            current,
            is_recorded: false,
            converted: None,
        }
    }

    /// Returns a draft whose `managedFields` are already up to date.
    pub(crate) fn recorded(object: Value, current: Option<Current>) -> Self {
        Self {
            is_recorded: true,
            ..Self::new(object, current)
        }
    }
}

/// The context of a creation or an update.
pub(crate) struct Update<'a> {
    pub(crate) state: &'a State,
    pub(crate) resource: &'a Resource,
    pub(crate) manager: Manager<'a>,
    pub(crate) budget: &'a Budget,
}

impl Update<'_> {
    /// Plans the creation of an object, whose type and namespace are set, without webhooks.
    pub(crate) fn create(&self, object: Value) -> Result<Plan, Status> {
        self.write(Draft::new(object, None))
    }

    /// Takes a draft through all steps, without webhooks.
    pub(crate) fn write(&self, mut draft: Draft) -> Result<Plan, Status> {
        self.complete(&mut draft)?;
        self.validate(&mut draft)?;
        self.plan(draft)
    }

    /// Fills in defaults and records the owners of fields. Mutating webhooks see the result, and
    /// what they change passes through here again.
    pub(crate) fn complete(&self, draft: &mut Draft) -> Result<(), Status> {
        let resource = self.resource;
        let object = &mut draft.object;
        let before = draft.current.as_ref().map(Current::requested);
        match before {
            Some(before) => self.constrain(object, before)?,
            None => self.constrain_new(object)?,
        }
        swarmr_kube_model::complete_within(resource, object, before, self.budget)?;
        if resource.kind == Kind::Secret {
            token_secrets::remove_token(self.state, object);
        }
        if !std::mem::replace(&mut draft.is_recorded, true) {
            managed::record_update(resource, before, object, &self.manager);
        }
        if resource.kind == Kind::Pod {
            swarmr_kube_model::tolerations::add_defaults(object, before);
        }
        // A series of patches must not build an object that one request could not. One that an earlier
        // release stored above the limit can still lose its finalizers.
        let size = memory_of(object);
        if before.is_none_or(|before| size > memory_of(before)) {
            Budget::default().charge_bytes(size)?;
        }
        Ok(())
    }

    /// Sets the fields that the server derives, and checks the object. Validating webhooks see the
    /// result.
    pub(crate) fn validate(&self, draft: &mut Draft) -> Result<(), Status> {
        let object = &mut draft.object;
        let before = draft.current.as_ref().map(Current::requested);
        if before.is_none() {
            self.generate_name(object);
            let mut object = k8s::Object::edit(object);
            object.metadata().uid().set(uid(rand::random()));
            let now = time::format(self.manager.now);
            object.metadata().creation_timestamp().set(now);
        }
        swarmr_kube_model::prepare(self.resource, object, before);
        let errors = match before.filter(|_| self.adds_containers()) {
            Some(before) => {
                swarmr_kube_model::validate_ephemeral_containers(object, before, self.budget)
            }
            None => swarmr_kube_model::validate_within(self.resource, object, before, self.budget),
        };
        self.budget.check()?;
        if errors.is_empty() {
            return Ok(());
        }
        let name = k8s::metadata(object).name();
        Err(Status::invalid(self.resource, name, errors))
    }

    /// Plans the write of a valid draft. The caller has checked its resource version.
    pub(crate) fn plan(&self, draft: Draft) -> Result<Plan, Status> {
        let plan = match draft.current {
            Some(current) => self.plan_replacement(draft.object, draft.converted, current)?,
            None => self.plan_creation(draft.converted.unwrap_or(draft.object))?,
        };
        if self.resource.kind == Kind::ReplicationController {
            return self.with_deployment(plan);
        }
        Ok(plan)
    }

    /// Removes what a client cannot set on a new object.
    fn constrain_new(&self, object: &mut Value) -> Result<(), Status> {
        if !k8s::metadata(object).resource_version().is_empty() {
            let why = "resourceVersion should not be set on objects to be created";
            return Err(Status::bad_request(why));
        }
        for field in SYSTEM_FIELDS {
            set(object, &["metadata", field], Value::Null);
        }
        if self.has_own_status() {
            k8s::Object::edit(object).status().take();
        }
        self.check_parents(object)
    }

    /// Restores the parts of an object that this write cannot change.
    fn constrain(&self, object: &mut Value, before: &Value) -> Result<(), Status> {
        let name = k8s::metadata(before).name();
        let sent_uid = k8s::metadata(object).uid();
        if !sent_uid.is_empty() && sent_uid != k8s::metadata(before).uid() {
            let error = FieldError::invalid("metadata.uid", &json!(sent_uid), "field is immutable");
            return Err(Status::invalid(self.resource, name, vec![error]));
        }
        if matches!(self.manager.subresource, "status" | "approval") {
            *object = self.with_only_status(object, before)?;
        } else if self.adds_containers() {
            let list = k8s::Pod::edit(object).spec().ephemeral_containers().take();
            object.clone_from(before);
            k8s::Pod::edit(object)
                .spec()
                .ephemeral_containers()
                .set_unless_empty(list);
        } else if self.has_own_status() {
            let status = k8s::Object::new(before).status().json().clone();
            set(object, &["status"], status);
        }
        for field in SYSTEM_FIELDS {
            let value = k8s::metadata(before).json()[field].clone();
            set(object, &["metadata", field], value);
        }
        Ok(())
    }

    fn plan_creation(&self, object: Value) -> Result<Plan, Status> {
        let resource = self.resource;
        let namespace = k8s::metadata(&object).namespace();
        let name = k8s::metadata(&object).name();
        if let Some(existing) = swarmr_kube_view::get(self.state, resource, namespace, name) {
            let mut status = Status::already_exists(resource, name);
            if k8s::metadata(&existing).is_deleting() {
                status.message.insert_str(0, "object is being deleted: ");
            }
            return Err(status);
        }
        let mut plan = self.lower(object, None)?;
        // The object must not outlive a definition that is being deleted at the same time.
        if let Some(write) = plan.write.as_mut().filter(|_| resource.custom.is_some()) {
            write.guards.push(DocumentScope {
                resource: Kind::CustomResourceDefinition.key().to_owned(),
                namespace: String::new(),
            });
        }
        Ok(plan)
    }

    fn plan_replacement(
        &self,
        object: Value,
        converted: Option<Value>,
        current: Current,
    ) -> Result<Plan, Status> {
        let state = self.state;
        let resource = self.resource;
        let before = current.requested();
        // Operators move objects to a new storage version by writing them back unchanged.
        let is_migration = resource.custom.as_ref().is_some_and(|it| {
            k8s::Object::new(&current.stored).api_version() != it.stored_api_version
        });
        let document = state.document(&key_of(resource, before));
        let is_scaling = self.manager.subresource == "scale";
        if !is_migration && managed::same_except_times(&object, before) {
            let document = document.filter(|_| !is_scaling);
            let warnings = document.map(|it| it.content.warnings.clone());
            return Ok(Plan {
                warnings: warnings.unwrap_or_default(),
                ..Plan::unchanged(current.stored)
            });
        }
        // An owner that does not exist has the garbage collector delete the object.
        let gains_owner = k8s::metadata(&object).owner_references().any(|it| {
            k8s::metadata(before)
                .owner_references()
                .all(|old| old != it)
        });
        let implied = gains_owner.then(|| removal(state, resource, &current.stored));
        let implied = implied.transpose()?.map(|(write, _)| write);
        let keeps_settings =
            is_scaling || k8s::Object::new(&object).spec() == k8s::Object::new(before).spec();
        let mut plan = self.lower(converted.unwrap_or(object), Some(&current.stored))?;
        // A client that only scales or labels an object did not write the fields that it was warned about.
        if let Some(document) = document.filter(|_| keeps_settings) {
            let known = &document.content.warnings;
            plan.warnings.retain(|it| !known.contains(it));
        }
        Ok(Plan { implied, ..plan })
    }

    fn adds_containers(&self) -> bool {
        self.manager.subresource == "ephemeralcontainers"
    }

    /// Returns whether writes of the object itself leave its status alone.
    fn has_own_status(&self) -> bool {
        self.resource.has_computed_status() || self.resource.has_subresource("status")
    }

    fn with_only_status(&self, object: &Value, before: &Value) -> Result<Value, Status> {
        if self.resource.has_computed_status() && !self.resource.shares_status() {
            if k8s::Object::new(object).status() == k8s::Object::new(before).status() {
                return Ok(before.clone());
            }
            let why = "swarmr computes the status of this kind, so clients cannot write it";
            let errors = vec![FieldError::forbidden("status", why)];
            return Err(Status::invalid(
                self.resource,
                k8s::metadata(before).name(),
                errors,
            ));
        }
        let mut merged = before.clone();
        set(
            &mut merged,
            &["status"],
            k8s::Object::new(object).status().json().clone(),
        );
        let managed = k8s::metadata(object).managed_fields().json().clone();
        k8s::Object::edit(&mut merged)
            .metadata()
            .managed_fields()
            .set_unless_empty(managed);
        Ok(merged)
    }

    /// Checks that the namespace and the definition of a new object exist and are not being deleted.
    fn check_parents(&self, object: &Value) -> Result<(), Status> {
        let state = self.state;
        let resource = self.resource;
        let namespace = k8s::metadata(object).namespace();
        let name = k8s::metadata(object).name();
        let is_deleting = |kind: Kind, name: &str| {
            let document = state.document(&DocumentKey::new(kind.key(), "", name));
            document.map(|it| it.content.deleting)
        };
        if resource.namespaced && state.namespace(namespace).is_none() {
            return Err(Status::not_found(Kind::Namespace.resource(), namespace));
        }
        if resource.namespaced && is_deleting(Kind::Namespace, namespace) == Some(true) {
            let why = format!(
                "unable to create new content in namespace {namespace} because it is being terminated"
            );
            let mut status = Status::forbidden(resource, name, why);
            let cause = json!({
                "reason": "NamespaceTerminating",
                "message": format!("namespace {namespace} is being terminated"),
                "field": "metadata.namespace",
            });
            set(&mut status.details, &["causes"], json!([cause]));
            return Err(status);
        }
        if resource.custom.is_some()
            && is_deleting(Kind::CustomResourceDefinition, resource.key()) != Some(false)
        {
            let why = "create not allowed while custom resource definition is terminating";
            return Err(Status::forbidden(resource, name, why));
        }
        Ok(())
    }

    fn generate_name(&self, object: &mut Value) {
        let prefix = k8s::metadata(object).generate_name();
        if prefix.is_empty() || !k8s::metadata(object).name().is_empty() {
            return;
        }
        let namespace = k8s::metadata(object).namespace();
        let names = std::iter::repeat_with(|| {
            let letter = || SUFFIX_ALPHABET[rand::random_range(0..SUFFIX_ALPHABET.len())];
            let suffix = std::iter::repeat_with(letter).take(SUFFIX_LENGTH);
            let prefix = prefix.chars().take(MAX_PREFIX_LENGTH);
            prefix.chain(suffix.map(char::from)).collect::<String>()
        });
        let name = names.take(NAME_ATTEMPTS).find(|name| {
            let key = DocumentKey::new(self.resource.key(), namespace, name);
            self.state.document(&key).is_none()
        });
        k8s::Object::edit(object).metadata().name().set(name);
    }

    /// Converts a valid object to its document and the native operations.
    fn lower(&self, mut object: Value, current: Option<&Value>) -> Result<Plan, Status> {
        let state = self.state;
        let resource = self.resource;
        if needs_conversion(resource) {
            convert::to_storage(resource, &mut object);
        }
        let document = state.document(&key_of(resource, &object));
        if let Some(current) = current.filter(|_| !self.adds_containers()) {
            if document.is_some_and(|it| it.content.deleting) && is_finalized(resource, &object) {
                let (write, warnings) = removal(state, resource, current)?;
                return Ok(Plan {
                    write: Some(write),
                    outcome: Outcome::Removed,
                    warnings,
                    ..Plan::unchanged(object)
                });
            }
            swarmr_kube_view::remove_computed(state, resource, &mut object);
        }
        swarmr_kube_lower::cost::charge(resource.kind, &object, self.budget)?;
        let lowered = if self.adds_containers() {
            swarmr_kube_lower::add_ephemeral_containers(state, &object)?
        } else {
            swarmr_kube_lower::write(state, resource, &mut object, current, rand::random())?
        };
        let kept = (lowered.warnings.clone(), lowered.service);
        let change = (lowered.is_stored).then(|| change(state, resource, &mut object, kept));
        let write = DocumentWrite {
            effects: lowered.effects,
            guards: lowered.guards,
            ..write_of(state, change.into_iter().collect())
        };
        Ok(Plan {
            write: (lowered.is_stored || !write.effects.is_empty()).then_some(write),
            implied: None,
            object,
            outcome: match current {
                Some(_) => Outcome::Updated,
                None => Outcome::Created,
            },
            warnings: [lowered.warnings, lowered.notices].concat(),
        })
    }
}
