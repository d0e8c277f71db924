//! The order in which the kernel kills containers when the host runs out of memory. The scores are the
//! kubelet's.

use std::sync::LazyLock;

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::ContainerRef;
use swarmr_spec::service::Resources;

use super::{MIN_NANO_CPUS, MIN_SOFT_LIMIT_BYTES};

const GUARANTEED: i64 = -997;
const BEST_EFFORT: i64 = 1000;
/// A sandbox's death ends its whole task, and frees no memory.
pub(crate) const SANDBOX: i64 = -998;

/// Returns the `oom_score_adj` of a container that reserves `reserved_bytes` on a host with `host_bytes`.
pub(super) fn score(spec: &ServiceSpec, reserved_bytes: i64, host_bytes: i64) -> i64 {
    let counts_cpu = spec.semantics().counts_cpu_for_oom_score;
    let is_guaranteed = |container: ContainerRef<'_>| {
        let (limits, reservations) = amounts(container);
        // Limits are raised to the engine's minimums, and reservations are not.
        let is_fixed =
            |limit, reserved: i64, least| reserved > 0 && limit > 0 && limit <= reserved.max(least);
        is_fixed(
            limits.memory_bytes,
            reservations.memory_bytes,
            MIN_SOFT_LIMIT_BYTES,
        ) && (!counts_cpu || is_fixed(limits.nano_cpus, reservations.nano_cpus, MIN_NANO_CPUS))
    };
    let is_burstable = |container: ContainerRef<'_>| {
        let (_, reservations) = amounts(container);
        reservations.memory_bytes > 0 || (counts_cpu && reservations.nano_cpus > 0)
    };
    if spec.containers().all(is_guaranteed) {
        GUARANTEED
    } else if spec.containers().any(is_burstable) {
        let permille = reserved_bytes.saturating_mul(1000) / host_bytes.max(1);
        (BEST_EFFORT - permille).clamp(1000 + GUARANTEED, BEST_EFFORT - 1)
    } else {
        BEST_EFFORT
    }
}

/// Returns a container's limits and its reservations.
fn amounts(container: ContainerRef<'_>) -> (Resources, Resources) {
    let resources = container.resources.cloned().unwrap_or_default();
    (
        resources.limits.unwrap_or_default(),
        resources.reservations.unwrap_or_default(),
    )
}

/// Raises a negative score to the daemon's own. If the daemon could not lower that, as inside an
/// unprivileged container, then the engine cannot either, and would fail to start the container.
pub(crate) fn permitted(score: i64) -> i64 {
    static LOWEST: LazyLock<i64> = LazyLock::new(|| {
        let own = std::fs::read_to_string("/proc/self/oom_score_adj").unwrap_or_default();
        own.trim().parse::<i64>().unwrap_or(0).min(0)
    });
    score.max(*LOWEST)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const GIB: i64 = 1 << 30;

    #[test]
    fn scores_follow_the_class_of_a_pod_and_the_reservation_of_a_service() {
        let both = json!({"NanoCPUs": 200_000_000, "MemoryBytes": GIB});
        let memory = json!({"MemoryBytes": GIB});
        let cpu = json!({"NanoCPUs": 200_000_000});
        let all = json!({"MemoryBytes": 8 * GIB});
        let none = json!({});
        for (limits, reservations, of_pod, of_service) in [
            (&both, &both, -997, -997),
            (&memory, &memory, 875, -997),
            (&none, &memory, 875, 875),
            (&none, &all, 3, 3),
            (&none, &cpu, 999, 1000),
            (&none, &none, 1000, 1000),
        ] {
            let score = |extension| {
                let resources = json!({"Limits": limits, "Reservations": reservations});
                let spec = json!({"TaskTemplate": {"Resources": resources}, "Swarmr": extension});
                let reserved = reservations["MemoryBytes"].as_i64().unwrap_or(0);
                score(&serde_json::from_value(spec).unwrap(), reserved, 8 * GIB)
            };
            let scores = [score(json!({"Kubernetes": {}})), score(json!({}))];
            assert_eq!(scores, [of_pod, of_service], "{limits} {reservations}");
        }
    }
}
