//! Validates the containers of a task taken together, and the options of each.

use std::collections::BTreeSet;

use super::extension::check_unknown_fields;
use super::probe::{check_hooks, check_probes};
use super::selector::{PORT_NAME, check_port};
use super::task_volumes::{check_task_volumes, check_value_ref, check_volume_mounts};
use super::{Findings, MAX_LABEL_LENGTH, is_name_char, quoted};
use crate::ServiceSpec;
use crate::extension::{ContainerRef, ContainerRole, Extension, NamedPort, PortRef};
use crate::file::FileKind;
use crate::nullable::is_default;
use crate::service::ContainerFields;

/// Maximum number of containers in a task, besides the main one. Every report of a task lists them.
pub(super) const MAX_CONTAINERS: usize = 32;
pub(super) const MAX_VARIABLES: usize = 1_000;
pub(super) const MAX_PORTS: usize = 100;

pub(super) fn check_pod(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    if extension.containers.len() > MAX_CONTAINERS {
        findings.at_most(
            "Swarmr.Containers",
            extension.containers.len(),
            MAX_CONTAINERS,
        );
        return;
    }
    check_names(spec, extension, findings);
    check_start_order(spec, extension, findings);
    check_log_options(spec, findings);
    check_task_volumes(spec, findings);
    let mut ports = BTreeSet::new();
    for (index, (container, fields)) in spec.containers_with_fields().enumerate() {
        let at = &fields.options;
        check_unknown_fields(at, &container.options.other, findings);
        check_probes(spec, container, at, findings);
        check_hooks(spec, container, at, findings);
        check_variables(container, at, findings);
        check_volume_mounts(spec, container, at, findings);
        check_ports(&container.options.ports, at, &mut ports, findings);
        if index > 0 {
            check_task_wide(container, &fields, findings);
        }
    }
    if spec.needs_sandbox()
        && extension
            .host_config
            .as_ref()
            .is_some_and(|it| it.ipc_mode == "none")
    {
        findings.add(
            "Swarmr.HostConfig.IpcMode",
            quoted("none"),
            "a task with several containers or in-place restarts has a shared IPC namespace",
            "remove the setting",
        );
    }
    if let Some(group) = extension
        .fs_group
        .filter(|group| i32::try_from(*group).is_err())
    {
        let allowed = format!("expected a group ID from 0 to {}", i32::MAX);
        findings.add("Swarmr.FsGroup", group.to_string(), &allowed, "");
    }
}

/// Returns whether `name` can name a container or a task volume.
pub(super) fn is_local_name(name: &str) -> bool {
    name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.len() <= MAX_LABEL_LENGTH
        && name.chars().all(is_name_char)
}

pub(super) const LOCAL_NAME: &str =
    "expected 1 to 63 letters, digits, '_', '.' and '-', starting with a letter or digit";

fn check_names(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    let main = spec.main_container().name;
    if !is_local_name(main) {
        findings.name("Swarmr.Container.Name", main, is_name_char, LOCAL_NAME);
    }
    let mut names: BTreeSet<&str> = extension
        .init_containers
        .iter()
        .map(|it| it.name.as_str())
        .collect();
    // Without a sandbox the main container's name is not used, so an init container may have it.
    if !names.insert(main) && spec.needs_sandbox() {
        findings.repeated(
            "Swarmr.Container.Name".to_owned(),
            quoted(main),
            "container name",
        );
    }
    for (index, container) in extension.containers.iter().enumerate() {
        let at = format!("Swarmr.Containers[{index}]");
        let name = &container.name;
        check_unknown_fields(&at, &container.other, findings);
        if !is_local_name(name) {
            findings.name(format!("{at}.Name"), name, is_name_char, LOCAL_NAME);
        } else if !names.insert(name) {
            findings.repeated(format!("{at}.Name"), quoted(name), "container name");
        }
        if container.role == ContainerRole::Main {
            let fix = "the main container is TaskTemplate.ContainerSpec";
            findings.add(
                format!("{at}.Role"),
                quoted("main"),
                "expected init, sidecar or peer",
                fix,
            );
        }
        if !container.options.name.is_empty() {
            let got = quoted(&container.options.name);
            let allowed = "it names only the main container";
            findings.add(format!("{at}.Options.Name"), got, allowed, "use Name");
        }
    }
}

/// A peer may wait only for containers that start before it, so there can be no cycle.
fn check_start_order(spec: &ServiceSpec, extension: &Extension, findings: &mut Findings) {
    let mut earlier = BTreeSet::from([spec.main_container().name]);
    for (index, container) in extension.containers.iter().enumerate() {
        let is_peer = container.role == ContainerRole::Peer;
        let (allowed, fix) = if is_peer {
            ("expected the main container or an earlier peer", "")
        } else {
            (
                "only a peer can wait for another container",
                "init containers and sidecars start in their listed order",
            )
        };
        let mut names = container.wait_for.iter();
        if let Some(name) = names.find(|name| !is_peer || !earlier.contains(name.as_str())) {
            let at = format!("Swarmr.Containers[{index}].WaitFor");
            findings.add(at, quoted(name), allowed, fix);
        }
        earlier.extend(is_peer.then_some(container.name.as_str()));
    }
}

/// Log drivers attach these variables to every line, where viewers could read them.
fn check_log_options(spec: &ServiceSpec, findings: &mut Findings) {
    let Some(driver) = &spec.task_template.log_driver else {
        return;
    };
    let sources = spec.containers().flat_map(|it| &it.options.env_from);
    let secret = sources.filter(|it| it.from.kind == FileKind::Secret);
    let secret: BTreeSet<&str> = secret.map(|it| it.name.as_str()).collect();
    for (key, value) in &driver.options {
        let may_expose = match key.as_str() {
            "env" => value.split(',').any(|name| secret.contains(name.trim())),
            "env-regex" => !secret.is_empty(),
            _ => false,
        };
        if may_expose {
            findings.add(
                format!("TaskTemplate.LogDriver.Options.{key}"),
                quoted(value),
                "the logs could show a variable that comes from a secret",
                "list only other variables, in the log option env",
            );
        }
    }
}

/// Rejects the settings that all containers of a task share, on a container other than the main one.
fn check_task_wide(container: ContainerRef<'_>, fields: &ContainerFields, findings: &mut Findings) {
    let spec = container.spec;
    let host = container.host_config;
    let has_generic = container
        .reservations()
        .is_some_and(|it| !it.generic_resources.is_empty());
    for (at, name, is_set) in [
        (&fields.spec, "Hostname", !spec.hostname.is_empty()),
        (&fields.spec, "Hosts", !spec.hosts.is_empty()),
        (
            &fields.spec,
            "DNSConfig",
            spec.dns_config.as_ref().is_some_and(|it| !is_default(it)),
        ),
        (&fields.spec, "Sysctls", !spec.sysctls.is_empty()),
        (
            &fields.spec,
            "StopGracePeriod",
            spec.stop_grace_period.is_some(),
        ),
        (
            &fields.resources,
            "Reservations.GenericResources",
            has_generic,
        ),
        (
            &fields.host_config,
            "IpcMode",
            host.is_some_and(|it| !it.ipc_mode.is_empty()),
        ),
        (
            &fields.host_config,
            "ShmSize",
            host.is_some_and(|it| it.shm_size != 0),
        ),
        (
            &fields.host_config,
            "UTSMode",
            host.is_some_and(|it| !it.uts_mode.is_empty()),
        ),
    ] {
        if is_set {
            findings.add(
                format!("{at}.{name}"),
                format!("a value for container {}", quoted(container.name)),
                "this setting applies to the whole task",
                "set it on the main container",
            );
        }
    }
}

fn check_variables(container: ContainerRef<'_>, at: &str, findings: &mut Findings) {
    let sources = &container.options.env_from;
    if sources.is_empty() {
        return;
    }
    findings.at_most(&format!("{at}.EnvFrom"), sources.len(), MAX_VARIABLES);
    let plain = container.spec.env.iter();
    let mut names: BTreeSet<&str> = plain.filter_map(|it| it.split('=').next()).collect();
    // A container label lists these names, separated by commas.
    let is_allowed = |char: char| char.is_ascii_graphic() && !matches!(char, '=' | ',');
    for (index, source) in sources.iter().enumerate() {
        let at = format!("{at}.EnvFrom[{index}]");
        let name = &source.name;
        check_unknown_fields(&at, &source.other, findings);
        check_value_ref(&format!("{at}.From"), &source.from, findings);
        if !(1..=255).contains(&name.len()) || !name.chars().all(is_allowed) {
            let allowed =
                "expected 1 to 255 printable ASCII characters, without spaces, '=' and ','";
            findings.name(format!("{at}.Name"), name, is_allowed, allowed);
        } else if !names.insert(name) {
            findings.repeated(
                format!("{at}.Name"),
                quoted(name),
                "variable of Env and EnvFrom",
            );
        }
    }
}

/// Checks a container's named ports. `names` holds those of the task's earlier containers.
fn check_ports<'a>(
    ports: &'a [NamedPort],
    at: &str,
    names: &mut BTreeSet<&'a str>,
    findings: &mut Findings,
) {
    findings.at_most(
        &format!("{at}.Ports"),
        ports.len(),
        findings.list_limit(MAX_PORTS),
    );
    for (index, port) in ports.iter().enumerate() {
        let at = format!("{at}.Ports[{index}]");
        check_unknown_fields(&at, &port.other, findings);
        check_port(format!("{at}.Port"), &PortRef::Number(port.port), findings);
        if !NamedPort::is_name(&port.name) {
            findings.add(format!("{at}.Name"), quoted(&port.name), PORT_NAME, "");
        } else if !names.insert(&port.name) && !findings.is_workload {
            findings.repeated(
                format!("{at}.Name"),
                quoted(&port.name),
                "port name of a task",
            );
        }
    }
}
