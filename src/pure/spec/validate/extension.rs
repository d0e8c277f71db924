//! Validates swarmr's extensions to the service spec.

use std::collections::BTreeMap;

use super::Findings;
use super::affinity::check_affinities;
use super::autoscale::check_autoscale;
use super::inventory::{check_device_requests, check_devices};
use super::ports::check_ports;
use super::routes::check_routed_update;
use crate::extension::{
    Connections, Extension, Readiness, ReplaceAfter, RestartExtension, RollingExtension, StepSize,
    StepUnit,
};
use crate::{Mode, RestartPolicy, ServiceSpec, UpdateOrder};

pub(super) const MAX_REVISIONS: u64 = 100;

pub(super) fn check_extension(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    check_unknown_fields("Swarmr", &extension.other, findings);
    check_affinities("Affinities", &extension.affinities, findings);
    check_affinities("AntiAffinities", &extension.anti_affinities, findings);
    check_devices(&extension.devices, findings);
    check_device_requests(&extension.device_requests, findings);
    check_ports(spec, extension, findings);
    if let Some(update) = &extension.update {
        check_rolling("Swarmr.Update", update, findings);
        check_steps(spec, update, findings);
        check_routed_update(spec, update, findings);
    }
    if let Some(rollback) = &extension.rollback {
        check_rolling("Swarmr.Rollback", rollback, findings);
        if !rollback.steps.is_empty() || rollback.step_delay.is_some() {
            findings.add(
                "Swarmr.Rollback",
                "steps".to_owned(),
                "a rollback cannot be staged",
                "remove Steps and StepDelay",
            );
        }
        if rollback.steps_by != StepUnit::Tasks || rollback.max_error_rate.is_some() {
            findings.add(
                "Swarmr.Rollback",
                "StepsBy or MaxErrorRate".to_owned(),
                "these settings apply only to updates",
                "move them to Swarmr.Update",
            );
        }
    }
    if let Some(restart) = &extension.restart {
        check_restart(spec, restart, findings);
    }
    if let Some(connections) = &extension.connections {
        check_connections(spec, connections, findings);
    }
    if let Some(setting) = extension.replace_after {
        check_replace_after(spec, setting, findings);
    }
    if let Some(readiness) = &extension.readiness {
        check_readiness(readiness, findings);
    }
    if extension.strict_single {
        check_strict(spec, findings);
    }
    if let Some(autoscale) = &extension.autoscale {
        check_autoscale(spec, autoscale, findings);
    }
    if let Some(limit) = extension.revisions_limit
        && !(1..=MAX_REVISIONS).contains(&limit)
    {
        findings.add(
            "Swarmr.RevisionsLimit",
            limit.to_string(),
            "expected 1 to 100 revisions",
            "use a value such as 10",
        );
    }
}

pub(super) fn check_unknown_fields(
    field: &str,
    other: &BTreeMap<String, serde_json::Value>,
    findings: &mut Findings,
) {
    for name in other.keys() {
        findings.add(
            match field {
                "" => name.clone(),
                _ => format!("{field}.{name}"),
            },
            name.clone(),
            "unknown setting in this version",
            "remove it, or upgrade swarmr on this manager",
        );
    }
}

/// Rejects a load-balancing policy on a `dnsrr` service, whose clients choose a task themselves.
fn check_connections(spec: &ServiceSpec, connections: &Connections, findings: &mut Findings) {
    let field = "Swarmr.Connections";
    check_unknown_fields(field, &connections.other, findings);
    if !spec.wants_vip() {
        findings.add(
            field,
            "a load-balancing policy on a dnsrr service".to_owned(),
            "only connections to the virtual IP and to routing mesh ports are load-balanced",
            "use --endpoint-mode vip, or remove the setting",
        );
    }
}

fn check_readiness(readiness: &Readiness, findings: &mut Findings) {
    check_unknown_fields("Swarmr.Readiness", &readiness.other, findings);
    let field = "Swarmr.Readiness.Expose";
    if readiness.expose.contains(&0) {
        findings.add(
            field,
            "0".to_owned(),
            "expected a port from 1 to 65535",
            "list the ports on which the application listens",
        );
    }
    if readiness.expose.len() > Readiness::EXPOSE_MAX {
        findings.add(
            field,
            format!("{} ports", readiness.expose.len()),
            "at most 256 ports can be listed",
            "list only those that show that the application has started",
        );
    }
}

fn check_replace_after(spec: &ServiceSpec, setting: ReplaceAfter, findings: &mut Findings) {
    let field = "Swarmr.ReplaceAfter";
    if let ReplaceAfter::Silence(silence) = setting {
        findings.non_negative_duration(field.to_owned(), silence);
    }
    if spec.is_global() {
        findings.add(
            field,
            setting.to_string(),
            "the tasks of a global service are never replaced on another node",
            "remove the setting",
        );
    }
}

/// Rejects settings that would run two tasks of a slot at once.
fn check_strict(spec: &ServiceSpec, findings: &mut Findings) {
    let field = "Swarmr.StrictSingle";
    if spec.mode.is_job() {
        findings.add(
            field,
            "a job".to_owned(),
            "only long-running services can be strict-single",
            "remove the setting",
        );
    }
    for (name, order) in [
        ("updates", spec.update_policy().order),
        ("rollbacks", spec.rollback_policy().order),
    ] {
        if order == UpdateOrder::StartFirst {
            findings.add(
                field,
                format!("start-first {name}"),
                "a new task must not run at the same time as the task that it replaces",
                "use stop-first order, or remove the setting",
            );
        }
    }
}

fn check_rolling(field: &str, rolling: &RollingExtension, findings: &mut Findings) {
    check_unknown_fields(field, &rolling.other, findings);
    if let Some(timeout) = rolling
        .drain_timeout
        .filter(|_| field.ends_with("Rollback"))
    {
        findings.add(
            format!("{field}.DrainTimeout"),
            timeout.to_string(),
            "a service has one drain timeout",
            "set Swarmr.Update.DrainTimeout instead",
        );
    }
    for (name, duration) in [
        ("ProgressDeadline", rolling.progress_deadline),
        ("DrainTimeout", rolling.drain_timeout),
        ("StepDelay", rolling.step_delay),
    ] {
        if let Some(duration) = duration {
            findings.non_negative_duration(format!("{field}.{name}"), duration);
        }
    }
}

/// Checks that each update step is larger than the previous one. A percentage next to a count is
/// not checked, because they cannot be compared before tasks exist.
fn check_steps(spec: &ServiceSpec, update: &RollingExtension, findings: &mut Findings) {
    let field = "Swarmr.Update.Steps";
    let is_job = matches!(spec.mode, Mode::ReplicatedJob(_) | Mode::GlobalJob(_));
    if is_job && !update.steps.is_empty() {
        findings.add(
            field,
            "steps for a job".to_owned(),
            "jobs have no rolling updates",
            "remove the steps",
        );
    }
    for pair in update.steps.windows(2) {
        let grows = match (pair[0].size, pair[1].size) {
            (StepSize::Percent(previous), StepSize::Percent(next))
            | (StepSize::Slots(previous), StepSize::Slots(next)) => previous < next,
            _ => true,
        };
        if !grows {
            findings.add(
                field,
                format!("{} after {}", pair[1], pair[0]),
                "each step must cover more tasks than the previous one",
                "sort the steps, such as 10%,50%,100%",
            );
        }
    }
}

fn check_restart(spec: &ServiceSpec, restart: &RestartExtension, findings: &mut Findings) {
    let field = "Swarmr.Restart";
    check_unknown_fields(field, &restart.other, findings);
    for (name, duration) in [("MaxDelay", restart.max_delay), ("Reset", restart.reset)] {
        if let Some(duration) = duration {
            findings.non_negative_duration(format!("{field}.{name}"), duration);
        }
    }
    if let Some(factor) = restart.backoff
        && !(1.0..=100.0).contains(&factor)
    {
        findings.add(
            format!("{field}.Backoff"),
            factor.to_string(),
            "expected a factor from 1 to 100",
            "use a value such as 2, or 1 for a constant delay",
        );
    }
    let policy = spec.task_template.restart_policy.as_ref();
    let delay = policy.unwrap_or(&RestartPolicy::default()).delay();
    if let Some(max_delay) = restart.max_delay.filter(|max_delay| *max_delay < delay) {
        findings.add(
            format!("{field}.MaxDelay"),
            max_delay.to_string(),
            &format!("must be at least the restart delay of {delay}"),
            "raise it, or lower the restart delay",
        );
    }
}
