//! The view of one service: its tasks, routes, settings, resource usage and revisions.

mod containers;
mod settings;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Html, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::planning::format_explanation;
use swarmr_api_types::format::service::mode;
use swarmr_api_types::format::{familiar_image, ports, word};
use swarmr_api_types::planning::Explanation;
use swarmr_api_types::revision::Revision;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::FileKind;
use swarmr_spec::service::PublishMode;
use swarmr_state::objects::task::Slot;
use swarmr_state::{AnyNetwork, Service, Task};

pub(super) use self::settings::amounts;
use super::files::files_of;
use super::overview::progress;
use super::services::tasks_state;
use super::{jobs, load, routes, scaling};
use crate::change::{Removal, ServiceChange, button, buttons, edit_button};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, facts, is_empty, links, logs_path, message, namespace_link,
    network_link, node_link, paginate, path, short_digests, short_list, stack_path, state,
    task_link, task_remarks, task_state, unbroken,
};

/// Slots per page.
const SLOTS: usize = 50;
/// Maximum number of previous tasks shown per slot.
const PREVIOUS_TASKS_SHOWN: usize = 5;
/// Maximum number of routes shown.
const ROUTES: usize = 20;

pub(super) fn render(ctx: &ViewContext, service: &Service) -> RenderedView {
    let mut parts = vec![actions(ctx, service)];
    parts.extend(jobs::runs(ctx, service));
    parts.extend([
        slots(ctx, service),
        explanation_part(ctx),
        routes_part(ctx, service),
    ]);
    parts.extend(containers::part(&service.spec));
    parts.extend([
        settings::volumes(ctx, service),
        settings::environment(&service.spec),
        settings::health_check(&service.spec),
        settings::placement(&service.spec),
        summary(ctx, service),
        scaling::part(ctx, service),
        load::part(ctx),
        rollout(ctx, service),
        revisions(ctx, service),
    ]);
    RenderedView {
        layout_class: "columns",
        ..RenderedView::new(format!("Service {}", service.name()), parts)
    }
}

fn actions(ctx: &ViewContext, service: &Service) -> Part {
    let role = ctx.role_for(service.name());
    let workload = service.spec.workload();
    let body = html! {
        @if let Some(workload) = workload {
            p.next { "This is the Kubernetes " (workload.kind) " " (workload.name) ". Edit or delete it with kubectl or Helm." }
        }
        @if let Some(why) = ctx.data.reserved.get(service.name()) { p.next { "You cannot change it: " (message(why)) } }
        p.buttons {
            @if workload.is_none() { (edit_button(role, service.name())) }
            a.button href=(logs_path(service.name())) { "Logs" }
            (buttons(role, &ServiceChange::applicable(service), service.name()))
            @if workload.is_none() { (button(role, &Removal::Service, service.name())) }
        }
    };
    Part::plain("actions", body)
}

fn routes_part(ctx: &ViewContext, service: &Service) -> Part {
    let all = &ctx.data.routes.routes;
    let shown = &all[..all.len().min(ROUTES)];
    let body = html! {
        @if all.is_empty() { p.next { "No HTTP routes." } } @else {
            (routes::table(shown, Some(service.id)))
            @if all.len() > ROUTES { p { a href=(path(&["routes"])) { "and " (all.len() - ROUTES) " more" } } }
            (routes::traffic_error(ctx))
            (load::requests(ctx))
        }
    };
    Part::section("routes", "Routes", Some(body))
}

fn summary(ctx: &ViewContext, service: &Service) -> Part {
    let shown = wire::service::render(service, &ctx.state);
    let spec = &service.spec;
    let published = |publish_mode| {
        let ports = &shown.endpoint.ports;
        let text = ports::published(ports, publish_mode, |port| spec.host_ips(port));
        unbroken(&text)
    };
    let files = files_of(spec);
    let files = |kind: FileKind| {
        let of_kind = files.iter().filter(move |(other, _)| *other == kind);
        of_kind.map(|(_, name)| name.as_str())
    };
    let selectors = ctx.state.selector_services().filter(|selector| {
        let mut tasks = ctx.state.tasks_of(service.id);
        ctx.state.namespace_of(&selector.spec.name) == ctx.state.namespace_of(service.name())
            && spec
                .networks()
                .iter()
                .any(|it| it.target == selector.spec.network)
            && tasks
                .any(|task| task.is_wanted() && ctx.state.selects(&selector.spec.selector, task))
    });
    let selectors = selectors.map(|it| it.spec.name.as_str());
    let policies = ctx.state.policies_of(service.id).into_iter();
    let policies = policies.map(|it| it.spec.name.as_str());
    let body = facts(&[
        ("Image", html! { (spec.task_template.container_spec.image) }),
        ("Ports", published(PublishMode::Ingress)),
        ("Host ports", published(PublishMode::Host)),
        (
            "Stack",
            html! { @if let Some(stack) = spec.stack() { a href=(stack_path(stack)) { (stack) } } },
        ),
        ("Namespace", namespace_link(&ctx.state, service.name())),
        ("Networks", networks(ctx, spec)),
        (
            "Selector services",
            links(selectors, ObjectKind::SelectorService.path()),
        ),
        (
            "Network policies",
            links(policies, ObjectKind::NetworkPolicy.path()),
        ),
        ("Secrets", links(files(FileKind::Secret), "secrets")),
        ("Configs", links(files(FileKind::Config), "configs")),
        ("Created", ago(service.meta.created_at, ctx.now)),
        ("Updated", ago(service.meta.updated_at, ctx.now)),
    ]);
    Part::section("summary", "Details", Some(body))
}

/// Renders the service's networks. Node-local networks have no page to link to.
fn networks(ctx: &ViewContext, spec: &ServiceSpec) -> Html {
    html! {
        @for (place, attached) in spec.networks().iter().enumerate() {
            @if place > 0 { ", " }
            @match ctx.state.find_any_network(&attached.target).as_deref() {
                Ok(AnyNetwork::Overlay(network)) => (network_link(network)),
                Ok(AnyNetwork::Local(network)) => (network.name()),
                Err(_) => (attached.target),
            }
        }
    }
}

fn rollout(ctx: &ViewContext, service: &Service) -> Part {
    let last = service.rollout.as_ref().map(|rollout| {
        html! {
            @if !rollout.is_unfinished() {
                p { (word(&rollout.state).replace('_', " ")) ": " (rollout.message) }
            }
            p {
                "Started " (ago(rollout.started_at, ctx.now))
                @if let Some(end) = rollout.completed_at { ", finished " (ago(end, ctx.now)) }
                @if rollout.failures > 0 { "; " (rollout.failures) " new tasks failed" }
            }
        }
    });
    Part::section("rollout", "Last update", last)
}

/// Renders the output of `swarmr service explain`.
fn explanation_part(ctx: &ViewContext) -> Part {
    let explanation = ctx.data.explanations.first();
    let explanation_part =
        explanation.filter(|it| !it.waiting.is_empty() || !it.rollout.is_empty());
    let body = explanation_part.map(|explanation| {
        // Autoscaling has its own section.
        let explanation = Explanation {
            scaling: Vec::new(),
            ..explanation.clone()
        };
        html! { pre tabindex="0" { (format_explanation(&explanation)) } }
    });
    Part::section("why", "Waiting for", body)
}

fn slots(ctx: &ViewContext, service: &Service) -> Part {
    let mut slots: BTreeMap<Slot, Vec<&Task>> = BTreeMap::new();
    for task in ctx.state.tasks_of(service.id) {
        slots.entry(task.slot).or_default().push(task);
    }
    let mut slots: Vec<Vec<&Task>> = slots.into_values().collect();
    for tasks in &mut slots {
        // After a rollback, the task that the slot keeps is older than the one that failed.
        tasks.sort_by_key(|task| Reverse((task.is_wanted(), task.meta.created_at)));
    }
    if service.job.is_some() {
        // Show a job's newest run first.
        slots.reverse();
    }
    let (shown, pages) = paginate(&slots, SLOTS, ctx);
    let table = html! {
        table {
            thead {
                tr {
                    @for name in ["Slot", "Current state", "Node", "Previous tasks"] { th scope="col" { (name) } }
                }
            }
            tbody { @for tasks in shown { (slot(ctx, tasks)) } }
        }
        (pages)
    };
    let spec = &service.spec;
    let progress = progress(ctx, service);
    let body = html! {
        p {
            (tasks_state(ctx, service)) " · " (mode(&spec.mode))
            " · " (familiar_image(&spec.task_template.container_spec.image))
        }
        @if !is_empty(&progress) { p { (progress) } }
        @if !slots.is_empty() { (table) }
    };
    Part::section("slots", "Tasks", Some(body))
}

fn slot(ctx: &ViewContext, tasks: &[&Task]) -> Html {
    let Some((newest, previous)) = tasks.split_first() else {
        return Html::default();
    };
    let name = match newest.slot.number() {
        Some(number) => number.to_string(),
        None => "global".to_owned(),
    };
    html! {
        tr {
            th scope="row" { (task_link(newest, &name)) }
            td {
                (attempt(ctx, newest))
                @if let Some(waiting) = &newest.waiting { p.next { (message(waiting)) } }
                (task_remarks(newest, &ctx.state))
            }
            td { (place(ctx, newest)) }
            td {
                ol.former {
                    @for task in previous.iter().take(PREVIOUS_TASKS_SHOWN) {
                        li { (task_link(task, "task")) " " (attempt(ctx, task)) }
                    }
                }
            }
        }
    }
}

/// Renders a task's state, its age and any error.
fn attempt(ctx: &ViewContext, task: &Task) -> Html {
    html! {
        (task_state(task)) " " (ago(task.status.at, ctx.now))
        @if !task.status.err.is_empty() { ": " (task.status.err) }
        @else if task.preempted_by.is_some() { ": preempted" }
    }
}

/// Renders a link to a task's node, if it has one that still exists.
pub(super) fn place(ctx: &ViewContext, task: &Task) -> Html {
    let node = task.node.and_then(|node| ctx.state.node(node));
    node.map_or_else(Html::default, |node| node_link(node))
}

fn revisions(ctx: &ViewContext, service: &Service) -> Part {
    let revisions = wire::revision::list(service);
    let list = short_list(&revisions, |revision| {
        html! {
            strong { "Revision " (revision.revision) } " "
            (revision.cause) " " (ago(revision.created_at, ctx.now))
            @if !revision.changes.is_empty() { ": " (short_digests(&revision.changes.join(", "))) }
            " " (rollback_button(ctx, service, revision))
        }
    });
    Part::section("revisions", "Revision history", list)
}

fn rollback_button(ctx: &ViewContext, service: &Service, revision: &Revision) -> Html {
    html! {
        @if revision.current { (state(Tone::Good, "current")) }
        @else if !service.spec.is_workload() {
            (button(ctx.role_for(service.name()), &ServiceChange::Rollback(revision.revision), service.name()))
        }
    }
}
