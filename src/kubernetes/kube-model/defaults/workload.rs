//! Defaults of workloads and autoscalers.

use serde_json::json;

use super::set_text;
use crate::json::{Object, field, object_at, objects_mut, set, set_default};
use crate::k8s;

pub(super) fn apply(type_name: &str, object: &mut Object) {
    match type_name {
        "apps.v1.DeploymentSpec" => {
            set_default(object, "replicas", 1);
            set_default(object, "revisionHistoryLimit", 10);
            set_default(object, "progressDeadlineSeconds", 600);
        }
        "apps.v1.DeploymentStrategy" => {
            if let Some(rolling) = rolling_update(object) {
                set_default(rolling, "maxUnavailable", "25%");
                set_default(rolling, "maxSurge", "25%");
            }
        }
        "apps.v1.ReplicaSetSpec" => set_default(object, "replicas", 1),
        "core.v1.ReplicationController" => replication_controller(object),
        "apps.v1.DaemonSetSpec" => set_default(object, "revisionHistoryLimit", 10),
        "apps.v1.DaemonSetUpdateStrategy" => {
            if let Some(rolling) = rolling_update(object) {
                set_default(rolling, "maxUnavailable", 1);
                set_default(rolling, "maxSurge", 0);
            }
        }
        "apps.v1.StatefulSetSpec" => stateful_set(object),
        // An explicit type gets no `rollingUpdate`.
        "apps.v1.StatefulSetUpdateStrategy"
            if !object.contains_key("type") || object.contains_key("rollingUpdate") =>
        {
            if let Some(rolling) = rolling_update(object) {
                set_default(rolling, "partition", 0);
            }
        }
        "batch.v1.Job" => job(object),
        "batch.v1.PodFailurePolicyOnPodConditionsPattern" => set_text(object, "status", "True"),
        "batch.v1.CronJobSpec" => {
            set_default(object, "concurrencyPolicy", "Allow");
            set_default(object, "suspend", false);
            set_default(object, "successfulJobsHistoryLimit", 3);
            set_default(object, "failedJobsHistoryLimit", 1);
        }
        "autoscaling.v1.HorizontalPodAutoscaler" => {
            let annotations = &field(object, "metadata")["annotations"];
            let has_metrics = !annotations["autoscaling.alpha.kubernetes.io/metrics"].is_null();
            if let Some(spec) = object_at(object, "spec") {
                set_default(spec, "minReplicas", 1);
                if !has_metrics {
                    set_default(spec, "targetCPUUtilizationPercentage", 80);
                }
            }
        }
        "autoscaling.v2.HorizontalPodAutoscalerSpec" => {
            set_default(object, "minReplicas", 1);
            let target = json!({"type": "Utilization", "averageUtilization": 80});
            let cpu = json!({"type": "Resource", "resource": {"name": "cpu", "target": target}});
            set_default(object, "metrics", vec![cpu]);
        }
        "autoscaling.v2.HorizontalPodAutoscalerBehavior" => {
            let policy = |unit, value| json!({"type": unit, "value": value, "periodSeconds": 15});
            if let Some(up) = object_at(object, "scaleUp") {
                set_default(up, "stabilizationWindowSeconds", 0);
                set_default(up, "selectPolicy", "Max");
                let policies = vec![policy("Pods", 4), policy("Percent", 100)];
                set_default(up, "policies", policies);
            }
            if let Some(down) = object_at(object, "scaleDown") {
                set_default(down, "selectPolicy", "Max");
                set_default(down, "policies", vec![policy("Percent", 100)]);
            }
        }
        _ => {}
    }
}

/// Defaults a strategy's type, and returns its parameters if it is a rolling update.
fn rolling_update(strategy: &mut Object) -> Option<&mut Object> {
    set_default(strategy, "type", "RollingUpdate");
    if field(strategy, "type") != "RollingUpdate" {
        return None;
    }
    object_at(strategy, "rollingUpdate")
}

fn stateful_set(spec: &mut Object) {
    set_default(spec, "podManagementPolicy", "OrderedReady");
    set_default(spec, "replicas", 1);
    set_default(spec, "revisionHistoryLimit", 10);
    if let Some(policy) = object_at(spec, "persistentVolumeClaimRetentionPolicy") {
        set_default(policy, "whenDeleted", "Retain");
        set_default(policy, "whenScaled", "Retain");
    }
    for claim in objects_mut(spec, "volumeClaimTemplates") {
        set(claim, "apiVersion", "v1");
        set(claim, "kind", "PersistentVolumeClaim");
    }
}

/// These apply to a Job, but not to the template in a CronJob.
fn job(job: &mut Object) {
    let Some(spec) = object_at(job, "spec") else {
        return;
    };
    if !spec.contains_key("parallelism") {
        set(spec, "parallelism", 1);
        set_default(spec, "completions", 1);
    }
    let is_per_index = spec.contains_key("backoffLimitPerIndex");
    set_default(
        spec,
        "backoffLimit",
        if is_per_index { i32::MAX } else { 6 },
    );
    set_default(spec, "completionMode", "NonIndexed");
    set_default(spec, "suspend", false);
    set_default(spec, "manualSelector", false);
    let replacement = if spec.contains_key("podFailurePolicy") {
        "Failed"
    } else {
        "TerminatingOrFailed"
    };
    set_default(spec, "podReplacementPolicy", replacement);
}

/// Its own labels and its selector default to the labels of its pods.
fn replication_controller(controller: &mut Object) {
    let spec = k8s::ReplicationControllerSpec::new(field(controller, "spec"));
    let Some(labels) = spec.template().metadata().labels().if_set() else {
        return;
    };
    let labels = labels.json().clone();
    for (parent, name) in [("metadata", "labels"), ("spec", "selector")] {
        if let Some(parent) = object_at(controller, parent) {
            set_default(parent, name, labels.clone());
        }
    }
}
