//! The view of one service: its summary, its rollout, its slots with their previous tasks, and its
//! revisions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::planning::format_explanation;
use swarmr_api_types::format::service::{mode, replicas};
use swarmr_api_types::format::{ports, word};
use swarmr_api_types::planning::Explanation;
use swarmr_api_types::revision::Revision;
use swarmr_api_types::uri::encode;
use swarmr_spec::ServiceSpec;
use swarmr_spec::file::{FileKind, FileReference};
use swarmr_spec::service::PublishMode;
use swarmr_state::objects::task::Slot;
use swarmr_state::{AnyNetwork, Service, Task};

use super::overview::progress;
use super::{load, scaling};
use crate::change::{Removal, ServiceChange, button, buttons};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, ago, count, facts, links, network_link, node_link, paginate, path,
    short_list, stack_of, state, task_link, task_state, unbroken,
};

/// Slots per page.
const SLOTS: usize = 50;
/// Maximum number of previous tasks shown per slot.
const FORMER: usize = 5;

pub(super) fn render(ctx: &ViewContext, service: &Service) -> RenderedView {
    RenderedView::new(
        format!("Service {}", service.name()),
        vec![
            summary(ctx, service),
            rollout(ctx, service),
            waits(ctx),
            scaling::part(ctx, service),
            load::part(ctx),
            slots(ctx, service),
            revisions(ctx, service),
        ],
    )
}

fn summary(ctx: &ViewContext, service: &Service) -> Part {
    let shown = wire::Service {
        service_status: Some(wire::service::status(service, &ctx.state)),
        ..wire::service::render(service, &ctx.state)
    };
    let spec = &service.spec;
    let published = |way| {
        let ports = &shown.endpoint.ports;
        let text = ports::published(ports, way, |port| spec.host_ips(port));
        unbroken(&text)
    };
    let files: Vec<FileReference> = spec.task_template.container_spec.files().collect();
    let files = |kind: FileKind| {
        let of_kind = files.iter().filter(move |file| file.kind == kind);
        of_kind.map(|file| file.name.as_str())
    };
    let body = html! {
        (facts(&[
            ("Tasks", html! { (replicas(&shown)) }),
            ("Mode", html! { (mode(&spec.mode)) }),
            ("Image", html! { (spec.task_template.container_spec.image) }),
            ("Ports", published(PublishMode::Ingress)),
            ("Host ports", published(PublishMode::Host)),
            ("Stack", html! { (stack_of(service)) }),
            ("Networks", networks(ctx, spec)),
            ("Secrets", links(files(FileKind::Secret), "secrets")),
            ("Configs", links(files(FileKind::Config), "configs")),
            ("Constraints", html! { (spec.task_template.constraints().join(", ")) }),
            ("Created", ago(service.meta.created_at, ctx.now)),
            ("Updated", ago(service.meta.updated_at, ctx.now)),
        ]))
        p.buttons {
            a.button href={ (path(&["logs"])) "?of=" (encode(service.name())) } { "Logs" }
            (buttons(ctx.role, &ServiceChange::that_fit(service), service.name()))
            (button(ctx.role, &Removal::Service, service.name()))
        }
    };
    Part::section("summary", "Summary", Some(body))
}

/// Renders the service's networks. Node-local networks have no page to link to.
fn networks(ctx: &ViewContext, spec: &ServiceSpec) -> Markup {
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
            p { (progress(ctx, service)) }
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
fn waits(ctx: &ViewContext) -> Part {
    let explanation = ctx.data.explanations.first();
    let waits = explanation.filter(|it| !it.waiting.is_empty() || !it.rollout.is_empty());
    let body = waits.map(|explanation| {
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
        tasks.sort_by_key(|task| Reverse(task.meta.created_at));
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
    let heading = count(slots.len(), "slot");
    Part::section("slots", &heading, (!slots.is_empty()).then_some(table))
}

fn slot(ctx: &ViewContext, tasks: &[&Task]) -> Markup {
    let Some((newest, former)) = tasks.split_first() else {
        return Markup::default();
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
                @if let Some(waiting) = &newest.waiting { p.next { (waiting) } }
            }
            td { (place(ctx, newest)) }
            td {
                ol.former {
                    @for task in former.iter().take(FORMER) {
                        li { (task_link(task, "task")) " " (attempt(ctx, task)) }
                    }
                }
            }
        }
    }
}

/// Renders a task's state, its age and any error.
fn attempt(ctx: &ViewContext, task: &Task) -> Markup {
    html! {
        (task_state(task)) " " (ago(task.status.at, ctx.now))
        @if !task.status.err.is_empty() { ": " (task.status.err) }
    }
}

/// Renders a link to a task's node, if it has one that still exists.
pub(super) fn place(ctx: &ViewContext, task: &Task) -> Markup {
    let node = task.node.and_then(|node| ctx.state.node(node));
    node.map_or_else(Markup::default, |node| node_link(node))
}

fn revisions(ctx: &ViewContext, service: &Service) -> Part {
    let revisions = wire::revision::list(service);
    let list = short_list(&revisions, |revision| {
        html! {
            strong { "Revision " (revision.revision) } " "
            (revision.cause) " " (ago(revision.created_at, ctx.now))
            @if !revision.changes.is_empty() { ": " (revision.changes.join(", ")) }
            " " (way_back(ctx, service, revision))
        }
    });
    Part::section("revisions", "Revision history", list)
}

fn way_back(ctx: &ViewContext, service: &Service, revision: &Revision) -> Markup {
    html! {
        @if revision.current { (state(Tone::Good, "current")) }
        @else {
            (button(ctx.role, &ServiceChange::Rollback(revision.revision), service.name()))
        }
    }
}
