//! The requests of a host's routes over time, with their worst paths, releases and logs.

use maud::{Html, html};
use swarmr_api_types::alert_kind::{ROUTE_ERRORS, ROUTE_SLOW};
use swarmr_api_types::format::familiar_image;
use swarmr_api_types::route_stats::{PATH_COLUMNS, PathRequests, RouteStats, path_cells};
use swarmr_api_types::uri::encode;
use swarmr_spec::Nanos;
use swarmr_state::Alert;

use super::NotFound;
use crate::chart::Chart;
use crate::context::ViewContext;
use crate::feed::line;
use crate::parts::{
    Part, RenderedView, Tone, ago, feed_list, head, logs_path, path, service_link, short_list,
    state,
};
use crate::traffic_data::{TrafficData, shows_hour};

pub(super) fn render(ctx: &ViewContext, host: &str) -> Result<RenderedView, NotFound> {
    let address = format!("{host}{}", ctx.query.get("path").unwrap_or_default());
    let title = format!("Traffic of {address}");
    let data = match ctx.data.traffic.as_deref() {
        Some(Ok(data)) if data.stats.routes.is_empty() => {
            return Err(format!("no such route: {address}").into());
        }
        Some(Ok(data)) => Ok(data),
        Some(Err(why)) => Err(why.as_str()),
        None => Err("the nodes have not answered yet"),
    };
    // A live page cannot gain parts, so an error has the same ones.
    let stats = data.ok().map(|it| &it.stats);
    let history = match data {
        Ok(data) => charts(ctx, &data.stats),
        Err(why) => html! { p { "Cannot get the traffic: " (why) } },
    };
    let problems = stats.and_then(|it| short_list(&it.problems, |it| state(Tone::Bad, it)));
    let parts = vec![
        Part::section("problems", "Problems", problems),
        Part::section("history", "Requests", Some(history)),
        Part::section(
            "slowest",
            "Slowest paths",
            stats.and_then(|it| paths(&it.slowest_paths)),
        ),
        Part::section(
            "failing",
            "Failing paths",
            stats.and_then(|it| paths(&it.failing_paths)),
        ),
        Part::section(
            "releases",
            "Releases",
            stats.and_then(|it| releases(ctx, it)),
        ),
        Part::section("logs", "Logs", data.ok().and_then(|it| logs(ctx, it))),
    ];
    Ok(RenderedView::new(title, parts))
}

pub(super) fn link(host: &str, prefix: &str) -> Html {
    html! {
        a href={ (path(&["routes", host, "traffic"])) "?path=" (encode(prefix)) } { "Show its requests, paths and logs" }
    }
}

/// Renders the link for an alert about a route: to the one that nodes report, or else to the service's first.
pub(super) fn alert_link(ctx: &ViewContext, alert: &Alert) -> Html {
    if alert.id != ROUTE_SLOW.id && alert.id != ROUTE_ERRORS.id {
        return Html::default();
    }
    let mut reported = Vec::new();
    for node in ctx.state.nodes() {
        let condition = &node.description.condition;
        reported.extend(
            condition
                .strain
                .slow_routes
                .iter()
                .map(|it| (&it.host, &it.path)),
        );
        reported.extend(
            condition
                .failing_routes
                .iter()
                .map(|it| (&it.host, &it.path)),
        );
    }
    let routes = ctx.state.assigned_routes().into_iter();
    let own = routes.filter(|it| it.service_name == alert.about);
    let own = own.map(|it| (it.route.host(), it.route.pattern()));
    let found = own.min_by_key(|(host, prefix)| !reported.contains(&(host, prefix)));
    found.map_or_else(Html::default, |(host, prefix)| link(&host, &prefix))
}

fn charts(ctx: &ViewContext, stats: &RouteStats) -> Html {
    let (shown, other, other_label) = if shows_hour(&ctx.query) {
        ("Last hour", "day", "Last 24 hours")
    } else {
        ("Last 24 hours", "hour", "Last hour")
    };
    // The axis ends now, and not with the last step, which is unfinished.
    let length = (stats.until - stats.since).max(Nanos(1));
    let stretch = stats.length().0 as f64 / length.0 as f64;
    let positions = stats.release_positions().into_iter();
    let marks = Vec::from_iter(positions.map(|it| (it * stretch).min(1.0)));
    let charts = stats
        .series()
        .into_iter()
        .enumerate()
        .map(|(index, series)| {
            let chart = Chart {
                id: &format!("traffic{index}"),
                title: series.title,
                now: None,
                samples: &series.values,
                length,
                step: Some(Nanos::from_secs(stats.step_s.into())),
                min_y_max: series.least,
                write: series.write,
            };
            chart.render_with_marks(&marks)
        });
    html! {
        p {
            strong { (shown) } " · " a href={ "?" (ctx.query.with("span", other)) } { (other_label) } " "
            @if stats.steps.is_empty() { span.next { "No requests in this period." } }
            @else if !marks.is_empty() { span.next { "Dashed lines mark releases." } }
        }
        @if !stats.steps.is_empty() { div.charts { @for chart in charts { (chart) } } }
        @for node in &stats.errors { p { "The requests of node " (node.hostname) " are missing: " (node.error) } }
    }
}

fn paths(paths: &[PathRequests]) -> Option<Html> {
    (!paths.is_empty()).then(|| {
        html! {
            table {
                (head(&PATH_COLUMNS))
                tbody {
                    @for cells in paths.iter().map(path_cells) {
                        tr { th scope="row" { code { (cells[0]) } } @for cell in &cells[1..] { td { (cell) } } }
                    }
                }
            }
        }
    })
}

fn releases(ctx: &ViewContext, stats: &RouteStats) -> Option<Html> {
    short_list(&stats.releases, |it| {
        html! {
            (ago(it.at, ctx.now)) ": " (service_link(&it.service)) " " (it.cause)
            ", revision " (it.revision) ", " code { (familiar_image(&it.image)) }
        }
    })
}

fn logs(ctx: &ViewContext, TrafficData { stats, log }: &TrafficData) -> Option<Html> {
    let lines = log.iter().map(|it| line::of_log(it, &ctx.state));
    (!stats.services.is_empty()).then(|| {
        html! {
            p {
                @if log.is_empty() { "No lines" } @else { "The last lines" }
                " in the minute before " (stats.logs_until.whole_seconds().to_string()) ". "
                a href=(logs_path(&stats.services.join(" "))) { "Show the current logs" }
            }
            @if !log.is_empty() { (feed_list("Log lines", lines)) }
        }
    })
}
