//! Sums what the nodes know about some routes' requests, as a pure function of that and of the state.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use swarmr_api_types::alert_kind::{ROUTE_ERRORS, ROUTE_SLOW};
use swarmr_api_types::http_route::RouteInfo;
use swarmr_api_types::route_stats::{RouteStats, ServiceRelease};
use swarmr_protocol::load::{
    COARSE_STEP_S, DETAILED_S, FINE_STEP_S, PATH_BYTES_MAX, PATHS_MAX, PathRequests, REMEMBERED_S,
    RequestSummary, RouteRequests,
};
use swarmr_spec::{Nanos, Timestamp};
use swarmr_state::State;

use crate::status::strain::problems_near;

const LISTED_PATHS: usize = 10;
const LISTED_RELEASES: usize = 20;
/// Bounds the work for many routes on many nodes, whose paths may all differ.
const SUMMED_PATHS_MAX: usize = 10_000;

/// The requests of some routes, while the nodes' answers are being added.
#[derive(Debug)]
pub struct RouteSums {
    pub since: Timestamp,
    pub step_s: u32,
    now: Timestamp,
    steps: Vec<RequestSummary>,
    paths: BTreeMap<String, RequestSummary>,
    troubled_at: Option<Timestamp>,
}

impl RouteSums {
    /// Chooses the finest steps that nodes keep since then, or since a day ago.
    pub fn new(since: Timestamp, now: Timestamp) -> Self {
        let length = (now - since).clamp(Nanos::ZERO, Nanos::from_secs(REMEMBERED_S as i64));
        let is_recent = length.to_std().as_secs() <= DETAILED_S;
        let step_s = if is_recent {
            FINE_STEP_S
        } else {
            COARSE_STEP_S
        };
        let step = Nanos::from_secs(step_s.into()).0;
        let start = now.0.saturating_sub(length.0);
        let since = Timestamp(start - start.rem_euclid(step));
        let count = usize::try_from((now - since).0 / step + 1).unwrap_or(0);
        Self {
            since,
            step_s,
            now,
            steps: vec![RequestSummary::default(); count],
            paths: BTreeMap::new(),
            troubled_at: None,
        }
    }

    fn step(&self) -> i64 {
        Nanos::from_secs(self.step_s.into()).0
    }

    pub fn add(&mut self, route: RouteRequests) {
        for (start, requests) in &route.steps {
            let index = usize::try_from((*start - self.since).0.div_euclid(self.step()));
            if let Some(sum) = index.ok().and_then(|it| self.steps.get_mut(it)) {
                sum.add(requests);
            }
        }
        for PathRequests { mut path, requests } in route.paths.into_iter().take(PATHS_MAX + 1) {
            let is_full = self.paths.len() >= SUMMED_PATHS_MAX && !self.paths.contains_key(&path);
            if is_full || path.len() > PATH_BYTES_MAX {
                path = String::new();
            }
            self.paths.entry(path).or_default().add(&requests);
        }
        self.troubled_at = self.troubled_at.max(route.troubled_at);
    }

    pub fn report(mut self, state: &State, routes: &[RouteInfo]) -> RouteStats {
        let targets = routes.iter().flat_map(|it| &it.targets);
        let names = BTreeSet::from_iter(targets.map(|it| it.service_name.as_str()));
        let names = Vec::from_iter(names);
        let alerts = state.alerts().filter(|it| {
            [ROUTE_SLOW.id, ROUTE_ERRORS.id].contains(&it.id.as_str())
                && names.contains(&it.about.as_str())
        });
        let alerted_at = alerts.map(|it| it.since).min();
        // Before its first request, a node may not have been counting.
        let unknown = self.steps.iter().take_while(|it| it.count() == 0).count();
        let since = self.since + Nanos(self.step() * unknown as i64);
        let paths = self.paths.into_iter();
        let mut slowest_paths =
            Vec::from_iter(paths.map(|(path, requests)| PathRequests { path, requests }));
        let failing = slowest_paths.iter().filter(|it| it.requests.errors > 0);
        let mut failing_paths = Vec::from_iter(failing.cloned());
        failing_paths.sort_by_key(|it| Reverse(it.requests.errors));
        failing_paths.truncate(LISTED_PATHS);
        slowest_paths.sort_by_cached_key(|PathRequests { requests, .. }| {
            Reverse((requests.slow, requests.latency_ms(0.99).map(|it| it as u64)))
        });
        slowest_paths.truncate(LISTED_PATHS);
        let services = names
            .iter()
            .filter(|it| state.find_service_named(it).is_some());
        RouteStats {
            routes: routes
                .iter()
                .map(|it| format!("{}{}", it.host, it.path))
                .collect(),
            services: services.map(|it| (*it).to_owned()).collect(),
            since: since.min(self.now),
            until: self.now,
            step_s: self.step_s,
            steps: self.steps.split_off(unknown),
            slowest_paths,
            failing_paths,
            releases: releases(state, &names, self.since),
            problems: problems_near(state, &names),
            logs_until: alerted_at.or(self.troubled_at).unwrap_or(self.now),
            errors: Vec::new(),
        }
    }
}

/// Returns the last revisions of these services and of the others in their stacks.
fn releases(state: &State, names: &[&str], since: Timestamp) -> Vec<ServiceRelease> {
    let stacks = names
        .iter()
        .filter_map(|it| state.find_service_named(it)?.spec.stack());
    let stacks = BTreeSet::from_iter(stacks);
    let mut releases = Vec::new();
    for service in state.services().filter(|it| !it.spec.is_temporary()) {
        let is_in_stack = service.spec.stack().is_some_and(|it| stacks.contains(it));
        if is_in_stack || names.contains(&service.name()) {
            let recent = service.revisions.iter().filter(|it| it.at >= since);
            releases.extend(recent.map(|revision| ServiceRelease {
                at: revision.at,
                service: service.name().to_owned(),
                revision: revision.number,
                cause: revision.cause.to_string(),
                image: revision.spec.task_template.container_spec.image.clone(),
            }));
        }
    }
    releases.sort_by_key(|it| it.at);
    releases.split_off(releases.len().saturating_sub(LISTED_RELEASES))
}
