//! Validation of complete objects, with the field paths and messages of Kubernetes.

mod autoscaler;
mod batch;
mod certificate;
mod container;
mod cursor;
mod custom;
mod definition;
mod ephemeral;
mod job_policy;
mod metadata;
pub(crate) mod names;
mod networking;
mod other;
mod pod;
mod rbac;
mod resources;
mod scheduling;
mod service;
mod structural;
mod volume;
mod webhook;
mod workload;

use std::cell::RefCell;

use serde_json::Value;
use swarmr_spec::budget::Budget;

use self::cursor::Cursor;
pub use self::ephemeral::validate_ephemeral_containers;
use crate::json::{Path, entries};
use crate::schema::{Node, Type};
use crate::status::MAX_CAUSES;
use crate::{FieldError, Kind, Resource, complete, convert};

/// Returns the errors in a complete and prepared object. An update is not blamed for errors that
/// `current` has too, as can the view of a Swarm service or a resource whose definition changed.
pub fn validate(resource: &Resource, object: &Value, current: Option<&Value>) -> Vec<FieldError> {
    validate_within(resource, object, current, &Budget::unlimited())
}

/// Like [`validate`], and charges `budget` for the checks of a definition's schema. The result is
/// incomplete if the budget is exceeded.
pub fn validate_within(
    resource: &Resource,
    object: &Value,
    current: Option<&Value>,
    budget: &Budget,
) -> Vec<FieldError> {
    let errors = check(resource, object, current, budget);
    let Some(current) = current.filter(|_| !errors.is_empty()) else {
        return errors;
    };
    // A view may lack defaults, which would look like changes of immutable fields.
    let mut current = current.clone();
    complete(resource, &mut current, None);
    let mut errors = check(resource, object, Some(&current), budget);
    // A list that was cut short could hide new errors behind old ones.
    if errors.len() < MAX_CAUSES {
        let existing = check(resource, &current, Some(&current), budget);
        errors.retain(|error| !existing.contains(error));
    }
    errors
}

fn check(
    resource: &Resource,
    object: &Value,
    current: Option<&Value>,
    budget: &Budget,
) -> Vec<FieldError> {
    if resource.kind == Kind::HorizontalPodAutoscaler && resource.version == "v1" {
        let mut stored = object.clone();
        convert::to_storage(resource, &mut stored);
        return check(resource.kind.resource(), &stored, current, budget);
    }
    let errors = RefCell::default();
    let root = Cursor {
        value: object,
        path: Path::Root,
        errors: &errors,
        budget,
    };
    if resource.verbs.contains(&"update") {
        metadata::object_meta(root.get("metadata"), resource, current);
    }
    let spec = root.get("spec");
    let old_spec = current.map(|it| &it["spec"]);
    match resource.kind {
        Kind::Pod => pod::pod(spec, old_spec),
        Kind::Deployment => workload::deployment(spec, old_spec),
        Kind::ReplicaSet => workload::replica_set(spec, old_spec),
        Kind::StatefulSet => workload::stateful_set(spec, old_spec),
        Kind::DaemonSet => workload::daemon_set(spec, old_spec),
        Kind::PodDisruptionBudget => workload::disruption_budget(spec),
        Kind::Job => batch::job(root, current),
        Kind::CronJob => batch::cron_job(root),
        Kind::HorizontalPodAutoscaler => autoscaler::spec(spec),
        Kind::Service => {
            service::service(spec, old_spec);
            service::service_status(root);
        }
        Kind::Endpoints => service::endpoints(root),
        Kind::EndpointSlice => service::endpoint_slice(root, current),
        Kind::Ingress => networking::ingress(root, current),
        Kind::IngressClass => networking::ingress_class(spec, old_spec),
        Kind::NetworkPolicy => networking::policy(spec),
        Kind::ConfigMap => other::config_map(root, current),
        Kind::Secret => other::secret(root, current),
        Kind::PersistentVolumeClaim => volume::claim(spec, old_spec),
        Kind::PersistentVolume => volume::persistent_volume(root, old_spec),
        Kind::StorageClass => volume::storage_class(root, current),
        Kind::ResourceQuota => resources::quota(spec, old_spec),
        Kind::LimitRange => resources::limit_range(spec),
        Kind::PriorityClass => scheduling::priority_class(root, current),
        Kind::Node => scheduling::node(root),
        Kind::Event => other::event(root, resource, current),
        Kind::Lease => other::lease(spec),
        Kind::Role | Kind::ClusterRole => rbac::role(root, resource.namespaced),
        Kind::RoleBinding | Kind::ClusterRoleBinding => {
            rbac::binding(root, resource.namespaced, current);
        }
        Kind::SelfSubjectAccessReview => rbac::access_review(spec, false),
        Kind::SubjectAccessReview | Kind::LocalSubjectAccessReview => {
            rbac::access_review(spec, true);
        }
        Kind::TokenRequest => rbac::token_request(spec),
        Kind::Scale => spec.get("replicas").non_negative(),
        Kind::DeleteOptions => other::delete_options(root),
        Kind::Eviction => other::delete_options(root.get("deleteOptions")),
        Kind::CustomResourceDefinition => definition::definition(root, current),
        Kind::MutatingWebhookConfiguration | Kind::ValidatingWebhookConfiguration => {
            webhook::configuration(root);
        }
        Kind::CertificateSigningRequest => certificate::signing_request(root, current),
        Kind::ReplicationController => workload::replication_controller(spec),
        Kind::PodTemplate => pod::template(root.get("template"), &[]),
        Kind::Custom => custom::resource(root, resource),
        // These have only metadata to check, or clients cannot write them.
        Kind::Namespace
        | Kind::ServiceAccount
        | Kind::ControllerRevision
        | Kind::APIService
        | Kind::ComponentStatus
        | Kind::SelfSubjectRulesReview
        | Kind::SelfSubjectReview
        | Kind::TokenReview
        | Kind::PodMetrics
        | Kind::NodeMetrics => {}
    }
    if !matches!(resource.kind, Kind::Custom | Kind::CustomResourceDefinition) {
        enumerations(root, resource.schema().0);
    }
    errors.into_inner()
}

/// Checks the enumerations of the schema table, except where there already is an error.
fn enumerations(at: Cursor<'_, '_>, node: &Node) {
    let check = |at: Cursor<'_, '_>, choices: &str| {
        if at.text().is_empty() || choices.split(',').any(|it| it == at.text()) {
            return;
        }
        let path = at.path.to_string();
        let is_reported = at.errors.borrow().iter().any(|it| {
            let rest = path.strip_prefix(&it.path);
            rest.is_some_and(|rest| rest.is_empty() || rest == ".type" || rest.starts_with('['))
        });
        if !is_reported {
            at.one_of(&Vec::from_iter(choices.split(',')));
        }
    };
    match (&node.value_type, node.choices) {
        (Type::List(_), Some(choices)) => at.items().for_each(|it| check(it, choices)),
        (_, Some(choices)) => check(at, choices),
        (Type::List(item), None) => at.items().for_each(|it| enumerations(it, item)),
        _ => {
            let Some(definition) = node.definition() else {
                return;
            };
            for (name, value) in entries(at.value).filter(|(name, _)| *name != "status") {
                if let Some(field) = definition.field(name) {
                    enumerations(at.named(name, value), &field.node);
                }
            }
        }
    }
}
