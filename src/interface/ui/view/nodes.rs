//! The nodes and their tasks. Each node is a separately updated part of the view, so that the user
//! can watch tasks move between nodes.

use maud::{Html, html};
use swarmr_api_types::format::{natural, size, word};
use swarmr_api_types::node::{conditions, shown_state};
use swarmr_spec::{Availability, Role};
use swarmr_state::objects::node::NodeState;
use swarmr_state::objects::task::{DesiredState, TaskState};
use swarmr_state::{Named as _, Node, Task};

use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, Tone, count, is_unready, node_link, paginate, state, task_link, task_name,
};

/// Nodes per page.
const NODES: usize = 24;
/// Maximum number of tasks listed per node.
const TASKS: usize = 40;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let mut nodes: Vec<&Node> = ctx.state.nodes().map(|node| &**node).collect();
    // Nodes that are down come first.
    nodes.sort_by(|one, other| {
        let names = || natural::compare(one.name_text(), other.name_text());
        other.is_down().cmp(&one.is_down()).then_with(names)
    });
    let (shown, pages) = paginate(&nodes, NODES, ctx);
    let mut parts = vec![unassigned_tasks(ctx)];
    parts.extend(shown.iter().map(|node| card(ctx, node)));
    parts.push(Part::plain("pages", pages));
    RenderedView {
        layout_class: "board",
        ..RenderedView::new("Nodes", parts)
    }
}

/// Renders the tasks that are not assigned to a node.
fn unassigned_tasks(ctx: &ViewContext) -> Part {
    let tasks: Vec<&Task> = ctx.state.unassigned().map(|task| &**task).collect();
    let body = (!tasks.is_empty()).then(|| chips(ctx, &tasks));
    Part::section("nowhere", "Unscheduled tasks", body)
}

fn card(ctx: &ViewContext, node: &Node) -> Part {
    let tasks: Vec<&Task> = ctx
        .state
        .tasks_on(node.id)
        .map(|task| &**task)
        .filter(|task| !task.has_ended())
        .collect();
    let id = format!("node-{}", node.id);
    let markup = html! {
        article.node id=(id) aria-labelledby={ (id) "-name" } {
            h2 id={ (id) "-name" } { (node_link(node)) }
            p { (condition(ctx, node)) }
            p.use { (in_use(ctx, node)) }
            (chips(ctx, &tasks))
        }
    };
    Part { id, markup }
}

/// Renders a node's state, role and availability.
pub(super) fn condition(ctx: &ViewContext, node: &Node) -> Html {
    let shown = shown_state(node);
    let tone = match shown {
        _ if ctx.is_stale() => Tone::Idle,
        NodeState::Ready if node.description.condition.is_impaired() => Tone::Busy,
        NodeState::Ready => Tone::Good,
        NodeState::Down => Tone::Bad,
        NodeState::Unknown => Tone::Busy,
    };
    let is_leader = !ctx.is_stale() && ctx.consensus.leader == Some(node.id);
    html! {
        (state(tone, &word(&shown)))
        @if ctx.is_stale() { " when last known" }
        @for condition in conditions(node) { " · " (condition.name().replace('-', " ")) }
        @if node.spec.role == Role::Manager { " · manager" }
        @if is_leader { " (leader)" }
        @if ctx.consensus.unreachable.contains(&node.id) { " · " (state(Tone::Bad, "unreachable")) }
        @match node.spec.availability {
            Availability::Active => {}
            Availability::Pause => " · paused",
            Availability::Drain => " · drained",
        }
    }
}

/// Renders the resources that a node's tasks have reserved.
pub(super) fn in_use(ctx: &ViewContext, node: &Node) -> Html {
    let usage = ctx.state.usage(node.id);
    let tasks = usize::try_from(usage.present).unwrap_or(usize::MAX);
    let cpus = |nanos: i64| nanos as f64 / 1e9;
    let description = &node.description;
    html! {
        (count(tasks, "task"))
        @if usage.nano_cpus > 0 {
            " · " (cpus(usage.nano_cpus)) " of " (cpus(description.nano_cpus)) " CPUs reserved"
        }
        @if usage.memory_bytes > 0 {
            " · " (size(usage.memory_bytes)) " of " (size(description.memory_bytes)) " reserved"
        }
    }
}

/// Renders tasks compactly. A task that is running normally shows only its name.
fn chips(ctx: &ViewContext, tasks: &[&Task]) -> Html {
    let left = tasks.len().saturating_sub(TASKS);
    html! {
        ul.tasks {
            @for task in tasks.iter().take(TASKS) {
                @let tone = if is_unready(task) { Tone::Busy } else { Tone::of(task.status.state) };
                li.(tone.class()) { (task_link(task, &chip(ctx, task))) }
            }
            @if left > 0 { li { "and " (left) " more" } }
        }
    }
}

fn chip(ctx: &ViewContext, task: &Task) -> String {
    let name = task_name(task, &ctx.state);
    match (task.status.state, task.desired) {
        (_, DesiredState::Running) if is_unready(task) => format!("{name} not ready"),
        (TaskState::Running, DesiredState::Running) => name,
        (TaskState::Running, _) => format!("{name} stopping"),
        (state, _) => format!("{name} {}", word(&state)),
    }
}
