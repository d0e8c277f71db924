//! The sections of `service inspect --pretty` for sidecars, probes, task volumes and scheduling.

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{ContainerOptions, Extension, RollingExtension, TaskVolume, ValueRef};

use super::task::{write_container, write_healthcheck, write_requirements};
use crate::output::{SafeText, safe_writeln, size};

pub(super) fn write_scheduling(text: &mut SafeText, spec: &ServiceSpec) {
    if !spec.tolerations().is_empty() {
        let all: Vec<String> = spec.tolerations().iter().map(ToString::to_string).collect();
        safe_writeln!(text, " Tolerations:\t[{}]", all.join(" "));
    }
    if spec.priority() != 0 || !spec.preempts() {
        let note = if spec.preempts() {
            ""
        } else {
            " (never preempts)"
        };
        safe_writeln!(text, " Priority:\t{}{}", spec.priority(), note);
    }
    if let Some(budget) = spec.disruption_budget() {
        safe_writeln!(text, "Disruption Budget:");
        if let Some(amount) = &budget.min_available {
            safe_writeln!(text, " Min Available:\t{}", amount);
        }
        if let Some(amount) = &budget.max_unavailable {
            safe_writeln!(text, " Max Unavailable: {}", amount);
        }
    }
    if let Some(ordered) = spec.ordered() {
        safe_writeln!(text, "Ordered:");
        safe_writeln!(text, " Parallel Start: {}", ordered.parallel_start);
        safe_writeln!(text, " Partition:\t{}", ordered.partition);
    }
}

/// Writes the surge, unavailability and recreate settings. `name` is `Update` or `Rollback`.
pub(super) fn write_rolling_limits(
    text: &mut SafeText,
    name: &str,
    rolling: Option<&RollingExtension>,
) {
    let Some(rolling) = rolling else { return };
    if rolling.recreate {
        safe_writeln!(text, "{} Strategy: recreate", name);
    }
    if let Some(amount) = &rolling.max_surge {
        safe_writeln!(text, "{} Max Surge: {}", name, amount);
    }
    if let Some(amount) = &rolling.max_unavailable {
        safe_writeln!(text, "{} Max Unavailable: {}", name, amount);
    }
}

/// Writes the main container's options, the other containers and the volumes that they share.
pub(super) fn write_pod(text: &mut SafeText, spec: &ServiceSpec) {
    let Some(extension) = &spec.swarmr else {
        return;
    };
    if let Some(options) = &extension.container {
        write_options(text, options);
    }
    if let Some(snapshot) = spec.snapshot_command() {
        safe_writeln!(text, "Snapshot Command: {}", snapshot.command.join(" "));
        if let Some(container) = &snapshot.container {
            safe_writeln!(text, " Container:\t{}", container);
        }
        safe_writeln!(text, " Timeout:\t{}", snapshot.timeout);
    }
    if spec.restarts_in_place() {
        safe_writeln!(text, "Restart In Place: true");
    }
    for init in &extension.init_containers {
        safe_writeln!(text, "Init Container: {}", init);
    }
    for container in &extension.containers {
        safe_writeln!(text, "Container {} ({}):", container.name, container.role);
        let section = SafeText::build(|section| {
            write_container(section, &container.container_spec);
            write_requirements(section, container.resources.as_ref());
            if let Some(healthcheck) = &container.container_spec.healthcheck {
                write_healthcheck(section, healthcheck);
            }
            write_options(section, &container.options);
        });
        for line in section.lines() {
            text.push_line(&SafeText::exact(format!("  {line}")));
        }
    }
    write_volumes(text, extension);
}

fn write_options(text: &mut SafeText, options: &ContainerOptions) {
    for (name, probe) in [
        ("Startup", &options.startup_probe),
        ("Readiness", &options.readiness_probe),
        ("Liveness", &options.liveness_probe),
    ] {
        if let Some(probe) = probe {
            safe_writeln!(text, "{} Probe: {}", name, probe);
        }
    }
    for (name, hooks) in [
        ("Post Start", &options.post_start),
        ("Pre Stop", &options.pre_stop),
    ] {
        for hook in hooks {
            safe_writeln!(text, "{}:\t{}", name, hook);
        }
    }
    for variable in &options.env_from {
        safe_writeln!(
            text,
            "Env From:\t{} = {}",
            variable.name,
            source(&variable.from)
        );
    }
    for port in &options.ports {
        safe_writeln!(text, "Named Port:\t{}", port);
    }
    for mount in &options.volume_mounts {
        let access = if mount.read_only { " (read-only)" } else { "" };
        let path = format!("{}/{}", mount.name, mount.sub_path);
        let path = path.trim_end_matches('/');
        safe_writeln!(
            text,
            "Volume Mount:\t{} at {}{}",
            path,
            mount.target,
            access
        );
    }
}

fn write_volumes(text: &mut SafeText, extension: &Extension) {
    if !extension.task_volumes.is_empty() {
        safe_writeln!(text, "Task Volumes:");
    }
    for volume in &extension.task_volumes {
        safe_writeln!(text, " {}: {}", volume.name, kind(volume));
        for file in &volume.files {
            safe_writeln!(text, "  {} = {}", file.path, source(&file.from));
        }
    }
    if let Some(group) = extension.fs_group {
        safe_writeln!(text, "FS Group:\t{}", group);
    }
}

fn kind(volume: &TaskVolume) -> String {
    let bytes = volume
        .size_bytes
        .map(|it| i64::try_from(it).unwrap_or(i64::MAX));
    match (volume.memory, bytes) {
        _ if !volume.files.is_empty() => "config directory".to_owned(),
        (true, Some(bytes)) => format!("scratch, in memory, {}", size(bytes)),
        (true, None) => "scratch, in memory".to_owned(),
        (false, Some(bytes)) => format!("scratch, {}", size(bytes)),
        (false, None) => "scratch".to_owned(),
    }
}

fn source(value: &ValueRef) -> String {
    let mut text = format!("{} {}", value.kind.word(), value.name);
    if !value.key.is_empty() {
        text = format!("{text}, key {}", value.key);
    }
    if value.optional {
        text.push_str(", optional");
    }
    text
}
