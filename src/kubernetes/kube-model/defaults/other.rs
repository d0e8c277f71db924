//! Defaults of the kinds that run no pods.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::set_text;
use crate::json::{Object, entries, field, items, object_at, objects_mut, set, set_default, text};

const RBAC: &str = "rbac.authorization.k8s.io";

pub(super) fn apply(type_name: &str, object: &mut Object) {
    match type_name {
        "core.v1.ServiceSpec" => service(object),
        "core.v1.EndpointPort" | "networking.v1.NetworkPolicyPort" => {
            set_default(object, "protocol", "TCP");
        }
        "discovery.v1.EndpointPort" => {
            set_default(object, "name", "");
            set_default(object, "protocol", "TCP");
        }
        "core.v1.LoadBalancerIngress" if object.contains_key("ip") => {
            set_default(object, "ipMode", "VIP");
        }
        "core.v1.Secret" => {
            set_default(object, "type", "Opaque");
            for (key, value) in entries(&object.remove("stringData").unwrap_or_default()) {
                if let Some(data) = object_at(object, "data") {
                    set(data, key, STANDARD.encode(text(value)));
                }
            }
        }
        "core.v1.Namespace" => {
            let name = field(object, "metadata")["name"].clone();
            if name.is_string()
                && let Some(labels) = object_at(object, "metadata.labels")
            {
                set(labels, "kubernetes.io/metadata.name", name);
            }
        }
        "core.v1.NamespaceStatus" => set_default(object, "phase", "Active"),
        "core.v1.PersistentVolumeClaimStatus" | "core.v1.PersistentVolumeStatus" => {
            set_default(object, "phase", "Pending");
        }
        "core.v1.PersistentVolumeClaimSpec" => set_default(object, "volumeMode", "Filesystem"),
        "core.v1.PersistentVolumeSpec" => {
            set_default(object, "volumeMode", "Filesystem");
            set_default(object, "persistentVolumeReclaimPolicy", "Retain");
        }
        "core.v1.LimitRangeItem" if field(object, "type") == "Container" => {
            for (from, to) in [
                ("max", "default"),
                ("default", "defaultRequest"),
                ("min", "defaultRequest"),
            ] {
                for (name, quantity) in entries(&field(object, from).clone()) {
                    if let Some(target) = object_at(object, to) {
                        set_default(target, name, quantity.clone());
                    }
                }
            }
        }
        "networking.v1.NetworkPolicySpec" => {
            let count = 1 + usize::from(object.contains_key("egress"));
            set_default(object, "policyTypes", &["Ingress", "Egress"][..count]);
        }
        "networking.v1.IngressClassParametersReference" => set_default(object, "scope", "Cluster"),
        "rbac.v1.RoleRef" => set_text(object, "apiGroup", RBAC),
        "rbac.v1.Subject" if matches!(text(field(object, "kind")), "User" | "Group") => {
            set_default(object, "apiGroup", RBAC);
        }
        "storage.v1.StorageClass" => {
            set_default(object, "reclaimPolicy", "Delete");
            set_default(object, "volumeBindingMode", "Immediate");
        }
        "scheduling.v1.PriorityClass" => {
            set_default(object, "preemptionPolicy", "PreemptLowerPriority");
        }
        "authentication.v1.TokenRequestSpec" => set_default(object, "expirationSeconds", 3600),
        _ => {}
    }
}

fn is_external(service_type: &Value, external_ips: &Value) -> bool {
    matches!(text(service_type), "NodePort" | "LoadBalancer")
        || (service_type == "ClusterIP" && !external_ips.is_null())
}

fn service(spec: &mut Object) {
    set_default(spec, "type", "ClusterIP");
    set_default(spec, "sessionAffinity", "None");
    if field(spec, "sessionAffinity") == "None" {
        spec.remove("sessionAffinityConfig");
    } else if field(spec, "sessionAffinity") == "ClientIP"
        && let Some(config) = object_at(spec, "sessionAffinityConfig.clientIP")
    {
        set_default(config, "timeoutSeconds", 10_800);
    }
    for port in objects_mut(spec, "ports") {
        if field(port, "targetPort") == 0 {
            let number = field(port, "port").clone();
            set(port, "targetPort", number);
        }
    }
    if is_external(field(spec, "type"), field(spec, "externalIPs")) {
        set_default(spec, "externalTrafficPolicy", "Cluster");
    }
    if field(spec, "type") != "ExternalName" {
        set_default(spec, "internalTrafficPolicy", "Cluster");
    }
    if field(spec, "type") == "LoadBalancer" {
        set_default(spec, "allocateLoadBalancerNodePorts", true);
    }
}

/// Removes the unchanged fields that only a Service's previous type allows, so that a patch of
/// `type` alone is valid.
pub(super) fn drop_fields_of_previous_type(spec: &mut Object, old: &Value) {
    let new_type = field(spec, "type").clone();
    let leaves =
        |types: &[&str]| types.contains(&text(&old["type"])) && !types.contains(&text(&new_type));
    let mut stale = Vec::new();
    if leaves(&["ClusterIP", "NodePort", "LoadBalancer"]) {
        stale.extend(["clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"]);
        stale.push("internalTrafficPolicy");
    }
    if leaves(&["LoadBalancer"]) {
        stale.extend(["allocateLoadBalancerNodePorts", "loadBalancerClass"]);
    }
    if leaves(&["LoadBalancer"]) || field(spec, "externalTrafficPolicy") != "Local" {
        stale.extend((old["type"] == "LoadBalancer").then_some("healthCheckNodePort"));
    }
    if is_external(&old["type"], &old["externalIPs"])
        && !is_external(&new_type, field(spec, "externalIPs"))
    {
        stale.push("externalTrafficPolicy");
    }
    spec.retain(|name, value| !stale.contains(&name.as_str()) || old[name] != *value);
    if leaves(&["NodePort", "LoadBalancer"]) {
        let held = Vec::from_iter(items(&old["ports"]).iter().map(|it| &it["nodePort"]));
        for port in objects_mut(spec, "ports") {
            if held.contains(&field(port, "nodePort")) {
                port.remove("nodePort");
            }
        }
    }
}

/// Defaults the spec of a CustomResourceDefinition.
pub(super) fn definition(spec: &mut Object) {
    set_default(spec, "conversion", json!({"strategy": "None"}));
    if let Some(names) = object_at(spec, "names") {
        let kind = text(field(names, "kind")).to_owned();
        if !kind.is_empty() {
            set_default(names, "singular", kind.to_lowercase());
            set_default(names, "listKind", format!("{kind}List"));
        }
    }
}
