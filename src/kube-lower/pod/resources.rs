//! Translation of a container's requests and limits.

use serde_json::Value;
use swarmr_spec::device::DeviceRequest;
use swarmr_spec::generic::GenericResource;
use swarmr_spec::service::{ResourceRequirements, Resources};
use swarmr_spec::validate::{MIN_MEMORY_BYTES, MIN_NANO_CPUS};

use crate::json::{entries, milli, whole};

const GPUS: [&str; 2] = ["nvidia.com/gpu", "amd.com/gpu"];
/// The smallest limits that engines accept.
const MIN_CPU_LIMIT: i64 = 10_000_000;
const MIN_MEMORY_LIMIT: i64 = 6 << 20;

pub(crate) fn is_extended(resource: &str) -> bool {
    resource.contains('/')
}

pub(crate) fn nano_cpus(quantity: &Value) -> Option<i64> {
    milli(quantity).map(|it| it.saturating_mul(1_000_000))
}

pub(super) fn requirements(container: &Value) -> Option<ResourceRequirements> {
    let resources = &container["resources"];
    let limits = amounts(&resources["limits"], MIN_CPU_LIMIT, MIN_MEMORY_LIMIT);
    let mut reservations = amounts(&resources["requests"], MIN_NANO_CPUS, MIN_MEMORY_BYTES);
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

pub(super) fn ephemeral_storage_limit(container: &Value) -> Option<u64> {
    let limit = whole(&container["resources"]["limits"]["ephemeral-storage"])?;
    (limit > 0).then_some(limit.unsigned_abs())
}

pub(super) fn device_requests(container: &Value) -> Vec<DeviceRequest> {
    let gpus = extended(container).filter(|(name, _)| GPUS.contains(name));
    gpus.map(|(_, count)| DeviceRequest::gpus(count)).collect()
}

/// The request for an extended resource always equals its limit.
fn extended(container: &Value) -> impl Iterator<Item = (&str, i64)> {
    let limits = entries(&container["resources"]["limits"]).filter(|(name, _)| is_extended(name));
    limits.filter_map(|(name, count)| Some((name.as_str(), whole(count).filter(|it| *it > 0)?)))
}

fn amounts(list: &Value, least_cpu: i64, least_memory: i64) -> Resources {
    let at_least =
        |amount: Option<i64>, least: i64| amount.filter(|it| *it > 0).map_or(0, |it| it.max(least));
    Resources {
        nano_cpus: at_least(nano_cpus(&list["cpu"]), least_cpu),
        memory_bytes: at_least(whole(&list["memory"]), least_memory),
        ..Resources::default()
    }
}
