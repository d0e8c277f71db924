//! Tests of the views, on states that real lowering and the real planner produce.

mod changes;
mod cluster;
mod jobs;
mod objects;
mod pods;
mod settled;
mod storage;
mod tables;
mod workloads;

use serde_json::{Value, json};
use swarmr_kube_model::Kind;

const NAMESPACE: &str = "shop";

fn object(kind: Kind, name: &str, spec: Value) -> Value {
    let resource = kind.resource();
    let mut object = json!({"apiVersion": resource.api_version(), "kind": resource.kind_name});
    object["metadata"] = json!({"name": name});
    if resource.namespaced {
        object["metadata"]["namespace"] = NAMESPACE.into();
    }
    if !spec.is_null() {
        object["spec"] = spec;
    }
    object
}

fn pod_spec(image: &str) -> Value {
    let ports = json!([{"name": "http", "containerPort": 8080}]);
    json!({"containers": [{"name": "app", "image": image, "ports": ports}]})
}

/// Returns a workload whose pods have the label `app=NAME`.
fn workload(kind: Kind, name: &str, image: &str, replicas: u64) -> Value {
    let labels = json!({"app": name});
    let mut template = json!({"metadata": {"labels": labels}, "spec": pod_spec(image)});
    let selector = json!({"matchLabels": labels});
    if matches!(kind, Kind::Job | Kind::CronJob) {
        template["spec"]["restartPolicy"] = "Never".into();
    }
    let job = json!({"template": template, "completions": replicas, "backoffLimit": 1});
    let spec = match kind {
        Kind::Job => job,
        Kind::CronJob => json!({
            "schedule": "* * * * *",
            "successfulJobsHistoryLimit": 2,
            "jobTemplate": {"spec": job},
        }),
        Kind::DaemonSet => json!({"selector": selector, "template": template}),
        Kind::Pod => pod_spec(image),
        _ => json!({"selector": selector, "template": template, "replicas": replicas}),
    };
    let mut object = object(kind, name, spec);
    object["metadata"]["labels"] = labels;
    if kind == Kind::StatefulSet {
        object["spec"]["serviceName"] = name.into();
        object["spec"]["volumeClaimTemplates"] =
            json!([{"metadata": {"name": "data"}, "spec": claim_spec()}]);
        object["spec"]["template"]["spec"]["containers"][0]["volumeMounts"] =
            json!([{"name": "data", "mountPath": "/data"}]);
    }
    object
}

fn claim_spec() -> Value {
    json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
}

fn service(name: &str, app: &str, kind: &str) -> Value {
    let ports = json!([{"name": "web", "port": 8000, "targetPort": "http"}]);
    let spec = json!({"type": kind, "selector": {"app": app}, "ports": ports});
    object(Kind::Service, name, spec)
}

fn condition<'a>(object: &'a Value, kind: &str) -> &'a Value {
    let mut conditions = swarmr_kube_model::json::items(&object["status"]["conditions"]).iter();
    conditions
        .find(|it| it["type"] == kind)
        .unwrap_or(&Value::Null)
}

fn name(object: &Value) -> &str {
    crate::json::text(&object["metadata"]["name"])
}
