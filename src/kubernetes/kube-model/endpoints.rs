//! The mirroring of the Endpoints that clients write to EndpointSlices.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::k8s;

/// The label that assigns a slice to a Service.
pub const SERVICE_NAME: &str = "kubernetes.io/service-name";
/// The label that names a slice's controller, and its values for the slices that the server computes.
pub const MANAGED_BY: &str = "endpointslice.kubernetes.io/managed-by";
pub const SELECTOR_CONTROLLER: &str = "endpointslice-controller.k8s.io";
pub const MIRRORING_CONTROLLER: &str = "endpointslicemirroring-controller.k8s.io";
const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Marks an Endpoints object that is only a lock.
const LEADER_ELECTION: &str = "control-plane.alpha.kubernetes.io/leader";
/// Maximum number of addresses that are mirrored from one subset.
const SUBSET_MAX: usize = 1_000;

/// Returns the slices that mirror a Service's Endpoints, without their type and metadata. There is one for each
/// address family and set of ports, under a key that identifies these.
pub fn mirror(service: k8s::Service<'_>, endpoints: k8s::Endpoints<'_>) -> BTreeMap<String, Value> {
    let mut slices = BTreeMap::new();
    let metadata = endpoints.metadata();
    if !service.spec().selector().is_empty()
        || metadata.labels().get(SKIP_MIRROR) == "true"
        || metadata.annotations().find(LEADER_ELECTION).is_some()
    {
        return slices;
    }
    for subset in endpoints.subsets() {
        let ports = Value::from_iter(subset.ports().map(slice_port));
        let ports_key = ports.to_string();
        let ready = subset.addresses().map(|it| (it, true));
        let not_ready = subset.not_ready_addresses().map(|it| (it, false));
        let mut by_family: BTreeMap<&str, Vec<Value>> = BTreeMap::new();
        for (address, is_ready) in ready.chain(not_ready).take(SUBSET_MAX) {
            let family = if address.ip().contains(':') {
                "IPv6"
            } else {
                "IPv4"
            };
            by_family
                .entry(family)
                .or_default()
                .push(endpoint(address, is_ready));
        }
        for (family, endpoints) in by_family {
            let slice = slices.entry(format!("{family} {ports_key}"));
            let slice = slice.or_insert_with(|| json!({"addressType": family, "ports": ports}));
            for endpoint in endpoints {
                k8s::EndpointSlice::edit(slice).endpoints().push(endpoint);
            }
        }
    }
    slices
}

/// Clients dereference a port's name, which Kubernetes always sets in a slice.
fn slice_port(port: k8s::EndpointPort<'_>) -> Value {
    let mut copy = port.json().clone();
    k8s::SliceEndpointPort::edit(&mut copy)
        .name()
        .set(port.name());
    copy
}

fn endpoint(address: k8s::EndpointAddress<'_>, is_ready: bool) -> Value {
    let mut endpoint = json!({"addresses": [address.ip()], "conditions": {"ready": is_ready}});
    let mut editor = k8s::Endpoint::edit(&mut endpoint);
    editor.hostname().set_unless_empty(address.hostname());
    editor.node_name().set_unless_empty(address.node_name());
    editor
        .target_ref()
        .set_unless_empty(address.target_ref().json().clone());
    endpoint
}
