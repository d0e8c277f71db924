//! LimitRanges: default resources of containers, and bounds on containers, pods and claims.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::k8s::{self, Bound};
use swarmr_kube_model::quantity::Quantity;
use swarmr_kube_model::quota::format_bytes;
use swarmr_kube_model::{FieldError, Kind, Resource, Status};

use crate::lowering::Lowering;
use crate::workload;

/// Errors show a ratio with six decimals.
const MICROS: i128 = 1_000_000;

/// The reasons for which LimitRanges refuse an object.
#[derive(Debug, Default)]
pub(crate) struct Violations {
    /// The requests that exceed a default limit. Their paths are relative to the pod's spec.
    invalid: Vec<FieldError>,
    /// The broken bounds.
    broken: Vec<String>,
}

impl Violations {
    fn check(self) -> Result<(), Self> {
        if self.invalid.is_empty() && self.broken.is_empty() {
            Ok(())
        } else {
            Err(self)
        }
    }

    /// Returns Kubernetes' error. It validates a pod with its defaults before it checks the bounds.
    pub(crate) fn into_status(mut self, resource: &Resource, name: &str, pod_path: &str) -> Status {
        if !self.invalid.is_empty() {
            for error in &mut self.invalid {
                error.path = format!("{pod_path}.{}", error.path);
            }
            return Status::invalid(resource, name, self.invalid);
        }
        let mut seen = BTreeSet::new();
        self.broken.retain(|it| seen.insert(it.clone()));
        let why = match self.broken.as_slice() {
            [only] => only.clone(),
            all => format!("[{}]", all.join(", ")),
        };
        Status::forbidden(resource, name, why)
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
    for container in pod.containers().chain(pod.init_containers()) {
        let amount = |bound, name: &str| container.resources().list(bound).get(name).milli();
        broken.extend(limits(&ranges, "Container").flat_map(|it| violations(it, &amount)));
    }
    let total = |bound, name: &str| pod_total(pod, bound, name);
    broken.extend(limits(&ranges, "Pod").flat_map(|it| violations(it, &total)));
    let mut invalid = requests_above_limits("containers", pod.containers());
    invalid.extend(requests_above_limits(
        "initContainers",
        pod.init_containers(),
    ));
    Violations { invalid, broken }.check()
}

fn requests_above_limits(
    list: &str,
    containers: k8s::List<'_, k8s::Container<'_>>,
) -> Vec<FieldError> {
    let mut errors = Vec::new();
    for (index, container) in containers.enumerate() {
        for (name, request) in container.resources().requests().iter() {
            let limit = container.resources().limits().get(name);
            if limit.is_set() && request.milli() > limit.milli() {
                let path = format!("{list}[{index}].resources.requests");
                let why = format!(
                    "must be less than or equal to {name} limit of {}",
                    limit.as_str()
                );
                errors.push(FieldError::invalid(path, request.json(), why));
            }
        }
    }
    errors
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
    let violations = Violations {
        broken: broken.collect(),
        ..Violations::default()
    };
    (violations.check()).map_err(|it| it.into_status(lowering.resource, &lowering.name, "spec"))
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
            None => format!(".  No {what} is specified"),
            Some(milli) if name == "cpu" => {
                format!(", but {what} is {}", Quantity::from_milli(milli))
            }
            Some(milli) => format!(", but {what} is {}", format_bytes(milli / 1000)),
        };
        format!(
            "{extreme} {name} usage per {kind} is {}{found}",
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
        let [request, limit] =
            [Bound::Request, Bound::Limit].map(|it| i128::from(amount(it, name).unwrap_or(0)));
        let found = if request == 0 {
            "no request is specified or request is 0".to_owned()
        } else if limit == 0 {
            "no limit is specified or limit is 0".to_owned()
        } else if limit * 1000 > request * i128::from(ratio.milli().unwrap_or(0)) {
            let micros = (limit * MICROS + request / 2) / request;
            format!(
                "provided ratio is {}.{:06}",
                micros / MICROS,
                micros % MICROS
            )
        } else {
            continue;
        };
        broken.push(format!(
            "{name} max limit to request ratio per {kind} is {}, but {found}",
            ratio.as_str()
        ));
    }
    broken
}
