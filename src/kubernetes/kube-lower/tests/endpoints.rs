//! Tests of Services that lead to servers outside the cluster.

use swarmr_kube_model::endpoints::{MANAGED_BY, MIRRORING_CONTROLLER, SERVICE_NAME};

use super::network::ingress;
use super::*;

fn nas(more: Value) -> Value {
    let ports =
        json!([{"name": "http", "port": 80}, {"name": "logs", "port": 514, "protocol": "UDP"}]);
    object(
        "nas",
        json!({"spec": merged(json!({"ports": ports}), more)}),
    )
}

fn endpoints(address: &str) -> Value {
    let subset = json!({
        "addresses": [{"ip": address, "hostname": "one", "targetRef": {"kind": "Node", "name": "one"}}],
        "notReadyAddresses": [{"ip": "198.51.100.9"}],
        "ports": [{"name": "http", "port": 5000}],
    });
    object("nas", json!({"subsets": [subset]}))
}

fn slice(service: &str) -> Value {
    let slice = json!({
        "metadata": {"labels": {SERVICE_NAME: service}},
        "addressType": "IPv4",
        "ports": [{"name": "logs", "port": 1514, "protocol": "UDP"}, {"name": "http", "port": 8080}],
        "endpoints": [{"addresses": ["198.51.100.2"]}, {"addresses": ["198.51.100.3"], "conditions": {"ready": false}}],
    });
    object("nas-1", slice)
}

fn backends(cluster: &Cluster, name: &str) -> Vec<String> {
    let endpoints = cluster.selector(name).unwrap().spec.endpoints.iter();
    endpoints
        .map(|it| format!("{} {:?}", it.address, it.targets))
        .collect()
}

#[test]
fn ready_endpoints_become_backends_by_port_name() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Endpoints, endpoints("198.51.100.1"));
    let created = cluster.create(Kind::Service, nas(json!({})));
    assert_eq!([created.warnings, created.notices].concat(), [""; 0]);
    cluster.create(Kind::EndpointSlice, slice("nas"));
    let of_slice = "198.51.100.2 [Some(8080), Some(1514)]";
    assert_eq!(
        backends(&cluster, "nas"),
        ["198.51.100.1 [Some(5000), None]", of_slice]
    );
    cluster.delete(Kind::Endpoints, "nas");
    assert_eq!(backends(&cluster, "nas"), [of_slice]);
}

#[test]
fn a_relabelled_slice_leaves_its_service_and_load_balancer() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, nas(json!({"type": "LoadBalancer"})));
    let created = cluster.create(Kind::EndpointSlice, slice("nas"));
    assert_has(&created.notices.concat(), &["UDP node ports"]);
    assert_eq!(backends(&cluster, "nas.lb").len(), 1);
    cluster.create(Kind::EndpointSlice, slice("other"));
    assert_eq!(
        [backends(&cluster, "nas"), backends(&cluster, "nas.lb")].concat(),
        [""; 0]
    );
}

#[test]
fn endpoints_are_mirrored_only_while_the_service_has_no_selector() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, nas(json!({})));
    cluster.create(Kind::Endpoints, endpoints("198.51.100.1"));
    let updated = cluster.patch(
        Kind::Service,
        "nas",
        json!({"spec": {"selector": {"app": "nas"}}}),
    );
    assert_has(&updated.notices.concat(), &["while it has a selector"]);
    assert_eq!(backends(&cluster, "nas"), [""; 0]);
}

#[test]
fn a_copy_of_a_computed_slice_adds_no_backends() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, nas(json!({})));
    let copy = merged(
        slice("nas"),
        json!({"metadata": {"labels": {MANAGED_BY: MIRRORING_CONTROLLER}}}),
    );
    assert_has(
        &cluster.create(Kind::EndpointSlice, copy).notices.concat(),
        &[MANAGED_BY],
    );
    assert_eq!(backends(&cluster, "nas"), [""; 0]);
}

#[test]
fn an_overlay_address_outside_the_namespace_is_reported() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, nas(json!({})));
    let address = cluster
        .state
        .find_network("kube")
        .unwrap()
        .subnet
        .host(500)
        .unwrap();
    let created = cluster.create(Kind::Endpoints, endpoints(&address.to_string()));
    assert_has(&created.notices.concat(), &["no pod of this namespace"]);
}

#[test]
fn a_leader_election_on_endpoints_changes_nothing_native() {
    let mut cluster = Cluster::new();
    cluster.create(Kind::Service, nas(json!({})));
    cluster.create(Kind::Endpoints, endpoints("198.51.100.1"));
    let renewal = json!({"metadata": {"annotations": {"renewTime": "now"}}});
    assert_eq!(cluster.patch(Kind::Endpoints, "nas", renewal).effects, []);
}

#[test]
fn an_ingress_leads_to_the_target_port_of_an_external_name() {
    let mut cluster = Cluster::new();
    let ports = json!([{"name": "http", "port": 80, "targetPort": 5000}]);
    cluster.create(
        Kind::Service,
        nas(json!({"type": "ExternalName", "externalName": "nas.example.com", "ports": ports})),
    );
    cluster.create(Kind::Ingress, ingress("site", "/", "nas", json!({})));
    assert_eq!(cluster.routes("nas")[0].port, 5000);
    let aliased = cluster.patch(
        Kind::Service,
        "nas",
        json!({"spec": {"externalName": "web.other.svc.cluster.local"}}),
    );
    assert_has(&aliased.notices.concat(), &["another namespace"]);
}

#[test]
fn kube_dns_is_built_in() {
    let cluster = Cluster::new();
    let dns = cluster
        .state
        .selector_service("kube-system_kube-dns")
        .unwrap();
    assert!(dns.spec.is_cluster_dns() && dns.address.is_some());
}
