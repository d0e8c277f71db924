//! The nodes and their tasks. Each node is a separate part, so that tasks can be seen moving.

use maud::{Markup, html};
use swarmr_api_types::format::{natural, size, word};
use swarmr_spec::{Availability, Role};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{DesiredState, TaskState};
use swarmr_state::{Named as _, Node, Task};

use crate::parts::{Drawing, Mood, Part, count, leaf, node_link, state, task_link, task_name};
use crate::scene::Scene;

/// Nodes per page.
const NODES: usize = 24;
/// Maximum number of tasks listed per node.
const TASKS: usize = 40;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let mut nodes: Vec<&Node> = scene.state.nodes().map(|node| &**node).collect();
    // Nodes that are down come first.
    nodes.sort_by(|one, other| {
        let names = || natural::compare(one.name_text(), other.name_text());
        other.is_down().cmp(&one.is_down()).then_with(names)
    });
    let (shown, pages) = leaf(&nodes, NODES, scene);
    let mut parts = vec![nowhere(scene)];
    parts.extend(shown.iter().map(|node| card(scene, node)));
    parts.push(Part {
        id: "pages".to_owned(),
        markup: html! { div #pages { (pages) } },
    });
    Drawing {
        shape: "board",
        ..Drawing::new("Nodes", parts)
    }
}

/// Renders the tasks that are not assigned to a node.
fn nowhere(scene: &Scene) -> Part {
    let tasks: Vec<&Task> = scene.state.unassigned().map(|task| &**task).collect();
    let body = (!tasks.is_empty()).then(|| chips(scene, &tasks));
    Part::section("nowhere", "No node yet", body)
}

fn card(scene: &Scene, node: &Node) -> Part {
    let tasks: Vec<&Task> = scene
        .state
        .tasks_on(node.id)
        .map(|task| &**task)
        .filter(|task| !task.has_ended())
        .collect();
    let id = format!("node-{}", node.id);
    let markup = html! {
        article.node id=(id) aria-labelledby={ (id) "-name" } {
            h2 id={ (id) "-name" } { (node_link(node)) }
            p { (condition(scene, node)) }
            p.use { (in_use(scene, node)) }
            (chips(scene, &tasks))
        }
    };
    Part { id, markup }
}

/// Renders a node's state, role and availability.
pub(super) fn condition(scene: &Scene, node: &Node) -> Markup {
    let mood = match node.status.state {
        NodeState::Ready => Mood::Good,
        NodeState::Down => Mood::Bad,
        NodeState::Unknown => Mood::Busy,
    };
    let is_leader = scene.consensus.leader == Some(node.id);
    html! {
        (state(mood, &word(&node.status.state)))
        @if node.spec.role == Role::Manager { " · manager" }
        @if is_leader { ", leads" }
        @match node.spec.availability {
            Availability::Active => {}
            Availability::Pause => " · takes no new tasks",
            Availability::Drain => " · drained",
        }
    }
}

/// Renders the resources that a node's tasks have reserved.
pub(super) fn in_use(scene: &Scene, node: &Node) -> Markup {
    let usage = scene.state.usage(node.id);
    let tasks = usize::try_from(usage.present).unwrap_or(usize::MAX);
    let cpus = |nanos: i64| nanos as f64 / 1e9;
    let machine = &node.description;
    html! {
        (count(tasks, "task"))
        @if usage.nano_cpus > 0 {
            " · " (cpus(usage.nano_cpus)) " of " (cpus(machine.nano_cpus)) " CPUs reserved"
        }
        @if usage.memory_bytes > 0 {
            " · " (size(usage.memory_bytes)) " of " (size(machine.memory_bytes)) " reserved"
        }
    }
}

/// Renders tasks compactly. A task that is running normally shows only its name.
fn chips(scene: &Scene, tasks: &[&Task]) -> Markup {
    let left = tasks.len().saturating_sub(TASKS);
    html! {
        ul.tasks {
            @for task in tasks.iter().take(TASKS) {
                li.(Mood::of(task.status.state).class()) { (task_link(task, &chip(scene, task))) }
            }
            @if left > 0 { li { "and " (left) " more" } }
        }
    }
}

fn chip(scene: &Scene, task: &Task) -> String {
    let name = task_name(task, &scene.state);
    match (task.status.state, task.desired) {
        (TaskState::Running, DesiredState::Running) => name,
        (TaskState::Running, _) => format!("{name} stops"),
        (state, _) => format!("{name} {}", word(&state)),
    }
}
