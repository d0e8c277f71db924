//! Tests of the translation of pod specs.

use swarmr_spec::Nanos;
use swarmr_spec::extension::{ContainerRole, PodField, PortRef, Strength, VariableValue};
use swarmr_spec::service::PublishMode;

use super::*;

#[test]
fn containers_keep_their_order_and_roles() {
    let container = |name: &str| json!({"name": name, "image": "app:1"});
    let sidecar = merged(container("proxy"), json!({"restartPolicy": "Always"}));
    let spec = lowered(json!({
        "initContainers": [container("setup"), sidecar],
        "containers": [container("app"), container("metrics")],
    }));
    let found = Vec::from_iter(spec.containers().map(|it| (it.name, it.role)));
    use ContainerRole::{Init, Main, Peer, Sidecar};
    assert_eq!(
        found,
        [
            ("setup", Init),
            ("proxy", Sidecar),
            ("app", Main),
            ("metrics", Peer)
        ]
    );
    assert!(spec.restarts_in_place());
    assert_eq!(
        spec.task_template.container_spec.stop_grace_period(),
        Nanos::from_secs(30)
    );
}

#[test]
fn listed_variables_follow_those_from_objects() {
    let resource = |name: &str, resource: &str, divisor: &str| json!({"name": name, "valueFrom": {"resourceFieldRef": {"resource": resource, "divisor": divisor}}});
    let spec = lowered(pod(
        json!({}),
        json!({
            "env": [
                {"name": "A", "value": "{{x}} $(B)"},
                {"name": "TIER", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['tier']"}}},
                resource("CPUS", "limits.cpu", "1"),
                resource("REQUEST", "requests.cpu", "1m"),
                resource("MEMORY", "limits.memory", "1Mi"),
            ],
            "envFrom": [{"prefix": "DB_", "secretRef": {"name": "db", "optional": true}}],
            "resources": {"limits": {"cpu": "1250m"}},
        }),
    ));
    let variables = &spec.main_container().options.variables;
    assert_eq!(variables[0].name, "DB_");
    assert!(
        matches!(&variables[0].value, VariableValue::AllKeys(it) if it.name == "db" && it.optional)
    );
    let values = Vec::from_iter(variables[1..].iter().map(|it| it.value.clone()));
    assert_eq!(
        values,
        [
            VariableValue::Literal("{{x}} $(B)".to_owned()),
            VariableValue::Field(PodField::Label("tier".to_owned())),
            VariableValue::Field(PodField::Text("2".to_owned())),
            VariableValue::Field(PodField::Text("1250".to_owned())),
            VariableValue::Field(PodField::NodeMemory { divisor: 1 << 20 }),
        ]
    );
}

#[test]
fn limits_are_default_requests_and_tiny_ones_are_raised() {
    let limits =
        json!({"cpu": "1m", "memory": "1Gi", "nvidia.com/gpu": "2", "example.com/dongle": "1"});
    let spec = lowered(pod(json!({}), json!({"resources": {"limits": limits}})));
    let limits = spec.task_limits();
    let reserved = spec.task_reservations();
    assert_eq!(
        (limits.nano_cpus, limits.memory_bytes),
        (10_000_000, 1 << 30)
    );
    assert_eq!(
        (reserved.nano_cpus, reserved.memory_bytes),
        (1_000_000, 1 << 30)
    );
    assert_eq!(
        reserved.generic_resources[0].to_string(),
        "example.com/dongle=1"
    );
    assert_eq!(spec.extension().device_requests[0].count, 2);
}

#[test]
fn a_probe_uses_its_own_containers_port_and_a_service_the_first() {
    let container = |name: &str, port: u16| {
        json!({
            "name": name, "image": "app:1", "ports": [{"name": "http", "containerPort": port}],
            "readinessProbe": {"httpGet": {"port": "http", "path": "is ready"}},
        })
    };
    let spec = lowered(json!({"containers": [container("app", 80), container("admin", 81)]}));
    let probe = spec.other_containers()[0]
        .options
        .readiness_probe
        .clone()
        .unwrap();
    let http = probe.http.unwrap();
    assert_eq!(
        (http.port, http.path.as_str()),
        (PortRef::Number(81), "/is%20ready")
    );
    assert_eq!(
        spec.resolve_port(&PortRef::Name("http".to_owned()), Default::default()),
        Some(80)
    );
}

#[test]
fn host_ports_are_published_on_the_pods_node() {
    let ports = json!([{"containerPort": 80, "hostPort": 8080, "hostIP": "127.0.0.1"}, {"containerPort": 81}]);
    let spec = lowered(pod(json!({}), json!({"ports": ports})));
    let [port] = spec.ports() else {
        panic!("{:?}", spec.ports())
    };
    assert_eq!(
        (port.published_port, port.target_port, port.publish_mode),
        (8080, 80, PublishMode::Host)
    );
    assert_eq!(spec.host_ips(port)[0].to_string(), "127.0.0.1");
    let spec = lowered(pod(
        json!({"hostNetwork": true}),
        json!({"ports": [{"containerPort": 9100}]}),
    ));
    assert_eq!(
        (
            spec.networks()[0].target.as_str(),
            spec.ports()[0].published_port
        ),
        ("host", 9100)
    );
    assert!(!spec.workload().unwrap().cluster_dns);
    let settings = json!({"hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet"});
    let spec = lowered(pod(settings, json!({})));
    assert!(spec.workload().unwrap().cluster_dns);
}

#[test]
fn claims_host_paths_and_exports_become_engine_mounts() {
    let volumes = json!([
        {"name": "data", "persistentVolumeClaim": {"claimName": "db"}},
        {"name": "logs", "hostPath": {"path": "/var/log/"}},
        {"name": "share", "nfs": {"server": "files.test", "path": "/export", "readOnly": true}},
    ]);
    let mounts = json!([
        {"name": "data", "mountPath": "data/", "subPath": "./a$b"},
        {"name": "logs", "mountPath": "/logs", "subPath": "pods", "mountPropagation": "HostToContainer"},
        {"name": "share", "mountPath": "/share"},
    ]);
    let spec = lowered(pod(
        json!({"volumes": volumes}),
        json!({"volumeMounts": mounts}),
    ));
    assert_eq!(spec.workload().unwrap().claims, ["db"]);
    let nfs = json!({"type": "nfs", "o": "addr=files.test,nfsvers=4", "device": ":/export"});
    assert_eq!(
        json!(spec.task_template.container_spec.mounts),
        json!([
            {"Type": "volume", "Source": "shop_pvc-db", "Target": "/data",
                "VolumeOptions": {"NoCopy": true, "Subpath": "a$$b", "Labels": {"io.swarmr.pin": "true"}}},
            {"Type": "bind", "Source": "/var/log/pods", "Target": "/logs",
                "BindOptions": {"CreateMountpoint": true, "Propagation": "rslave"}},
            {"Type": "volume", "Target": "/share", "ReadOnly": true,
                "VolumeOptions": {"NoCopy": true, "DriverConfig": {"Name": "local", "Options": nfs}}},
        ])
    );
}

#[test]
fn a_projected_volume_combines_its_sources() {
    let sources = json!([
        {"configMap": {"name": "all"}},
        {"secret": {"name": "all"}},
        {"secret": {"name": "tls", "items": [{"key": "tls.key", "path": "keys/site", "mode": 256}]}},
        {"configMap": {"name": "kube-root-ca.crt"}},
        {"downwardAPI": {"items": [{"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}]}},
        {"serviceAccountToken": {"path": "token"}},
    ]);
    let volumes = json!([
        {"name": "files", "projected": {"defaultMode": 288, "sources": sources}},
        {"name": "cache", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}},
        {"name": "unused", "emptyDir": {}},
    ]);
    let mounts = json!([{"name": "files", "mountPath": "/etc/a", "subPath": "a.conf"}, {"name": "cache", "mountPath": "/cache"}]);
    let spec = lowered(pod(
        json!({"volumes": volumes, "automountServiceAccountToken": false}),
        json!({"volumeMounts": mounts}),
    ));
    let [cache, files] = spec.task_volumes() else {
        panic!("{:?}", spec.task_volumes())
    };
    assert_eq!((cache.memory, cache.size_bytes), (true, Some(1 << 20)));
    let found = Vec::from_iter(
        files
            .files
            .iter()
            .map(|it| (it.path.as_str(), it.from.key.as_str(), it.mode())),
    );
    assert_eq!(
        found,
        [
            ("", "", 0o440),
            ("", "", 0o440),
            ("keys/site", "tls.key", 0o400)
        ]
    );
    let found = Vec::from_iter(
        files
            .fields
            .iter()
            .map(|it| (it.path.as_str(), it.field.clone())),
    );
    assert_eq!(
        found,
        [
            ("ca.crt", PodField::ClusterCa),
            ("labels", PodField::Labels),
            ("token", PodField::Token)
        ]
    );
}

fn with_required_affinity(terms: Value) -> Value {
    let required =
        json!({"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": terms}});
    pod(json!({"affinity": {"nodeAffinity": required}}), json!({}))
}

fn term(key: &str, operator: &str, values: &[&str]) -> Value {
    json!({"matchExpressions": [{"key": key, "operator": operator, "values": values}]})
}

#[test]
fn node_selection_becomes_constraints() {
    let selector = json!({"kubernetes.io/os": "linux", "example.com/disk": "ssd", "node-role.kubernetes.io/control-plane": ""});
    let spec = lowered(pod(
        json!({"nodeSelector": selector, "nodeName": "n1"}),
        json!({}),
    ));
    assert_eq!(
        spec.task_template.constraints(),
        [
            "node.labels.example.com/disk in (ssd)",
            "node.platform.os in (linux)",
            "node.role==manager",
            "node.hostname in (n1)",
        ]
    );
    for (terms, expected) in [
        (
            json!([term("zone", "In", &["a"]), term("zone", "In", &["b"])]),
            &["node.labels.zone in (a,b)"][..],
        ),
        (
            json!([
                term("kubernetes.io/os", "In", &["linux"]),
                term("beta.kubernetes.io/os", "In", &["linux"])
            ]),
            &["node.platform.os in (linux)"],
        ),
        (
            json!([term("cores", "Gt", &["8"])]),
            &["node.labels.cores>8"],
        ),
        (
            json!([term("spot", "DoesNotExist", &[])]),
            &["node.labels.spot notexists"],
        ),
        (json!([term("kubernetes.io/arch", "Exists", &[])]), &[]),
        (json!([{}]), &["node.role notin (manager,worker)"]),
    ] {
        assert_eq!(
            lowered(with_required_affinity(terms))
                .task_template
                .constraints(),
            expected
        );
    }
    let either = with_required_affinity(json!([
        term("zone", "In", &["a"]),
        term("disk", "In", &["ssd"])
    ]));
    let refusal = Cluster::new().refusal(Kind::Deployment, workload("web", json!({}), either));
    assert_has(&refusal, &["422", "nodeSelectorTerms", "common label"]);
}

#[test]
fn anti_affinity_to_several_values_is_one_rule_for_each() {
    let term = |operator: &str| {
        json!({
            "topologyKey": "kubernetes.io/hostname", "namespaces": [SHOP],
            "labelSelector": {"matchExpressions": [{"key": "app", "operator": operator, "values": ["web", "db"]}]},
        })
    };
    let with = |list: &str, term: Value| {
        pod(
            json!({"affinity": {"podAntiAffinity": {list: [term]}}}),
            json!({}),
        )
    };
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let preferred = "preferredDuringSchedulingIgnoredDuringExecution";
    let rules = lowered(with(required, term("In")))
        .extension()
        .anti_affinities;
    assert_eq!(
        Vec::from_iter(rules.iter().map(|it| it.to_string())),
        ["app=web,topology=node.id", "app=db,topology=node.id"]
    );
    let weighted = |operator| {
        with(
            preferred,
            json!({"weight": 1, "podAffinityTerm": term(operator)}),
        )
    };
    assert_eq!(
        lowered(weighted("In")).extension().anti_affinities[0].strength,
        Strength::Preferred
    );
}

fn with_pod_term(affinity: &str, term: Value) -> Value {
    let term = merged(json!({"topologyKey": "kubernetes.io/hostname"}), term);
    let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [term]});
    pod(json!({"affinity": {affinity: terms}}), json!({}))
}

#[test]
fn pod_affinity_selects_with_every_operator() {
    let selector = json!({
        "matchLabels": {"app": "sso"},
        "matchExpressions": [
            {"key": "component", "operator": "NotIn", "values": ["test"]},
            {"key": "tier", "operator": "In", "values": ["a", "b"]},
            {"key": "release", "operator": "Exists"},
            {"key": "canary", "operator": "DoesNotExist"},
        ],
    });
    for affinity in ["podAffinity", "podAntiAffinity"] {
        let spec = lowered(with_pod_term(affinity, json!({"labelSelector": selector})));
        let extension = spec.extension();
        let rules = [extension.affinities, extension.anti_affinities].concat();
        assert_eq!(rules.len(), 1);
        for (change, is_selected) in [
            (json!({}), true),
            (json!({"tier": "b", "component": "server"}), true),
            (json!({"app": "web"}), false),
            (json!({"component": "test"}), false),
            (json!({"tier": "c"}), false),
            (json!({"canary": ""}), false),
        ] {
            let labels = merged(json!({"app": "sso", "tier": "a", "release": "1"}), change);
            let labels = serde_json::from_value(labels).unwrap();
            assert_eq!(rules[0].selects(&labels), is_selected, "{labels:?}");
        }
    }
}

#[test]
fn pod_affinity_to_other_namespaces_is_refused_unless_it_is_a_preference() {
    let term = json!({
        "topologyKey": "kubernetes.io/hostname", "namespaces": ["other"],
        "labelSelector": {"matchLabels": {"app": "web"}},
    });
    let mut cluster = Cluster::new();
    let required = with_pod_term("podAntiAffinity", term.clone());
    let refusal = cluster.refusal(Kind::Deployment, workload("web", json!({}), required));
    assert_has(&refusal, &["422", "requiredDuringScheduling"]);

    let terms = json!([{"weight": 1, "podAffinityTerm": term}]);
    let affinity = json!({"preferredDuringSchedulingIgnoredDuringExecution": terms});
    let preferred = pod(
        json!({"affinity": {"podAntiAffinity": affinity}}),
        json!({}),
    );
    let created = cluster.create(Kind::Deployment, workload("web", json!({}), preferred));
    assert_has(&created.warnings[0], &["preferredDuring", "ignored"]);
}

#[test]
fn tolerations_keep_their_meaning() {
    let tolerations = json!([{"operator": "Exists"}, {"key": "gpu", "effect": "NoSchedule"}, {"key": "a", "operator": "Exists"}]);
    let spec = lowered(pod(json!({"tolerations": tolerations}), json!({})));
    assert_eq!(
        Vec::from_iter(spec.tolerations().iter().map(|it| it.to_string())),
        ["*", "gpu=:NoSchedule", "a"]
    );
}

#[test]
fn native_problems_name_the_kubernetes_field() {
    let containers =
        json!([{"name": "app", "image": "app:1"}, {"name": "other", "image": "Not:An:Image"}]);
    let refusal = Cluster::new().refusal(
        Kind::Deployment,
        workload("web", json!({}), json!({"containers": containers})),
    );
    assert_has(
        &refusal,
        &[
            "422",
            "spec.template.spec.containers[1].image",
            "invalid image reference",
        ],
    );
}

#[test]
fn defaults_never_warn_and_one_reason_warns_once() {
    let mut cluster = Cluster::new();
    for kind in [Kind::Deployment, Kind::StatefulSet, Kind::DaemonSet] {
        let lowered = cluster.create(kind, workload("web", json!({}), plain_pod()));
        assert_eq!((lowered.warnings, lowered.notices), (vec![], vec![]));
    }
    assert_eq!(
        cluster
            .create(Kind::Pod, object("one", json!({"spec": plain_pod()})))
            .warnings,
        [""; 0]
    );
    let disk = json!({"ephemeral-storage": "1Gi"});
    let greedy = pod(
        json!({}),
        json!({"resources": {"limits": disk, "requests": disk}}),
    );
    assert_eq!(
        cluster
            .create(Kind::Deployment, workload("big", json!({}), greedy))
            .warnings,
        [
            "spec.template.spec.containers[0].resources.requests[ephemeral-storage]: \
         disk space is not reserved",
        ]
    );
}
