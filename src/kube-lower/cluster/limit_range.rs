//! LimitRanges: default resources of containers, and bounds on containers, pods and claims.

use serde_json::Value;
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::{Kind, Status};

use crate::json::{all_containers, entries, items, milli, text};
use crate::lowering::Lowering;
use crate::workload;

/// Returns the items of all LimitRanges of a namespace.
fn limits(lowering: &mut Lowering<'_>, namespace: &str) -> Vec<Value> {
    let ranges = lowering.objects(Kind::LimitRange, namespace);
    let limits = ranges.iter().flat_map(|it| items(&it["spec"]["limits"]));
    limits.cloned().collect()
}

pub(crate) fn written(lowering: &mut Lowering<'_>) {
    let namespace = lowering.namespace.clone();
    if let Some(workload) = workload::all_in(lowering, &namespace).first() {
        let title = workload.title();
        lowering.notice(format!(
            "the limits apply to existing workloads, such as {title}, once their templates change or they are restarted"
        ));
    }
}

/// Fills in the requests and limits of a pod spec's containers. The error lists the broken bounds.
pub(crate) fn apply_to_pod(
    lowering: &mut Lowering<'_>,
    namespace: &str,
    pod: &mut Value,
) -> Result<(), String> {
    let limits = limits(lowering, namespace);
    let of_type = |kind: &'static str| limits.iter().filter(move |it| it["type"] == kind);
    for list in ["initContainers", "containers"] {
        for container in pod
            .get_mut(list)
            .and_then(Value::as_array_mut)
            .into_iter()
            .flatten()
        {
            // A container's own limit is its default request, before any of the namespace's.
            let own = container["resources"]["limits"].clone();
            fill(container, "requests", &own);
            for limit in of_type("Container") {
                fill(container, "limits", &limit["default"]);
                fill(container, "requests", &limit["defaultRequest"]);
            }
        }
    }
    let mut broken = Vec::new();
    for container in all_containers(pod) {
        let amount = |list: &str, name: &str| milli(&container["resources"][list][name]);
        broken.extend(of_type("Container").flat_map(|it| violations(it, &amount)));
        for (name, request) in entries(&container["resources"]["requests"]) {
            if amount("limits", name).is_some_and(|limit| milli(request) > Some(limit)) {
                let container = text(&container["name"]);
                broken.push(format!(
                    "the {name} request of container {container} exceeds its default limit"
                ));
            }
        }
    }
    let total = |list: &str, name: &str| pod_total(pod, list, name);
    broken.extend(of_type("Pod").flat_map(|it| violations(it, &total)));
    if broken.is_empty() {
        Ok(())
    } else {
        Err(broken.join("; "))
    }
}

pub(super) fn check_claim(lowering: &mut Lowering<'_>, claim: &Value) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    // Both bounds of a claim refer to its request.
    let amount = |_: &str, name: &str| milli(&claim["spec"]["resources"]["requests"][name]);
    let limits = limits(lowering, &namespace);
    let limits = limits
        .iter()
        .filter(|it| it["type"] == "PersistentVolumeClaim");
    let broken = Vec::from_iter(limits.flat_map(|it| violations(it, &amount)));
    if broken.is_empty() {
        Ok(())
    } else {
        Err(lowering.forbidden(broken.join("; ")))
    }
}

fn fill(container: &mut Value, list: &str, defaults: &Value) {
    for (name, amount) in entries(defaults) {
        let own = &mut container["resources"][list][name];
        if own.is_null() {
            *own = amount.clone();
        }
    }
}

/// Returns the most that a pod's containers need at once. A limit counts only if all have one.
fn pod_total(pod: &Value, list: &str, name: &str) -> Option<i64> {
    let amount = |container: &Value| milli(&container["resources"][list][name]);
    let mut amounts = all_containers(pod).map(amount);
    let is_known = if list == "limits" {
        amounts.all(|it| it.is_some())
    } else {
        amounts.any(|it| it.is_some())
    };
    let mut running = 0_i64;
    let mut peak = 0;
    let init_count = items(&pod["initContainers"]).len();
    for (index, container) in all_containers(pod).enumerate() {
        let with_it = running.saturating_add(amount(container).unwrap_or(0));
        peak = with_it.max(peak);
        if index >= init_count || container["restartPolicy"] == "Always" {
            running = with_it;
        }
    }
    is_known.then_some(peak)
}

/// Describes the bounds of one item that are broken. `amount` reads a request or limit in thousandths.
fn violations(limit: &Value, amount: &impl Fn(&str, &str) -> Option<i64>) -> Vec<String> {
    let kind = text(&limit["type"]);
    let describe = |bound: &str, name: &str, allowed: &Value, list: &str| {
        let what = if kind == "PersistentVolumeClaim" {
            "request"
        } else {
            list.trim_end_matches('s')
        };
        let found = match amount(list, name) {
            None => format!("no {what} is specified"),
            Some(milli) if name == "cpu" => format!("{what} is {}", Quantity::from_milli(milli)),
            Some(milli) => format!("{what} is {}", Quantity::from_bytes(milli / 1000)),
        };
        format!(
            "{bound} {name} usage per {kind} is {}, but {found}",
            text(allowed)
        )
    };
    let mut broken = Vec::new();
    for (name, least) in entries(&limit["min"]) {
        if amount("requests", name) < milli(least) {
            broken.push(describe("minimum", name, least, "requests"));
        }
    }
    for (name, most) in entries(&limit["max"]) {
        if amount("limits", name).is_none_or(|it| Some(it) > milli(most)) {
            broken.push(describe("maximum", name, most, "limits"));
        }
    }
    for (name, ratio) in entries(&limit["maxLimitRequestRatio"]) {
        let amounts = amount("limits", name).zip(amount("requests", name));
        let allowed = i128::from(milli(ratio).unwrap_or(0));
        if amounts
            .is_none_or(|(limit, request)| i128::from(limit) * 1000 > i128::from(request) * allowed)
        {
            broken.push(format!(
                "{name} max limit to request ratio per {kind} is {}, which needs a limit and a large enough request",
                text(ratio)
            ));
        }
    }
    broken
}
