//! Validates Docker's settings of one container of a task.

use super::files::check_references;
use super::host::check_host_config;
use super::ignored::check_ignored;
use super::inventory::check_generic;
use super::mounts::{check_mounts, check_pins};
use super::{Findings, MAX_NANO_CPUS, MIN_MEMORY_BYTES, MIN_NANO_CPUS, quoted};
use crate::container::{ContainerSpec, Healthcheck};
use crate::service::{ResourceRequirements, Resources};
use crate::{Nanos, ServiceSpec, image};

pub(super) fn check_containers(spec: &ServiceSpec, findings: &mut Findings) {
    for (container, fields) in spec.containers_with_fields() {
        check_container(&fields.spec, container.spec, findings);
        if let Some(resources) = container.resources {
            check_resources(&fields.resources, resources, findings);
        }
        check_host_config(&fields.host_config, container, findings);
        check_pins(
            &fields.spec,
            &container.spec.mounts,
            spec.is_global(),
            findings,
        );
    }
}

fn check_container(at: &str, container: &ContainerSpec, findings: &mut Findings) {
    if let Err(error) = image::check_reference(&container.image) {
        findings.add(
            format!("{at}.Image"),
            quoted(&container.image),
            &format!("invalid image reference: {error}"),
            "use [HOST[:PORT]/]PATH[:TAG][@DIGEST], in lower case",
        );
    }
    if let Some(grace) = container.stop_grace_period {
        findings.as_warnings(|findings| {
            findings.non_negative_duration(format!("{at}.StopGracePeriod"), grace)
        });
    }
    if let Some(health) = &container.healthcheck {
        check_healthcheck(&format!("{at}.Healthcheck"), health, findings);
    }
    check_mounts(at, &container.mounts, findings);
    check_references(at, container, findings);
    check_ignored(at, container, findings);
    for (index, entry) in container.env.iter().enumerate() {
        if entry.is_empty() || entry.starts_with('=') {
            findings.warn(
                format!("{at}.Env[{index}]"),
                "a variable without a name".to_owned(),
                "expected NAME=VALUE",
                "give it a name",
            );
        }
    }
}

fn check_healthcheck(at: &str, health: &Healthcheck, findings: &mut Findings) {
    const MIN_DURATION: Nanos = Nanos::from_millis(1);
    for (name, duration) in [
        ("Interval", health.interval),
        ("Timeout", health.timeout),
        ("StartPeriod", health.start_period),
        ("StartInterval", health.start_interval),
    ] {
        if duration != Nanos::ZERO && duration < MIN_DURATION {
            findings.add(
                format!("{at}.{name}"),
                format!("{} ns", duration.0),
                "expected 0 (inherit from the image) or at least 1 ms",
                "use a duration such as 10s",
            );
        }
    }
    if health.retries < 0 {
        findings.add(
            format!("{at}.Retries"),
            health.retries.to_string(),
            "expected 0 (inherit from the image) or more",
            "",
        );
    }
}

fn check_resources(at: &str, resources: &ResourceRequirements, findings: &mut Findings) {
    for (kind, amounts) in [
        ("Limits", &resources.limits),
        ("Reservations", &resources.reservations),
    ] {
        if let Some(amounts) = amounts {
            check_amounts(&format!("{at}.{kind}"), amounts, findings);
            check_generic(at, kind, &amounts.generic_resources, findings);
        }
    }
    check_swap(at, resources, findings);
    let (Some(limits), Some(reservations)) = (&resources.limits, &resources.reservations) else {
        return;
    };
    for (name, limit, reserved) in [
        ("NanoCPUs", limits.nano_cpus, reservations.nano_cpus),
        (
            "MemoryBytes",
            limits.memory_bytes,
            reservations.memory_bytes,
        ),
    ] {
        if limit > 0 && reserved > limit {
            findings.warn(
                format!("{at}.Reservations.{name}"),
                reserved.to_string(),
                &format!("it exceeds the limit of {limit}"),
                "lower the reservation or raise the limit",
            );
        }
    }
}

fn check_swap(at: &str, resources: &ResourceRequirements, findings: &mut Findings) {
    let limits = resources.limits.as_ref();
    let is_limited = limits.is_some_and(|limits| limits.memory_bytes > 0);
    if let Some(bytes) = resources.swap_bytes
        && (bytes < -1 || !is_limited)
    {
        findings.add(
            format!("{at}.SwapBytes"),
            bytes.to_string(),
            "expected 0 or more bytes, or -1 for unlimited, together with a memory limit",
            "set Limits.MemoryBytes too",
        );
    }
    if let Some(share) = resources.memory_swappiness
        && !(-1..=100).contains(&share)
    {
        findings.add(
            format!("{at}.MemorySwappiness"),
            share.to_string(),
            "expected 0 to 100, or -1 for the host's default",
            "omit it to use the host's default",
        );
    }
}

pub(super) fn check_amounts(at: &str, amounts: &Resources, findings: &mut Findings) {
    // Kubernetes has no minimum.
    let is_small = |amount: i64, min: i64| amount != 0 && amount < min;
    let (min_cpus, min_memory) = if findings.is_workload {
        (1, 1)
    } else {
        (MIN_NANO_CPUS, MIN_MEMORY_BYTES)
    };
    if is_small(amounts.nano_cpus, min_cpus) {
        findings.add(
            format!("{at}.NanoCPUs"),
            amounts.nano_cpus.to_string(),
            "invalid cpu value: Must be at least 1000000 (0.001 CPUs)",
            "use a number of CPUs such as 0.5",
        );
    }
    if amounts.nano_cpus > MAX_NANO_CPUS {
        findings.warn(
            format!("{at}.NanoCPUs"),
            amounts.nano_cpus.to_string(),
            "invalid cpu value: Must be at most 8192000000000 (8192 CPUs)",
            "use a number of CPUs such as 0.5",
        );
    }
    if is_small(amounts.memory_bytes, min_memory) {
        findings.add(
            format!("{at}.MemoryBytes"),
            amounts.memory_bytes.to_string(),
            "invalid memory value: Must be at least 4MiB (4194304 bytes)",
            "use a size such as 64m",
        );
    }
}
