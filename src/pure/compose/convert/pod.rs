//! Converts the keys of a container that Docker's services lack: probes, hooks, variables from secrets
//! and task volumes. Also converts the keys of `x-swarmr` that use the syntax of a flag.

use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::{
    ConfigDirectory, ContainerOptions, ContainerRole, DisruptionBudget, EnvSource, Extension, Hook,
    Ordered, ScratchMount, SlotVolume, ValueRef,
};
use swarmr_spec::file::FileKind;
use swarmr_spec::nullable::is_default;

use super::Scope;
use super::alerts::alerts;
use super::protection::{backup_test, snapshot_command};
use crate::fields::Fields;
use crate::node::Node;

/// The keys of `x-swarmr` that this module converts. The others are the API's, in snake case.
pub(super) const KEYS: [&str; 20] = [
    "alerts",
    "backup_test",
    "config_dirs",
    "container",
    "containers",
    "env_configs",
    "env_secrets",
    "liveness_probe",
    "max_unavailable",
    "min_available",
    "named_ports",
    "ordered",
    "readiness_probe",
    "role",
    "scratch",
    "slot_volumes",
    "snapshot_command",
    "startup_probe",
    "task_volumes",
    "tolerations",
];

/// Removes this module's keys from a service's `x-swarmr`, and returns them.
pub(super) fn take_keys<'a>(service: &mut Fields<'a>) -> Fields<'a> {
    service.split_off("x-swarmr", &KEYS)
}

/// Applies the keys in `swarmr_keys`, from [`take_keys`], and the service's hooks. `task_name` is the full
/// name of the service in whose tasks the container runs. Returns the container's role, if it has one.
pub(super) fn apply(
    scope: &Scope<'_>,
    spec: &mut ServiceSpec,
    task_name: &str,
    service: &mut Fields<'_>,
    mut swarmr_keys: Fields<'_>,
) -> Option<ContainerRole> {
    let slot_volumes = swarmr_keys.parsed_each("slot_volumes", str::parse::<SlotVolume>);
    let mounts = &mut spec.task_template.container_spec.mounts;
    mounts.extend(slot_volumes.iter().map(|it| it.mount(task_name)));

    let extension = spec.swarmr.get_or_insert_default();
    let mut options = ContainerOptions {
        startup_probe: swarmr_keys.parsed("startup_probe", str::parse),
        readiness_probe: swarmr_keys.parsed("readiness_probe", str::parse),
        liveness_probe: swarmr_keys.parsed("liveness_probe", str::parse),
        post_start: hooks(scope, service, "post_start"),
        pre_stop: hooks(scope, service, "pre_stop"),
        ports: swarmr_keys.parsed_each("named_ports", str::parse),
        ..ContainerOptions::default()
    };
    for (key, kind) in [
        ("env_secrets", FileKind::Secret),
        ("env_configs", FileKind::Config),
    ] {
        options
            .env_from
            .extend(swarmr_keys.parsed_each(key, |text| {
                let mut source = EnvSource::parse(kind, text).map_err(|it| it.to_string())?;
                resolve(scope, &mut source.from).map(|()| source)
            }));
    }
    for mount in swarmr_keys.parsed_each("scratch", str::parse::<ScratchMount>) {
        mount.add_to(&mut extension.task_volumes, &mut options);
    }
    let directories = swarmr_keys.parsed_each("config_dirs", |text| {
        let mut directory = text
            .parse::<ConfigDirectory>()
            .map_err(|it| it.to_string())?;
        let resolved = directory
            .files
            .iter_mut()
            .try_for_each(|it| resolve(scope, &mut it.from));
        resolved.map(|()| directory)
    });
    for directory in directories {
        directory.add_to(&mut extension.task_volumes, &mut options);
    }
    extension.container = (!is_default(&options)).then(|| Box::new(options));
    // A later mount of the same target replaces an earlier one.
    extension.remove_unused_task_volumes();
    extension.snapshot_command = snapshot_command(&mut swarmr_keys).map(Box::new);
    extension.backup_test = backup_test(&mut swarmr_keys).map(Box::new);
    extension.alerts = alerts(&mut swarmr_keys).map(Box::new);
    scheduling(extension, &mut swarmr_keys);
    for (key, instead) in [
        ("container", "keys such as readiness_probe"),
        ("containers", "a service with network_mode: service:NAME"),
        ("task_volumes", "scratch or config_dirs"),
    ] {
        if swarmr_keys.take(key).is_some() {
            swarmr_keys.error(format!("{key}: use {instead} instead"));
        }
    }
    swarmr_keys.parsed("role", str::parse)
}

fn scheduling(extension: &mut Extension, swarmr_keys: &mut Fields<'_>) {
    extension.tolerations = swarmr_keys.parsed_each("tolerations", str::parse);
    let budget = DisruptionBudget {
        min_available: swarmr_keys.parsed("min_available", str::parse),
        max_unavailable: swarmr_keys.parsed("max_unavailable", str::parse),
        ..DisruptionBudget::default()
    };
    if !is_default(&budget) && extension.disruption_budget.replace(budget).is_some() {
        swarmr_keys
            .error("disruption_budget conflicts with min_available and max_unavailable: remove it");
    }
    if swarmr_keys.peek("ordered").and_then(Node::as_map).is_none() {
        extension.ordered = swarmr_keys
            .boolean("ordered")
            .filter(|it| *it)
            .map(|_| Ordered::default());
    } else if let Some(mut fields) = swarmr_keys.inner("ordered") {
        extension.ordered = Some(Ordered {
            parallel_start: fields.boolean("parallel_start").unwrap_or(false),
            partition: fields.number("partition", "a slot number").unwrap_or(0),
            ..Ordered::default()
        });
        fields.end();
    }
}

/// Replaces a name from the file with that of the stack's object. An optional reference may also name
/// an object that the file does not define, because an external one would have to exist.
fn resolve(scope: &Scope<'_>, reference: &mut ValueRef) -> Result<(), String> {
    let defined = match reference.kind {
        FileKind::Secret => &scope.secrets,
        FileKind::Config => &scope.configs,
    };
    match defined.get(&reference.name) {
        Some(file) => reference.name.clone_from(&file.name),
        None if reference.optional => {}
        None => {
            return Err(format!(
                "{:?} is not defined in the top-level \"{}s\": define it there, as external if it \
                 already exists",
                reference.name,
                reference.kind.word()
            ));
        }
    }
    Ok(())
}

/// Converts `post_start` or `pre_stop`. An entry is Compose's map, or a string in the flag's syntax.
fn hooks(scope: &Scope<'_>, service: &mut Fields<'_>, key: &'static str) -> Vec<Hook> {
    let at = format!("{}.{key}", service.at());
    let convert = |(index, item): (usize, Node)| {
        let at = format!("{at}[{index}]");
        match item.as_text().map(str::parse::<Hook>) {
            Some(parsed) => parsed
                .map_err(|it| scope.findings.error(&item.place, &at, it.to_string()))
                .ok(),
            None => command_hook(scope, Fields::new(item, at, scope.findings)),
        }
    };
    service
        .list(key)
        .into_iter()
        .enumerate()
        .filter_map(convert)
        .collect()
}

fn command_hook(scope: &Scope<'_>, mut fields: Fields<'_>) -> Option<Hook> {
    let variables = fields.pairs_or_names("environment").into_iter();
    let env = variables.filter_map(|(name, value)| {
        let value = value.as_deref().or_else(|| scope.variables.get(&name))?;
        Some(format!("{name}={value}"))
    });
    let hook = Hook {
        command: fields.strings("command"),
        user: fields.text("user").unwrap_or_default(),
        dir: fields.text("working_dir").unwrap_or_default(),
        env: env.collect(),
        ..Hook::default()
    };
    if fields.boolean("privileged") == Some(true) {
        fields.warn("privileged: ignored, because a hook has the privileges of its container");
    }
    if hook.command.is_empty() {
        fields.error("\"command\" is required");
    }
    fields.end();
    (!hook.command.is_empty()).then_some(hook)
}
