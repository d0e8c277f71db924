//! LimitRanges: default resources of containers, and bounds on containers, pods and claims.

use serde_json::Value;
use swarmr_kube_model::k8s::{self, Bound};
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::{Kind, Status};

use crate::lowering::Lowering;
use crate::workload;

/// The bounds that an object breaks.
#[derive(Debug, thiserror::Error)]
#[error("{}", .0.join("; "))]
pub(crate) struct Violations(Vec<String>);

impl Violations {
    fn check(broken: Vec<String>) -> Result<(), Self> {
        if broken.is_empty() {
            Ok(())
        } else {
            Err(Self(broken))
        }
    }
}

/// Returns the items of one type in some LimitRanges.
fn limits<'a>(ranges: &'a [Value], kind: &'a str) -> impl Iterator<Item = k8s::LimitRangeItem<'a>> {
    let items = ranges
        .iter()
        .flat_map(|it| k8s::LimitRange::new(it).spec().limits());
    items.filter(move |it| it.type_() == kind)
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

/// Fills in the requests and limits of a pod spec's containers, and checks their bounds.
pub(crate) fn apply_to_pod(
    lowering: &mut Lowering<'_>,
    namespace: &str,
    pod: &mut Value,
) -> Result<(), Violations> {
    let ranges = lowering.objects(Kind::LimitRange, namespace);
    for container in k8s::containers_mut(pod) {
        // A container's own limit is its default request, before any of the namespace's.
        let own = k8s::Container::new(container)
            .resources()
            .limits()
            .json()
            .clone();
        fill(container, Bound::Request, k8s::ResourceList::new(&own));
        for limit in limits(&ranges, "Container") {
            fill(container, Bound::Limit, limit.default());
            fill(container, Bound::Request, limit.default_request());
        }
    }
    let pod = k8s::PodSpec::new(pod);
    let mut broken = Vec::new();
    for container in pod.all_containers() {
        let amount = |bound, name: &str| container.resources().list(bound).get(name).milli();
        broken.extend(limits(&ranges, "Container").flat_map(|it| violations(it, &amount)));
        for (name, request) in container.resources().requests().iter() {
            if amount(Bound::Limit, name).is_some_and(|limit| request.milli() > Some(limit)) {
                let container = container.name();
                broken.push(format!(
                    "the {name} request of container {container} exceeds its default limit"
                ));
            }
        }
    }
    let total = |bound, name: &str| pod_total(pod, bound, name);
    broken.extend(limits(&ranges, "Pod").flat_map(|it| violations(it, &total)));
    Violations::check(broken)
}

pub(super) fn check_claim(
    lowering: &mut Lowering<'_>,
    claim: k8s::PersistentVolumeClaim<'_>,
) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    // Both bounds of a claim refer to its request.
    let amount = |_, name: &str| claim.spec().resources().requests().get(name).milli();
    let ranges = lowering.objects(Kind::LimitRange, &namespace);
    let broken = limits(&ranges, "PersistentVolumeClaim").flat_map(|it| violations(it, &amount));
    Violations::check(broken.collect()).map_err(|it| lowering.forbidden(it.to_string()))
}

fn fill(container: &mut Value, bound: Bound, defaults: k8s::ResourceList<'_>) {
    for (name, amount) in defaults.iter() {
        if !k8s::Container::new(container)
            .resources()
            .list(bound)
            .get(name)
            .is_set()
        {
            k8s::Container::edit(container)
                .resources()
                .list(bound)
                .insert(name, amount.json().clone());
        }
    }
}

/// Returns the most that a pod's containers need at once. A limit counts only if all have one.
fn pod_total(pod: k8s::PodSpec<'_>, bound: Bound, name: &str) -> Option<i64> {
    let amount =
        |container: k8s::Container<'_>| container.resources().list(bound).get(name).milli();
    let mut amounts = pod.all_containers().map(amount);
    let is_known = if bound == Bound::Limit {
        amounts.all(|it| it.is_some())
    } else {
        amounts.any(|it| it.is_some())
    };
    let mut running = 0_i64;
    let mut peak = 0;
    let init_count = pod.init_containers().len();
    for (index, container) in pod.all_containers().enumerate() {
        let with_it = running.saturating_add(amount(container).unwrap_or(0));
        peak = with_it.max(peak);
        if index >= init_count || container.is_sidecar() {
            running = with_it;
        }
    }
    is_known.then_some(peak)
}

/// Describes the bounds of one item that are broken. `amount` reads a request or limit in thousandths.
fn violations(
    limit: k8s::LimitRangeItem<'_>,
    amount: &impl Fn(Bound, &str) -> Option<i64>,
) -> Vec<String> {
    let kind = limit.type_();
    let describe = |extreme: &str, name: &str, allowed: k8s::Quantity<'_>, bound: Bound| {
        let what = if kind == "PersistentVolumeClaim" {
            Bound::Request
        } else {
            bound
        };
        let found = match amount(bound, name) {
            None => format!("no {what} is specified"),
            Some(milli) if name == "cpu" => format!("{what} is {}", Quantity::from_milli(milli)),
            Some(milli) => format!("{what} is {}", Quantity::from_bytes(milli / 1000)),
        };
        format!(
            "{extreme} {name} usage per {kind} is {}, but {found}",
            allowed.as_str()
        )
    };
    let mut broken = Vec::new();
    for (name, least) in limit.min().iter() {
        if amount(Bound::Request, name) < least.milli() {
            broken.push(describe("minimum", name, least, Bound::Request));
        }
    }
    for (name, most) in limit.max().iter() {
        if amount(Bound::Limit, name).is_none_or(|it| Some(it) > most.milli()) {
            broken.push(describe("maximum", name, most, Bound::Limit));
        }
    }
    for (name, ratio) in limit.max_limit_request_ratio().iter() {
        let amounts = amount(Bound::Limit, name).zip(amount(Bound::Request, name));
        let allowed = i128::from(ratio.milli().unwrap_or(0));
        if amounts
            .is_none_or(|(limit, request)| i128::from(limit) * 1000 > i128::from(request) * allowed)
        {
            broken.push(format!(
                "{name} max limit to request ratio per {kind} is {}, which needs a limit and a large enough request",
                ratio.as_str()
            ));
        }
    }
    broken
}
