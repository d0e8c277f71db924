//! The native objects and the documents that every cluster with the Kubernetes API has.

use serde_json::{Value, json};
use swarmr_kube_model::names::{INGRESS_CONTROLLER, PROVISIONER};
use swarmr_kube_model::{DEFAULT_STORAGE_CLASS, Kind};
use swarmr_spec::kubernetes::{API_PORT, NETWORK};
use swarmr_spec::namespace::{DEFAULT, NamespaceSpec};
use swarmr_spec::network::IpamConfig;
use swarmr_spec::{NetworkId, NetworkSpec};
use swarmr_state::{Op, State};

use crate::cluster::namespace::SYSTEM_NAMESPACES;
use crate::lowering::ids;
use crate::network::{ingress, service};

/// Returns the operations that create the missing ones of the pods' network and the system namespaces.
pub fn bootstrap(state: &State, seed: u128) -> Vec<Op> {
    let mut ops = Vec::new();
    if !state.networks().any(|it| it.name() == NETWORK) {
        let mut spec = NetworkSpec {
            name: NETWORK.to_owned(),
            attachable: true,
            ..NetworkSpec::default()
        };
        // Address pools that users chose may have no room for a /16.
        let subnet = (16..=24).find_map(|prefix| state.free_subnet_sized(prefix));
        spec.ipam.config.extend(subnet.map(|subnet| IpamConfig {
            subnet: subnet.to_string(),
            ..IpamConfig::default()
        }));
        ops.push(Op::CreateNetwork {
            id: NetworkId::from_bits(ids(seed).next_bits()),
            spec: Box::new(spec),
        });
    }
    for name in SYSTEM_NAMESPACES {
        if state.namespace(name).is_none() {
            let spec = Box::new(NamespaceSpec {
                name: name.to_owned(),
                ..NamespaceSpec::default()
            });
            let version = None;
            ops.push(Op::WriteNamespace { version, spec });
        }
    }
    ops
}

/// Returns the objects that the API creates when they are missing, before defaulting.
pub fn initial_objects() -> Vec<(Kind, Value)> {
    let priority_class = |name: &str, value: i32, scope: &str| {
        let class = json!({
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": {"name": name},
            "value": value,
            "description": format!("For pods without which {scope} does not work."),
        });
        (Kind::PriorityClass, class)
    };
    let api = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": service::API_SERVICE,
            "namespace": DEFAULT,
            "labels": {"component": "apiserver", "provider": "kubernetes"},
        },
        "spec": {"ports": [{"name": "https", "port": 443, "targetPort": API_PORT}]},
    });
    let storage_class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        "metadata": {
            "name": DEFAULT_STORAGE_CLASS,
            "annotations": {"storageclass.kubernetes.io/is-default-class": "true"},
        },
        "provisioner": PROVISIONER,
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    let ingress_class = json!({
        "apiVersion": "networking.k8s.io/v1",
        "kind": "IngressClass",
        "metadata": {"name": ingress::CLASS, "annotations": {ingress::IS_DEFAULT: "true"}},
        "spec": {"controller": INGRESS_CONTROLLER},
    });
    vec![
        (Kind::Service, api),
        (Kind::Service, service::dns_service()),
        (Kind::StorageClass, storage_class),
        (Kind::IngressClass, ingress_class),
        priority_class("system-cluster-critical", 2_000_000_000, "the cluster"),
        priority_class("system-node-critical", 2_000_001_000, "their node"),
    ]
}
