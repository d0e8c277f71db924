//! Tests of the status that controllers write, of mirrored endpoints, and of the certificates of Ingresses.

use anyhow::ensure;
use serde_json::{Value, json};
use testhosts::eventually;

use super::{Cluster, version};
use crate::cluster::helpers::{WAIT_LIMIT, run};

const CLASSES: &str = "/apis/networking.k8s.io/v1/ingressclasses";
const ENDPOINTS: &str = "/api/v1/namespaces/default/endpoints";
const INGRESSES: &str = "/apis/networking.k8s.io/v1/namespaces/default/ingresses";
const SECRETS: &str = "/api/v1/namespaces/default/secrets";
const SERVICES: &str = "/api/v1/namespaces/default/services";
const SLICES: &str = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";

fn service(name: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 8080}]}})
}

fn ingress(class: &str) -> Value {
    let backend = json!({"service": {"name": "web", "port": {"number": 8080}}});
    let paths = json!([{"path": "/", "pathType": "Prefix", "backend": backend}]);
    json!({"metadata": {"name": "site"}, "spec": {
        "ingressClassName": class,
        "rules": [{"host": "shop.test", "http": {"paths": paths}}],
    }})
}

fn addresses(points: &Value) -> Value {
    json!({"status": {"loadBalancer": {"ingress": points}}})
}

/// Patches an object, and returns the addresses in its status.
fn patched(cluster: &Cluster, path: &str, patch: &Value) -> Value {
    let mut object = cluster.admin.patch(path, patch).expect_status(200);
    object["status"]["loadBalancer"]["ingress"].take()
}

#[test]
fn the_written_status_of_an_ingress_stays_until_its_controller_changes() {
    let cluster = Cluster::start(1);
    let path = format!("{INGRESSES}/site");
    let status = format!("{path}/status");
    let written = json!([{"hostname": "lb.example.com"}]);
    let nodes = json!([{"ip": "127.0.0.1"}]);
    let class = |name: &str| json!({"spec": {"ingressClassName": name}});
    cluster.create(INGRESSES, &ingress("nginx"));
    assert_eq!(patched(&cluster, &status, &addresses(&written)), written);
    assert_eq!(
        patched(
            &cluster,
            &path,
            &json!({"metadata": {"labels": {"a": "b"}}})
        ),
        written
    );
    assert_eq!(patched(&cluster, &path, &class("swarmr")), nodes);
    assert_eq!(patched(&cluster, &path, &class("nginx")), Value::Null);

    patched(&cluster, &status, &addresses(&written));
    cluster.create(
        CLASSES,
        &json!({"metadata": {"name": "nginx"}, "spec": {"controller": "swarmr.io/ingress"}}),
    );
    cluster.wait_for(&path, "/status/loadBalancer/ingress", &nodes);
}

#[test]
fn a_controller_reads_back_the_status_that_it_writes_to_a_load_balancer() {
    let cluster = Cluster::start(1);
    let admin = &cluster.admin;
    let path = format!("{SERVICES}/web");
    let status = format!("{path}/status");
    let of_type = |name: &str| json!({"spec": {"type": name}});
    let written = addresses(&json!([{"ip": "192.0.2.7"}]));
    cluster.create(SERVICES, &service("web"));
    admin
        .patch(&status, &written)
        .expect_error(422, "may only be used when");
    let nodes = json!([{"ip": "127.0.0.1", "ipMode": "VIP"}]);
    assert_eq!(patched(&cluster, &path, &of_type("LoadBalancer")), nodes);

    assert_eq!(
        patched(&cluster, &status, &addresses(&Value::Null)),
        Value::Null
    );
    let first = admin.patch(&status, &written).expect_status(200);
    assert_eq!(
        first["status"]["loadBalancer"]["ingress"],
        json!([{"ip": "192.0.2.7", "ipMode": "VIP"}])
    );
    assert_eq!(
        version(&admin.patch(&status, &written).expect_status(200)),
        version(&first)
    );

    assert_eq!(patched(&cluster, &path, &of_type("ClusterIP")), Value::Null);
    assert_eq!(patched(&cluster, &path, &of_type("LoadBalancer")), nodes);
}

#[test]
fn a_watch_sees_the_slice_that_mirrors_endpoints() {
    let cluster = Cluster::start(1);
    cluster.create(SERVICES, &service("nas"));
    let mut watch = cluster
        .admin
        .watch(SLICES, "labelSelector=kubernetes.io/service-name%3Dnas");
    let subset = json!({"notReadyAddresses": [{"ip": "198.51.100.7"}], "ports": [{"port": 5000}]});
    cluster.create(
        ENDPOINTS,
        &json!({"metadata": {"name": "nas"}, "subsets": [subset]}),
    );
    let slice = watch.event()["object"].take();
    assert_eq!(
        slice["ports"],
        json!([{"name": "", "port": 5000, "protocol": "TCP"}])
    );
    assert_eq!(
        slice["endpoints"],
        json!([{"addresses": ["198.51.100.7"], "conditions": {"ready": false}}])
    );
    cluster
        .admin
        .delete(&format!("{ENDPOINTS}/nas"))
        .expect_status(200);
    assert_eq!(watch.event()["type"], "DELETED");
}

#[test]
fn the_cluster_issues_a_requested_certificate_while_its_secret_is_missing() {
    let cluster = Cluster::start(1);
    let wait_for_source = |source: &str| {
        let has_source = || {
            let route = run(cluster.node(), "selector inspect web");
            ensure!(route.contains(&format!(r#""Tls": "{source}""#)), "{route}");
            Ok(())
        };
        eventually("the route has the source", WAIT_LIMIT, has_source).unwrap();
    };
    cluster.create(SERVICES, &service("web"));
    let mut site = ingress("swarmr");
    site["metadata"]["annotations"] = json!({"cert-manager.io/cluster-issuer": "letsencrypt"});
    site["spec"]["tls"] = json!([{"secretName": "site"}]);
    cluster.create(INGRESSES, &site);
    wait_for_source("cluster");
    cluster.create(SECRETS, &json!({"metadata": {"name": "site"}}));
    wait_for_source("kubernetes-secret:site");
    cluster
        .admin
        .delete(&format!("{SECRETS}/site"))
        .expect_status(200);
    wait_for_source("cluster");
}

#[test]
fn an_ingress_that_gains_tls_gets_a_certificate() {
    let cluster = Cluster::start(1);
    cluster.create(SERVICES, &service("web"));
    cluster.create(INGRESSES, &ingress("swarmr"));
    assert!(run(cluster.node(), "route ls").contains("http://shop.test"));
    let tls = json!({"spec": {"tls": [{"hosts": ["shop.test"]}]}});
    cluster
        .admin
        .patch(&format!("{INGRESSES}/site"), &tls)
        .expect_status(200);
    let is_issued = || {
        let routes = run(cluster.node(), "route ls");
        ensure!(routes.contains("valid"), "{routes}");
        Ok(())
    };
    eventually("the certificate is issued", WAIT_LIMIT, is_issued).unwrap();
}

#[test]
fn a_quota_does_not_keep_the_dns_service_from_being_created() {
    let cluster = Cluster::start(1);
    let system = "/api/v1/namespaces/kube-system";
    let quota = json!({"metadata": {"name": "none"}, "spec": {"hard": {"services": "0"}}});
    cluster.create(&format!("{system}/resourcequotas"), &quota);
    let path = format!("{system}/services/kube-dns");
    cluster.admin.delete(&path).expect_status(200);
    cluster.wait_for(&path, "/metadata/name", &json!("kube-dns"));
}
