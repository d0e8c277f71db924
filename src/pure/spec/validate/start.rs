//! Validates a service's kind, its start dependencies and its init containers.

use std::collections::BTreeSet;

use super::{Findings, is_name_char};
use crate::extension::{Extension, ServiceKind};
use crate::policy::RestartCondition;
use crate::{ServiceSpec, image};

pub(super) fn check_kind(spec: &ServiceSpec, findings: &mut Findings) {
    let policy = spec.task_template.restart_policy.as_ref();
    let always_restarts = policy.is_none_or(|it| it.condition() == RestartCondition::Any);
    if spec.declared_kind() == Some(ServiceKind::Job) && always_restarts && !spec.mode.is_job() {
        findings.add(
            "Swarmr.Kind".to_owned(),
            "\"job\"".to_owned(),
            "its restart policy would run it again after every exit",
            "set the restart condition to none or on-failure",
        );
    }
    let is_job = spec.declared_kind() == Some(ServiceKind::Job) || spec.mode.is_job();
    if spec.runs_on_copy() && (!is_job || spec.schedule().is_some() || spec.replicas() == Some(0)) {
        findings.add(
            "Swarmr.OnCopy".to_owned(),
            "true".to_owned(),
            "only a job that runs once can prepare a copy",
            "give it the kind job, at least one replica, and no schedule",
        );
    }
}

pub(super) fn check_dependencies(name: &str, extension: &Extension, findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, dependency) in extension.depends_on.iter().enumerate() {
        let at = format!("Swarmr.DependsOn[{index}].Service");
        let service = &dependency.service;
        if service.is_empty() {
            findings.add(
                at,
                "nothing".to_owned(),
                "expected a service name",
                "set the service to wait for",
            );
        } else if service == name {
            findings.add(
                at,
                format!("{service:?}"),
                "a service cannot depend on itself",
                "remove it",
            );
        } else if !seen.insert(service) {
            findings.add(
                at,
                format!("{service:?} again"),
                "each service can be listed only once",
                "keep the stricter condition",
            );
        }
    }
}

pub(super) fn check_init_containers(extension: &Extension, findings: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, init) in extension.init_containers.iter().enumerate() {
        let at = format!("Swarmr.InitContainers[{index}]");
        if init.name.is_empty() || !init.name.chars().all(is_name_char) {
            findings.name(
                format!("{at}.Name"),
                &init.name,
                is_name_char,
                "expected a name of letters, digits, '_', '.' and '-'",
            );
        } else if !seen.insert(&init.name) {
            findings.add(
                format!("{at}.Name"),
                format!("{:?} again", init.name),
                "init container names must be unique",
                "choose another name",
            );
        }
        if let Err(error) = image::check_reference(&init.image) {
            findings.add(
                format!("{at}.Image"),
                format!("{:?}", init.image),
                &error.to_string(),
                "use an image such as alpine:3",
            );
        }
    }
}
