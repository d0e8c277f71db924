//! The fields that the server derives from an object's identity and its previous version.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::json::{
    Object, field, items, object_at, objects_mut, same_except, set, set_default, text,
};
use crate::k8s;
use crate::names::TEMPLATE_GENERATION;
use crate::time;
use crate::{Kind, Resource};

/// The class of a claim that names none.
pub const DEFAULT_STORAGE_CLASS: &str = "standard";
const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";

/// Sets `generation` and what each kind derives. The object is complete and has its name and uid.
pub fn prepare(resource: &Resource, object: &mut Value, current: Option<&Value>) {
    if let Some(fields) = object.as_object_mut() {
        match (resource.kind, current) {
            (Kind::Job, _) => job(fields, current.is_none()),
            (Kind::PersistentVolumeClaim, None) => claim(fields),
            (Kind::PersistentVolume, None) => volume(fields),
            (Kind::Service, _) => service(fields, current),
            (Kind::Namespace, _) => namespace(fields, current),
            (Kind::DaemonSet, _) => daemon_set(fields, current),
            (Kind::CustomResourceDefinition, _) => definition(fields),
            _ => None,
        };
    }
    let generation = generation(resource, object, current);
    if k8s::metadata(object).is_set() {
        k8s::Object::edit(object)
            .metadata()
            .generation()
            .set_unless_empty(generation);
    }
}

fn generation(resource: &Resource, object: &Value, current: Option<&Value>) -> Option<i64> {
    let new = k8s::Object::new(object);
    let old = current.map(k8s::Object::new).unwrap_or_default();
    let same_content =
        |status| same_except(object, old.json(), &["apiVersion", "metadata", status]);
    let is_same = match resource.kind {
        Kind::Deployment => {
            new.spec() == old.spec() && new.metadata().annotations() == old.metadata().annotations()
        }
        Kind::Pod
        | Kind::ReplicaSet
        | Kind::StatefulSet
        | Kind::DaemonSet
        | Kind::Job
        | Kind::CronJob
        | Kind::PodDisruptionBudget
        | Kind::Ingress
        | Kind::IngressClass
        | Kind::NetworkPolicy
        | Kind::PriorityClass
        | Kind::CustomResourceDefinition => new.spec() == old.spec(),
        Kind::MutatingWebhookConfiguration
        | Kind::ValidatingWebhookConfiguration
        | Kind::PodTemplate => same_content(""),
        Kind::EndpointSlice => {
            same_content("") && new.metadata().labels() == old.metadata().labels()
        }
        Kind::Custom if resource.has_subresource("status") => same_content("status"),
        Kind::Custom => same_content(""),
        _ => return old.metadata().generation(),
    };
    let previous = old.metadata().generation().unwrap_or(0);
    Some(previous.saturating_add((!is_same).into()).max(1))
}

fn job(job: &mut Object, is_new: bool) -> Option<()> {
    if is_new && k8s::JobSpec::new(field(job, "spec")).manual_selector() != Some(true) {
        let [name, uid] = ["name", "uid"].map(|it| field(job, "metadata")[it].clone());
        let selector = object_at(job, "spec.selector.matchLabels")?;
        set_default(selector, "batch.kubernetes.io/controller-uid", uid.clone());
        let labels = object_at(job, "spec.template.metadata.labels")?;
        for prefix in ["", "batch.kubernetes.io/"] {
            set_default(labels, &format!("{prefix}job-name"), name.clone());
            set_default(labels, &format!("{prefix}controller-uid"), uid.clone());
        }
    }
    // A Job without labels gets those of its pods, including the generated ones.
    let labels = k8s::JobSpec::new(field(job, "spec"))
        .template()
        .metadata()
        .labels()
        .if_set()?
        .json()
        .clone();
    set_default(object_at(job, "metadata")?, "labels", labels);
    Some(())
}

fn claim(claim: &mut Object) -> Option<()> {
    let annotations = k8s::ObjectMeta::new(field(claim, "metadata")).annotations();
    if annotations
        .find("volume.beta.kubernetes.io/storage-class")
        .is_none()
    {
        let spec = object_at(claim, "spec")?;
        set_default(spec, "storageClassName", DEFAULT_STORAGE_CLASS);
    }
    add_finalizer(object_at(claim, "metadata")?, CLAIM_FINALIZER);
    Some(())
}

fn volume(volume: &mut Object) -> Option<()> {
    add_finalizer(
        object_at(volume, "metadata")?,
        crate::storage::VOLUME_PROTECTION,
    );
    Some(())
}

fn add_finalizer(object: &mut Object, finalizer: &str) {
    let mut finalizers = items(field(object, "finalizers")).to_vec();
    if !finalizers.iter().any(|it| it == finalizer) {
        finalizers.push(finalizer.into());
    }
    set(object, "finalizers", finalizers);
}

fn namespace(namespace: &mut Object, current: Option<&Value>) -> Option<()> {
    let name = k8s::ObjectMeta::new(field(namespace, "metadata"))
        .name()
        .to_owned();
    let labels = object_at(namespace, "metadata.labels")?;
    set(labels, "kubernetes.io/metadata.name", name);
    match current {
        Some(current) => set(namespace, "spec", current.get("spec")?.clone()),
        None => add_finalizer(object_at(namespace, "spec")?, "kubernetes"),
    }
    Some(())
}

fn daemon_set(object: &mut Object, current: Option<&Value>) -> Option<()> {
    let old = current.map(k8s::DaemonSet::new).unwrap_or_default();
    let previous = old.metadata().annotations().get(TEMPLATE_GENERATION);
    let is_changed =
        k8s::DaemonSetSpec::new(field(object, "spec")).template() != old.spec().template();
    let generation = (previous.parse::<u64>().unwrap_or(0)).saturating_add(is_changed.into());
    let annotations = object_at(object, "metadata.annotations")?;
    set(annotations, TEMPLATE_GENERATION, generation.to_string());
    Some(())
}

/// Keeps the address and ports that were allocated, and aligns the two forms of the address.
fn service(service: &mut Object, current: Option<&Value>) -> Option<()> {
    let was_balancer =
        current.is_some_and(|it| k8s::Service::new(it).spec().type_() == "LoadBalancer");
    let is_balancer = k8s::ServiceSpec::new(field(service, "spec")).type_() == "LoadBalancer";
    if was_balancer
        && !is_balancer
        && let Some(balancer) = object_at(service, "status.loadBalancer")
    {
        balancer.clear();
    }
    let spec = object_at(service, "spec").filter(|it| field(it, "type") != "ExternalName")?;
    let old = current.map(k8s::Service::new).unwrap_or_default().spec();
    let is_new_address = spec
        .get("clusterIP")
        .is_some_and(|it| it != old.cluster_ip());
    if is_new_address && field(spec, "clusterIPs") == old.cluster_ips().json() {
        spec.remove("clusterIPs");
    }
    if !old.cluster_ip().is_empty() {
        set_default(spec, "clusterIP", old.cluster_ip());
    }
    if let Some(address) = spec.get("clusterIP").cloned() {
        set_default(spec, "clusterIPs", vec![address]);
    }
    set_default(spec, "ipFamilies", vec!["IPv4"]);
    set_default(spec, "ipFamilyPolicy", "SingleStack");
    if !matches!(text(field(spec, "type")), "NodePort" | "LoadBalancer") {
        return None;
    }
    let ports = items(field(spec, "ports"))
        .iter()
        .map(k8s::ServicePort::new);
    let used = BTreeSet::from_iter(ports.filter_map(|it| it.node_port()));
    let held = BTreeMap::from_iter(
        old.ports()
            .filter_map(|it| Some((it.name(), it.node_port()?))),
    );
    for port in objects_mut(spec, "ports") {
        let previous = held.get(text(field(port, "name")));
        if let Some(previous) = previous.filter(|it| !used.contains(it)) {
            set_default(port, "nodePort", *previous);
        }
    }
    Some(())
}

/// A definition is served from the moment that it is stored, so it is established at once.
fn definition(definition: &mut Object) -> Option<()> {
    let spec = k8s::CustomResourceDefinitionSpec::new(field(definition, "spec"));
    // Without a webhook, versions differ only in name, so one can be removed without a migration.
    let is_converted = spec.conversion().strategy() == "Webhook";
    let previous =
        k8s::CustomResourceDefinitionStatus::new(field(definition, "status")).stored_versions();
    let is_defined = |name: &&str| spec.versions().any(|it| it.name() == *name);
    let mut stored = Vec::from_iter(previous.filter(|it| is_converted || is_defined(it)));
    let storage = spec.versions().find(|it| it.storage())?.name();
    if !stored.contains(&storage) {
        stored.push(storage);
    }
    let since = k8s::ObjectMeta::new(field(definition, "metadata"))
        .creation_timestamp()
        .map(time::format);
    let condition = |name: &str, reason: &str, message: &str| {
        json!({
            "type": name,
            "status": "True",
            "lastTransitionTime": since,
            "reason": reason,
            "message": message,
        })
    };
    let status = json!({
        "acceptedNames": spec.names().json(),
        "storedVersions": stored,
        "conditions": [
            condition("NamesAccepted", "NoConflicts", "no conflicts found"),
            condition("Established", "InitialNamesAccepted", "the initial names have been accepted"),
        ],
    });
    set(definition, "status", status);
    Some(())
}
