//! The columns of Services, their endpoints, Ingresses and network policies.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::k8s;
use swarmr_spec::Timestamp;

use super::column::{Column, NONE, first_three, join, labels, or, scalar};
use crate::json::selector_text;

pub(super) fn service(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Type", |it| k8s::Service::new(it).spec().type_()),
        Column::text("Cluster-IP", |it| k8s::Service::new(it).spec().cluster_ip()).or(NONE),
        Column::new("External-IP", |it| {
            let spec = k8s::Service::new(it).spec();
            let external = spec.external_ips();
            match spec.type_() {
                "ExternalName" => spec.external_name().to_owned(),
                "LoadBalancer" => or(join(balancers(it).chain(external), ","), "<pending>"),
                _ => or(join(external, ","), NONE),
            }
        }),
        Column::new("Port(s)", |it| {
            let ports = k8s::Service::new(it).spec().ports().map(|it| {
                let port = scalar(it.port());
                match it.node_port() {
                    Some(node_port) => format!("{port}:{node_port}/{}", it.protocol()),
                    None => format!("{port}/{}", it.protocol()),
                }
            });
            or(join(ports, ","), NONE)
        }),
        Column::age(now),
        Column::new("Selector", |it| {
            labels(k8s::Service::new(it).spec().selector())
        })
        .wide(),
    ]
}

/// Returns the addresses of an object's load balancer, sorted.
fn balancers(object: &Value) -> impl Iterator<Item = &str> {
    let points = k8s::Object::new(object).status().load_balancer().ingress();
    let addresses = points.filter_map(|it| {
        [it.ip(), it.hostname()]
            .into_iter()
            .find(|it| !it.is_empty())
    });
    BTreeSet::from_iter(addresses).into_iter()
}

pub(super) fn endpoints(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Endpoints", |it| {
            let subsets = k8s::Endpoints::new(it).subsets();
            let mut endpoints = Vec::new();
            for subset in subsets.clone() {
                let ips = subset.addresses().map(|it| it.ip());
                let ports = subset.ports();
                if ports.is_empty() {
                    endpoints.extend(ips.clone().map(str::to_owned));
                }
                for port in ports {
                    endpoints.extend(ips.clone().map(|ip| {
                        if ip.contains(':') {
                            format!("[{ip}]:{}", scalar(port.port()))
                        } else {
                            format!("{ip}:{}", scalar(port.port()))
                        }
                    }));
                }
            }
            if subsets.is_empty() {
                NONE.to_owned()
            } else {
                first_three(endpoints)
            }
        }),
        Column::age(now),
    ]
}

pub(super) fn endpoint_slice(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("AddressType", |it| {
            k8s::EndpointSlice::new(it).address_type()
        }),
        Column::new("Ports", |it| {
            let ports = k8s::EndpointSlice::new(it).ports();
            let ports = ports.map(|it| or(scalar(it.port()), &or(scalar(it.name()), "*")));
            or(first_three(ports), "<unset>")
        }),
        Column::new("Endpoints", |it| {
            let endpoints = k8s::EndpointSlice::new(it).endpoints();
            let addresses = endpoints.flat_map(|it| it.addresses());
            or(first_three(addresses), "<unset>")
        }),
        Column::age(now),
    ]
}

pub(super) fn ingress(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Class", |it| {
            k8s::Ingress::new(it)
                .spec()
                .ingress_class_name()
                .unwrap_or_default()
        })
        .or(NONE),
        Column::new("Hosts", |it| {
            let rules = k8s::Ingress::new(it).spec().rules();
            or(
                first_three(rules.map(|it| it.host()).filter(|it| !it.is_empty())),
                "*",
            )
        }),
        Column::new("Address", |it| join(balancers(it), ",")),
        Column::new("Ports", |it| {
            if k8s::Ingress::new(it).spec().tls().is_empty() {
                "80"
            } else {
                "80, 443"
            }
        }),
        Column::age(now),
    ]
}

pub(super) fn ingress_class(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::text("Controller", |it| {
            k8s::IngressClass::new(it).spec().controller()
        }),
        Column::new("Parameters", |it| {
            let parameters = k8s::IngressClass::new(it).spec().parameters();
            let kind = parameters.kind();
            let name = parameters.name();
            match parameters.api_group() {
                _ if !parameters.is_set() => NONE.to_owned(),
                Some(group) => format!("{kind}.{group}/{name}"),
                None => format!("{kind}/{name}"),
            }
        }),
        Column::age(now),
    ]
}

pub(super) fn policy(now: Timestamp) -> Vec<Column> {
    vec![
        Column::name(),
        Column::new("Pod-Selector", |it| {
            or(
                selector_text(k8s::NetworkPolicy::new(it).spec().pod_selector()),
                NONE,
            )
        }),
        Column::age(now),
    ]
}
