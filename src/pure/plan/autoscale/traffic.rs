//! Turns the requests that the nodes' proxies route to a service into metrics of its tasks.

use swarmr_spec::ServiceId;
use swarmr_state::State;

use super::{Measured, needs};

/// The routed requests of one service, summed over all nodes.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct RoutedTraffic {
    pub requests_per_s: f64,
    /// Requests that are in flight, or held until the service has a task.
    pub active: u64,
    /// Whether some nodes did not report, so that the figures may be too low.
    pub is_partial: bool,
}

/// Replaces the connection rate of each serving task with its share of the routed requests, and
/// counts those requests as callers. The proxies reuse their connections, so connections do not
/// reflect the load.
pub fn add_routed_traffic(
    state: &State,
    service: ServiceId,
    traffic: RoutedTraffic,
    measured: &mut Measured,
) {
    let Some(service) = state.service(service) else {
        return;
    };
    let target = service.spec.autoscale().and_then(|it| it.requests_per_s);
    let share = traffic.requests_per_s / needs::serving(state, service).count() as f64;
    // A lower bound can justify more replicas, but not fewer.
    let is_usable = !traffic.is_partial || target.is_some_and(|target| share >= target);
    let is_busy = traffic.active > 0 || traffic.requests_per_s > 0.0;
    for task in needs::serving(state, service) {
        let metrics = measured.entry(task.id).or_default();
        metrics.connections_per_s = is_usable.then_some(share);
        if is_busy {
            metrics.callers = Some(metrics.callers.unwrap_or(0).max(1));
        } else if traffic.is_partial {
            metrics.callers = None;
        }
    }
}
