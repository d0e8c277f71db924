//! Translation of a container's requests and limits.

use swarmr_kube_model::k8s;
use swarmr_spec::device::DeviceRequest;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::service::{ResourceRequirements, Resources};
use swarmr_spec::validate::{MIN_MEMORY_BYTES, MIN_NANO_CPUS};

const GPUS: [&str; 2] = ["nvidia.com/gpu", "amd.com/gpu"];
/// The smallest limits that engines accept.
const MIN_CPU_LIMIT: i64 = 10_000_000;
const MIN_MEMORY_LIMIT: i64 = 6 << 20;

pub(crate) fn is_extended(resource: &str) -> bool {
    resource.contains('/')
}

pub(crate) fn nano_cpus(quantity: k8s::Quantity<'_>) -> Option<i64> {
    quantity.milli().map(|it| it.saturating_mul(1_000_000))
}

pub(super) fn requirements(container: k8s::Container<'_>) -> Option<ResourceRequirements> {
    let resources = container.resources();
    let limits = amounts(resources.limits(), MIN_CPU_LIMIT, MIN_MEMORY_LIMIT);
    let mut reservations = amounts(resources.requests(), MIN_NANO_CPUS, MIN_MEMORY_BYTES);
    let generic = extended(container).filter(|(name, _)| !GPUS.contains(name));
    reservations.generic_resources = generic
        .map(|(name, count)| GenericResource::discrete(name, count))
        .collect();
    let unless_empty = |it: Resources| Some(it).filter(|it| *it != Resources::default());
    let requirements = ResourceRequirements {
        // By default, an engine allows as much swap again.
        swap_bytes: (limits.memory_bytes > 0).then_some(0),
        limits: unless_empty(limits),
        reservations: unless_empty(reservations),
        memory_swappiness: None,
    };
    Some(requirements).filter(|it| *it != ResourceRequirements::default())
}

pub(super) fn ephemeral_storage_limit(container: k8s::Container<'_>) -> Option<u64> {
    let limit = container
        .resources()
        .limits()
        .get("ephemeral-storage")
        .whole()?;
    (limit > 0).then_some(limit.unsigned_abs())
}

pub(super) fn device_requests(container: k8s::Container<'_>) -> Vec<DeviceRequest> {
    let gpus = extended(container).filter(|(name, _)| GPUS.contains(name));
    gpus.map(|(_, count)| DeviceRequest::gpus(count)).collect()
}

/// The request for an extended resource always equals its limit.
fn extended(container: k8s::Container<'_>) -> impl Iterator<Item = (&str, i64)> {
    let limits = container
        .resources()
        .limits()
        .iter()
        .filter(|(name, _)| is_extended(name));
    limits.filter_map(|(name, count)| Some((name, count.whole().filter(|it| *it > 0)?)))
}

fn amounts(list: k8s::ResourceList<'_>, least_cpu: i64, least_memory: i64) -> Resources {
    let at_least =
        |amount: Option<i64>, least: i64| amount.filter(|it| *it > 0).map_or(0, |it| it.max(least));
    Resources {
        nano_cpus: at_least(nano_cpus(list.get("cpu")), least_cpu),
        memory_bytes: at_least(list.get("memory").whole(), least_memory),
        ..Resources::default()
    }
}
