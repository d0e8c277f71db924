//! Reports the routes for which this node's proxy returns many 5xx responses, and what the meter
//! has found slow or overloaded.

use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_protocol::load::{RouteLoad, WINDOW_S};
use swarmr_spec::ServiceId;
use swarmr_state::objects::condition::FailingRoute;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

use crate::network::gossip_health::GossipHealth;
use crate::usage::Meter;

/// The number of samples over which the share of errors is computed, which makes 30 s.
const SAMPLES: usize = 6;
const ERRORS_MIN: u64 = 3;
const PERCENT_MIN: u8 = 10;
/// A reported share is updated only if it changes by this much.
const PERCENT_STEP: u8 = 20;
/// A node's description has a size limit.
const ROUTES_MAX: usize = 10;
/// The number of samples after a node's return that may still have errors from its absence.
const SAMPLES_AFTER_OUTAGE: usize = 2;

pub(crate) async fn run(
    meter: Arc<Meter>,
    mut gossip: watch::Receiver<Arc<GossipHealth>>,
    description: watch::Sender<NodeDescription>,
) {
    let mut window = ErrorWindow::default();
    let mut absent = gossip.borrow().nodes.len();
    loop {
        let mut sample_due = pin!(tick::sleep(Duration::from_secs(WINDOW_S)));
        loop {
            tokio::select! {
                () = &mut sample_due => break,
                Ok(()) = gossip.changed() => {
                    let before = std::mem::replace(&mut absent, gossip.borrow().nodes.len());
                    if absent < before {
                        window.end_outage();
                    }
                }
            }
        }
        window.add(meter.routes());
        let strain = meter.strain();
        super::update(&description, |it| {
            it.failing_routes = window.failing(&it.failing_routes);
            it.strain = strain;
        });
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct RouteKey {
    host: String,
    path: String,
    service: ServiceId,
}

#[derive(Debug, Clone, Copy, Default)]
struct Counts {
    requests: u64,
    errors: u64,
}

/// The recent totals of each route, oldest first.
#[derive(Debug, Default)]
struct ErrorWindow {
    routes: BTreeMap<RouteKey, VecDeque<Counts>>,
    /// The first totals may include requests from long before the daemon started.
    has_started: bool,
    /// How many of the next samples begin the window anew.
    restarts: usize,
}

impl ErrorWindow {
    /// Discards the errors of a node's absence, for which `status` would blame the application.
    fn end_outage(&mut self) {
        self.restarts = SAMPLES_AFTER_OUTAGE;
    }

    fn add(&mut self, routes: Vec<RouteLoad>) {
        let kept = if self.restarts > 0 { 1 } else { SAMPLES + 1 };
        self.restarts = self.restarts.saturating_sub(1);
        let mut before = std::mem::take(&mut self.routes);
        for route in routes {
            let key = RouteKey {
                host: route.host,
                path: route.path,
                service: route.service,
            };
            let counts = Counts {
                requests: route.totals.requests,
                errors: route.totals.errors,
            };
            let is_new = self.has_started && !before.contains_key(&key);
            let mut samples = before.remove(&key).unwrap_or_default();
            samples.extend(is_new.then(Counts::default));
            // The totals begin again when the proxy is restarted.
            samples.retain(|it| it.requests <= counts.requests && it.errors <= counts.errors);
            samples.push_back(counts);
            samples.drain(..samples.len().saturating_sub(kept));
            self.routes.insert(key, samples);
        }
        self.has_started = true;
    }

    fn failing(&self, reported: &[FailingRoute]) -> Vec<FailingRoute> {
        let failing = self.routes.iter().filter_map(|(key, samples)| {
            let (first, last) = samples.front().zip(samples.back())?;
            let errors = last.errors - first.errors;
            let percent = (errors * 100).checked_div(last.requests - first.requests)?;
            let route = FailingRoute {
                host: key.host.clone(),
                path: key.path.clone(),
                service: key.service,
                percent: u8::try_from(percent.min(100)).ok()?,
            };
            let similar = reported.iter().find(|it| {
                (&it.host, &it.path, it.service) == (&key.host, &key.path, key.service)
                    && it.percent.abs_diff(route.percent) < PERCENT_STEP
            });
            (errors >= ERRORS_MIN && route.percent >= PERCENT_MIN)
                .then(|| similar.cloned().unwrap_or(route))
        });
        failing.take(ROUTES_MAX).collect()
    }
}

#[cfg(test)]
mod tests {
    use swarmr_protocol::load::{Traffic, TrafficTotals};

    use super::*;

    /// Returns the reported share after each pair of total requests and total errors.
    fn error_percentages(totals: &[(u64, u64)]) -> Vec<u8> {
        error_percentages_in(ErrorWindow::default(), totals)
    }

    fn error_percentages_in(mut window: ErrorWindow, totals: &[(u64, u64)]) -> Vec<u8> {
        let mut reported = Vec::new();
        let error_percentages = totals.iter().map(|&(requests, errors)| {
            window.add(vec![RouteLoad {
                host: "a.test".to_owned(),
                path: "/".to_owned(),
                service: ServiceId::from_bits(1),
                traffic: Traffic::default(),
                totals: TrafficTotals {
                    requests,
                    errors,
                    ..TrafficTotals::default()
                },
                tasks: Vec::new(),
            }]);
            reported = window.failing(&reported);
            reported.first().map_or(0, |it| it.percent)
        });
        error_percentages.collect()
    }

    #[test]
    fn a_route_fails_while_a_tenth_of_its_recent_requests_do() {
        assert_eq!(
            error_percentages(&[(0, 0), (2, 2), (10, 10), (11, 10), (50, 10)]),
            [0, 0, 100, 100, 20]
        );
        assert_eq!(error_percentages(&[(0, 0), (1000, 99)]), [0, 0]);
        let burst = [[(0, 0)].as_slice(), &[(5, 5); 7]].concat();
        assert_eq!(
            error_percentages(&burst),
            [0, 100, 100, 100, 100, 100, 100, 0]
        );
    }

    #[test]
    fn only_errors_that_outlast_an_outage_are_a_failure() {
        for (last_errors, percent) in [(60, 0), (100, 100)] {
            let mut window = ErrorWindow::default();
            window.end_outage();
            let totals = [(50, 50), (100, 60), (140, last_errors)];
            assert_eq!(error_percentages_in(window, &totals), [0, 0, percent]);
        }
    }

    #[test]
    fn old_errors_and_restarted_counters_are_no_failure() {
        assert_eq!(
            error_percentages(&[(900, 900), (910, 900), (5, 0), (9, 0)]),
            [0; 4]
        );
    }
}
