//! The planning of a deletion: an object is removed at once, or marked until its finalizers are gone.

use serde_json::{Value, json};
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::ROOT_CA;
use swarmr_kube_model::{FieldError, Kind, Resource, Status, time};
use swarmr_spec::Timestamp;
use swarmr_spec::kubernetes::{claim_volume, uid};
use swarmr_state::command::ServiceAction;
use swarmr_state::objects::job::Removal;
use swarmr_state::{DocumentKey, Op, State};

use super::documents::{change, edit, removal, write_of};
use super::{Outcome, Plan};
use crate::error::invalid_option;
use crate::object::{finalizers, key_of};
use crate::request::{DeleteOptions, Propagation};

pub(crate) const FOREGROUND: &str = "foregroundDeletion";
pub(crate) const ORPHAN: &str = "orphan";
pub(crate) const DEFINITION_CLEANUP: &str = "customresourcecleanup.apiextensions.k8s.io";
/// The most objects that an error lists.
const LISTED_MAX: usize = 10;

/// Plans the deletion of the object whose view is `current`. The caller has checked the
/// preconditions.
pub(crate) fn delete(
    state: &State,
    resource: &Resource,
    mut current: Value,
    options: &DeleteOptions,
    now: Timestamp,
) -> Result<Plan, Status> {
    let key = key_of(resource, &current);
    let document = state.document(&key);
    let is_namespace = resource.kind == Kind::Namespace;
    let (mut write, mut warnings) = removal(state, resource, &current)?;
    if is_namespace && !k8s::metadata(&current).is_deleting() {
        let checked = check_no_swarm_objects(state, &key.name, now);
        checked.map_err(|why| Status::forbidden(resource, &key.name, why))?;
    }
    let finalizers = finalizers_for(state, resource, &current, options.propagation)?;
    warnings.extend(grace_period_warning(resource, &current, options));
    if !is_namespace && (document.is_none() || finalizers.is_empty()) {
        if resource.kind == Kind::Pod && options.grace_period_s == Some(0) {
            delete_tasks_first(state, &mut write.effects);
        }
        for effect in &mut write.effects {
            if let Op::DeleteTask {
                respect_budget,
                force,
                ..
            } = effect
            {
                *respect_budget = options.is_eviction;
                *force = options.grace_period_s == Some(0);
            }
            if let Op::SteerService {
                steer: ServiceAction::RemoveRun { removal, .. },
                ..
            } = effect
                && finalizers.iter().any(|it| it == FOREGROUND)
            {
                *removal = Removal::Foreground;
            }
        }
        if resource.kind == Kind::Pod && !k8s::metadata(&current).is_deleting() {
            k8s::Object::edit(&mut current)
                .metadata()
                .deletion_timestamp()
                .set(time::format(now));
        }
        let is_built_in = matches!(
            (resource.kind, key.name.as_str()),
            (Kind::ServiceAccount, "default") | (Kind::ConfigMap, ROOT_CA)
        );
        let namespace =
            state.document(&DocumentKey::new(Kind::Namespace.key(), "", &key.namespace));
        let is_terminating = namespace.is_some_and(|it| it.content.deleting);
        if is_built_in && resource.kind == Kind::ServiceAccount && !is_terminating {
            // Kubernetes creates the account again. The new UID revokes the old account's tokens.
            let mut account = json!({"apiVersion": "v1", "kind": resource.kind_name});
            k8s::Object::edit(&mut account)
                .metadata()
                .name()
                .set(key.name.as_str());
            k8s::Object::edit(&mut account)
                .metadata()
                .namespace()
                .set(key.namespace.as_str());
            k8s::Object::edit(&mut account)
                .metadata()
                .uid()
                .set(uid(rand::random()));
            k8s::Object::edit(&mut account)
                .metadata()
                .creation_timestamp()
                .set(time::format(now));
            write.changes = vec![change(state, resource, &mut account, (Vec::new(), None))];
        } else if is_built_in {
            // kubectl waits until no object has the UID in the response, and this one keeps its UID.
            k8s::Object::edit(&mut current)
                .metadata()
                .uid()
                .set(uid(rand::random()));
            warnings.push(format!(
                "every namespace has the {} {}, so it is only reset",
                resource.kind_name, key.name
            ));
        }
        return Ok(Plan {
            write: (!write.changes.is_empty() || !write.effects.is_empty()).then_some(write),
            outcome: Outcome::Removed,
            warnings,
            ..Plan::unchanged(current)
        });
    }
    if k8s::metadata(&current).is_deleting() && finalizers == self::finalizers(&current) {
        return Ok(Plan::unchanged(current));
    }
    let mark = |object: &mut Value| {
        k8s::Object::edit(object)
            .metadata()
            .finalizers()
            .set_unless_empty(finalizers.clone());
        if k8s::metadata(object).is_deleting() {
            return;
        }
        k8s::Object::edit(object)
            .metadata()
            .deletion_timestamp()
            .set(time::format(now));
        if resource.kind == Kind::CustomResourceDefinition {
            let terminating = json!({
                "type": "Terminating",
                "status": "True",
                "lastTransitionTime": time::format(now),
                "reason": "InstanceDeletionInProgress",
                "message": "CustomResource deletion is in progress",
            });
            let mut definition = k8s::CustomResourceDefinition::edit(object);
            definition.status().conditions().push(terminating);
            return;
        }
        if !is_namespace {
            k8s::Object::edit(object)
                .metadata()
                .deletion_grace_period_seconds()
                .set(0);
        }
        let generation = k8s::metadata(object).generation();
        k8s::Object::edit(object)
            .metadata()
            .generation()
            .set_unless_empty(generation.map(|it| it + 1));
    };
    mark(&mut current);
    let marking = match document {
        Some(document) => edit(state, resource, document, mark)?,
        None => {
            let change = change(state, resource, &mut current, (Vec::new(), None));
            write_of(state, vec![change])
        }
    };
    Ok(Plan {
        write: Some(marking),
        implied: Some(write),
        warnings,
        ..Plan::unchanged(current)
    })
}

/// Deletes the tasks of a bare pod before its service, because only a task's deletion can be forced.
fn delete_tasks_first(state: &State, effects: &mut Vec<Op>) {
    if let [Op::RemoveService { id }] = effects[..] {
        let deletions = state.tasks_of(id).map(|task| Op::DeleteTask {
            task: task.id,
            respect_budget: false,
            force: true,
        });
        effects.splice(..0, deletions);
    }
}

/// Returns the finalizers that the object has once it is marked.
fn finalizers_for(
    state: &State,
    resource: &Resource,
    current: &Value,
    propagation: Option<Propagation>,
) -> Result<Vec<String>, Status> {
    let mut all = finalizers(current);
    if propagation.is_some() {
        all.retain(|it| it != FOREGROUND && it != ORPHAN);
    }
    match propagation {
        Some(Propagation::Foreground) => all.push(FOREGROUND.to_owned()),
        Some(Propagation::Orphan) => all.push(ORPHAN.to_owned()),
        Some(Propagation::Background) | None => {}
    }
    let has_pods = matches!(
        resource.kind,
        Kind::Deployment | Kind::StatefulSet | Kind::DaemonSet | Kind::Job | Kind::CronJob
    );
    let is_of_cron_job = state.document(&key_of(resource, current)).is_none();
    if is_of_cron_job && has_pods && all.iter().any(|it| it == ORPHAN) {
        let why =
            "pods cannot outlive a Job of a CronJob; delete it in the background or foreground";
        let error = FieldError::forbidden("propagationPolicy", why);
        return Err(invalid_option("DeleteOptions", &error));
    }
    if resource.kind == Kind::CustomResourceDefinition
        && !k8s::metadata(current).is_deleting()
        && !all.iter().any(|it| it == DEFINITION_CLEANUP)
    {
        all.push(DEFINITION_CLEANUP.to_owned());
    }
    Ok(all)
}

/// Only pods have a grace period, in Kubernetes too.
fn grace_period_warning(
    resource: &Resource,
    pod: &Value,
    options: &DeleteOptions,
) -> Option<String> {
    let matching = k8s::Pod::new(pod)
        .spec()
        .termination_grace_period_seconds()?;
    let differs = options.grace_period_s.is_some_and(|it| it != matching);
    (resource.kind == Kind::Pod && differs).then(|| {
        format!(
            "gracePeriodSeconds does not change how long the containers of pod {} may take to \
             stop: that is its terminationGracePeriodSeconds, {matching}",
            k8s::metadata(pod).name()
        )
    })
}

/// Fails if a namespace has objects that Kubernetes clients can neither see nor delete.
pub(crate) fn check_no_swarm_objects(
    state: &State,
    namespace: &str,
    now: Timestamp,
) -> Result<(), String> {
    let mut found = Vec::new();
    let mut add = |kind: &str, names: &mut dyn Iterator<Item = &str>| {
        let matching = names.filter(|name| state.namespace_of(name) == namespace);
        found.extend(matching.map(|name| format!("{kind} {name}")));
    };
    let services = state.services().filter(|it| !it.spec.is_workload());
    add("service", &mut services.map(|it| it.name()));
    let selectors = state.selector_services().filter(|it| !it.spec.kubernetes);
    add("selector service", &mut selectors.map(|it| it.name()));
    let policies = state.network_policies().filter(|it| !it.spec.kubernetes);
    add("network policy", &mut policies.map(|it| it.name()));
    add("network", &mut state.networks().map(|it| it.name()));
    add("network", &mut state.local_networks().map(|it| it.name()));
    add("secret", &mut state.secrets().map(|it| &*it.spec.name));
    add("config", &mut state.configs().map(|it| &*it.spec.name));
    let claims = state.documents(Kind::PersistentVolumeClaim.key(), Some(namespace));
    let claims = Vec::from_iter(claims.map(|it| claim_volume(namespace, &it.key.name)));
    let volumes = state.volume_names().into_iter();
    let mut volumes = volumes.filter(|name| !claims.iter().any(|it| it == name));
    add("volume", &mut volumes);
    let clients = state.clients().filter(|it| it.expires_at > now);
    let clients = clients.map(|it| ("client", &it.name, &it.namespaces));
    let users = state.users().map(|it| ("user", &it.name, &it.namespaces));
    let granted = clients
        .chain(users)
        .filter(|it| it.2.0.contains_key(namespace));
    found.extend(granted.map(|(kind, name, _)| format!("{kind} {name}")));
    let more = match found.len() {
        0 => return Ok(()),
        1..=LISTED_MAX => String::new(),
        all => format!(" and {} more", all - LISTED_MAX),
    };
    found.truncate(LISTED_MAX);
    Err(format!(
        "it has objects that Kubernetes does not own: {}{more}; remove them with swarmr first",
        found.join(", ")
    ))
}
