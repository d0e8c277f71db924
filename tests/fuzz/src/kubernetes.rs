//! Targets for the Kubernetes API: request bodies, patches, selectors, quantities, JSONPath and SPDY.

use std::sync::LazyLock;

use serde_json::{Value, json};
use swarmr_kube_api::fuzzing::{Cluster, Write};
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::selector::Filter;
use swarmr_kube_model::{Kind, Registry, complete, convert, decode, prepare, prune, validate};

use crate::{Target, target, texts};

pub(crate) const TARGETS: &[Target] = &[
    target("kube-protobuf", protobuf, || {
        let lines = include_str!("../../../src/kubernetes/kube-model/tests/protobuf.txt").lines();
        let bodies = lines.filter(|it| !it.starts_with(['#', '{']));
        bodies.map(from_hex).collect()
    }),
    target("kube-json", json, || {
        let lines = include_str!("../../../src/kubernetes/kube-model/tests/writes.txt").lines();
        let objects = lines.filter_map(|it| it.strip_prefix("object ")?.split_once(' '));
        let built_in = objects.filter(|(path, _)| !path.contains("example.com"));
        built_in.map(|(_, json)| json.into()).collect()
    }),
    target("kube-yaml", yaml, || {
        texts(&[
            "apiVersion: v1\nkind: Pod\nmetadata:\n  name: a\n  labels: &l {a: b}\n  annotations:\n    \
             <<: *l\n    c: |\n      d\nspec:\n  hostNetwork: yes\n  containers:\n  - name: a\n    \
             image: a\n    resources: {limits: {cpu: 0.5, memory: 0x400}}\n",
        ])
    }),
    target("kube-patch", patch, || {
        texts(&[
            r#"J[{"op":"copy","from":"/spec/template/spec/initContainers/0","path":"/spec/template/spec/containers/-"},
                {"op":"replace","path":"/spec/template/spec/containers/1/name","value":"copy"},
                {"op":"test","path":"/spec/replicas","value":1},{"op":"remove","path":"/spec/replicas"}]"#,
            r#"M{"metadata":{"labels":{"a":null,"b":"c"}},"spec":{"replicas":3}}"#,
            r#"S{"spec":{"strategy":{"$retainKeys":["type"],"type":"Recreate"},"template":{"spec":{
                "$setElementOrder/containers":[{"name":"b"},{"name":"a"}],
                "containers":[{"name":"b","image":"b"},{"name":"a","env":[{"name":"A","$patch":"delete"}]}]}}},
                "metadata":{"$deleteFromPrimitiveList/finalizers":["a/b"]}}"#,
            "AapiVersion: apps/v1\nkind: Deployment\nmetadata: {name: a}\nspec:\n  template:\n    spec:\n      \
             containers: [{name: c, image: c, ports: [{containerPort: 81}]}]\n",
        ])
    }),
    target("kube-selector", selector, || {
        texts(&["a.b/c in (d,e),!f,g!=h;status.phase!=Failed,metadata.name==a\\,b"])
    }),
    target("kube-quantity", quantity, || {
        texts(&["250m", "1.5Gi", "-12e-3"])
    }),
    target(
        "kube-json-path",
        swarmr_kube_view::fuzzing::json_path,
        || {
            texts(&[
                ".status.conditions[?(@.type==\"Ready\")].count",
                "..conditions[-1:][*]",
            ])
        },
    ),
    target("kube-spdy", swarmr_kube_api::fuzzing::spdy, || {
        vec![from_hex(PORT_FORWARD)]
    }),
];

/// The frames of `kubectl port-forward` for one short connection.
const PORT_FORWARD: &str = "\
    800300010000003d0000000100000000000078f9e3c6a7c202253a703a2b294a4dcc851625aca9a0808614cb45a024\
    cc6461c0c0c0c0590489c44c50e2663400000000ffff0000000101000000800300010000001800000003000000000000\
    c2aa15540a2512d209000000ffff000000030000000568656c6c6f0000000301000000";

fn from_hex(hex: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).expect("the sample is hex");
    (0..hex.len()).step_by(2).map(byte).collect()
}

fn protobuf(bytes: &[u8]) -> Option<()> {
    write("application/vnd.kubernetes.protobuf", bytes)
}

fn json(bytes: &[u8]) -> Option<()> {
    write("application/json", bytes)
}

fn yaml(bytes: &[u8]) -> Option<()> {
    write("application/yaml", bytes)
}

/// Takes a body through every step before lowering. It counts as valid if it has the right types.
fn write(content_type: &str, bytes: &[u8]) -> Option<()> {
    let mut object = decode::body(content_type, bytes).ok()?.value;
    let registry = Registry::default();
    let resource = registry.find_kind(object["apiVersion"].as_str()?, object["kind"].as_str()?)?;
    prune(resource, &mut object).ok()?;
    complete(resource, &mut object, None);
    let current = object.clone();
    prepare(resource, &mut object, None);
    validate(resource, &object, Some(&current));
    if validate(resource, &object, None).is_empty() {
        convert::to_storage(resource, &mut object);
        convert::from_storage(resource, &mut object);
    }
    Some(())
}

/// Patches a Deployment, through all stages of a write. The first byte selects the type of patch.
fn patch(bytes: &[u8]) -> Option<()> {
    static DEPLOYED: LazyLock<(Cluster, Value)> = LazyLock::new(|| {
        let target = workload_sample();
        let mut cluster = Cluster::new().expect("the built-in objects are valid");
        let created = cluster.write(Write {
            content_type: "application/json",
            body: target.to_string().as_bytes(),
            target: &target,
            manager: "creator",
        });
        created.expect("the sample is valid");
        (cluster, target)
    });
    let (selector, body) = bytes.split_first()?;
    let content_type = match selector {
        b'J' => "application/json-patch+json",
        b'M' => "application/merge-patch+json",
        b'S' => "application/strategic-merge-patch+json",
        _ => "application/apply-patch+yaml",
    };
    let (cluster, target) = &*DEPLOYED;
    let write = Write {
        content_type,
        body,
        target,
        manager: "patcher",
    };
    cluster.clone().write(write).ok().map(drop)
}

/// Returns a Deployment with most kinds of lists that lowering expands.
pub fn workload_sample() -> Value {
    let selector = json!({
        "matchLabels": {"app": "a"},
        "matchExpressions": [{"key": "tier", "operator": "In", "values": ["a", "b"]}],
    });
    let node_term =
        json!({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["a"]}]});
    let container = json!({
        "name": "a",
        "image": "a",
        "args": ["a"],
        "env": [{"name": "A", "value": "a"}],
        "envFrom": [{"configMapRef": {"name": "a"}}],
        "ports": [{"name": "http", "containerPort": 80, "hostPort": 80}],
        "volumeMounts": [{"name": "files", "mountPath": "/files"}, {"name": "host", "mountPath": "/host"}],
        "securityContext": {"capabilities": {"add": ["CHOWN"], "drop": ["KILL"]}},
    });
    let pod = json!({
        "containers": [container],
        "initContainers": [{"name": "init", "image": "a"}],
        "securityContext": {"supplementalGroups": [1], "seLinuxOptions": {"level": "s0"}},
        "volumes": [
            {"name": "files", "configMap": {"name": "a", "items": [{"key": "a", "path": "a"}]}},
            {"name": "host", "hostPath": {"path": "/a"}},
        ],
        "hostAliases": [{"ip": "192.0.2.1", "hostnames": ["a"]}],
        "tolerations": [{"key": "a", "operator": "Exists"}],
        "affinity": {
            "nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [node_term]}},
            "podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [
                {"labelSelector": selector, "topologyKey": "kubernetes.io/hostname"},
            ]},
        },
    });
    json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": "a", "labels": {"a": "a"}, "annotations": {"a": "a"}, "finalizers": ["a/b"]},
        "spec": {
            "replicas": 1,
            "selector": {"matchLabels": {"app": "a"}},
            "template": {"metadata": {"labels": {"app": "a"}}, "spec": pod},
        },
    })
}

fn selector(bytes: &[u8]) -> Option<()> {
    let (labels, fields) = std::str::from_utf8(bytes).ok()?.split_once(';')?;
    let filter = Filter::parse(Kind::Pod.resource(), labels, fields);
    filter.ok().map(drop)
}

fn quantity(bytes: &[u8]) -> Option<()> {
    let quantity: Quantity = std::str::from_utf8(bytes).ok()?.parse().ok()?;
    assert_eq!(quantity.to_string().parse(), Ok(quantity));
    Some(())
}
