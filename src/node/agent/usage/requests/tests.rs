//! Simulates a site's traffic, healthy and not.

use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use swarmr_protocol::load::{LatencyBuckets, Subject};

use super::*;

const WEB: ServiceId = ServiceId::from_bits(7);

/// Sorts pairs of a wait in milliseconds and a number of requests into buckets.
pub(super) fn buckets(waits: &[(u32, u32)]) -> LatencyBuckets {
    let mut buckets = LatencyBuckets::default();
    for (ms, count) in waits {
        buckets[LATENCY_BOUNDS_MS.partition_point(|bound| bound < ms)] += count;
    }
    buckets
}

fn stats(path: &str, waits: &[(u32, u32)]) -> PathStats {
    PathStats {
        path: path.to_owned(),
        max_ms: waits.iter().map(|it| it.0).max().unwrap_or(0),
        latency: buckets(waits),
        ..PathStats::default()
    }
}

struct Site {
    log: RequestLog,
    window: u64,
    random: StdRng,
    thresholds: Option<AlertThresholds>,
}

impl Site {
    fn new(seed: u64) -> Self {
        Self {
            log: RequestLog::default(),
            window: 0,
            random: StdRng::seed_from_u64(seed),
            thresholds: None,
        }
    }

    /// Returns waits around `median_ms`, of which one in a thousand is ten times as long.
    fn waits(&mut self, count: u32, median_ms: f64) -> Vec<(u32, u32)> {
        let wait = |_| {
            let tail = 1.0 / (1.0 - self.random.random::<f64>());
            ((median_ms * (tail / 2.0).powf(0.37)) as u32, 1)
        };
        (0..count).map(wait).collect()
    }

    /// Returns a window of a load that follows the time of day, and has bursts and short stalls.
    fn healthy(&mut self) -> Vec<PathStats> {
        let phase = self.window as f64 / DAY as f64 * std::f64::consts::PI;
        let is_burst = self.window % 500 >= 470;
        let load = (1.0 + 15.0 * phase.sin().abs()) * if is_burst { 5.0 } else { 1.0 };
        let count = (load * self.random.random_range(0.5..1.5)) as u32;
        let factor = if is_burst { 3.0 } else { 1.0 };
        let mut pages = self.waits(count, 30.0 * factor);
        if self.random.random_bool(0.002) {
            pages.push((3000, count));
        }
        let misses = u32::from(self.random.random_bool(0.1));
        let search = self.waits(count / 2, 80.0 * factor);
        let polls = [(self.random.random_range(10..25_000), 1), (25_000, 2)];
        let article = format!("GET /blog/{}", self.window);
        let mut paths = vec![
            stats("GET /", &pages),
            stats("GET /search", &[search, vec![(2000, misses)]].concat()),
            stats("GET /poll", &polls),
        ];
        if self.window.is_multiple_of(10) {
            paths.push(stats(&article, &self.waits(1, 60.0)));
        }
        if self.random.random_bool(0.01) {
            paths.push(stats("POST /export", &self.waits(1, 15_000.0)));
        }
        // A release has added another long poll.
        if self.window > DAY / 2 {
            paths.push(stats("GET /updates", &[(50_000, 10)]));
        }
        paths
    }

    /// Records one window, and returns whether the route is slow.
    fn step(&mut self, paths: Vec<PathStats>) -> bool {
        let now = Moment {
            window: self.window,
            at: Timestamp(0) + Nanos::from_secs((self.window * WINDOW_S) as i64),
        };
        let target = TargetStats {
            host: "shop.test".to_owned(),
            path: "/".to_owned(),
            paths,
            ..TargetStats::default()
        };
        self.log.record(now, WEB, &target, self.thresholds.as_ref());
        self.log.advance(self.window);
        self.window += 1;
        !self.log.slow_routes().is_empty()
    }

    /// Adds `extra` to the healthy load, and returns the verdict of each window.
    fn run(&mut self, windows: u64, extra: &[PathStats]) -> Vec<bool> {
        let step = |_| {
            let paths = [self.healthy(), extra.to_vec()].concat();
            self.step(paths)
        };
        (0..windows).map(step).collect()
    }

    fn history(&self, step_s: u32) -> RouteRequests {
        let query = HistoryQuery {
            of: Subject::Requests(WEB),
            since: Timestamp(0),
            step_s,
        };
        self.log.history(WEB, query).remove(0)
    }
}

#[test]
fn a_day_of_healthy_uneven_load_is_never_slow_and_takes_bounded_memory() {
    for seed in 0..3 {
        let mut site = Site::new(seed);
        let slow = site.run(DAY + 200, &[]).iter().position(|it| *it);
        assert_eq!(slow, None, "seed {seed}");
        let day = site.history(COARSE_STEP_S);
        assert_eq!((day.steps.len(), day.paths.len()), (145, PATHS_MAX));
        assert_eq!(site.history(FINE_STEP_S).steps.len(), 61);
        site.log.advance(site.window + DAY);
        assert!(site.log.0.is_empty());
    }
}

#[test]
fn each_slowdown_is_found_within_a_minute_and_holds_until_it_ends() {
    let fast = [stats("GET /cart", &[(20, 2)])];
    let timeouts = PathStats {
        timeouts: 1,
        ..stats("GET /new", &[(60_000, 1)])
    };
    let slow_query = |ms| stats("GET /cart", &[(ms, 1)]);
    for trouble in [slow_query(1500), slow_query(30_000), timeouts] {
        let mut site = Site::new(1);
        // The first incident must not make the second look usual.
        for _ in 0..2 {
            let before = site.run(5 * MINUTE, &fast);
            assert!(!before[MINUTE as usize..].contains(&true), "{trouble:?}");
            let during = site.run(20 * MINUTE, std::slice::from_ref(&trouble));
            assert!(!during[MINUTE as usize..].contains(&false), "{trouble:?}");
            assert_eq!(site.log.slow_routes()[0].has_timeouts, trouble.timeouts > 0);
        }
        let paths = site.history(FINE_STEP_S).paths;
        let worst = paths.iter().max_by_key(|it| it.requests.slow).unwrap();
        assert_eq!(worst.path, trouble.path);
    }
}

#[test]
fn paths_that_never_recur_are_judged_together() {
    let mut site = Site::new(1);
    let mut visit = |ms| {
        let path = format!("GET /blog/{}", site.window);
        site.step(vec![stats(&path, &[(ms, 1)])])
    };
    assert!(!(0..5 * MINUTE).any(|_| visit(20)));
    assert!((0..MINUTE).any(|_| visit(4000)));
}

#[test]
fn a_service_sets_its_own_thresholds() {
    for (latency_ms, ignored, wait_ms, expected) in [
        (Some(250), "/other", 300, true),
        (Some(250), "/cart", 300, false),
        (Some(5000), "/other", 4000, false),
        (Some(0), "/other", 30_000, false),
        (None, "/other", 4000, true),
        (None, "/cart", 4000, false),
    ] {
        let mut site = Site::new(1);
        site.thresholds = Some(AlertThresholds {
            latency: latency_ms.map(Nanos::from_millis),
            ignore_paths: vec![ignored.to_owned()],
            ..AlertThresholds::default()
        });
        let mut visit = |ms| site.step(vec![stats("GET /cart/*", &[(ms, 5)])]);
        assert!(!(0..5 * MINUTE).any(|_| visit(20)));
        let is_slow = (0..MINUTE).any(|_| visit(wait_ms));
        assert_eq!(is_slow, expected, "{latency_ms:?} {ignored}");
    }
}

#[test]
fn every_threshold_is_the_bound_of_a_bucket() {
    assert!(LATENCY_BOUNDS_MS.ends_with(&AlertThresholds::LATENCIES_MS));
}
