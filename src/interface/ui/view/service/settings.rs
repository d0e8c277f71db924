//! The parts of a service's view that show its spec: volumes, environment, health check and
//! placement.

use std::collections::BTreeSet;

use maud::{Html, html};
use swarmr_api_types::format::{escape_controls, size, word};
use swarmr_spec::container::{Healthcheck, Mount};
use swarmr_spec::extension::RollingExtension;
use swarmr_spec::service::Resources;
use swarmr_spec::{Nanos, ServiceSpec};
use swarmr_state::Service;

use crate::context::ViewContext;
use crate::credentials;
use crate::parts::{Part, facts, find_volume, is_empty, node_link, short_list, volume_link};

pub(super) fn volumes(ctx: &ViewContext, service: &Service) -> Part {
    let mounts: Vec<&Mount> = service.spec.mounts().collect();
    // The volumes whose names come from a template, such as `data-{{.Task.Slot}}`.
    let uses = ctx.state.slot_volumes(service.id, &service.spec);
    let mut expanded: BTreeSet<String> = uses.into_iter().flatten().map(|it| it.name).collect();
    expanded.retain(|name| mounts.iter().all(|mount| mount.source != *name));
    let expanded = short_list(&Vec::from_iter(expanded), |name| volume(ctx, name));
    let body = html! {
        @match short_list(&mounts, |it| mount(ctx, it)) {
            Some(mounts) => (mounts),
            None => p.next { "No mounts. Files that a task writes are lost when it is replaced." },
        }
        @if let Some(expanded) = expanded { (expanded) }
    };
    Part::section("volumes", "Volumes", Some(body))
}

fn mount(ctx: &ViewContext, mount: &Mount) -> Html {
    html! {
        code { (mount.target) } ": " (mount.kind.as_deref().unwrap_or("volume"))
        @if !mount.source.is_empty() { " " }
        @if mount.is_named_volume() { (volume(ctx, &mount.source)) } @else { (mount.source) }
        @if let Some(sub_path) = mount.sub_path() { ", subpath " (sub_path) }
        @if mount.read_only { ", read-only" }
    }
}

fn volume(ctx: &ViewContext, name: &str) -> Html {
    let node = ctx.state.volume_node(name);
    html! {
        @if find_volume(&ctx.state, name).is_ok() { (volume_link(name)) } @else { (name) }
        @if let Some(node) = node.and_then(|id| ctx.state.node(id)) { " on " (node_link(node)) }
    }
}

pub(super) fn environment(spec: &ServiceSpec) -> Part {
    let env = &spec.task_template.container_spec.env;
    // A pod's variables are listed with its containers.
    if spec.is_workload() {
        return Part::section("environment", "Environment", None);
    }
    let body = html! {
        @if env.is_empty() { p.next { "No variables beyond those of the image." } } @else {
            div.listing tabindex="0" { (credentials::lines(env.iter().map(|entry| escape_controls(entry)))) }
        }
    };
    Part::section("environment", "Environment", Some(body))
}

pub(super) fn health_check(spec: &ServiceSpec) -> Part {
    let check = spec.task_template.container_spec.healthcheck.clone();
    let check: Healthcheck = check.unwrap_or_default();
    let duration = |length: Nanos| html! { @if length != Nanos::ZERO { (length) } };
    let timing = [
        ("Interval", duration(check.interval)),
        ("Timeout", duration(check.timeout)),
        (
            "Retries",
            html! { @if check.retries > 0 { (check.retries) } },
        ),
        ("Start period", duration(check.start_period)),
        ("Start interval", duration(check.start_interval)),
    ];
    let body = html! {
        @match check.test.split_first() {
            None => p.next { "The image's own check, if it has one." },
            Some((kind, _)) if kind == "NONE" => p.next { "Disabled." },
            Some((_, command)) => div.listing.line tabindex="0" { (credentials::command(&command.join(" "))) },
        }
        @if timing.iter().any(|(_, value)| !is_empty(value)) { (facts(&timing)) }
    };
    Part::section("health-check", "Health check", Some(body))
}

pub(super) fn joined(items: impl IntoIterator<Item = impl ToString>) -> Html {
    let items: Vec<String> = items.into_iter().map(|it| it.to_string()).collect();
    html! { (items.join(", ")) }
}

pub(super) fn placement(spec: &ServiceSpec) -> Part {
    let placement = spec.task_template.placement();
    let extension = spec.extension();
    let resources = spec.task_template.resources.clone().unwrap_or_default();
    let preferences = placement.preferences.iter();
    let spread = preferences.filter_map(|it| Some(&it.spread.as_ref()?.spread_descriptor));
    let platforms = placement.platforms.iter();
    let platforms: BTreeSet<String> = platforms
        .map(|it| format!("{}/{}", it.os, it.architecture))
        .collect();
    let max = Some(placement.max_replicas).filter(|max| *max > 0);
    let body = facts(&[
        ("Strategy", html! { (word(&extension.strategy)) }),
        ("Constraints", joined(&placement.constraints)),
        ("Spread over", joined(spread)),
        ("Near", joined(&extension.affinities)),
        ("Apart from", joined(&extension.anti_affinities)),
        ("Most tasks per node", joined(max)),
        ("Platforms", joined(platforms)),
        ("Replaced after", joined(extension.replace_after)),
        ("Tolerations", joined(spec.tolerations())),
        ("Priority", priority(spec)),
        ("Disruption budget", budget(spec)),
        ("Order", order(spec)),
        ("Updates", updates(extension.update.as_ref())),
        ("Rollbacks", updates(extension.rollback.as_ref())),
        ("Reservations", amounts(resources.reservations)),
        ("Limits", amounts(resources.limits)),
    ]);
    Part::section("placement", "Placement and resources", Some(body))
}

fn priority(spec: &ServiceSpec) -> Html {
    html! {
        @if spec.priority() != 0 || !spec.preempts() { (spec.priority()) }
        @if !spec.preempts() { ", never preempts" }
    }
}

fn budget(spec: &ServiceSpec) -> Html {
    let budget = spec.disruption_budget();
    html! {
        @if let Some(min) = budget.and_then(|it| it.min_available.as_ref()) { "at least " (min) " available" }
        @if let Some(max) = budget.and_then(|it| it.max_unavailable.as_ref()) { "at most " (max) " unavailable" }
    }
}

fn order(spec: &ServiceSpec) -> Html {
    html! {
        @if let Some(ordered) = spec.ordered() {
            @if ordered.parallel_start { "slots start together" } @else { "slots start upwards" }
            ", and are updated downwards"
            @if ordered.partition > 0 { "; those up to " (ordered.partition) " keep their spec" }
        }
    }
}

fn updates(rolling: Option<&RollingExtension>) -> Html {
    let settings = rolling.into_iter().flat_map(|it| {
        [
            it.recreate.then(|| "all tasks stop first".to_owned()),
            it.max_surge.map(|max| format!("surge of {max}")),
            it.max_unavailable.map(|max| format!("{max} unavailable")),
        ]
    });
    joined(settings.flatten())
}

pub(in crate::view) fn amounts(resources: Option<Resources>) -> Html {
    let resources = resources.unwrap_or_default();
    let cpus = resources.nano_cpus;
    let memory = resources.memory_bytes;
    let amounts = [
        (cpus > 0).then(|| format!("{} CPUs", cpus as f64 / 1e9)),
        (memory > 0).then(|| size(memory)),
        (resources.pids > 0).then(|| format!("{} processes", resources.pids)),
    ];
    let amounts: Vec<String> = amounts.into_iter().flatten().collect();
    html! { @if amounts.is_empty() { "none" } @else { (amounts.join(", ")) } }
}
