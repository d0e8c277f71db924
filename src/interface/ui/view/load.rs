//! Charts of the current and past resource usage, and requests, of the cluster, a node, a service
//! or a task.

use maud::{Html, html};
use swarmr_api_types::format::age;
use swarmr_api_types::format::load::{HISTORY_METRICS, HistoryMetric};
use swarmr_api_types::image::NodeError;
use swarmr_api_types::load::{LoadHistory, LoadReport, Usage};
use swarmr_spec::Nanos;

use super::traffic;
use crate::chart::Chart;
use crate::context::{MIN_CHART_RANGE, Span, ViewContext};
use crate::parts::{Part, short_list};

pub(super) fn part(ctx: &ViewContext) -> Part {
    Part::section("load", "Resource usage", usage(ctx, &HISTORY_METRICS))
}

/// Renders a chart of each metric, and the nodes that did not report.
pub(super) fn usage(ctx: &ViewContext, metrics: &[HistoryMetric]) -> Option<Html> {
    ctx.data.load.as_ref().map(|load| match &**load {
        Ok(report) => html! {
            (charts(ctx, report, "chart", metrics))
            @if let Some(missing) = short_list(&report.errors, node_error) { (missing) }
        },
        Err(why) => html! { p { "Cannot get resource usage: " (why) } },
    })
}

/// Renders the charts of routed requests. Errors of the query are left to [`usage`].
pub(super) fn requests(ctx: &ViewContext) -> Html {
    match ctx.data.load.as_deref() {
        Some(Ok(report)) => charts(ctx, report, "requests", &traffic::METRICS),
        _ => Html::default(),
    }
}

/// `id` is the prefix of the charts' IDs.
fn charts(ctx: &ViewContext, report: &LoadReport, id: &str, metrics: &[HistoryMetric]) -> Html {
    let now = now(report);
    let empty_history = LoadHistory::default();
    let history = report.history.as_ref().unwrap_or(&empty_history);
    let steps = measured_steps(history, metrics);
    let length = length(history, steps);
    let is_known = (steps.iter().chain([&now])).any(|usage| is_measured(usage, metrics));
    let chart = |index: usize, metric: &HistoryMetric| {
        let samples: Vec<Option<f64>> = steps.iter().map(metric.read).collect();
        let chart = Chart {
            id: &format!("{id}{index}"),
            title: metric.title,
            now: (metric.read)(&now),
            samples: &samples,
            length,
            step: None,
            min_y_max: metric.least,
            write: metric.write,
        };
        chart.render()
    };
    html! {
        p {
            (spans(ctx)) " "
            @if is_known { (history_note(ctx, length)) }
            @else { span.next { "No data for this period." } }
        }
        @if is_known {
            div.charts { @for (index, metric) in metrics.iter().enumerate() { (chart(index, metric)) } }
        }
    }
}

fn is_measured(usage: &Usage, metrics: &[HistoryMetric]) -> bool {
    metrics.iter().any(|metric| (metric.read)(usage).is_some())
}

/// Drops leading steps without measurements, down to the minimum time range of a chart.
fn measured_steps<'a>(history: &'a LoadHistory, metrics: &[HistoryMetric]) -> &'a [Usage] {
    let mut steps = &history.steps[..];
    while let [first, later @ ..] = steps
        && !is_measured(first, metrics)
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
pub(super) fn history_note(ctx: &ViewContext, length: Nanos) -> Html {
    let requested = Span::requested(&ctx.query).length();
    // Allow some slack, because the first step starts slightly before or after the requested time.
    let is_less = length.0 + MIN_CHART_RANGE.0 < requested.0;
    html! {
        @if is_less { span.next { "Data starts " (age::in_words(length).to_lowercase()) " ago." } }
    }
}

fn node_error(node: &NodeError) -> Html {
    html! { "Cannot get the resource usage of node " (node.hostname) ": " (node.error) }
}

/// Returns the current usage of the queried object.
fn now(report: &LoadReport) -> Usage {
    let mut sum = Usage::default();
    for node in &report.nodes {
        sum.add(&node.load.usage);
    }
    match report.services.first() {
        Some(service) if report.nodes.is_empty() => service.usage.clone(),
        _ => sum,
    }
}

fn spans(ctx: &ViewContext) -> Html {
    let requested = Span::requested(&ctx.query);
    html! {
        @for (span, word, label) in [(Span::Hour, "hour", "Last hour"), (Span::Day, "day", "Last 24 hours")] {
            @if span == requested { strong { (label) } } @else {
                a href={ "?" (ctx.query.with("span", word)) } { (label) }
            }
            @if span == Span::Hour { " · " }
        }
    }
}
