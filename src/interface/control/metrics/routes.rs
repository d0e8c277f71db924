//! Metrics of HTTP routes. Performs no I/O.

use std::collections::BTreeMap;
use std::time::Duration;

use swarmr_metrics::table::{
    ROUTE_ACTIVE, ROUTE_CERTIFICATE_EXPIRY, ROUTE_ERRORS, ROUTE_REQUEST, ROUTE_REQUESTS,
};
use swarmr_metrics::{Distribution, Page};
use swarmr_protocol::load::{LATENCY_BOUNDS_MS, RouteLoad, TrafficTotals};
use swarmr_spec::routing::CertificateSource;
use swarmr_state::State;
use swarmr_state::assignment::AssignedRoute;

use crate::certificates::served_validity;

/// Adds the traffic of this node's proxy. `assigned` supplies the services' names.
pub fn collect_traffic(loads: &[RouteLoad], assigned: &[AssignedRoute], page: &mut Page) {
    let names = assigned.iter().map(|it| (it.service, &*it.service_name));
    let names: BTreeMap<_, _> = names.collect();
    for load in loads {
        let Some(service) = names.get(&load.service) else {
            continue;
        };
        let labels = [&*load.host, &*load.path, *service];
        page.add(ROUTE_REQUESTS, &labels, load.totals.requests);
        page.add(ROUTE_ERRORS, &labels, load.totals.errors);
        page.add(ROUTE_ACTIVE, &labels, load.traffic.active);
        page.add_times(ROUTE_REQUEST, &labels, &latency(&load.totals));
    }
}

fn latency(totals: &TrafficTotals) -> Distribution {
    let mut so_far = 0;
    let within = LATENCY_BOUNDS_MS.iter().enumerate().map(|(bucket, bound)| {
        so_far += totals.latency.get(bucket).copied().unwrap_or_default();
        (Duration::from_millis((*bound).into()), so_far)
    });
    Distribution {
        within: within.collect(),
        count: totals.latency.iter().sum(),
        sum: Duration::from_micros(totals.latency_sum_us),
    }
}

pub(super) fn collect_certificates(state: &State, page: &mut Page) {
    for (host, source) in state.certificate_hosts() {
        let Some(validity) = served_validity(state, &host, &source) else {
            continue;
        };
        let source = match source {
            CertificateSource::Acme => "acme",
            CertificateSource::Cluster => "cluster",
            CertificateSource::Secret(_) | CertificateSource::KubernetesSecret(_) => "secret",
        };
        let expiry = validity.not_after.0 / 1_000_000_000;
        page.add(ROUTE_CERTIFICATE_EXPIRY, &[&host, source], expiry);
    }
}
