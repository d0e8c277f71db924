//! Formats the request rate, error rate and latency of routes.

use maud::{Html, html};
use swarmr_api_types::format::load::{HistoryMetric, latency, number, unknown};
use swarmr_protocol::load::Traffic;

/// The headings of [`cells`].
pub(super) const COLUMNS: [&str; 3] = ["Requests/s", "Errors", "Latency (p95)"];

pub(super) const METRICS: [HistoryMetric; 3] = [
    HistoryMetric {
        name: "Requests/s",
        title: "Requests per second",
        read: |usage| usage.requests_per_s,
        write: number,
        least: 1.0,
    },
    HistoryMetric {
        name: "Errors/s",
        title: "Errors per second",
        read: |usage| usage.errors_per_s,
        write: number,
        least: 1.0,
    },
    HistoryMetric {
        name: "Latency",
        title: "Mean latency",
        read: |usage| {
            let requests = usage.requests_per_s.filter(|rate| *rate > 0.0)?;
            Some(usage.request_seconds_per_s? / requests * 1000.0)
        },
        write: latency,
        least: 10.0,
    },
];

fn errors(traffic: Option<&Traffic>) -> String {
    let rate = traffic.and_then(Traffic::error_rate);
    rate.map_or_else(unknown, |rate| format!("{}%", number(Some(rate * 100.0))))
}

pub(super) fn cells(traffic: Option<&Traffic>) -> Html {
    html! {
        td { (number(traffic.map(|it| it.requests_per_s))) }
        td { (errors(traffic)) }
        td { (latency(traffic.and_then(|it| it.latency_ms(0.95)))) }
    }
}

/// Returns the figures that [`cells`] has no room for.
pub(super) fn facts(traffic: Option<&Traffic>) -> Vec<(&'static str, Html)> {
    let Some(traffic) = traffic else {
        return Vec::new();
    };
    let [median, p99] = [0.5, 0.99].map(|quantile| traffic.latency_ms(quantile));
    vec![
        (
            "Requests",
            html! { (number(Some(traffic.requests_per_s))) " per second, " (traffic.active) " in progress" },
        ),
        (
            "Latency",
            html! { @if median.is_some() { (latency(median)) " median, " (latency(p99)) " p99" } },
        ),
    ]
}
