//! The view of one service: its summary, its rollout, its slots with their previous tasks, and its
//! revisions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::planning::explained;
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
use crate::parts::{
    Drawing, Mood, Part, ago, count, facts, few, leaf, links, network_link, node_link, path,
    stack_of, state, task_link, task_state, unbroken,
};
use crate::scene::Scene;

/// Slots per page.
const SLOTS: usize = 50;
/// Maximum number of previous tasks shown per slot.
const FORMER: usize = 5;

pub(super) fn draw(scene: &Scene, service: &Service) -> Drawing {
    Drawing::new(
        format!("Service {}", service.name()),
        vec![
            summary(scene, service),
            rollout(scene, service),
            waits(scene),
            scaling::part(scene, service),
            load::part(scene),
            slots(scene, service),
            revisions(scene, service),
        ],
    )
}

fn summary(scene: &Scene, service: &Service) -> Part {
    let shown = wire::Service {
        service_status: Some(wire::service::status(service, &scene.state)),
        ..wire::service::render(service, &scene.state)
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
            ("Ports of nodes", published(PublishMode::Host)),
            ("Stack", html! { (stack_of(service)) }),
            ("Networks", networks(scene, spec)),
            ("Secrets", links(files(FileKind::Secret), "secrets")),
            ("Configs", links(files(FileKind::Config), "configs")),
            ("Constraints", html! { (spec.task_template.constraints().join(", ")) }),
            ("Made", ago(service.meta.created_at, scene.now)),
            ("Changed", ago(service.meta.updated_at, scene.now)),
        ]))
        p.buttons {
            a.button href={ (path(&["logs"])) "?of=" (encode(service.name())) } { "Logs" }
            (buttons(scene.role, &ServiceChange::that_fit(service), service.name()))
            (button(scene.role, &Removal::Service, service.name()))
        }
    };
    Part::section("summary", "What it is", Some(body))
}

/// Renders the service's networks. Node-local networks have no page to link to.
fn networks(scene: &Scene, spec: &ServiceSpec) -> Markup {
    html! {
        @for (place, attached) in spec.networks().iter().enumerate() {
            @if place > 0 { ", " }
            @match scene.state.find_any_network(&attached.target).as_deref() {
                Ok(AnyNetwork::Overlay(network)) => (network_link(network)),
                Ok(AnyNetwork::Local(network)) => (network.name()),
                Err(_) => (attached.target),
            }
        }
    }
}

fn rollout(scene: &Scene, service: &Service) -> Part {
    let last = service.rollout.as_ref().map(|rollout| {
        html! {
            p { (progress(scene, service)) }
            @if !rollout.is_unfinished() {
                p { (word(&rollout.state).replace('_', " ")) ": " (rollout.message) }
            }
            p {
                "Begun " (ago(rollout.started_at, scene.now))
                @if let Some(end) = rollout.completed_at { ", ended " (ago(end, scene.now)) }
                @if rollout.failures > 0 { "; " (rollout.failures) " new tasks failed" }
            }
        }
    });
    Part::section("rollout", "Last update", last)
}

/// Renders the output of `swarmr service explain`.
fn waits(scene: &Scene) -> Part {
    let explanation = scene.told.explanations.first();
    let waits = explanation.filter(|it| !it.waiting.is_empty() || !it.rollout.is_empty());
    let told = waits.map(|explanation| {
        // Autoscaling has its own section.
        let explanation = Explanation {
            scaling: Vec::new(),
            ..explanation.clone()
        };
        html! { pre tabindex="0" { (explained(&explanation)) } }
    });
    Part::section("why", "What it waits for", told)
}

fn slots(scene: &Scene, service: &Service) -> Part {
    let mut slots: BTreeMap<Slot, Vec<&Task>> = BTreeMap::new();
    for task in scene.state.tasks_of(service.id) {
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
    let (shown, pages) = leaf(&slots, SLOTS, scene);
    let table = html! {
        table {
            thead {
                tr {
                    @for name in ["Slot", "Now", "Node", "Before"] { th scope="col" { (name) } }
                }
            }
            tbody { @for tasks in shown { (slot(scene, tasks)) } }
        }
        (pages)
    };
    let heading = count(slots.len(), "slot");
    Part::section("slots", &heading, (!slots.is_empty()).then_some(table))
}

fn slot(scene: &Scene, tasks: &[&Task]) -> Markup {
    let Some((newest, former)) = tasks.split_first() else {
        return Markup::default();
    };
    let name = match newest.slot.number() {
        Some(number) => number.to_string(),
        None => "of its node".to_owned(),
    };
    html! {
        tr {
            th scope="row" { (task_link(newest, &name)) }
            td {
                (attempt(scene, newest))
                @if let Some(waiting) = &newest.waiting { p.next { (waiting) } }
            }
            td { (place(scene, newest)) }
            td {
                ol.former {
                    @for task in former.iter().take(FORMER) {
                        li { (task_link(task, "task")) " " (attempt(scene, task)) }
                    }
                }
            }
        }
    }
}

/// Renders a task's state, its age and any error.
fn attempt(scene: &Scene, task: &Task) -> Markup {
    html! {
        (task_state(task)) " " (ago(task.status.at, scene.now))
        @if !task.status.err.is_empty() { ": " (task.status.err) }
    }
}

/// Renders a link to a task's node, if it has one that still exists.
pub(super) fn place(scene: &Scene, task: &Task) -> Markup {
    let node = task.node.and_then(|node| scene.state.node(node));
    node.map_or_else(Markup::default, |node| node_link(node))
}

fn revisions(scene: &Scene, service: &Service) -> Part {
    let revisions = wire::revision::list(service);
    let list = few(&revisions, |revision| {
        html! {
            strong { "Revision " (revision.revision) } " "
            (revision.cause) " " (ago(revision.created_at, scene.now))
            @if !revision.changes.is_empty() { ": " (revision.changes.join(", ")) }
            " " (way_back(scene, service, revision))
        }
    });
    Part::section("revisions", "What it has been", list)
}

fn way_back(scene: &Scene, service: &Service, revision: &Revision) -> Markup {
    html! {
        @if revision.current { (state(Mood::Good, "now")) }
        @else {
            (button(scene.role, &ServiceChange::Rollback(revision.revision), service.name()))
        }
    }
}
