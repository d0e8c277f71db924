//! The logs of any number of tasks, merged in time order.

use maud::{Html, html};
use swarmr_api_types::format::natural;
use swarmr_api_types::uri::encode;

use crate::context::ViewContext;
use crate::feed::{LogSources, line};
use crate::parts::{Part, RenderedView, feed_list, logs_path, path, short_list, stack_of};

pub(super) fn render(ctx: &ViewContext) -> RenderedView {
    let log_sources = LogSources::requested(&ctx.state, &ctx.query);
    if !has_lines(ctx, &log_sources) {
        return RenderedView {
            tools: tools(ctx, &log_sources),
            ..RenderedView::new("Logs", vec![stacks(ctx), services(ctx)])
        };
    }
    let lines = ctx.data.log.iter();
    let lines = lines.map(|it| line::of_log(it, &ctx.state));
    RenderedView {
        tools: tools(ctx, &log_sources),
        feed: Some(feed_list("Log lines", lines)),
        ..RenderedView::new("Logs", Vec::new())
    }
}

/// A name that matches nothing can be that of a removed service, whose logs are retained.
fn has_lines(ctx: &ViewContext, log_sources: &LogSources) -> bool {
    !log_sources.subjects.is_empty() || (!log_sources.names.is_empty() && !ctx.data.log.is_empty())
}

fn tools(ctx: &ViewContext, log_sources: &LogSources) -> Html {
    let param = |name: &str| ctx.query.get(name).unwrap_or_default();
    let revision = match param("revision") {
        "" => String::new(),
        number => format!("&revision={}", encode(number)),
    };
    let has_containers = ctx.state.services().any(|it| it.spec.needs_sandbox());
    html! {
        form.search role="search" aria-label="Logs" action=(path(&["logs"])) {
            label {
                "Source "
                input name="of" size="30" value=(param("of")) placeholder="services, stacks, nodes, tasks";
            }
            @if has_containers {
                label { "Container " input name="container" size="12" value=(param("container")) placeholder="all"; }
                label {
                    input type="checkbox" name="previous" value="1" checked[ctx.query.get("previous").is_some()];
                    "Before the last restart"
                }
            }
            label { "Revision " input type="number" name="revision" min="1" value=(param("revision")) placeholder="all"; }
            label { "Contains " input type="search" name="q" value=(param("q")); }
            button { "Show" }
            @if has_lines(ctx, log_sources) {
                a.button href={ (path(&["logs", "download"])) "?of=" (encode(param("of"))) (revision) } { "Download all" }
            }
        }
        @if !log_sources.unknown.is_empty() {
            p.refusal role="alert" { "No service, stack, node or task is named " (log_sources.unknown.join(", ")) "."
                @if ctx.data.log.iter().any(|line| !line.source_name.is_empty()) {
                    " The logs of a removed service are retained for up to 7 days."
                }
            }
        }
    }
}

/// Lists the stacks as starting points while nothing is selected.
fn stacks(ctx: &ViewContext) -> Part {
    let mut stacks: Vec<&str> = ctx.state.services().map(|it| stack_of(it)).collect();
    stacks.retain(|stack| !stack.is_empty());
    log_links("stacks", "By stack", stacks)
}

fn services(ctx: &ViewContext) -> Part {
    let services = ctx.state.services().map(|service| service.name());
    log_links("services", "By service", services.collect())
}

fn log_links(id: &str, heading: &str, mut names: Vec<&str>) -> Part {
    names.sort_by(|one, other| natural::compare(one, other));
    names.dedup();
    let links = short_list(&names, |name| {
        html! { a href=(logs_path(name)) { (name) } }
    });
    Part::section(id, heading, links)
}
