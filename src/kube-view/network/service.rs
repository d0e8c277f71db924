//! The addresses of Services and Ingresses.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::INGRESS_CONTROLLER;
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_state::{Document, SelectorService, State};

use crate::delta::{Delta, Key, covers, document_keys, key};
use crate::json::{self};

/// Every node accepts the traffic, but a status lists only this many.
const ADDRESSES_MAX: usize = 16;

/// Returns the selector service of a Service.
pub(super) fn native<'a>(
    state: &'a State,
    (namespace, name): (&str, &str),
) -> Option<&'a SelectorService> {
    let found = state.selector_service(&qualify(namespace, name))?;
    found.spec.kubernetes.then_some(found)
}

/// Returns the key of the Service that a selector service or its load balancer belongs to.
pub(super) fn key_of(state: &State, native: &SelectorService) -> Key {
    let namespace = state.namespace_of(native.name());
    let name = short_name(namespace, native.name());
    key(namespace, name.strip_suffix(".lb").unwrap_or(name))
}

/// Sets an object's load balancer to the nodes that are up, and returns their last change.
fn add_node_addresses(state: &State, object: &mut Value) -> u64 {
    let up = state.nodes().filter(|it| !it.is_down());
    let addresses = BTreeSet::from_iter(up.map(|it| it.advertised_addresses()[0]));
    let points = addresses.into_iter().take(ADDRESSES_MAX);
    let points = Value::from_iter(points.map(|ip| json!({"ip": ip})));
    k8s::Object::edit(object)
        .status()
        .load_balancer()
        .ingress()
        .set_unless_empty(points);
    state.nodes().map(|it| it.meta.version).max().unwrap_or(0)
}

pub(crate) fn view(state: &State, document: &Document) -> Value {
    let namespace = &*document.key.namespace;
    let name = &*document.key.name;
    let mut service = document.json();
    let mut version = document.meta.version;
    let declared_spec = k8s::Service::new(&service).spec();
    let has_address = declared_spec.type_() != "ExternalName";
    let has_families = !declared_spec.ip_families().is_empty();
    let has_family_policy = declared_spec.ip_family_policy().is_some();
    let mut editor = k8s::Service::edit(&mut service);
    if let Some(native) = native(state, (namespace, name)).filter(|_| has_address) {
        let address = native
            .address
            .map_or_else(|| "None".to_owned(), |it| it.to_string());
        let mut spec = editor.spec();
        spec.cluster_ips().set(json!([address]));
        spec.cluster_ip().set(address);
        if !has_families {
            spec.ip_families().set(json!(["IPv4"]));
        }
        if !has_family_policy {
            spec.ip_family_policy().set("SingleStack");
        }
        version = version.max(native.meta.version);
    }
    editor.status().set(json!({"loadBalancer": {}}));
    if let Some(balancer) = state.selector_service(&load_balancer_name(namespace, name)) {
        let nodes = add_node_addresses(state, &mut service);
        version = version.max(balancer.meta.version).max(nodes);
    }
    json::set_version(&mut service, version);
    service
}

pub(crate) fn affected(delta: &Delta<'_>) -> Vec<Key> {
    let mut natives = delta.selector_services();
    if !delta.nodes().is_empty() {
        let published = delta.after.selector_services();
        let published = published.filter(|it| it.published_ports().next().is_some());
        natives.extend(published.map(|it| (delta.after, &**it)));
    }
    let keys = natives.into_iter().map(|(state, it)| key_of(state, it));
    keys.filter(|it| covers(delta.scope, &it.0)).collect()
}

pub(crate) fn ingress(state: &State, document: &Document) -> Value {
    let mut ingress = document.json();
    let classes = state.documents_written(Kind::IngressClass.key());
    let mut version = document.meta.version.max(classes);
    let class = k8s::Ingress::new(&ingress).class_name();
    let is_served = class.is_none_or(|class| {
        let class = json::document(state, Kind::IngressClass, "", class);
        class.is_some_and(|it| {
            k8s::IngressClass::new(&it.json()).spec().controller() == INGRESS_CONTROLLER
        })
    });
    k8s::Ingress::edit(&mut ingress)
        .status()
        .set(json!({"loadBalancer": {}}));
    if is_served {
        version = version.max(add_node_addresses(state, &mut ingress));
    }
    json::set_version(&mut ingress, version);
    ingress
}

pub(crate) fn affected_ingresses(delta: &Delta<'_>) -> Vec<Key> {
    let classes = delta.all_namespaces().documents(Kind::IngressClass.key());
    if classes.is_empty() && delta.nodes().is_empty() {
        Vec::new()
    } else {
        document_keys(delta.after, Kind::Ingress.key(), delta.scope)
    }
}
