//! Stacks: services that were deployed together.

use std::collections::BTreeMap;

use maud::{Markup, html};
use swarmr_api_types::format::natural;
use swarmr_api_types::service::status;
use swarmr_api_types::uri::encode;
use swarmr_spec::remote::ClientRole;
use swarmr_state::Service;

use crate::parts::{Drawing, Mood, Part, count, leaf, none_yet, path, stack_of, state};
use crate::scene::Scene;

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let mut stacks: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in scene.state.services() {
        stacks.entry(stack_of(service)).or_default().push(service);
    }
    stacks.remove("");
    let mut stacks: Vec<(&str, Vec<&Service>)> = stacks.into_iter().collect();
    stacks.sort_by(|(one, _), (other, _)| natural::compare(one, other));
    let (shown, pages) = leaf(&stacks, ROWS, scene);
    let body = html! {
        @if shown.is_empty() { (none_yet(&["swarmr stack deploy"])) } @else {
            table {
                thead { tr { @for name in ["Stack", "Services", "Tasks", "More"] { th scope="col" { (name) } } } }
                tbody { @for (name, services) in shown { (row(scene, name, services)) } }
            }
        }
        (pages)
    };
    let tools = html! {
        @if scene.role >= ClientRole::Operator {
            p.buttons { a.button href=(path(&["stacks", "deploy"])) { "Deploy a Compose file" } }
        }
    };
    let heading = count(stacks.len(), "stack");
    Drawing {
        tools,
        ..Drawing::new("Stacks", vec![Part::section("list", &heading, Some(body))])
    }
}

fn row(scene: &Scene, name: &str, services: &[&Service]) -> Markup {
    let counts = services.iter().map(|service| status(service, &scene.state));
    let (running, wanted) = counts.fold((0, 0), |(running, wanted), it| {
        (running + it.running_tasks, wanted + it.desired_tasks)
    });
    let mood = if running < wanted {
        Mood::Busy
    } else {
        Mood::Good
    };
    let of = encode(name);
    html! {
        tr {
            th scope="row" { a href={ (path(&["services"])) "?stack=" (of) } { (name) } }
            td { (services.len()) }
            td { (state(mood, &format!("{running}/{wanted}"))) }
            td {
                a href={ (path(&["logs"])) "?of=" (of) } { "Logs" }
                @if scene.role >= ClientRole::Operator {
                    " · " a href={ (path(&["stacks", "deploy"])) "?stack=" (of) } { "Deploy anew" }
                }
            }
        }
    }
}
