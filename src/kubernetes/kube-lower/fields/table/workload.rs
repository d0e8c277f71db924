//! The fields of workloads, autoscalers and disruption budgets.

use serde_json::json;
use swarmr_kube_model::json::items;
use swarmr_kube_model::k8s;

use crate::fields::rule::When::{Entry, IsNot, Present, Set, Test};
use crate::fields::rule::{FieldContext, Type, fields, note, refuse, warn};
use crate::workload::job::is_disruption;

pub(super) const RESERVED_LABELS: &str =
    "keys that start with `swarmr.` (but not `swarmr.io/`), `io.swarmr.` or `com.docker.`";
pub(super) const RESERVED_LABEL: &str =
    "swarmr and Docker give this label a meaning on services and containers; use another key";

#[rustfmt::skip]
pub(super) const TYPES: &[Type] = &[
    fields("Deployment", "metadata spec", &[]),
    fields("DeploymentSpec", "minReadySeconds paused progressDeadlineSeconds replicas selector strategy template", &[
        warn("revisionHistoryLimit", Test("above 99", is_above_99), "at most 99 earlier revisions are kept"),
    ]),
    fields("DeploymentStrategy", "rollingUpdate type", &[]),
    fields("RollingUpdateDeployment", "maxSurge maxUnavailable", &[]),
    fields("PodTemplateSpec", "metadata spec", &[
        refuse("metadata.labels", Entry(RESERVED_LABELS, is_reserved_label), RESERVED_LABEL),
        warn("spec.activeDeadlineSeconds", Set, "a workload's pods have no deadline of their own; set it on the Job"),
    ]),
    fields("StatefulSet", "metadata spec", &[]),
    fields("StatefulSetSpec", "minReadySeconds ordinals persistentVolumeClaimRetentionPolicy podManagementPolicy \
        replicas selector serviceName template updateStrategy volumeClaimTemplates", &[
        warn("revisionHistoryLimit", Test("above 99", is_above_99), "at most 99 earlier revisions are kept"),
    ]),
    fields("StatefulSetOrdinals", "", &[
        refuse("start", Set, "ordinals always start at 0; remove the field"),
    ]),
    fields("StatefulSetPersistentVolumeClaimRetentionPolicy", "whenScaled", &[
        note("whenDeleted", "it applies to the claims that are created afterwards, and cannot go back to Retain while the StatefulSet owns claims"),
    ]),
    fields("StatefulSetUpdateStrategy", "rollingUpdate type", &[]),
    fields("RollingUpdateStatefulSetStrategy", "partition", &[
        warn("maxUnavailable", IsNot(&["1"]), "pods are replaced one at a time"),
    ]),
    fields("DaemonSet", "metadata spec", &[]),
    fields("DaemonSetSpec", "minReadySeconds selector template updateStrategy", &[
        warn("revisionHistoryLimit", Test("above 99", is_above_99), "at most 99 earlier revisions are kept"),
        refuse("template.spec.volumes", Test("a `persistentVolumeClaim`", has_claim),
            "a claim's data is on one node, but a DaemonSet runs on all of them; use hostPath or nfs"),
    ]),
    fields("DaemonSetUpdateStrategy", "rollingUpdate type", &[]),
    fields("RollingUpdateDaemonSet", "maxSurge maxUnavailable", &[]),
    fields("Job", "metadata spec", &[]),
    fields("JobSpec", "activeDeadlineSeconds backoffLimit backoffLimitPerIndex completionMode completions manualSelector \
        maxFailedIndexes parallelism podFailurePolicy selector successPolicy suspend template ttlSecondsAfterFinished", &[
        note("podReplacementPolicy", "both values mean `Failed`"),
        refuse("managedBy", IsNot(&["kubernetes.io/job-controller"]), "swarmr runs every Job itself; remove the field"),
    ]),
    fields("PodFailurePolicy", "rules", &[]),
    fields("PodFailurePolicyRule", "action onExitCodes", &[
        warn("onPodConditions", Test("other than `DisruptionTarget` with the status `True`", has_other_conditions),
            "rules match no other condition of a pod; use onExitCodes"),
    ]),
    fields("PodFailurePolicyOnExitCodesRequirement", "containerName operator values", &[]),
    fields("PodFailurePolicyOnPodConditionsPattern", "status type", &[]),
    fields("SuccessPolicy", "rules", &[]),
    fields("SuccessPolicyRule", "succeededCount succeededIndexes", &[]),
    fields("CronJob", "metadata spec", &[]),
    fields("CronJobSpec", "jobTemplate suspend timeZone", &[
        note("schedule", "the form `@every` is refused"),
        note("concurrencyPolicy", "with `Allow`, at most 10 Jobs run at once; a time that `Forbid` skips is not made up"),
        note("startingDeadlineSeconds", "without it, a missed Job starts up to one day late"),
        note("successfulJobsHistoryLimit failedJobsHistoryLimit", "their sum is the number of finished Jobs that are kept, from 1 to 100"),
    ]),
    fields("JobTemplateSpec", "metadata spec", &[
        refuse("spec.suspend", Set, "the Jobs of a CronJob cannot be resumed; suspend the CronJob instead"),
    ]),
    fields("HorizontalPodAutoscaler", "metadata spec", &[]),
    fields("HorizontalPodAutoscalerSpec", "behavior maxReplicas metrics minReplicas scaleTargetRef", &[]),
    fields("CrossVersionObjectReference", "apiVersion name", &[
        warn("kind", IsNot(&["Deployment", "StatefulSet"]), "only Deployments and StatefulSets are autoscaled"),
    ]),
    fields("MetricSpec", "resource type", &[
        warn("containerResource external object pods", Set, "only the CPU and memory of whole pods are evaluated"),
    ]),
    fields("ResourceMetricSource", "target", &[
        warn("name", IsNot(&["cpu", "memory"]), "only the CPU and memory of whole pods are evaluated"),
    ]),
    fields("MetricTarget", "type", &[
        note("averageUtilization averageValue", "every container needs a request for the resource, and the target is at most 10 times the requests"),
        warn("value", Set, "a resource's target is an average; use averageValue"),
    ]),
    fields("HorizontalPodAutoscalerBehavior", "scaleDown scaleUp", &[
        warn("scaleUp.stabilizationWindowSeconds", Set, "scaling up is not delayed"),
    ]),
    fields("HPAScalingRules", "stabilizationWindowSeconds", &[
        warn("policies", Test("other than the default", has_own_policies), "the rate of scaling is not configurable"),
        warn("selectPolicy", IsNot(&["Max"]), "the rate of scaling is not configurable"),
        warn("tolerance", Present, "the tolerance is not configurable"),
    ]),
    fields("HPAScalingPolicy", "periodSeconds type value", &[]),
    fields("PodDisruptionBudget", "metadata spec", &[]),
    fields("PodDisruptionBudgetSpec", "maxUnavailable minAvailable unhealthyPodEvictionPolicy", &[
        note("selector", "evictions count all selected pods, but `swarmr node drain` and preemption apply the budget to each Deployment and StatefulSet separately"),
    ]),
];

pub(super) fn is_reserved_label(key: &str, _: &FieldContext<'_>) -> bool {
    let prefixes = ["swarmr.", "io.swarmr.", "com.docker."];
    prefixes.iter().any(|it| key.starts_with(it)) && !key.starts_with("swarmr.io/")
}

fn is_above_99(site: &FieldContext<'_>) -> bool {
    site.value.as_u64() > Some(99)
}

fn has_claim(site: &FieldContext<'_>) -> bool {
    site.items::<k8s::Volume<'_>>()
        .any(|it| it.persistent_volume_claim().is_set())
}

fn has_other_conditions(site: &FieldContext<'_>) -> bool {
    !site.items().all(is_disruption)
}

fn has_own_policies(site: &FieldContext<'_>) -> bool {
    let defaults = [("Pods", 4), ("Percent", 100)]
        .map(|(kind, value)| json!({"type": kind, "value": value, "periodSeconds": 15}));
    let policies = items(site.value);
    policies != defaults && policies != &defaults[1..]
}
