//! Renders log lines and events as items of a streaming list. Performs no I/O.

use maud::{Html, html};
use swarmr_api_types::Event;
use swarmr_api_types::route::object::ObjectKind;
use swarmr_http_server::logs::LogLine;
use swarmr_spec::Timestamp;
use swarmr_state::{Named as _, State, Task};

use super::level::Level;
use crate::parts::{path, task_link, task_name};

/// Number of colours that distinguish tasks.
const COLOURS: u128 = 12;

/// Renders one list item. The script inserts it by its timestamp.
fn item(at: Timestamp, level: Level, source_label: &Html, text: &str) -> Html {
    let written = at.to_string();
    // Show the month, day and time, without the year.
    let shown = written.get(5..19).unwrap_or_default().replace('T', " ");
    html! {
        li.(level.class()) data-at=(at.0) {
            time datetime=(written) { (shown) } " " (source_label) " " span { (text) }
        }
    }
}

pub(crate) fn of_log(line: &LogLine, state: &State) -> Html {
    let level = if line.is_missing {
        Level::Error
    } else {
        Level::of(&line.text)
    };
    let source_label = match state.task(line.task) {
        Some(task) => html! {
            b.(colour(task)) {
                (task_link(task, &task_label(task, state)))
                @if !line.container.is_empty() { "/" (line.container) }
            }
        },
        None if line.source_name.is_empty() => html! { b { (line.task) } },
        None => html! {
            b { (line.source_name) @if !line.container.is_empty() { "/" (line.container) } }
        },
    };
    item(line.at, level, &source_label, &line.text)
}

/// Returns a task's label. For a global service it includes the node, because each node has a task.
fn task_label(task: &Task, state: &State) -> String {
    let name = task_name(task, state);
    let node = task.slot.node().and_then(|node| state.node(node));
    node.map_or_else(
        || name.clone(),
        |node| format!("{name} on {}", node.name_text()),
    )
}

/// Returns the CSS class of a task's colour. The tasks of one service get different colours until
/// the colours run out.
fn colour(task: &Task) -> String {
    let place = task.slot.node().map(|node| node.bits());
    let place = place.or(task.slot.number().map(u128::from));
    let place = place.unwrap_or_default() % COLOURS + task.service.bits() % COLOURS;
    format!("colour{}", place % COLOURS)
}

pub(crate) fn of_event(event: &Event) -> Html {
    let attributes = &event.actor.attributes;
    let name = attributes.get("name").unwrap_or(&event.actor.id);
    let place = match event.kind.as_str() {
        "service" | "task" | "node" | "network" | "secret" | "config" => {
            Some(path(&[&format!("{}s", event.kind), &event.actor.id]))
        }
        "backup" | "volume" if event.action != "purge" => Some(path(&["volumes", name])),
        "namespace" => Some(path(&[ObjectKind::Namespace.path(), name])),
        "selector-service" => Some(path(&[ObjectKind::SelectorService.path(), name])),
        "network-policy" => Some(path(&[ObjectKind::NetworkPolicy.path(), name])),
        _ => None,
    };
    let source_label = html! {
        (event.kind) " "
        @match place.filter(|_| event.action != "remove") {
            Some(place) => b { a href=(place) { (name) } },
            None => b { (name) },
        }
    };
    let is_bad = attributes.contains_key("error")
        || attributes.get("outcome").is_some_and(|it| it == "failed")
        || (event.kind == "alert" && event.action == "begin")
        || attributes.get("state.new").is_some_and(|it| it == "down");
    let level = if is_bad { Level::Error } else { Level::Normal };
    item(
        Timestamp(event.time_nano),
        level,
        &source_label,
        &summarize(event),
    )
}

/// Summarizes an event: `update: state ready to running`.
fn summarize(event: &Event) -> String {
    let attributes = &event.actor.attributes;
    let changes = attributes.iter().filter_map(|(key, new)| {
        let key = key.strip_suffix(".new")?;
        Some(match attributes.get(&format!("{key}.old")) {
            Some(old) => format!("{key} {old} to {new}"),
            None => format!("{key} {new}"),
        })
    });
    let reasons = [
        "outcome",
        "cause",
        "node",
        "container",
        "exitCode",
        "preemptedBy",
        "reason",
        "replicas.reason",
        "error",
        "what",
    ];
    let reasons = reasons.into_iter().filter_map(|key| {
        let found = attributes.get(key)?;
        Some(match key {
            "node" => format!("on {found}"),
            "container" => format!("container {found}"),
            "preemptedBy" => format!("by {found}"),
            "exitCode" => format!("exit code {found}"),
            _ => found.clone(),
        })
    });
    let all: Vec<String> = changes.chain(reasons).collect();
    let colon = if all.is_empty() { "" } else { ": " };
    format!("{}{colon}{}", event.action, all.join(", "))
}

#[cfg(test)]
mod tests {
    use swarmr_api_types::Actor;

    use super::*;

    #[test]
    fn event_shows_the_change_and_its_reason() {
        let event = |kind: &str, found: &[(&str, &str)]| Event {
            kind: kind.to_owned(),
            action: "update".to_owned(),
            actor: Actor {
                id: "x".to_owned(),
                attributes: found
                    .iter()
                    .map(|(key, value)| ((*key).to_owned(), (*value).to_owned()))
                    .collect(),
            },
            time_nano: 1_795_400_838_500_000_000,
            ..Event::default()
        };
        assert_eq!(summarize(&event("network", &[("name", "a")])), "update");
        let task = event(
            "task",
            &[
                ("name", "web.1"),
                ("node", "n1"),
                ("state.old", "running"),
                ("state.new", "failed"),
                ("error", "<oops>"),
            ],
        );
        assert_eq!(
            summarize(&task),
            "update: state running to failed, on n1, <oops>"
        );
        let shown = of_event(&task).into_string();
        for part in [
            "class=\"error\"",
            "data-at=\"1795400838500000000\"",
            ">11-23 02:27:18</time>",
            "href=\"/page/tasks/x\">web.1</a>",
            "&lt;oops&gt;",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
    }
}
