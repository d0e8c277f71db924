//! Validation of the workloads in the group `apps`, and of disruption budgets.

use serde_json::Value;

use super::cursor::Cursor;
use super::{metadata, names, pod, volume};
use crate::json::{entries, same_except, text};
use crate::k8s;
use crate::selector;

/// Checks that a selector is valid and selects the pods of the template.
pub(super) fn selects_template(spec: Cursor<'_, '_>) {
    let selector = spec.get("selector");
    let labels = spec.get("template.metadata.labels");
    metadata::selector(selector);
    let is_selected = match selector::from_json(k8s::LabelSelector::new(selector.value)) {
        Ok(parsed) => selector.is_set() && parsed.matches(|key| labels.value[key].as_str()),
        Err(_) => return selector.invalid("invalid label selector"),
    };
    if !is_selected {
        labels.invalid("`selector` does not match template `labels`");
    }
}

/// Checks what the workloads whose pods run until they are replaced have in common.
fn long_running(spec: Cursor<'_, '_>, kind: &str, claims: &[&str]) {
    spec.get("replicas").non_negative();
    let selector = spec.get("selector");
    if selector.require() && entries(selector.value).next().is_none() {
        let noun = kind.replace("ReplicaSet", "deployment").to_lowercase();
        selector.invalid(&format!("empty selector is invalid for {noun}"));
    }
    selects_template(spec);
    pod::template(spec.get("template"), claims);
    spec.get("template.spec.restartPolicy").one_of(&["Always"]);
    let why = format!("activeDeadlineSeconds in {kind} is not Supported");
    spec.get("template.spec.activeDeadlineSeconds").forbid(&why);
    spec.get("minReadySeconds").non_negative();
}

pub(super) fn replica_set(spec: Cursor<'_, '_>, old: Option<&Value>) {
    long_running(spec, "ReplicaSet", &[]);
    if let Some(old) = old {
        spec.immutable(old, &["selector"]);
    }
}

/// The rest is checked in its Deployment.
pub(super) fn replication_controller(spec: Cursor<'_, '_>) {
    spec.all_non_negative(&["replicas", "minReadySeconds"]);
    spec.get("selector").require();
    if spec.get("template").require() {
        pod::template(spec.get("template"), &[]);
    }
}

pub(super) fn deployment(spec: Cursor<'_, '_>, old: Option<&Value>) {
    replica_set(spec, old);
    let strategy = spec.get("strategy.type");
    let rolling = spec.get("strategy.rollingUpdate");
    match strategy.text() {
        "Recreate" => rolling.forbid("may not be specified when strategy `type` is 'Recreate'"),
        "RollingUpdate" => {
            let unavailable = rolling.get("maxUnavailable");
            let surge = rolling.get("maxSurge");
            if (
                unavailable.count_or_percent(true),
                surge.count_or_percent(false),
            ) == (Some(0), Some(0))
            {
                unavailable.invalid("may not be 0 when `maxSurge` is 0");
            }
        }
        _ => spec.get("strategy").one_of(&["Recreate", "RollingUpdate"]),
    }
    spec.all_non_negative(&["revisionHistoryLimit", "progressDeadlineSeconds"]);
    let min_ready = spec.get("minReadySeconds").integer().unwrap_or(0);
    let why = "must be greater than minReadySeconds";
    spec.get("progressDeadlineSeconds")
        .at_least(min_ready + 1, why);
}

pub(super) fn daemon_set(spec: Cursor<'_, '_>, old: Option<&Value>) {
    long_running(spec, "DaemonSet", &[]);
    spec.get("revisionHistoryLimit").non_negative();
    let strategy = spec.get("updateStrategy");
    if strategy.value["type"] == "RollingUpdate" {
        let unavailable = strategy.get("rollingUpdate.maxUnavailable");
        let surge = strategy.get("rollingUpdate.maxSurge");
        match (
            unavailable.count_or_percent(true),
            surge.count_or_percent(true),
        ) {
            (Some(0), Some(0)) => unavailable.required("cannot be 0 when maxSurge is 0"),
            (Some(1..), Some(1..)) => {
                surge.invalid("may not be set when maxUnavailable is non-zero")
            }
            _ => {}
        }
    }
    if let Some(old) = old {
        spec.immutable(old, &["selector"]);
    }
}

pub(super) fn stateful_set(spec: Cursor<'_, '_>, old: Option<&Value>) {
    let policy = spec.get("podManagementPolicy");
    if !matches!(policy.text(), "OrderedReady" | "Parallel") {
        policy.invalid("must be 'OrderedReady' or 'Parallel'");
    }
    let strategy = spec.get("updateStrategy");
    match (
        text(&strategy.value["type"]),
        strategy.optional("rollingUpdate"),
    ) {
        ("OnDelete", Some(rolling)) => {
            rolling.invalid("only allowed for updateStrategy 'RollingUpdate'");
        }
        ("RollingUpdate", Some(rolling)) => {
            rolling.get("partition").non_negative();
            if rolling.get("maxUnavailable").count_or_percent(true) == Some(0) {
                rolling.get("maxUnavailable").invalid("cannot be 0");
            }
        }
        ("OnDelete" | "RollingUpdate", None) => {}
        _ => strategy.invalid("must be 'RollingUpdate' or 'OnDelete'"),
    }
    for name in ["whenDeleted", "whenScaled"] {
        let retention = spec.get("persistentVolumeClaimRetentionPolicy");
        retention.get(name).one_of(&["Retain", "Delete"]);
    }
    let mut claims = Vec::new();
    for claim in spec.get("volumeClaimTemplates").items() {
        volume::claim_spec(claim.get("spec"));
        claim.get("metadata.name").check_required(names::dns_label);
        claims.push(claim.get("metadata.name").text());
    }
    spec.get("serviceName").check_if_set(names::dns_label);
    spec.get("ordinals.start").non_negative();
    long_running(spec, "StatefulSet", &claims);
    let mutable = [
        "replicas",
        "ordinals",
        "template",
        "updateStrategy",
        "revisionHistoryLimit",
        "persistentVolumeClaimRetentionPolicy",
        "minReadySeconds",
    ];
    if old.is_some_and(|old| !same_except(spec.value, old, &mutable)) {
        spec.forbidden(
            "updates to statefulset spec for fields other than 'replicas', 'ordinals', 'template', \
             'updateStrategy', 'revisionHistoryLimit', 'persistentVolumeClaimRetentionPolicy' and \
             'minReadySeconds' are forbidden",
        );
    }
}

pub(super) fn disruption_budget(spec: Cursor<'_, '_>) {
    if spec.has("minAvailable") && spec.has("maxUnavailable") {
        spec.invalid("minAvailable and maxUnavailable cannot be both set");
    }
    spec.get("minAvailable").count_or_percent(true);
    spec.get("maxUnavailable").count_or_percent(true);
    metadata::selector(spec.get("selector"));
}
