//! Turns the counters of the proxy's processes into rates, totals and histories.
//!
//! Each process counts from zero, and two run side by side during an upgrade. The totals are
//! therefore sums of each process's increases, and never fall when a process ends.

use std::collections::BTreeMap;

use swarmr_protocol::load::{RouteLoad, TaskRequests, Traffic, TrafficTotals, Usage};
use swarmr_proxy::{Stats, TargetStats};
use swarmr_runtime::counters::rounded;
use swarmr_spec::{ServiceId, TaskId};
use tokio::time::Instant;

use super::RETENTION_WINDOWS;
use super::gauge::STALE_AFTER_WINDOWS;
use super::history::TrafficHistory;

/// A route's host and path, and one of its services.
type Key = (String, String, ServiceId);

#[derive(Debug, Default)]
pub(super) struct TrafficGauge {
    /// The time and the window of the last sample.
    last: Option<(Instant, u64)>,
    /// The counters of each process in the last sample.
    processes: BTreeMap<String, BTreeMap<Key, Counters>>,
    routes: BTreeMap<Key, (Traffic, Counters)>,
    /// The rates of all routes together.
    usage: Usage,
    history: TrafficHistory,
    /// The history of each service, and the last window in which it had a route.
    services: BTreeMap<ServiceId, (u64, TrafficHistory)>,
}

#[derive(Debug, Default)]
struct Counters {
    totals: TrafficTotals,
    /// Requests and errors.
    tasks: BTreeMap<TaskId, (u64, u64)>,
}

impl TrafficGauge {
    /// Records the counters that the processes had in `window`.
    pub(super) fn read(&mut self, window: u64, at: Instant, sample: BTreeMap<String, Stats>) {
        let before = self.last.replace((at, window));
        // An adopted process has counted for an unknown time, so the first sample has no rates.
        let seconds = before.map(|(then, _)| at.saturating_duration_since(then).as_secs_f64());
        let seconds = seconds.filter(|seconds| *seconds > 0.0);
        let increases = self.increases(sample);
        let mut known = std::mem::take(&mut self.routes);
        let mut services: BTreeMap<ServiceId, Usage> = BTreeMap::new();
        for (key, (active, mut counters)) in increases {
            let rate = |count: u64| seconds.map_or(0.0, |seconds| count as f64 / seconds);
            let increase = &counters.totals;
            let traffic = Traffic {
                requests_per_s: rounded(rate(increase.requests)),
                errors_per_s: rounded(rate(increase.errors)),
                active,
                latency: increase
                    .latency
                    .iter()
                    .map(|it| rounded(rate(*it)))
                    .collect(),
            };
            if seconds.is_some() {
                services.entry(key.2).or_default().add(&Usage {
                    requests_per_s: Some(traffic.requests_per_s),
                    errors_per_s: Some(traffic.errors_per_s),
                    request_seconds_per_s: Some(rate(increase.latency_sum_us).round() / 1e6),
                    ..Usage::default()
                });
            }
            if let Some((_, mut earlier)) = known.remove(&key) {
                earlier
                    .tasks
                    .retain(|task, _| counters.tasks.contains_key(task));
                counters.add(&earlier);
            }
            self.routes.insert(key, (traffic, counters));
        }
        self.record_usage(window, services);
    }

    /// Returns each route's active requests and the increase of its counters since the last sample.
    fn increases(&mut self, sample: BTreeMap<String, Stats>) -> BTreeMap<Key, (u64, Counters)> {
        let earlier = std::mem::take(&mut self.processes);
        let mut increases: BTreeMap<Key, (u64, Counters)> = BTreeMap::new();
        for (process, stats) in sample {
            let mut current: BTreeMap<Key, Counters> = BTreeMap::new();
            for target in stats.targets {
                let Ok(service) = target.service.parse() else {
                    continue;
                };
                let key = (target.host.clone(), target.path.clone(), service);
                let (active, _) = increases.entry(key.clone()).or_default();
                *active = active.saturating_add(target.active);
                current.entry(key).or_default().add(&Counters::of(target));
            }
            for (key, counters) in &current {
                let before = earlier.get(&process).and_then(|it| it.get(key));
                let increase = counters.since(before.unwrap_or(&Counters::default()));
                increases.entry(key.clone()).or_default().1.add(&increase);
            }
            self.processes.insert(process, current);
        }
        increases
    }

    fn record_usage(&mut self, window: u64, services: BTreeMap<ServiceId, Usage>) {
        self.usage = Usage::default();
        // A node without routes keeps no history of them.
        if !services.is_empty() {
            services.values().for_each(|usage| self.usage.add(usage));
            self.history.record_traffic(window, &self.usage);
        }
        for (service, usage) in services {
            let (last, history) = self.services.entry(service).or_default();
            *last = window;
            history.record_traffic(window, &usage);
        }
        self.services
            .retain(|_, (last, _)| window <= *last + RETENTION_WINDOWS);
    }

    /// Returns the rates of all routes together and the figures of each, unless they are stale.
    pub(super) fn current(&self, now: u64) -> Option<(&Usage, Vec<RouteLoad>)> {
        self.last
            .filter(|(_, window)| now < window + STALE_AFTER_WINDOWS)?;
        let routes = self.routes.iter().map(|(key, (traffic, counters))| {
            let (host, path, service) = key.clone();
            let tasks = counters.tasks.iter();
            let tasks = tasks.map(|(&task, &(requests, errors))| TaskRequests {
                task,
                requests,
                errors,
            });
            RouteLoad {
                host,
                path,
                service,
                traffic: traffic.clone(),
                totals: counters.totals.clone(),
                tasks: tasks.collect(),
            }
        });
        Some((&self.usage, routes.collect()))
    }

    pub(super) const fn history(&self) -> &TrafficHistory {
        &self.history
    }

    pub(super) fn history_of(&self, service: ServiceId) -> Option<&TrafficHistory> {
        self.services.get(&service).map(|(_, history)| history)
    }
}

impl Counters {
    fn of(target: TargetStats) -> Self {
        let tasks = target.tasks.iter();
        let tasks = tasks.filter_map(|it| Some((it.task.parse().ok()?, (it.requests, it.errors))));
        Self {
            tasks: tasks.collect(),
            totals: TrafficTotals {
                requests: target.requests,
                errors: target.errors,
                latency: target.latency,
                latency_sum_us: target.latency_sum_us,
            },
        }
    }

    fn add(&mut self, other: &Self) {
        combine(&mut self.totals, &other.totals, u64::saturating_add);
        for (task, (requests, errors)) in &other.tasks {
            let sum = self.tasks.entry(*task).or_default();
            *sum = (
                sum.0.saturating_add(*requests),
                sum.1.saturating_add(*errors),
            );
        }
    }

    /// Returns the increase since `before`. A lower count of requests means that the route or the
    /// backend was removed and added again, which restarts its counters.
    fn since(&self, before: &Self) -> Self {
        let mut totals = self.totals.clone();
        if totals.requests >= before.totals.requests {
            combine(&mut totals, &before.totals, u64::saturating_sub);
        }
        let tasks = self.tasks.iter().map(|(task, &(requests, errors))| {
            let earlier = before.tasks.get(task).filter(|it| it.0 <= requests);
            let earlier = earlier.copied().unwrap_or_default();
            (
                *task,
                (requests - earlier.0, errors.saturating_sub(earlier.1)),
            )
        });
        Self {
            totals,
            tasks: tasks.collect(),
        }
    }
}

fn combine(totals: &mut TrafficTotals, other: &TrafficTotals, operation: fn(u64, u64) -> u64) {
    totals.requests = operation(totals.requests, other.requests);
    totals.errors = operation(totals.errors, other.errors);
    totals.latency_sum_us = operation(totals.latency_sum_us, other.latency_sum_us);
    totals
        .latency
        .resize(totals.latency.len().max(other.latency.len()), 0);
    for (count, theirs) in totals.latency.iter_mut().zip(&other.latency) {
        *count = operation(*count, *theirs);
    }
}

#[cfg(test)]
pub(super) mod tests {
    use swarmr_proxy::TaskStats;

    use super::super::WINDOW;
    use super::*;

    const WEB: ServiceId = ServiceId::from_bits(7);

    /// Builds a sample from each process's name and request count. A tenth of the requests have
    /// failed, and each took 2 ms.
    pub(in crate::usage) fn sample(processes: &[(&str, u64)]) -> BTreeMap<String, Stats> {
        let stats = |requests: u64| Stats {
            targets: vec![TargetStats {
                host: "shop.test".to_owned(),
                path: "/".to_owned(),
                service: WEB.to_string(),
                requests,
                errors: requests / 10,
                active: 1,
                latency: vec![0, requests],
                latency_sum_us: requests * 2_000,
                tasks: vec![TaskStats {
                    task: TaskId::of(WEB, 1).to_string(),
                    requests,
                    errors: requests / 10,
                }],
                paths: Vec::new(),
            }],
            ..Stats::default()
        };
        let processes = processes.iter();
        processes
            .map(|(name, requests)| ((*name).to_owned(), stats(*requests)))
            .collect()
    }

    #[test]
    fn totals_keep_rising_while_the_process_is_replaced() {
        let mut gauge = TrafficGauge::default();
        let start = Instant::now();
        let samples: [&[(&str, u64)]; 5] = [
            &[("old", 1_000)],
            &[("old", 1_050)],
            &[("old", 1_060), ("new", 90)],
            &[("new", 140)],
            // The route was removed and added again.
            &[("new", 10)],
        ];
        let mut seen = Vec::new();
        for (window, processes) in (0_u32..).zip(samples) {
            gauge.read(window.into(), start + WINDOW * window, sample(processes));
            let (usage, routes) = gauge.current(window.into()).unwrap();
            assert_eq!(routes[0].tasks[0].requests, routes[0].totals.requests);
            assert_eq!(routes[0].totals.latency, [0, routes[0].totals.requests]);
            seen.push((usage.requests_per_s, routes[0].totals.requests));
        }
        let expected = [
            (None, 1_000),
            (Some(10.0), 1_050),
            (Some(20.0), 1_150),
            (Some(10.0), 1_200),
            (Some(2.0), 1_210),
        ];
        assert_eq!(seen, expected);
    }

    #[test]
    fn rates_are_reported_until_they_are_stale_and_kept_in_histories() {
        let mut gauge = TrafficGauge::default();
        let start = Instant::now();
        gauge.read(0, start, sample(&[]));
        gauge.read(1, start + WINDOW, sample(&[("first", 100)]));
        let (usage, routes) = gauge.current(1).unwrap();
        assert_eq!(usage.request_seconds_per_s, Some(0.04));
        let traffic = Traffic {
            requests_per_s: 20.0,
            errors_per_s: 2.0,
            active: 1,
            latency: vec![0.0, 20.0],
        };
        assert_eq!(routes[0].traffic, traffic);
        assert_eq!(gauge.current(1 + STALE_AFTER_WINDOWS), None);
        for history in [gauge.history(), gauge.history_of(WEB).unwrap()] {
            let usage = history.traffic_over(0, 2);
            assert_eq!(
                (usage.requests_per_s, usage.errors_per_s),
                (Some(20.0), Some(2.0))
            );
        }
        gauge.read(2 + RETENTION_WINDOWS, start + WINDOW * 2, sample(&[]));
        assert!(gauge.history_of(WEB).is_none());
    }
}
