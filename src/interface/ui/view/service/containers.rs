//! The part of a service's view that shows its containers, with their probes and hooks.

use maud::{Html, html};
use swarmr_api_types::format::{familiar_image, size, word};
use swarmr_spec::ServiceSpec;
use swarmr_spec::extension::init::InitContainer;
use swarmr_spec::extension::{
    ContainerRef, ContainerRole, TaskVolume, ValueRef, Variable, VariableValue,
};

use super::settings::{amounts, joined};
use crate::credentials;
use crate::parts::{Part, facts, short_list};

pub(super) fn part(spec: &ServiceSpec) -> Option<Part> {
    let inits = spec.inheriting_init_containers();
    let is_shown = spec.uses_pod_features() || !inits.is_empty();
    let extension = spec.swarmr.as_ref().filter(|_| is_shown)?;
    let body = html! {
        @if spec.restarts_in_place() { p { "A container that exits is restarted in place, in the same task." } }
        @for init in inits { (init_container(init)) }
        @for it in spec.containers() { (container(it)) }
        @if let Some(volumes) = short_list(&extension.task_volumes, task_volume) {
            h3 { "Task volumes" }
            (volumes)
        }
        @if let Some(group) = extension.fs_group { p { "Volumes belong to group " (group) "." } }
    };
    Some(Part::section("containers", "Containers", Some(body)))
}

/// Shows only the settings that it does not inherit from the main container.
fn init_container(init: &InitContainer) -> Html {
    let command = [&init.command[..], &init.args[..]].concat().join(" ");
    html! {
        h3 { (init.name) " (init)" }
        (facts(&[
            ("Image", html! { (familiar_image(&init.image)) }),
            ("Command", credentials::command(&command)),
            ("User", html! { (init.user) }),
            ("Environment", credentials::lines(init.env.iter())),
        ]))
    }
}

fn container(container: ContainerRef<'_>) -> Html {
    let spec = container.spec;
    let options = container.options;
    let variables = options.env_from.iter();
    let variables = variables.map(|it| format!("{} from {}", it.name, source(&it.from)));
    let variables = variables.chain(options.variables.iter().map(variable));
    let mounts = options.volume_mounts.iter().map(|it| {
        let access = if it.read_only { " (read-only)" } else { "" };
        let separator = if it.sub_path.is_empty() { "" } else { "/" };
        format!(
            "{}{separator}{} at {}{access}",
            it.name, it.sub_path, it.target
        )
    });
    let ports = options.ports.iter();
    let ports = ports.map(|it| format!("{}={}/{}", it.name, it.port, it.protocol));
    // The other parts of the view show these for the main container.
    let is_other = container.role != ContainerRole::Main;
    let resources = container.resources.filter(|_| is_other);
    let command = [&spec.command[..], &spec.args[..]].concat().join(" ");
    html! {
        h3 { (container.name) @if is_other { " (" (word(&container.role)) ")" } }
        (facts(&[
            ("Image", html! { (familiar_image(&spec.image)) }),
            ("Command", credentials::command(&command)),
            ("Startup probe", actions(options.startup_probe.as_slice())),
            ("Readiness probe", actions(options.readiness_probe.as_slice())),
            ("Liveness probe", actions(options.liveness_probe.as_slice())),
            ("After start", actions(&options.post_start)),
            ("Before stop", actions(&options.pre_stop)),
            ("Environment", credentials::lines(spec.env.iter().filter(|_| is_other))),
            ("Variables", credentials::lines(variables)),
            ("Task volumes", joined(mounts)),
            ("Named ports", joined(ports)),
            ("Reservations", html! { @if let Some(it) = resources { (amounts(it.reservations.clone())) } }),
            ("Limits", html! { @if let Some(it) = resources { (amounts(it.limits.clone())) } }),
        ]))
    }
}

fn actions(actions: &[impl ToString]) -> Html {
    let texts: Vec<String> = actions.iter().map(ToString::to_string).collect();
    credentials::command(&texts.join(", "))
}

fn variable(Variable { name, value }: &Variable) -> String {
    match value {
        VariableValue::Literal(text) => format!("{name}={text}"),
        VariableValue::Key(from) => format!("{name} from {}", source(from)),
        VariableValue::AllKeys(from) => format!("{name}* from {}", source(from)),
        VariableValue::Field(_) => format!("{name} from the downward API"),
    }
}

/// Names where a value comes from, never the value.
fn source(from: &ValueRef) -> String {
    let key = match from.key.as_str() {
        "" => String::new(),
        key => format!("key {key} of "),
    };
    let optional = if from.optional { " (optional)" } else { "" };
    format!("{key}{} {}{optional}", from.kind.word(), from.name)
}

fn task_volume(volume: &TaskVolume) -> Html {
    let files = volume.files.iter();
    let files = files.map(|it| format!("{} from {}", it.path, source(&it.from)));
    let limit = volume.size_bytes.and_then(|it| i64::try_from(it).ok());
    html! {
        code { (volume.name) } ": "
        @if !volume.files.is_empty() { (joined(files)) }
        @else if !volume.fields.is_empty() { (joined(volume.fields.iter().map(|it| &it.path))) }
        @else if volume.memory { "scratch space in memory" }
        @else { "scratch space on disk" }
        @if let Some(limit) = limit { ", at most " (size(limit)) }
    }
}
