//! Stacks: services that were deployed together.

use std::collections::BTreeMap;

use maud::{Html, html};
use swarmr_api_types::format::natural;
use swarmr_state::Service;

use super::{releases, stack};
use crate::context::ViewContext;
use crate::parts::{
    Part, RenderedView, count, empty_state, logs_path, paginate, path, release_link, releases_path,
    stack_of, stack_path,
};
use crate::stack::required_role;

/// Rows per page.
const ROWS: usize = 50;

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let mut stacks: BTreeMap<&str, Vec<&Service>> = BTreeMap::new();
    for service in ctx.state.services() {
        stacks.entry(stack_of(service)).or_default().push(service);
    }
    stacks.remove("");
    let mut stacks: Vec<(&str, Vec<&Service>)> = stacks.into_iter().collect();
    stacks.sort_by(|(one, _), (other, _)| natural::compare(one, other));
    let (shown, pages) = paginate(&stacks, ROWS, ctx);
    let body = html! {
        @if shown.is_empty() { (empty_state(&["swarmr stack deploy"])) } @else {
            table {
                thead { tr { @for name in ["Stack", "Services", "Tasks", "Release", "Actions"] { th scope="col" { (name) } } } }
                tbody { @for (name, services) in shown { (row(ctx, name, services)) } }
            }
        }
        (pages)
    };
    let tools = html! {
        @if ctx.role >= required_role() {
            p.buttons { a.button href=(path(&["stacks", "deploy"])) { "Deploy a Compose file" } }
        }
    };
    let heading = count(stacks.len(), "stack");
    RenderedView {
        tools,
        ..RenderedView::new("Stacks", vec![Part::section("list", &heading, Some(body))])
    }
}

fn row(ctx: &ViewContext, name: &str, services: &[&Service]) -> Html {
    let newest = ctx
        .state
        .stack_history(name)
        .and_then(|it| it.releases.last());
    html! {
        tr {
            th scope="row" { a href=(stack_path(name)) { (name) } }
            td { (services.len()) }
            td { (stack::health(ctx, services)) }
            td {
                @if let Some(release) = newest {
                    (release_link(name, release.number, &release.number.to_string())) " "
                    (releases::status(ctx.state.release_outcome(release, ctx.now).status))
                }
            }
            td {
                a href=(releases_path(name)) { "Releases" } " · "
                a href=(logs_path(name)) { "Logs" }
                @if releases::may_change(ctx, name) {
                    " · " a href=(releases::redeploy_path(name)) { "Redeploy" }
                }
            }
        }
    }
}
