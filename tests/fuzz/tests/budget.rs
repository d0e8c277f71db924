//! No Kubernetes write within the body limit allocates more than 128 MiB or fails with more than
//! 8 MiB of errors.
//!
//! Each case enlarges a few random parts of a valid object, because costs grow with the product of
//! sizes. `SWARMR_TEST_BUDGET_CASES` sets their number. The allocator counts for the whole process,
//! so this file has one test.

#![cfg(test)]

use std::time::Instant;

use peak_alloc::PeakAlloc;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};
use swarmr_kube_api::fuzzing::{Cluster, Write};

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

const BODY_BYTES_MAX: usize = 3 << 20;
const JSON: &str = "application/json";
const APPLY: &str = "application/apply-patch+yaml";
const JSON_PATCH: &str = "application/json-patch+json";
const STRATEGIC: &str = "application/strategic-merge-patch+json";
const MERGE: &str = "application/merge-patch+json";

#[test]
fn no_write_exceeds_the_budget() {
    let mut cluster = Cluster::new().unwrap();
    write(&mut cluster, JSON, &definition(), &definition(), "admin").unwrap();
    known_expansions(&cluster);
    let cases = std::env::var("SWARMR_TEST_BUDGET_CASES").map_or(40, |it| it.parse().unwrap());
    let samples = samples();
    for sample in &samples {
        write(&mut cluster.clone(), JSON, sample, sample, "creator").unwrap();
    }
    for seed in 0..cases {
        println!("seed {seed}");
        let mut random = StdRng::seed_from_u64(seed);
        let sample = samples.choose(&mut random).unwrap();
        let mut cluster = cluster.clone();
        let first = enlarged(sample, &mut random);
        let content_type = [JSON, APPLY].choose(&mut random).unwrap();
        if write(&mut cluster, content_type, &first, sample, "creator").is_err() {
            write(&mut cluster, JSON, sample, sample, "creator").unwrap();
        }
        let content_type = [APPLY, STRATEGIC, MERGE].choose(&mut random).unwrap();
        let second = enlarged(sample, &mut random);
        let _ = write(&mut cluster, content_type, &second, sample, "patcher");
    }
}

/// Sends a write and checks its cost. Returns the status code of a failure.
fn write(
    cluster: &mut Cluster,
    content_type: &str,
    body: &Value,
    target: &Value,
    manager: &str,
) -> Result<(), u16> {
    let body = body.to_string();
    assert!(body.len() <= BODY_BYTES_MAX);
    let before = ALLOCATOR.current_usage();
    ALLOCATOR.reset_peak_usage();
    let started = Instant::now();
    let result = cluster.write(Write {
        content_type,
        body: body.as_bytes(),
        target,
        manager,
    });
    let error = result
        .as_ref()
        .err()
        .map(|it| it.to_json().to_string())
        .unwrap_or_default();
    let allocated = ALLOCATOR.peak_usage().saturating_sub(before) + body.len();
    println!(
        "{} as {content_type}: {} KiB took {} MiB and {:.1?}: {error:.160}",
        target["kind"],
        body.len() >> 10,
        allocated >> 20,
        started.elapsed(),
    );
    assert!(allocated <= 128 << 20, "allocated {allocated} bytes");
    assert!(error.len() <= 8 << 20, "{} bytes of errors", error.len());
    result.map(drop).map_err(|it| it.code)
}

fn known_expansions(cluster: &Cluster) {
    let create = |object: &Value| write(&mut cluster.clone(), JSON, object, object, "creator");
    let numbered = |count: usize| (0..count).map(|it| format!("n{it}"));

    let containers = Vec::from_iter(numbered(4000).map(|name| json!({"name": name, "image": "a"})));
    let groups = json!({"supplementalGroups": Vec::from_iter(0..4000)});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "a"},
        "spec": {"containers": containers, "securityContext": groups}});
    assert_eq!(create(&pod), Err(413));

    assert_eq!(
        create(&book(json!({"pages": vec![json!({}); 40_000]}))),
        Err(413)
    );

    let long_key = "k".repeat(200_000);
    assert_eq!(
        create(&book(json!({"index": {&long_key: vec![0; 200]}}))),
        Err(422)
    );

    let notes = |value: u8| {
        let fields = Value::from_iter(numbered(2000).map(|name| (name, value)));
        book(json!({"notes": {&long_key[..20_000]: fields}}))
    };
    let mut cluster = cluster.clone();
    let target = &notes(0);
    write(&mut cluster, APPLY, target, target, "first").unwrap();
    assert_eq!(
        write(&mut cluster, APPLY, &notes(1), target, "second"),
        Err(409)
    );

    let double =
        |name| json!({"op": "copy", "from": "/spec/notes", "path": format!("/spec/notes/{name}")});
    let mut steps =
        vec![json!({"op": "replace", "path": "/spec/notes", "value": {"a": {"a": {"a": 0}}}})];
    steps.extend(numbered(20).map(double));
    assert_eq!(
        write(&mut cluster, JSON_PATCH, &steps.into(), target, "second"),
        Err(413)
    );
}

fn definition() -> Value {
    let page = json!({"type": "object", "properties": {"text": {"type": "string", "default": "x".repeat(8192)}}});
    let words = json!({"type": "array", "x-kubernetes-list-type": "set", "items": {"type": "string", "pattern": "^[a-z0-9]+$"}});
    let spec = json!({"type": "object", "properties": {
        "pages": {"type": "array", "items": page},
        "index": {"type": "object", "additionalProperties": words},
        "notes": {"type": "object", "x-kubernetes-preserve-unknown-fields": true},
    }});
    let schema = json!({"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}});
    json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": {"name": "books.example.test"},
        "spec": {
            "group": "example.test",
            "scope": "Namespaced",
            "names": {"plural": "books", "kind": "Book"},
            "versions": [{"name": "v1", "served": true, "storage": true, "schema": schema}],
        },
    })
}

fn book(spec: Value) -> Value {
    json!({"apiVersion": "example.test/v1", "kind": "Book", "metadata": {"name": "a"}, "spec": spec})
}

fn samples() -> Vec<Value> {
    let object = |version: &str, kind: &str, mut fields: Value| {
        fields["apiVersion"] = version.into();
        fields["kind"] = kind.into();
        fields["metadata"]["name"] = "a".into();
        fields
    };
    let deployment = fuzz::workload_sample();
    let mut set = deployment["spec"].clone();
    set["volumeClaimTemplates"] = json!([{"metadata": {"name": "data"},
        "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}}]);
    let backend = json!({"service": {"name": "a", "port": {"number": 80}}});
    let ingress = json!({
        "metadata": {"annotations": {"nginx.ingress.kubernetes.io/whitelist-source-range": "192.0.2.1/32,192.0.2.2/32"}},
        "spec": {
            "defaultBackend": backend,
            "tls": [{"hosts": ["a.test"], "secretName": "a"}],
            "rules": [{"host": "a.test", "http": {"paths": [{"path": "/a", "pathType": "Prefix", "backend": backend}]}}],
        },
    });
    let peer = json!({"podSelector": {"matchLabels": {"a": "a"}}});
    let policy = json!({"podSelector": {}, "ingress": [{"from": [peer], "ports": [{"port": 80}]}]});
    let rule = json!({"apiGroups": ["a"], "resources": ["a"], "verbs": ["get"]});
    vec![
        object(
            "v1",
            "Pod",
            json!({"spec": deployment["spec"]["template"]["spec"]}),
        ),
        object("apps/v1", "StatefulSet", json!({"spec": set})),
        object("v1", "ConfigMap", json!({"data": {"a": "a"}})),
        object(
            "v1",
            "Service",
            json!({"spec": {"selector": {"a": "a"}, "ports": [{"name": "a", "port": 80}]}}),
        ),
        object("networking.k8s.io/v1", "Ingress", ingress),
        object(
            "networking.k8s.io/v1",
            "NetworkPolicy",
            json!({"spec": policy}),
        ),
        object(
            "rbac.authorization.k8s.io/v1",
            "Role",
            json!({"rules": [rule]}),
        ),
        book(
            json!({"pages": [{"text": "a"}, {}], "index": {"a": ["a"]}, "notes": {"a": {"a": {"a": [[0]]}}}}),
        ),
        deployment,
    ]
}

/// Returns the sample with up to three parts enlarged.
fn enlarged(sample: &Value, random: &mut StdRng) -> Value {
    let mut object = sample.clone();
    let mut pointers = Vec::new();
    collect_pointers(sample, "", &mut pointers);
    pointers.retain(|it| !matches!(it.as_str(), "/apiVersion" | "/kind" | "/metadata/name"));
    for _ in 0..random.random_range(1..=3) {
        let left = BODY_BYTES_MAX.saturating_sub(object.to_string().len());
        let bytes = left >> random.random_range(1..7);
        let mut candidate = object.clone();
        if let Some(part) = candidate.pointer_mut(pointers.choose(random).unwrap()) {
            enlarge(part, bytes, random.random());
        }
        if candidate.to_string().len() <= BODY_BYTES_MAX {
            object = candidate;
        }
    }
    object
}

fn collect_pointers(value: &Value, path: &str, pointers: &mut Vec<String>) {
    let items = value.as_array().into_iter().flatten().enumerate();
    let items = items.map(|(index, item)| (index.to_string(), item));
    let fields = value.as_object().into_iter().flatten();
    for (name, child) in items.chain(fields.map(|(key, it)| (key.replace('/', "~1"), it))) {
        let pointer = format!("{path}/{name}");
        collect_pointers(child, &pointer, pointers);
        // Lists are the most likely to multiply something.
        pointers.extend(vec![pointer; if child.is_array() { 6 } else { 1 }]);
    }
}

/// Adds about `bytes` of JSON. With `is_degenerate`, a list gets empty items and a map one long key.
fn enlarge(value: &mut Value, bytes: usize, is_degenerate: bool) {
    match value {
        Value::String(text) => text.push_str(&"a".repeat(bytes)),
        Value::Array(items) if is_degenerate => items.extend(vec![json!({}); bytes / 3]),
        Value::Array(items) => {
            let last = items.last().cloned().unwrap_or_default();
            let count = bytes / (last.to_string().len() + 8);
            items.extend((1..=count).map(|number| distinct_copy(&last, number)));
        }
        Value::Object(fields) => {
            let first = fields.values().next().cloned().unwrap_or_default();
            let count = bytes / (first.to_string().len() + 10);
            if is_degenerate {
                fields.insert("k".repeat(bytes), first);
            } else {
                fields.extend((0..count).map(|number| (format!("k{number}"), first.clone())));
            }
        }
        _ => {}
    }
}

/// Copies a list's item with other identifying fields, so that the list stays valid.
fn distinct_copy(item: &Value, number: usize) -> Value {
    let mut copy = item.clone();
    let own = if item.get("mountPath").is_some() {
        "/mountPath"
    } else {
        "/name"
    };
    for pointer in [
        "",
        own,
        "/path",
        "/host",
        "/key",
        "/port",
        "/containerPort",
        "/hostPort",
        "/metadata/name",
    ] {
        match copy.pointer_mut(pointer) {
            Some(Value::String(text)) => text.push_str(&number.to_string()),
            Some(value @ Value::Number(_)) => *value = (100 + number % 65_000).into(),
            _ => {}
        }
    }
    copy
}
