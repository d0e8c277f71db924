//! Translation of HorizontalPodAutoscalers to the autoscaling of their targets' services.

use std::collections::BTreeSet;

use serde_json::Value;
use swarmr_kube_model::k8s::{self, checked};
use swarmr_kube_model::{Kind, Status};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{Autoscale, Bounds, ContainerRole};
use swarmr_spec::kubernetes::WorkloadKind;
use swarmr_spec::service::Resources;
use swarmr_spec::validate::MAX_REPLICAS;

use super::{SCALABLE, Subject, replicated, stored_named, update};
use crate::json::{name_of, seconds};
use crate::lowering::Lowering;
use crate::pod::resources::nano_cpus;

const MAX_PERCENT: u64 = 1_000;

fn targets(autoscaler: &Value, kind: WorkloadKind, name: &str) -> bool {
    let target = k8s::HorizontalPodAutoscaler::new(autoscaler)
        .spec()
        .scale_target_ref();
    let version = target.api_version();
    target.name() == name
        && target.kind() == kind.to_string()
        && (version.is_empty() || version.starts_with("apps/"))
}

/// Updates the previous and the new target of the autoscaler that is written or removed.
pub(crate) fn changed(lowering: &mut Lowering<'_>) -> Result<(), Status> {
    let namespace = lowering.namespace.clone();
    let versions = lowering.versions();
    let mut has_target = false;
    let names: BTreeSet<String> = versions
        .iter()
        .map(k8s::HorizontalPodAutoscaler::new)
        .map(|autoscaler| autoscaler.spec().scale_target_ref().name().to_owned())
        .collect();
    for workload in stored_named(lowering, &SCALABLE, &namespace, &names) {
        let is_target = |it: &Value| targets(it, workload.kind, &workload.document.key.name);
        has_target |= lowering.object.is_some_and(is_target);
        if versions.iter().any(is_target) {
            update(lowering, &workload)?;
        }
    }
    if let Some(autoscaler) = lowering.object.filter(|_| !has_target) {
        let target = k8s::HorizontalPodAutoscaler::new(autoscaler)
            .spec()
            .scale_target_ref();
        lowering.notice(format!(
            "nothing is scaled until the Kubernetes API has a Deployment or StatefulSet {}; \
             for a Swarm service, use swarmr service update --autoscale",
            target.name()
        ));
    }
    Ok(())
}

pub(super) fn apply(lowering: &mut Lowering<'_>, subject: &Subject<'_>, spec: &mut ServiceSpec) {
    let mut autoscalers = lowering.objects_naming(
        Kind::HorizontalPodAutoscaler,
        subject.namespace(),
        subject.name(),
    );
    autoscalers.retain(|it| targets(it, subject.kind, subject.name()));
    spec.swarmr.get_or_insert_default().autoscale = None;
    // As in Kubernetes, scaling to zero turns autoscaling off until the workload is scaled up.
    let (Some(autoscaler), Some(replicas @ 1..)) = (autoscalers.first(), spec.replicas()) else {
        return;
    };
    let name = name_of(autoscaler);
    let own = k8s::HorizontalPodAutoscaler::new(autoscaler).spec();
    let target = format!("{} {}", subject.kind, subject.name());
    if autoscalers.len() > 1 {
        lowering.notice(format!(
            "{target} has several HorizontalPodAutoscalers, of which only {name} applies"
        ));
    }
    let bound = |replicas| checked(replicas).unwrap_or(1).clamp(1, MAX_REPLICAS);
    let bounds = Bounds {
        min: bound(own.min_replicas()),
        max: bound(own.max_replicas()),
    };
    spec.mode = replicated(bounds.nearest(replicas));
    let mut percent = |resource: &str, amount: fn(&Resources) -> i64| {
        let metrics = own.metrics().map(|it| it.resource());
        let mut metrics = metrics.filter(|it| it.name() == resource).peekable();
        metrics.peek()?;
        let Some(requested) = requested(spec, amount) else {
            lowering.notice(format!(
                "HorizontalPodAutoscaler {name} cannot evaluate {resource} until every container of {target} requests it"
            ));
            return None;
        };
        metrics.filter_map(|it| percent_of(it, requested)).min()
    };
    let autoscale = Autoscale {
        min: Some(bounds.min),
        max: bounds.max,
        cpu_percent: percent("cpu", |it| it.nano_cpus),
        memory_percent: percent("memory", |it| it.memory_bytes),
        of_reservation: true,
        scale_down_after: seconds(own.behavior().scale_down().stabilization_window_seconds()),
        ..Autoscale::default()
    };
    if !autoscale.targets().is_empty() {
        spec.swarmr.get_or_insert_default().autoscale = Some(autoscale);
    }
}

/// Returns what a pod's running containers request together, if each of them does.
fn requested(spec: &ServiceSpec, amount: fn(&Resources) -> i64) -> Option<i64> {
    let mut running = spec
        .containers()
        .filter(|it| it.role != ContainerRole::Init);
    running.try_fold(0_i64, |sum, container| {
        let own = container.reservations().map(amount).filter(|it| *it > 0)?;
        Some(sum.saturating_add(own))
    })
}

fn percent_of(metric: k8s::ResourceMetricSource<'_>, requested: i64) -> Option<u64> {
    let target = metric.target();
    let absolute = match metric.name() {
        "cpu" => nano_cpus(target.average_value()),
        _ => target.average_value().whole(),
    };
    let absolute = absolute.map(|it| (it.saturating_mul(100) / requested).unsigned_abs());
    let percent = checked::<u64>(target.average_utilization()).or(absolute)?;
    Some(percent.clamp(1, MAX_PERCENT))
}
