//! The logs of any number of tasks, merged in time order.

use maud::{Markup, html};
use swarmr_api_types::format::natural;
use swarmr_api_types::uri::encode;

use crate::feed::{Whose, line};
use crate::parts::{Drawing, Part, few, growing, path, stack_of};
use crate::scene::Scene;

pub(super) fn draw(scene: &Scene) -> Drawing {
    let whose = Whose::asked(&scene.state, &scene.query);
    if whose.subjects.is_empty() {
        return Drawing {
            tools: tools(scene, &whose),
            ..Drawing::new("Logs", vec![stacks(scene), services(scene)])
        };
    }
    let lines = scene.told.log.iter();
    let lines = lines.map(|it| line::of_log(it, &scene.state));
    Drawing {
        tools: tools(scene, &whose),
        feed: Some(growing("Lines", lines)),
        ..Drawing::new("Logs", Vec::new())
    }
}

fn tools(scene: &Scene, whose: &Whose) -> Markup {
    let said = |name: &str| scene.query.get(name).unwrap_or_default();
    html! {
        form.search role="search" aria-label="Logs" action=(path(&["logs"])) {
            label {
                "Of "
                input name="of" size="30" value=(said("of")) placeholder="services, stacks, nodes, tasks";
            }
            label { "With " input type="search" name="q" value=(said("q")); }
            button { "Show" }
            @if !whose.subjects.is_empty() {
                a.button href={ (path(&["logs", "download"])) "?of=" (encode(said("of"))) } { "Download all" }
            }
        }
        @if !whose.unknown.is_empty() {
            p.refusal role="alert" { "Nothing is called " (whose.unknown.join(", ")) "." }
        }
    }
}

/// Lists the stacks as starting points while nothing is selected.
fn stacks(scene: &Scene) -> Part {
    let mut stacks: Vec<&str> = scene.state.services().map(|it| stack_of(it)).collect();
    stacks.retain(|stack| !stack.is_empty());
    named("stacks", "By stack", stacks)
}

fn services(scene: &Scene) -> Part {
    let services = scene.state.services().map(|service| service.name());
    named("services", "By service", services.collect())
}

fn named(id: &str, heading: &str, mut names: Vec<&str>) -> Part {
    names.sort_by(|one, other| natural::compare(one, other));
    names.dedup();
    let links = few(&names, |name| {
        html! { a href={ (path(&["logs"])) "?of=" (encode(name)) } { (name) } }
    });
    Part::section(id, heading, links)
}
