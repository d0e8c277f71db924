//! Tests of Services, storage, nodes and namespaces, and of writing views back.

use serde_json::{Value, json};
use swarmr_kube_model::json::items;
use swarmr_kube_model::{Kind, complete};
use swarmr_spec::NodeId;
use swarmr_spec::service::Protocol;
use swarmr_state::Op;
use swarmr_state::command::NodeObservation;
use swarmr_state::objects::task::TaskState;

use super::cluster::Cluster;
use super::{NAMESPACE, claim_spec, condition, name, object, service, workload};
use crate::json::{self, text};

#[test]
fn endpoints_follow_readiness_and_resolve_named_ports() {
    let mut cluster = Cluster::new(1);
    cluster.put(service("web", "web", "ClusterIP"));
    assert!(text(&cluster.get(Kind::Service, "web")["spec"]["clusterIP"]).starts_with("10."));
    let slices = |cluster: &Cluster| {
        cluster.select(Kind::EndpointSlice, "kubernetes.io/service-name=web", "")
    };
    assert_eq!(slices(&cluster)[0]["endpoints"], json!([]));

    cluster.put(workload(Kind::Deployment, "web", "app:1", 2));
    cluster.settle();
    let pods = cluster.list(Kind::Pod);
    cluster.report(&cluster.task(name(&pods[1])), TaskState::Running, false);
    let ports = json!([{"name": "web", "port": 8080, "protocol": "TCP"}]);
    let subset = &cluster.get(Kind::Endpoints, "web")["subsets"][0];
    assert_eq!(subset["ports"], ports);
    for (list, pod) in ["addresses", "notReadyAddresses"].into_iter().zip(&pods) {
        assert_eq!(items(&subset[list]).len(), 1);
        assert_eq!(subset[list][0]["ip"], pod["status"]["podIP"]);
        assert_eq!(subset[list][0]["targetRef"]["name"], name(pod));
    }
    let slice = &slices(&cluster)[0];
    assert_eq!(slice["ports"], ports);
    for endpoint in items(&slice["endpoints"]) {
        let is_ready = endpoint["targetRef"]["name"] == name(&pods[0]);
        assert_eq!(
            endpoint["conditions"],
            json!({"ready": is_ready, "serving": is_ready, "terminating": false})
        );
    }

    let api = crate::get(
        &cluster.state,
        Kind::Endpoints.resource(),
        "default",
        "kubernetes",
    )
    .unwrap();
    let ports = json!([{"name": "https", "port": 6443, "protocol": "TCP"}]);
    assert_eq!(
        api["subsets"],
        json!([{"addresses": [{"ip": "192.0.2.1"}], "ports": ports}])
    );
}

#[test]
fn load_balancers_and_ingresses_have_the_addresses_of_the_nodes() {
    let mut cluster = Cluster::new(1);
    let nodes = json!({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}, {"ip": "192.0.2.2"}]}});
    let pending = json!({"loadBalancer": {}});
    cluster.put(service("first", "web", "LoadBalancer"));
    cluster.put(service("second", "web", "LoadBalancer"));
    let points = ["192.0.2.1", "192.0.2.2"].map(|ip| json!({"ip": ip, "ipMode": "VIP"}));
    assert_eq!(
        cluster.get(Kind::Service, "first")["status"],
        json!({"loadBalancer": {"ingress": points}})
    );
    assert_eq!(cluster.get(Kind::Service, "second")["status"], pending);
    assert!(cluster.events("second").contains("cannot publish 8000/TCP"));

    for (class, status) in [("swarmr", nodes), ("other", pending)] {
        let backend = json!({"service": {"name": "first", "port": {"number": 8000}}});
        cluster.put(object(
            Kind::Ingress,
            class,
            json!({"ingressClassName": class, "defaultBackend": backend}),
        ));
        assert_eq!(cluster.get(Kind::Ingress, class)["status"], status);
    }
}

#[test]
fn a_load_balancer_lists_only_the_nodes_that_have_its_ports() {
    let mut cluster = Cluster::new(1);
    cluster.put(service("git", "git", "LoadBalancer"));
    for (number, port, expected) in [
        (1_u8, 8000, vec!["192.0.2.2"]),
        (2, 8000, vec![]),
        (1, 22, vec!["192.0.2.1"]),
    ] {
        let before = cluster.state.clone();
        let node = NodeId::from_bits(number.into());
        let mut description = before.node(node).unwrap().description.clone();
        description.condition.unbound_ports = [(Protocol::Tcp, port)].into();
        let observation = NodeObservation {
            node,
            state: None,
            description: Some(description),
            addr: None,
        };
        cluster.apply(Op::ObserveNodes(vec![observation])).unwrap();
        let view = cluster.get(Kind::Service, "git");
        let points = items(&view["status"]["loadBalancer"]["ingress"]);
        let addresses: Vec<&str> = points.iter().map(|it| text(&it["ip"])).collect();
        assert_eq!(addresses, expected);
        let delta = crate::delta::Delta::new(&before, &cluster.state, None);
        let affected = crate::network::service::affected(&delta);
        assert!(affected.iter().any(|(_, name)| name == "git"));
    }
}

#[test]
fn a_claim_is_bound_by_its_first_pod() {
    let mut cluster = Cluster::new(1);
    cluster.put(object(
        Kind::PersistentVolumeClaim,
        "data-db-0",
        claim_spec(),
    ));
    assert_eq!(
        cluster.list(Kind::PersistentVolumeClaim)[0]["status"],
        json!({"phase": "Pending"})
    );
    assert!(
        cluster
            .events("data-db-0")
            .starts_with("WaitForFirstConsumer")
    );
    assert!(cluster.list(Kind::PersistentVolume).is_empty());

    cluster.put(workload(Kind::StatefulSet, "db", "app:1", 1));
    cluster.settle();
    let claim = cluster.get(Kind::PersistentVolumeClaim, "data-db-0");
    assert_eq!(
        [
            &claim["status"]["phase"],
            &claim["status"]["capacity"]["storage"]
        ],
        ["Bound", "1Gi"]
    );
    let volume = &cluster.get(Kind::PersistentVolume, text(&claim["spec"]["volumeName"]))["spec"];
    assert_eq!(volume["claimRef"]["uid"], claim["metadata"]["uid"]);
    let term = &volume["nodeAffinity"]["required"]["nodeSelectorTerms"][0]["matchExpressions"][0];
    assert_eq!(
        term["values"][0],
        cluster.get(Kind::Pod, "db-0")["spec"]["nodeName"]
    );
}

#[test]
fn nodes_and_namespaces_need_no_documents() {
    let mut cluster = Cluster::new(1);
    let managers = cluster.select(Kind::Node, "node-role.kubernetes.io/control-plane", "");
    assert_eq!(Vec::from_iter(managers.iter().map(name)), ["n1"]);
    let mut node = cluster.get(Kind::Node, "n2");
    assert_eq!(condition(&node, "Ready")["status"], "True");
    assert_eq!(
        node["status"]["allocatable"],
        json!({"cpu": "4", "memory": "8Gi"})
    );
    node["spec"] =
        json!({"unschedulable": true, "taints": [{"key": "gpu", "effect": "NoSchedule"}]});
    cluster.put(node.clone());
    let written = cluster.get(Kind::Node, "n2");
    assert_eq!(
        (&written["spec"], &written["metadata"]["labels"]),
        (&node["spec"], &node["metadata"]["labels"])
    );

    let lease = crate::get(
        &cluster.state,
        Kind::Lease.resource(),
        "kube-node-lease",
        "n2",
    );
    assert_eq!(lease.unwrap()["spec"]["holderIdentity"], "n2");
    assert_eq!(
        cluster.get(Kind::Namespace, "default")["status"]["phase"],
        "Active"
    );
    assert!(cluster.get(Kind::ServiceAccount, "default").is_object());
    assert_eq!(
        cluster.get(Kind::ConfigMap, "kube-root-ca.crt")["data"]["ca.crt"],
        cluster.state.cluster_ca()
    );
    assert_eq!(
        crate::get(
            &cluster.state,
            Kind::ServiceAccount.resource(),
            "missing",
            "default"
        ),
        None
    );
}

#[test]
fn writing_a_view_back_changes_nothing() {
    let mut cluster = Cluster::new(1);
    let kinds = [
        Kind::Deployment,
        Kind::StatefulSet,
        Kind::DaemonSet,
        Kind::Job,
        Kind::CronJob,
        Kind::Pod,
    ];
    for kind in kinds {
        cluster.put(workload(kind, "web", "app:1", 1));
    }
    cluster.put(service("web", "web", "LoadBalancer"));
    cluster.settle();
    let others = [
        Kind::Service,
        Kind::PersistentVolumeClaim,
        Kind::Node,
        Kind::Namespace,
        Kind::ConfigMap,
        Kind::ServiceAccount,
    ];
    let content = |mut object: Value| {
        json::remove(&mut object["metadata"], "resourceVersion");
        json::remove(&mut object, "status");
        object
    };
    let tasks =
        |cluster: &Cluster| Vec::from_iter(cluster.state.tasks().map(|it| (it.id, it.desired)));
    let running = tasks(&cluster);
    for kind in kinds.into_iter().chain(others) {
        for view in cluster.list(kind) {
            let mut completed = view.clone();
            complete(kind.resource(), &mut completed, Some(&view));
            assert_eq!(completed, view);
            cluster.put(view.clone());
            assert_eq!(content(cluster.get(kind, name(&view))), content(view));
        }
    }
    cluster.plan();
    assert_eq!(tasks(&cluster), running);
    let stored = json::document(&cluster.state, Kind::Pod, NAMESPACE, "web")
        .unwrap()
        .json();
    assert_eq!(
        [&stored["spec"]["nodeName"], &stored["spec"]["volumes"]],
        [&Value::Null; 2]
    );
}
