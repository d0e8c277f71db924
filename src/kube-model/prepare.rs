//! The fields that the server derives from an object's identity and its previous version.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use crate::json::{
    Object, field, items, object_at, objects_mut, same_except, set, set_default, text,
};
use crate::{Kind, Resource};

/// The class of a claim that names none.
pub const DEFAULT_STORAGE_CLASS: &str = "standard";
const CLAIM_FINALIZER: &str = "kubernetes.io/pvc-protection";
const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

/// Sets `generation` and what each kind derives. The object is complete and has its name and uid.
pub fn prepare(resource: &Resource, object: &mut Value, current: Option<&Value>) {
    if let Some(fields) = object.as_object_mut() {
        match (resource.kind, current) {
            (Kind::Job, _) => job(fields, current.is_none()),
            (Kind::PersistentVolumeClaim, None) => claim(fields),
            (Kind::Service, _) => service(fields, current),
            (Kind::Namespace, _) => namespace(fields, current),
            (Kind::DaemonSet, _) => daemon_set(fields, current),
            (Kind::CustomResourceDefinition, _) => definition(fields),
            _ => None,
        };
    }
    let generation = generation(resource, object, current);
    match (object["metadata"].as_object_mut(), generation) {
        (Some(metadata), Some(generation)) => set(metadata, "generation", generation),
        (Some(metadata), None) => drop(metadata.remove("generation")),
        (None, _) => {}
    }
}

fn generation(resource: &Resource, object: &Value, current: Option<&Value>) -> Option<i64> {
    let old = current.unwrap_or(&Value::Null);
    let same_metadata = |name: &str| object["metadata"][name] == old["metadata"][name];
    let same_content = |status| same_except(object, old, &["apiVersion", "metadata", status]);
    let is_same = match resource.kind {
        Kind::Deployment => object["spec"] == old["spec"] && same_metadata("annotations"),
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
        | Kind::CustomResourceDefinition => object["spec"] == old["spec"],
        Kind::EndpointSlice => same_content("") && same_metadata("labels"),
        Kind::Custom if resource.has_subresource("status") => same_content("status"),
        Kind::Custom => same_content(""),
        _ => return old["metadata"]["generation"].as_i64(),
    };
    let previous = old["metadata"]["generation"].as_i64().unwrap_or(0);
    Some(previous.saturating_add((!is_same).into()).max(1))
}

fn job(job: &mut Object, is_new: bool) -> Option<()> {
    if is_new && field(job, "spec")["manualSelector"] != true {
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
    let labels = field(job, "spec")["template"]["metadata"]
        .get("labels")?
        .clone();
    set_default(object_at(job, "metadata")?, "labels", labels);
    Some(())
}

fn claim(claim: &mut Object) -> Option<()> {
    let annotations = &field(claim, "metadata")["annotations"];
    if annotations["volume.beta.kubernetes.io/storage-class"].is_null() {
        let spec = object_at(claim, "spec")?;
        set_default(spec, "storageClassName", DEFAULT_STORAGE_CLASS);
    }
    add_finalizer(object_at(claim, "metadata")?, CLAIM_FINALIZER);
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
    let name = field(namespace, "metadata")["name"].clone();
    let labels = object_at(namespace, "metadata.labels")?;
    set(labels, "kubernetes.io/metadata.name", name);
    match current {
        Some(current) => set(namespace, "spec", current.get("spec")?.clone()),
        None => add_finalizer(object_at(namespace, "spec")?, "kubernetes"),
    }
    Some(())
}

fn daemon_set(object: &mut Object, current: Option<&Value>) -> Option<()> {
    let old = current.unwrap_or(&Value::Null);
    let previous = text(&old["metadata"]["annotations"][TEMPLATE_GENERATION]);
    let is_changed = field(object, "spec")["template"] != old["spec"]["template"];
    let generation = (previous.parse::<u64>().unwrap_or(0)).saturating_add(is_changed.into());
    let annotations = object_at(object, "metadata.annotations")?;
    set(annotations, TEMPLATE_GENERATION, generation.to_string());
    Some(())
}

/// Keeps the address and ports that were allocated, and aligns the two forms of the address.
fn service(service: &mut Object, current: Option<&Value>) -> Option<()> {
    let spec = object_at(service, "spec").filter(|it| field(it, "type") != "ExternalName")?;
    let old = &current.unwrap_or(&Value::Null)["spec"];
    let is_new_address = spec.contains_key("clusterIP") && spec["clusterIP"] != old["clusterIP"];
    if is_new_address && *field(spec, "clusterIPs") == old["clusterIPs"] {
        spec.remove("clusterIPs");
    }
    if !old["clusterIP"].is_null() {
        set_default(spec, "clusterIP", old["clusterIP"].clone());
    }
    if let Some(address) = spec.get("clusterIP").cloned() {
        set_default(spec, "clusterIPs", vec![address]);
    }
    set_default(spec, "ipFamilies", vec!["IPv4"]);
    set_default(spec, "ipFamilyPolicy", "SingleStack");
    if !matches!(text(field(spec, "type")), "NodePort" | "LoadBalancer") {
        return None;
    }
    let node_port = |port: &Value| port["nodePort"].as_i64();
    let ports = items(field(spec, "ports")).iter();
    let used = BTreeSet::from_iter(ports.filter_map(node_port));
    let held = BTreeMap::from_iter(
        (items(&old["ports"]).iter()).filter_map(|it| Some((text(&it["name"]), node_port(it)?))),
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
    let spec = field(definition, "spec");
    let versions = items(&spec["versions"]);
    // Versions differ only in name, so nothing has to be migrated before one is removed.
    let previous = items(&field(definition, "status")["storedVersions"]).iter();
    let is_defined = |name: &&Value| versions.iter().any(|it| it["name"] == **name);
    let mut stored = Vec::from_iter(previous.filter(is_defined));
    let storage = &versions.iter().find(|it| it["storage"] == true)?["name"];
    if !stored.contains(&storage) {
        stored.push(storage);
    }
    let since = &field(definition, "metadata")["creationTimestamp"];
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
        "acceptedNames": spec["names"],
        "storedVersions": stored,
        "conditions": [
            condition("NamesAccepted", "NoConflicts", "no conflicts found"),
            condition("Established", "InitialNamesAccepted", "the initial names have been accepted"),
        ],
    });
    set(definition, "status", status);
    Some(())
}
