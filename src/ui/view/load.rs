//! Charts of the current and past resource usage of a node, service or task.

use maud::{Markup, html};
use swarmr_api_types::format::age;
use swarmr_api_types::format::load::{HISTORY_METRICS, HistoryMetric};
use swarmr_api_types::image::NodeError;
use swarmr_api_types::load::{LoadHistory, LoadReport, Usage};
use swarmr_spec::Nanos;

use crate::chart::Chart;
use crate::context::{MIN_CHART_RANGE, Span, ViewContext};
use crate::parts::{Part, short_list};

pub(super) fn part(ctx: &ViewContext) -> Part {
    let body = ctx.data.load.as_ref().map(|load| match &**load {
        Ok(report) => charts(ctx, report),
        Err(why) => html! { p { "Cannot get resource usage: " (why) } },
    });
    Part::section("load", "Resource usage", body)
}

fn charts(ctx: &ViewContext, report: &LoadReport) -> Markup {
    let (now, nothing) = (now(report), LoadHistory::default());
    let history = report.history.as_ref().unwrap_or(&nothing);
    let steps = known(history);
    let is_known = steps.iter().chain(now).any(is_measured);
    html! {
        p {
            (spans(ctx)) " "
            @if is_known { (reach(ctx, length(history, steps))) }
            @else { span.next { "No data for this period." } }
        }
        @if is_known {
            div.charts {
                @for (place, figure) in HISTORY_METRICS.iter().enumerate() { (chart(place, figure, now, steps)) }
            }
        }
        @if let Some(missing) = short_list(&report.errors, silent) { (missing) }
    }
}

fn is_measured(usage: &Usage) -> bool {
    HISTORY_METRICS
        .iter()
        .any(|figure| (figure.read)(usage).is_some())
}

/// Drops leading steps without measurements, down to the minimum time range of a chart.
fn known(history: &LoadHistory) -> &[Usage] {
    let mut steps = &history.steps[..];
    while let [first, later @ ..] = steps
        && !is_measured(first)
        && length(history, later) >= MIN_CHART_RANGE
    {
        steps = later;
    }
    steps
}

fn length(history: &LoadHistory, steps: &[Usage]) -> Nanos {
    Nanos::from_secs(i64::from(history.step_s) * steps.len() as i64)
}

/// Renders a note on how far back the data goes, if that is less than the requested time range.
pub(super) fn reach(ctx: &ViewContext, length: Nanos) -> Markup {
    let requested = Span::requested(&ctx.query).length();
    // Allow some slack, because the first step starts slightly before or after the requested time.
    let is_less = length.0 + MIN_CHART_RANGE.0 < requested.0;
    html! {
        @if is_less { span.next { "Data starts " (age::in_words(length).to_lowercase()) " ago." } }
    }
}

fn silent(node: &NodeError) -> Markup {
    html! { "Cannot get the resource usage of node " (node.hostname) ": " (node.error) }
}

fn chart(place: usize, figure: &HistoryMetric, now: Option<&Usage>, steps: &[Usage]) -> Markup {
    let figures: Vec<Option<f64>> = steps.iter().map(figure.read).collect();
    let chart = Chart {
        id: &format!("chart{place}"),
        title: figure.title,
        now: now.and_then(figure.read),
        figures: &figures,
        least: figure.least,
        write: figure.write,
    };
    chart.render()
}

/// Returns the current usage of the queried object.
fn now(report: &LoadReport) -> Option<&Usage> {
    let node = report.nodes.first().map(|node| &node.load.usage);
    let service = || report.services.first().map(|service| &service.usage);
    node.or_else(service)
}

fn spans(ctx: &ViewContext) -> Markup {
    let requested = Span::requested(&ctx.query);
    html! {
        @for (span, word, words) in [(Span::Hour, "hour", "Last hour"), (Span::Day, "day", "Last 24 hours")] {
            @if span == requested { strong { (words) } } @else {
                a href={ "?" (ctx.query.with("span", word)) } { (words) }
            }
            @if span == Span::Hour { " · " }
        }
    }
}
