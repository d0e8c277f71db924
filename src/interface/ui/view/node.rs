//! The view of one node: its status, drain progress and tasks.

use maud::{Html, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::{natural, size};
use swarmr_api_types::trust::Roots;
use swarmr_state::{Named as _, Node, Task};

use super::load;
use super::nodes::{condition, in_use};
use crate::change::{NodeChange, Removal, button, buttons};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, ago, count, facts, labels, message, paginate, path, short_list, task_link,
    task_name, task_state,
};

/// Tasks per page.
const TASKS: usize = 50;

pub(super) fn render(ctx: &ViewContext, node: &Node) -> RenderedView {
    let shown = wire::node::render(node, &ctx.state, &ctx.consensus, &Roots::default());
    RenderedView::new(
        format!("Node {}", node.name_text()),
        vec![
            summary(ctx, node, &shown),
            drain_progress(&shown),
            load::part(ctx),
            tasks(ctx, node),
        ],
    )
}

fn summary(ctx: &ViewContext, node: &Node, shown: &wire::Node) -> Part {
    let description = &node.description;
    let mut others = node.spec.labels.clone();
    let taints = node.spec.taints().map(|taint| {
        others.remove(&taint.label().0);
        taint.to_string()
    });
    let taints: Vec<String> = taints.collect();
    let role = ctx.cluster_role();
    let id = node.id.to_string();
    let release = description.release.as_ref().map(|it| it.version.as_str());
    let body = html! {
        p { (condition(ctx, node)) }
        @if !shown.status.message.is_empty() { p.refusal { (shown.status.message) } }
        (facts(&[
            ("In use", in_use(ctx, node)),
            ("Address", html! { (shown.status.addr) }),
            ("CPUs", html! { (description.nano_cpus as f64 / 1e9) }),
            ("Memory", html! { (size(description.memory_bytes)) }),
            ("Platform", html! { (format!("{} {}", description.os, description.architecture).trim()) }),
            ("Engine", html! { (description.engine_version) }),
            ("swarmr", html! { (release.unwrap_or_default()) }),
            ("Labels", labels(&others)),
            ("Taints", html! { (taints.join(", ")) }),
            ("ID", html! { (node.id) }),
            ("Joined", ago(node.meta.created_at, ctx.now)),
        ]))
        p.buttons {
            a.button href={ (path(&["logs"])) "?of=" (id) } { "Logs" }
            (buttons(role, &NodeChange::applicable(&ctx.state, node), &id))
            @if node.is_down() { (button(role, &Removal::Node, &id)) }
        }
    };
    Part::section("summary", "Summary", Some(body))
}

/// Renders the tasks that remain on a draining node.
fn drain_progress(shown: &wire::Node) -> Part {
    let drain = shown.swarmr.as_ref().and_then(|it| it.drain.as_ref());
    let tasks = drain.map_or(&[][..], |drain| drain.tasks.as_slice());
    let tasks = short_list(
        tasks,
        |task| html! { (task.name) ": " (message(&task.reason)) },
    );
    Part::section("drain", "Tasks left to drain", tasks)
}

fn tasks(ctx: &ViewContext, node: &Node) -> Part {
    let mut tasks: Vec<(String, &Task)> = ctx
        .state
        .tasks_on(node.id)
        .map(|task| (task_name(task, &ctx.state), &**task))
        .collect();
    // Active tasks first, then by name, then newest first.
    tasks.sort_by(|(one_name, one), (other_name, other)| {
        let names = || natural::compare(one_name, other_name);
        let ages = || other.meta.created_at.cmp(&one.meta.created_at);
        let ended = one.has_ended().cmp(&other.has_ended());
        ended.then_with(names).then_with(ages)
    });
    let (shown, pages) = paginate(&tasks, TASKS, ctx);
    let body = html! {
        table {
            thead { tr { @for name in ["Task", "State"] { th scope="col" { (name) } } } }
            tbody { @for (name, task) in shown { (row(ctx, name, task)) } }
        }
        (pages)
    };
    let heading = count(tasks.len(), "task");
    Part::section("tasks", &heading, (!tasks.is_empty()).then_some(body))
}

fn row(ctx: &ViewContext, name: &str, task: &Task) -> Html {
    html! {
        tr {
            th scope="row" { (task_link(task, name)) }
            td {
                (task_state(task)) " " (ago(task.status.at, ctx.now))
                @if !task.status.err.is_empty() { ": " (task.status.err) }
            }
        }
    }
}
