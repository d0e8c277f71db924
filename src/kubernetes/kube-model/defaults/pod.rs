//! Defaults of pods, containers and volumes.

use serde_json::{Value, json};

use super::set_text;
use crate::json::{Object, entries, field, object_at, objects_mut, set, set_default, text};

pub(super) fn apply(type_name: &str, object: &mut Object) {
    match type_name {
        "core.v1.Pod" => {
            if let Some(spec) = object_at(object, "spec") {
                pod(spec);
            }
        }
        "core.v1.PodSpec" => {
            // `serviceAccount` is a deprecated alias.
            let account = object.get("serviceAccountName");
            if let Some(account) = account.or(object.get("serviceAccount")).cloned() {
                set(object, "serviceAccount", account.clone());
                set(object, "serviceAccountName", account);
            }
            set_default(object, "dnsPolicy", "ClusterFirst");
            set_default(object, "restartPolicy", "Always");
            set_default(object, "schedulerName", "default-scheduler");
            set_default(object, "securityContext", json!({}));
            set_default(object, "terminationGracePeriodSeconds", 30);
        }
        "core.v1.Container" | "core.v1.EphemeralContainer" => {
            let policy = pull_policy(text(field(object, "image")));
            set_default(object, "imagePullPolicy", policy);
            set_default(object, "terminationMessagePath", "/dev/termination-log");
            set_default(object, "terminationMessagePolicy", "File");
        }
        "core.v1.Probe" => {
            set_default(object, "timeoutSeconds", 1);
            set_default(object, "periodSeconds", 10);
            set_default(object, "successThreshold", 1);
            set_default(object, "failureThreshold", 3);
        }
        "core.v1.HTTPGetAction" => {
            set_default(object, "path", "/");
            set_default(object, "scheme", "HTTP");
        }
        // Views have this null, and writing one back must change nothing.
        "core.v1.PodCondition" => {
            object.entry("lastProbeTime").or_insert(Value::Null);
        }
        "core.v1.ObjectFieldSelector" => set_default(object, "apiVersion", "v1"),
        "core.v1.Volume" if object.keys().all(|it| it == "name") => {
            set(object, "emptyDir", json!({}));
        }
        "core.v1.SecretVolumeSource"
        | "core.v1.ConfigMapVolumeSource"
        | "core.v1.DownwardAPIVolumeSource"
        | "core.v1.ProjectedVolumeSource" => set_default(object, "defaultMode", 0o644),
        "core.v1.ServiceAccountTokenProjection" => set_default(object, "expirationSeconds", 3600),
        "core.v1.HostPathVolumeSource" => set_text(object, "type", ""),
        _ => {}
    }
}

/// Applies the defaults that a pod has and a template does not.
fn pod(spec: &mut Object) {
    set_default(spec, "enableServiceLinks", true);
    if field(spec, "terminationGracePeriodSeconds").as_i64() < Some(0) {
        set(spec, "terminationGracePeriodSeconds", 1);
    }
    let has_host_network = field(spec, "hostNetwork") == true;
    for list in ["containers", "initContainers"] {
        for container in objects_mut(spec, list) {
            let limits = field(container, "resources")["limits"].clone();
            for (name, limit) in entries(&limits) {
                if let Some(requests) = object_at(container, "resources.requests") {
                    set_default(requests, name, Value::clone(limit));
                }
            }
            for port in objects_mut(container, "ports").filter(|_| has_host_network) {
                let number = field(port, "containerPort").clone();
                set_default(port, "hostPort", number);
            }
        }
    }
}

fn pull_policy(image: &str) -> &'static str {
    let (name, digest) = image.split_once('@').unwrap_or((image, ""));
    let last = name.rsplit('/').next().unwrap_or_default();
    let (repository, tag) = last.split_once(':').unwrap_or((last, ""));
    let is_valid = !repository.is_empty()
        && (repository.bytes())
            .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'_' | b'-'));
    match tag {
        "latest" if is_valid => "Always",
        "" if is_valid && digest.is_empty() => "Always",
        _ => "IfNotPresent",
    }
}
