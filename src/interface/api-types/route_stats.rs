//! The history of a route's requests: `/swarmr/v1/routes/stats`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
pub use swarmr_protocol::load::{PathRequests, RequestSummary};
use swarmr_spec::{Nanos, Timestamp};

use crate::format::load::{latency, number};
use crate::image::NodeError;

/// The requests of some routes, summed over their services and over all nodes.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct RouteStats {
    /// Each as `HOST/PATH`. Empty if no route matches.
    pub routes: Vec<String>,
    /// The services that have these routes, without selector services.
    pub services: Vec<String>,
    /// The start of the first step that had requests.
    pub since: Timestamp,
    /// The time of the report, at which the last step is cut off.
    pub until: Timestamp,
    /// The length of a step, in seconds.
    pub step_s: u32,
    pub steps: Vec<RequestSummary>,
    /// Those with the most slow requests first, then by their 99th percentile.
    pub slowest_paths: Vec<PathRequests>,
    /// Those with the most errors first.
    pub failing_paths: Vec<PathRequests>,
    /// The revisions of the services and of their stacks' other services, oldest first.
    pub releases: Vec<ServiceRelease>,
    /// What is now slow or overloaded among those services and their nodes.
    pub problems: Vec<String>,
    /// When the route's alert began. Without one, when a request was last slow or failed, or else now.
    pub logs_until: Timestamp,
    /// The nodes whose requests are missing.
    pub errors: Vec<NodeError>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceRelease {
    pub at: Timestamp,
    pub service: String,
    pub revision: u64,
    /// Such as `updated`, or `rolled back to 3`.
    pub cause: String,
    pub image: String,
}

/// One figure for each step.
#[derive(Debug)]
pub struct Series {
    pub title: &'static str,
    pub values: Vec<Option<f64>>,
    pub write: fn(Option<f64>) -> String,
    /// Minimum upper bound of a chart's vertical axis.
    pub least: f64,
}

/// The headings of [`path_cells`].
pub const PATH_COLUMNS: [&str; 7] = [
    "Path", "Requests", "Slow", "Errors", "Median", "p99", "Longest",
];
/// The number of log lines that are shown with a report.
pub const LOG_LINES: usize = 30;

impl RouteStats {
    pub fn series(&self) -> [Series; 5] {
        let rate = |title, count: fn(&RequestSummary) -> u64| {
            let step_s = f64::from(self.step_s);
            let length_s = (self.until - self.since).to_std().as_secs_f64();
            let values = self.steps.iter().enumerate().map(|(index, step)| {
                let seconds = (length_s - index as f64 * step_s).min(step_s).max(1.0);
                Some(count(step) as f64 / seconds)
            });
            Series {
                title,
                values: values.collect(),
                write: number,
                least: 0.1,
            }
        };
        let quantile = |title, quantile: f64| Series {
            title,
            values: self
                .steps
                .iter()
                .map(|it| it.latency_ms(quantile))
                .collect(),
            write: latency,
            least: 10.0,
        };
        [
            rate("Requests/s", RequestSummary::count),
            rate("Errors/s", |it| it.errors.into()),
            rate("Slow/s", |it| it.slow.into()),
            quantile("Median latency", 0.5),
            quantile("p99 latency", 0.99),
        ]
    }

    /// Returns the time that the steps cover, as if the last one were complete.
    pub fn length(&self) -> Nanos {
        Nanos::from_secs(i64::from(self.step_s) * self.steps.len() as i64)
    }

    /// Returns where the releases lie among the steps, from 0 to less than 1.
    pub fn release_positions(&self) -> Vec<f64> {
        let releases = self.releases.iter();
        let positions = releases.map(|it| (it.at - self.since).0 as f64 / self.length().0 as f64);
        positions.filter(|it| (0.0..1.0).contains(it)).collect()
    }

    /// Returns the period whose logs are most likely to show the cause.
    pub fn log_period(&self) -> (Timestamp, Timestamp) {
        (self.logs_until + Nanos::from_secs(-60), self.logs_until)
    }
}

pub fn path_cells(PathRequests { path, requests }: &PathRequests) -> [String; 7] {
    [
        if path.is_empty() {
            "(other paths)"
        } else {
            path.as_str()
        }
        .to_owned(),
        requests.count().to_string(),
        requests.slow.to_string(),
        requests.errors.to_string(),
        latency(requests.latency_ms(0.5)),
        latency(requests.latency_ms(0.99)),
        latency(Some(requests.max_ms.into())),
    ]
}
