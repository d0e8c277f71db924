//! Keeps a day of the requests of each route, and finds the slow routes. Performs no I/O.
//!
//! Only routes that have had requests take memory or time. `rule` decides what is slow, and
//! `timeline` sums requests over time.

mod rule;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;

use swarmr_protocol::load::{
    COARSE_STEP_S, FINE_STEP_S, HistoryQuery, LATENCY_BOUNDS_MS, PATH_BYTES_MAX, PATHS_MAX,
    PathRequests, REMEMBERED_S, RequestSummary, RouteRequests, WINDOW_S,
};
use swarmr_proxy::{PathStats, TargetStats};
use swarmr_spec::extension::AlertThresholds;
use swarmr_spec::{Nanos, ServiceId, Timestamp};
use swarmr_state::objects::strain::SlowRoute;

use self::rule::{Baseline, MINUTE, Sample, Verdict, count_beyond};
use self::timeline::Timeline;

const HOUR_S: u32 = 3600;
const DAY_S: u32 = 24 * HOUR_S;
const DAY: u64 = REMEMBERED_S / WINDOW_S;
/// A route takes at most about 90 kB.
const ROUTES_MAX: usize = 1000;
/// A node's description has a size limit.
const SLOW_ROUTES_MAX: usize = 10;
/// For the choice of the paths to keep, a failed request counts like this much waiting.
const ERROR_WEIGHT_MS: u64 = 1000;

/// When a sample was taken.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    pub(super) window: u64,
    pub(super) at: Timestamp,
}

/// The routes by their service, host and path.
#[derive(Debug, Default)]
pub(super) struct RequestLog(BTreeMap<(ServiceId, String, String), Route>);

#[derive(Debug, Default)]
struct Route {
    hour: Timeline<FINE_STEP_S, HOUR_S>,
    day: Timeline<COARSE_STEP_S, DAY_S>,
    /// The empty path stands for all others.
    paths: BTreeMap<String, Path>,
    verdict: Verdict,
    troubled_at: Option<Timestamp>,
    /// The windows of the last request, and those in which the baselines' minute and day began.
    last_request: u64,
    minute_began: u64,
    day_began: u64,
}

#[derive(Debug, Default)]
struct Path {
    hour: Timeline<COARSE_STEP_S, HOUR_S>,
    day: Timeline<{ 4 * HOUR_S }, DAY_S>,
    baseline: Baseline,
}

impl RequestLog {
    /// Records the requests that a proxy has counted since it was last asked.
    pub(super) fn record(
        &mut self,
        now: Moment,
        service: ServiceId,
        target: &TargetStats,
        thresholds: Option<&AlertThresholds>,
    ) {
        let key = (service, target.host.clone(), target.path.clone());
        if self.0.len() >= ROUTES_MAX && !self.0.contains_key(&key) {
            return;
        }
        let route = self.0.entry(key).or_insert_with(|| Route {
            minute_began: now.window,
            day_began: now.window,
            ..Route::default()
        });
        route.last_request = now.window;
        for stats in &target.paths {
            route.record(now, stats, thresholds);
        }
    }

    /// Updates the verdicts. Must be called in every window.
    pub(super) fn advance(&mut self, window: u64) {
        self.0.retain(|_, route| {
            // By then its requests have been judged and learned.
            if window <= route.last_request + 3 * MINUTE || route.verdict.is_slow {
                route.advance(window);
            }
            window <= route.last_request + DAY
        });
    }

    pub(super) fn slow_routes(&self) -> Vec<SlowRoute> {
        let slow = self.0.iter().filter(|(_, route)| route.verdict.is_slow);
        let slow = slow.map(|((service, host, path), route)| SlowRoute {
            host: host.clone(),
            path: path.clone(),
            service: *service,
            has_timeouts: route.verdict.has_timeouts,
        });
        slow.take(SLOW_ROUTES_MAX).collect()
    }

    pub(super) fn history(&self, service: ServiceId, query: HistoryQuery) -> Vec<RouteRequests> {
        let since = query.since;
        let is_fine = query.step_s < COARSE_STEP_S;
        let routes = self.0.iter().filter(|(key, _)| key.0 == service);
        let routes = routes.map(|((_, host, path), route)| {
            let paths = route.paths.iter().map(|(name, path)| PathRequests {
                path: name.clone(),
                requests: if is_fine {
                    path.hour.sum(since)
                } else {
                    path.day.sum(since)
                },
            });
            RouteRequests {
                host: host.clone(),
                path: path.clone(),
                steps: if is_fine {
                    route.hour.steps(since).collect()
                } else {
                    route.day.steps(since).collect()
                },
                paths: paths.filter(|it| it.requests.count() > 0).collect(),
                troubled_at: route.troubled_at.filter(|at| *at >= since),
            }
        });
        routes.collect()
    }
}

impl Route {
    fn record(&mut self, now: Moment, stats: &PathStats, thresholds: Option<&AlertThresholds>) {
        let mut requests = RequestSummary {
            errors: stats.errors,
            slow: 0,
            max_ms: stats.max_ms,
            latency: stats.latency,
        };
        // The daemon does not trust the proxy's bounds.
        let name = match stats.path.len() {
            ..=PATH_BYTES_MAX => stats.path.as_str(),
            _ => "",
        };
        let is_new = !self.paths.contains_key(name);
        if is_new && !name.is_empty() {
            self.make_room(now.at);
        }
        if is_judged(name, thresholds) {
            // Where few paths recur, as on a site of articles, they have a baseline only together.
            let judged_as = if is_new && requests.count() == 1 {
                ""
            } else {
                name
            };
            let baseline = &mut self.path(judged_as, now.window).baseline;
            let limit_ms = match thresholds.and_then(|it| it.latency) {
                Some(latency) => u32::try_from(latency.to_std().as_millis()).ok(),
                None => baseline.limit_ms(now.window),
            };
            baseline.add(&stats.latency);
            let late = limit_ms.map_or(0, |limit| count_beyond(&stats.latency, limit));
            requests.slow = late.max(stats.timeouts);
            self.verdict.add(Sample {
                window: now.window,
                requests: requests.count(),
                slow: requests.slow.into(),
                has_timeouts: stats.timeouts > 0,
                longest_ms: if requests.slow > 0 { stats.max_ms } else { 0 },
            });
        }
        let path = self.path(name, now.window);
        path.hour.add(now.at, &requests);
        path.day.add(now.at, &requests);
        self.hour.add(now.at, &requests);
        self.day.add(now.at, &requests);
        if requests.slow > 0 || requests.errors > 0 {
            self.troubled_at = Some(now.at);
        }
    }

    fn path(&mut self, name: &str, window: u64) -> &mut Path {
        self.paths.entry(name.to_owned()).or_insert_with(|| Path {
            baseline: Baseline::new(window),
            ..Path::default()
        })
    }

    /// Forgets the path that clients have waited for least, if there is no room for another.
    fn make_room(&mut self, now: Timestamp) {
        let named = self.paths.iter().filter(|(name, _)| !name.is_empty());
        if named.clone().count() < PATHS_MAX {
            return;
        }
        let since = now + Nanos::from_secs(-i64::from(DAY_S));
        let lightest = named.min_by_key(|(_, path)| weight_ms(&path.day.sum(since)));
        if let Some(name) = lightest.map(|(name, _)| name.clone()) {
            self.paths.remove(&name);
        }
    }

    fn advance(&mut self, window: u64) {
        self.verdict.decide(window);
        let mut for_each = |step: fn(&mut Baseline)| {
            let paths = self.paths.values_mut();
            paths.for_each(|path| step(&mut path.baseline));
        };
        if self.verdict.is_slow {
            for_each(Baseline::discard_pending);
        }
        if window >= self.minute_began + MINUTE {
            self.minute_began = window;
            for_each(Baseline::end_minute);
        }
        if window >= self.day_began + DAY {
            self.day_began = window;
            for_each(Baseline::end_day);
        }
    }
}

/// Returns whether the requests that are counted as `name` can be slow.
fn is_judged(name: &str, thresholds: Option<&AlertThresholds>) -> bool {
    thresholds.is_none_or(|thresholds| {
        let path = name.split_once(' ').map_or("", |(_, path)| path);
        let mut ignored = thresholds.ignore_paths.iter();
        thresholds.latency != Some(Nanos::ZERO) && !ignored.any(|it| path.starts_with(it.as_str()))
    })
}

fn weight_ms(requests: &RequestSummary) -> u64 {
    let bounds = LATENCY_BOUNDS_MS.into_iter().chain([60_000]);
    let waits = bounds.zip(requests.latency);
    let waited: u64 = waits
        .map(|(ms, count)| u64::from(ms) * u64::from(count))
        .sum();
    waited + u64::from(requests.errors) * ERROR_WEIGHT_MS
}
