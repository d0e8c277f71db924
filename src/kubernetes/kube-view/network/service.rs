//! The addresses of Services and Ingresses.
//!
//! A document has `status.loadBalancer` only if a client wrote something other than what is computed.
//! That is then shown instead, even if it is empty, so that its controller has nothing to correct.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;
use swarmr_kube_model::k8s;
use swarmr_kube_model::names::INGRESS_CONTROLLER;
use swarmr_spec::kubernetes::load_balancer_name;
use swarmr_spec::namespace::{qualify, short_name};
use swarmr_state::{Document, Node, SelectorService, State};

use crate::delta::{Delta, Key, covers, document_keys, key};
use crate::json::{self, compact};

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

/// Returns the status of a load balancer on the nodes that are up and serve it, and their last change.
fn node_addresses(
    state: &State,
    serves: impl Fn(&Node) -> bool,
    point: impl Fn(IpAddr) -> Value,
) -> (Value, u64) {
    let up = state.nodes().filter(|it| !it.is_down() && serves(it));
    let addresses = BTreeSet::from_iter(up.map(|it| it.advertised_addresses()[0]));
    let points = Value::from_iter(addresses.into_iter().take(ADDRESSES_MAX).map(point));
    let version = state.nodes().map(|it| it.meta.version).max().unwrap_or(0);
    (compact(json!({"ingress": points}), &[]), version)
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
    let (balancer, changed) = service_balancer(state, namespace, name);
    version = version.max(changed);
    if !k8s::Object::new(&service).status().load_balancer().is_set() {
        k8s::Object::edit(&mut service)
            .status()
            .load_balancer()
            .set(balancer);
    }
    json::set_version(&mut service, version);
    service
}

pub(crate) fn affected(delta: &Delta<'_>) -> Vec<Key> {
    let mut natives = delta.selector_services();
    if !delta.nodes().is_empty() || delta.changes_unbound_ports() {
        let published = delta.after.selector_services();
        let published = published.filter(|it| it.published_ports().next().is_some());
        natives.extend(published.map(|it| (delta.after, &**it)));
    }
    let keys = natives.into_iter().map(|(state, it)| key_of(state, it));
    keys.filter(|it| covers(delta.scope, &it.0)).collect()
}

pub(crate) fn ingress(state: &State, document: &Document) -> Value {
    let mut ingress = document.json();
    let (balancer, changed) = ingress_balancer(state, &ingress);
    // The controller that wrote the status is gone if its class has since become swarmr's.
    let class = class_of(state, &ingress);
    let is_taken_over =
        class.is_some_and(|it| it.meta.created_at > document.meta.updated_at && is_own_class(it));
    if is_taken_over || !k8s::Object::new(&ingress).status().load_balancer().is_set() {
        k8s::Object::edit(&mut ingress)
            .status()
            .load_balancer()
            .set(balancer);
    }
    let classes = state.documents_written(Kind::IngressClass.key());
    json::set_version(
        &mut ingress,
        document.meta.version.max(classes).max(changed),
    );
    ingress
}

fn class_of<'a>(state: &'a State, ingress: &Value) -> Option<&'a Document> {
    json::document(
        state,
        Kind::IngressClass,
        "",
        k8s::Ingress::new(ingress).class_name()?,
    )
}

fn is_own_class(class: &Document) -> bool {
    k8s::IngressClass::new(&class.json()).spec().controller() == INGRESS_CONTROLLER
}

/// Returns the computed `status.loadBalancer` of an Ingress, and its last change.
fn ingress_balancer(state: &State, ingress: &Value) -> (Value, u64) {
    let has_class = k8s::Ingress::new(ingress).class_name().is_some();
    if !has_class || class_of(state, ingress).is_some_and(is_own_class) {
        node_addresses(state, |_| true, |ip| json!({"ip": ip}))
    } else {
        (json!({}), 0)
    }
}

/// Returns the computed `status.loadBalancer` of a Service, and its last change.
fn service_balancer(state: &State, namespace: &str, name: &str) -> (Value, u64) {
    let Some(balancer) = state.selector_service(&load_balancer_name(namespace, name)) else {
        return (json!({}), 0);
    };
    let has_ports = |node: &Node| {
        let unbound = &node.description.condition.unbound_ports;
        balancer.published_ports().all(|it| !unbound.contains(&it))
    };
    let (status, changed) =
        node_addresses(state, has_ports, |ip| json!({"ip": ip, "ipMode": "VIP"}));
    (status, changed.max(balancer.meta.version))
}

/// Removes the load balancer from the status of an updated Service or Ingress if it is the computed
/// one, or if the object passes to another controller.
pub(crate) fn remove_computed_status(state: &State, kind: Kind, object: &mut Value) {
    let metadata = k8s::metadata(object);
    let Some(stored) = json::document(state, kind, metadata.namespace(), metadata.name()) else {
        return;
    };
    let stored = stored.json();
    let (computed, _) = match kind {
        Kind::Ingress => ingress_balancer(state, &stored),
        _ => service_balancer(state, metadata.namespace(), metadata.name()),
    };
    let changes_controller = match kind {
        Kind::Ingress => {
            k8s::Ingress::new(object).class_name() != k8s::Ingress::new(&stored).class_name()
        }
        _ => k8s::Service::new(object).spec().type_() != k8s::Service::new(&stored).spec().type_(),
    };
    if changes_controller || *k8s::Object::new(object).status().load_balancer().json() == computed {
        k8s::Object::edit(object).status().load_balancer().take();
    }
}

pub(crate) fn affected_ingresses(delta: &Delta<'_>) -> Vec<Key> {
    let classes = delta.all_namespaces().documents(Kind::IngressClass.key());
    if classes.is_empty() && delta.nodes().is_empty() {
        Vec::new()
    } else {
        document_keys(delta.after, Kind::Ingress.key(), delta.scope)
    }
}
