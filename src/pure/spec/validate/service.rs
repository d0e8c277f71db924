//! Validates service specs.

use std::collections::BTreeSet;

use super::alerts::check_alerts;
use super::container::check_containers;
use super::extension::check_extension;
use super::job::check_job;
use super::launch::check_launch;
use super::pod::check_pod;
use super::protection::check_protection;
use super::rollout::check_rollout;
use super::routes::check_routes;
use super::start::{check_dependencies, check_init_containers, check_kind};
use super::workload::{check_owned_name, check_workload};
use super::{Findings, MAX_LABEL_LENGTH, MAX_REPLICAS, Problem, is_name_char, name_limit};
use crate::constraint::{Constraint, ParseConstraintError, is_set_based};
use crate::policy::{RestartPolicy, UpdateConfig};
use crate::service::{EndpointMode, Labels, Placement, PublishMode};
use crate::topology::Topology;
use crate::{Mode, ServiceSpec};

/// Returns all validation errors of a service.
pub fn validate(spec: &ServiceSpec) -> Vec<Problem> {
    check(spec).problems
}

/// Returns warnings for probable mistakes in a service spec. They do not prevent the spec from
/// being stored.
pub fn warnings(spec: &ServiceSpec) -> Vec<Problem> {
    check(spec).warnings
}

fn check(spec: &ServiceSpec) -> Findings {
    let mut findings = Findings {
        is_workload: spec.is_workload(),
        ..Findings::default()
    };
    if findings.is_workload {
        check_owned_name(&spec.name, &mut findings);
    } else if !is_dotted_stack_name(spec) {
        check_service_name(&spec.name, &spec.labels, &mut findings);
    }
    check_replicas(&spec.mode, &mut findings);
    check_containers(spec, &mut findings);
    if let Some(policy) = &spec.task_template.restart_policy {
        check_restart_policy(policy, &mut findings);
    }
    if let Some(placement) = &spec.task_template.placement {
        check_placement(placement, &mut findings);
    }
    if let Some(config) = &spec.update_config {
        check_update_config("UpdateConfig", config, &mut findings);
    }
    if let Some(config) = &spec.rollback_config {
        findings.as_warnings(|findings| check_update_config("RollbackConfig", config, findings));
    }
    if let Some(extension) = &spec.swarmr {
        check_extension(spec, extension, &mut findings);
        check_dependencies(&spec.name, extension, &mut findings);
        check_kind(spec, &mut findings);
        check_init_containers(extension, &mut findings);
        check_pod(spec, extension, &mut findings);
        check_rollout(spec, extension, &mut findings);
        check_workload(spec, &mut findings);
    }
    check_protection(spec, &mut findings);
    check_alerts(spec, &mut findings);
    check_job(spec, &mut findings);
    check_endpoint(spec, &mut findings);
    check_networks(spec, &mut findings);
    check_routes(spec, &mut findings);
    check_launch(spec, &mut findings);
    findings
}

/// Compose allows dots in the names of services, and DNS does between the labels of a name.
fn is_dotted_stack_name(spec: &ServiceSpec) -> bool {
    let own = spec.stack().and_then(|stack| spec.name.strip_prefix(stack));
    own.is_some_and(|own| own.matches('.').count() == spec.name.matches('.').count())
        && spec.name.len() <= name_limit(&spec.labels, MAX_LABEL_LENGTH)
        && spec.name.split('.').all(has_label_syntax)
}

const fn is_label_char(char: char) -> bool {
    char.is_ascii_alphanumeric() || matches!(char, '-' | '_')
}

fn has_label_syntax(name: &str) -> bool {
    !name.is_empty()
        && name.chars().all(is_label_char)
        && !name.starts_with(['-', '_'])
        && !name.ends_with(['-', '_'])
}

pub(super) fn check_service_name(name: &str, labels: &Labels, findings: &mut Findings) {
    let limit = name_limit(labels, MAX_LABEL_LENGTH);
    if name.len() > limit || !has_label_syntax(name) {
        findings.name(
            "Name",
            name,
            is_label_char,
            &format!("name must be valid as a DNS name component: 1 to {limit} letters, digits, '-' and '_', beginning and ending with a letter or digit"),
        );
    }
}

fn check_replicas(mode: &Mode, findings: &mut Findings) {
    let (field, replicas) = match mode {
        Mode::Replicated(mode) => ("Mode.Replicated.Replicas", mode.replicas),
        Mode::ReplicatedJob(job) => ("Mode.ReplicatedJob.MaxConcurrent", job.max_concurrent),
        Mode::Global(_) | Mode::GlobalJob(_) => return,
    };
    if let Some(replicas) = replicas.filter(|replicas| *replicas > MAX_REPLICAS) {
        findings.add(
            field,
            replicas.to_string(),
            &format!("a service can have at most {MAX_REPLICAS} tasks at once"),
            "use a value such as 3, or split the work across several services",
        );
    }
}

fn check_restart_policy(policy: &RestartPolicy, findings: &mut Findings) {
    for (name, duration) in [("Delay", policy.delay), ("Window", policy.window)] {
        if let Some(duration) = duration {
            findings.non_negative_duration(format!("TaskTemplate.RestartPolicy.{name}"), duration);
        }
    }
}

fn check_placement(placement: &Placement, findings: &mut Findings) {
    for (index, constraint) in placement.constraints.iter().enumerate() {
        let Err(error) = constraint.parse::<Constraint>() else {
            continue;
        };
        let field = format!("TaskTemplate.Placement.Constraints[{index}]");
        let got = format!("{constraint:?}");
        let allowed = error.to_string();
        if !is_set_based(constraint)
            && matches!(&error, ParseConstraintError::Key { key, .. } if is_well_formed(key))
        {
            findings.warn(
                field,
                got,
                &allowed,
                "no node satisfies it, so tasks stay pending",
            );
        } else {
            findings.add(
                field,
                got,
                &allowed,
                "use a constraint such as node.role==worker or node.labels.zone!=a",
            );
        }
    }
    for (index, preference) in placement.preferences.iter().enumerate() {
        let descriptor = preference
            .spread
            .as_ref()
            .map_or("", |spread| spread.spread_descriptor.as_str());
        if Topology::parse(descriptor).is_none() {
            findings.warn(
                format!("TaskTemplate.Placement.Preferences[{index}]"),
                format!("{descriptor:?}"),
                &format!("it has no effect: expected {}", Topology::ALLOWED),
                "",
            );
        }
    }
}

/// Returns whether Docker accepts the syntax of a constraint key, even if the key names no node
/// attribute.
fn is_well_formed(key: &str) -> bool {
    key.len() > 1
        && key.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
        && key.chars().all(is_name_char)
}

fn check_update_config(name: &str, config: &UpdateConfig, findings: &mut Findings) {
    findings.non_negative_duration(format!("{name}.Delay"), config.delay);
    if let Some(monitor) = config.monitor {
        findings.non_negative_duration(format!("{name}.Monitor"), monitor);
    }
    if !(0.0..=1.0).contains(&config.max_failure_ratio) {
        findings.add(
            format!("{name}.MaxFailureRatio"),
            config.max_failure_ratio.to_string(),
            "expected a ratio from 0 to 1",
            "for example, 0.25 tolerates failures in a quarter of the tasks",
        );
    }
}

fn check_endpoint(spec: &ServiceSpec, findings: &mut Findings) {
    let mut published = BTreeSet::new();
    let dnsrr = spec
        .endpoint_spec
        .as_ref()
        .is_some_and(|endpoint| endpoint.mode == Some(EndpointMode::Dnsrr));
    for (index, port) in spec.ports().iter().enumerate() {
        let at = format!("EndpointSpec.Ports[{index}]");
        if port.target_port == 0 {
            findings.add(
                format!("{at}.TargetPort"),
                "0".to_owned(),
                "expected 1 to 65535",
                "set the port that the container listens on",
            );
        }
        if port.published_port != 0 && !published.insert((port.protocol, port.published_port)) {
            findings.add(
                format!("{at}.PublishedPort"),
                port.published_port.to_string(),
                "EndpointSpec: duplicate published ports provided",
                "publish each port once",
            );
        }
        if dnsrr && port.publish_mode == PublishMode::Ingress {
            findings.add(
                format!("{at}.PublishMode"),
                "ingress".to_owned(),
                "EndpointSpec: port published with ingress mode can't be used with dnsrr mode",
                "use mode=host, or --endpoint-mode vip",
            );
        }
    }
}

fn check_networks(spec: &ServiceSpec, findings: &mut Findings) {
    let mut targets = BTreeSet::new();
    for (index, network) in spec.networks().iter().enumerate() {
        let field = format!("TaskTemplate.Networks[{index}].Target");
        if network.target.is_empty() {
            findings.add(
                field,
                "\"\"".to_owned(),
                "expected a network name or ID",
                "",
            );
        } else if !targets.insert(&network.target) {
            findings.warn(
                field,
                format!("{:?}", network.target),
                "the network is listed twice but attached only once",
                "remove one of them",
            );
        }
    }
    let mut networks = spec.networks().iter();
    if !networks.any(|it| matches!(it.target.as_str(), "host" | "none")) {
        return;
    }
    let names: Vec<&str> = spec
        .networks()
        .iter()
        .map(|it| it.target.as_str())
        .collect();
    if names.len() > 1 {
        findings.add(
            "TaskTemplate.Networks",
            names.join(", "),
            "the networks host and none cannot be combined with another network",
            "remove them, or the others",
        );
    }
    let mut ports = spec.ports().iter();
    if let Some(port) = ports.find(|port| port.publish_mode == PublishMode::Ingress) {
        findings.add(
            "EndpointSpec.Ports",
            format!(
                "port {} on the network {}",
                port.target_port,
                names.join(", ")
            ),
            "the routing mesh reaches only tasks on overlay networks",
            "publish it with mode=host, or use an overlay network",
        );
    }
}
