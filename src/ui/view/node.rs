//! The view of one node: its status, drain progress and tasks.

use maud::{Markup, html};
use swarmr_api_types as wire;
use swarmr_api_types::format::{natural, size};
use swarmr_api_types::trust::Roots;
use swarmr_state::{Named as _, Node, Task};

use super::board::{condition, in_use};
use super::load;
use crate::change::{NodeChange, Removal, button, buttons};
use crate::parts::{
    Drawing, Part, ago, count, facts, few, leaf, path, task_link, task_name, task_state,
};
use crate::scene::Scene;

/// Tasks per page.
const TASKS: usize = 50;

pub(super) fn draw(scene: &Scene, node: &Node) -> Drawing {
    let shown = wire::node::render(node, &scene.state, &scene.consensus, &Roots::default());
    Drawing::new(
        format!("Node {}", node.name_text()),
        vec![
            summary(scene, node, &shown),
            leaving(&shown),
            load::part(scene),
            tasks(scene, node),
        ],
    )
}

fn summary(scene: &Scene, node: &Node, shown: &wire::Node) -> Part {
    let machine = &node.description;
    let labels = node.spec.labels.iter();
    let labels: Vec<String> = labels
        .map(|(key, value)| format!("{key}={value}"))
        .collect();
    let id = node.id.to_string();
    let release = machine.release.as_ref().map(|it| it.version.as_str());
    let body = html! {
        p { (condition(scene, node)) }
        @if !shown.status.message.is_empty() { p.refusal { (shown.status.message) } }
        (facts(&[
            ("In use", in_use(scene, node)),
            ("Address", html! { (shown.status.addr) }),
            ("CPUs", html! { (machine.nano_cpus as f64 / 1e9) }),
            ("Memory", html! { (size(machine.memory_bytes)) }),
            ("System", html! { (format!("{} {}", machine.os, machine.architecture).trim()) }),
            ("Engine", html! { (machine.engine_version) }),
            ("swarmr", html! { (release.unwrap_or_default()) }),
            ("Labels", html! { (labels.join(", ")) }),
            ("Id", html! { (node.id) }),
            ("Joined", ago(node.meta.created_at, scene.now)),
        ]))
        p.buttons {
            a.button href={ (path(&["logs"])) "?of=" (id) } { "Logs" }
            (buttons(scene.role, &NodeChange::that_fit(node), &id))
            @if node.is_down() { (button(scene.role, &Removal::Node, &id)) }
        }
    };
    Part::section("summary", "How it is", Some(body))
}

/// Renders the tasks that remain on a draining node.
fn leaving(shown: &wire::Node) -> Part {
    let drain = shown.swarmr.as_ref().and_then(|it| it.drain.as_ref());
    let tasks = drain.map_or(&[][..], |drain| drain.tasks.as_slice());
    let tasks = few(tasks, |task| html! { (task.name) ": " (task.reason) });
    Part::section("drain", "Still to leave", tasks)
}

fn tasks(scene: &Scene, node: &Node) -> Part {
    let mut tasks: Vec<(String, &Task)> = scene
        .state
        .tasks_on(node.id)
        .map(|task| (task_name(task, &scene.state), &**task))
        .collect();
    // Active tasks first, then by name, then newest first.
    tasks.sort_by(|(one_name, one), (other_name, other)| {
        let names = || natural::compare(one_name, other_name);
        let ages = || other.meta.created_at.cmp(&one.meta.created_at);
        let ended = one.has_ended().cmp(&other.has_ended());
        ended.then_with(names).then_with(ages)
    });
    let (shown, pages) = leaf(&tasks, TASKS, scene);
    let body = html! {
        table {
            thead { tr { @for name in ["Task", "State"] { th scope="col" { (name) } } } }
            tbody { @for (name, task) in shown { (row(scene, name, task)) } }
        }
        (pages)
    };
    let heading = count(tasks.len(), "task");
    Part::section("tasks", &heading, (!tasks.is_empty()).then_some(body))
}

fn row(scene: &Scene, name: &str, task: &Task) -> Markup {
    html! {
        tr {
            th scope="row" { (task_link(task, name)) }
            td {
                (task_state(task)) " " (ago(task.status.at, scene.now))
                @if !task.status.err.is_empty() { ": " (task.status.err) }
            }
        }
    }
}
