//! The autoscaler: computes a service's replica count, and the reason for it, from task metrics.
//!
//! For each target (such as CPU usage), it computes the number of replicas at which the target
//! would be met exactly, and it takes the highest number. Scaling up is immediate, but is
//! rate-limited and never exceeds what the nodes can run. Scaling down happens only after the
//! replicas have been unneeded for the whole scale-down window. Missing metrics never cause a
//! scale-down. All history is replicated (`Service::scaling`), so a new leader continues where the
//! old one stopped.

mod advice;
mod capacity;
mod needs;
mod traffic;

use std::collections::BTreeMap;

pub use advice::{Advice, Restraint};
pub use needs::Need;
pub use traffic::{RoutedTraffic, add_routed_traffic};

use swarmr_spec::{Nanos, ServiceId, TaskId, Timestamp};
use swarmr_state::command::ServiceScaling;
use swarmr_state::{Service, State};

/// The rate limit for scaling up: within this period, the replica count may double or grow by
/// `SCALE_UP_STEP`, whichever is more.
const SCALE_UP_PERIOD: Nanos = Nanos::from_secs(15);
const SCALE_UP_STEP: u64 = 4;

/// The metrics of one task, as far as they are known.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct ScalingMetrics {
    pub cores: Option<f64>,
    pub memory_bytes: Option<u64>,
    /// New connections per second or, for a routed service, the task's share of the requests.
    pub connections_per_s: Option<f64>,
    /// Incoming connections that are open or were closed recently.
    pub callers: Option<u64>,
    /// The custom metrics that the task exposes.
    pub custom: BTreeMap<String, f64>,
}

/// Metrics by task. A task without an entry has reported nothing.
pub type Measured = BTreeMap<TaskId, ScalingMetrics>;

/// Computes the recommended replica count of a service. Returns `None` if it is not autoscaled.
pub fn autoscale(
    state: &State,
    service: ServiceId,
    measured: &Measured,
    now: Timestamp,
) -> Option<Advice> {
    let service = state.service(service)?;
    let autoscale = service.spec.autoscale()?;
    let current = service.spec.replicas()?;
    let now = now.max(state.clock());
    let window = autoscale.scale_down_after();
    let needs = needs::of(state, service, autoscale, measured, now);
    // A task that is paused stays a replica. Its node pauses and resumes it.
    let is_idle = !autoscale.pauses() && needs::is_idle(state, service, measured);
    let mut advice = Advice::new(current, autoscale.bounds(now), needs, is_idle);
    if service.stopped {
        advice.replicas = current;
        advice.held = Some(Restraint::Stopped);
        return Some(advice);
    }
    if advice.replicas < current && is_rolling(service) {
        // During an update, some tasks carry the load of those being replaced.
        advice.hold(current, Restraint::Update);
    }
    let mut scaling = service.scaling.clone();
    if advice.held.is_none() {
        scaling.note(now, advice.replicas, current, window);
    }
    if advice.replicas > current {
        let before = scaling.before(Timestamp(now.0.saturating_sub(SCALE_UP_PERIOD.0)));
        let before = before.unwrap_or(current);
        let limit = before
            .saturating_mul(2)
            .max(before.saturating_add(SCALE_UP_STEP));
        let limit = limit.max(advice.bounds.min).max(current);
        if advice.replicas > limit {
            advice.hold(limit, Restraint::Pace);
        }
        let (limit, why) = capacity::placeable(state, service, advice.replicas, now);
        if limit < advice.replicas {
            advice.hold(limit.max(current), Restraint::NoRoom(why));
        }
    } else if let Some(highest) = scaling.highest(now, window) {
        let highest = highest.min(current).min(advice.bounds.max);
        if highest > advice.replicas {
            advice.hold(highest, Restraint::Window(window));
        }
    }
    if advice.replicas != current || scaling.peaks != service.scaling.peaks {
        advice.change = Some(ServiceScaling {
            service: service.id,
            seen: service.scaling.written,
            peaks: scaling.peaks,
            scale: (advice.replicas != current).then(|| (advice.replicas, advice.why(window))),
        });
    }
    Some(advice)
}

/// Returns the change that scales a service up from zero after an incoming connection.
pub fn wake(state: &State, service: ServiceId, now: Timestamp) -> Option<ServiceScaling> {
    let service = state.service(service)?;
    let autoscale = service.spec.autoscale()?;
    let is_scaled_to_zero = service.spec.replicas() == Some(0) && !service.stopped;
    let replicas = autoscale.bounds(now.max(state.clock())).nearest(1);
    is_scaled_to_zero.then(|| ServiceScaling {
        service: service.id,
        seen: service.scaling.written,
        peaks: Vec::new(),
        scale: Some((replicas, "incoming connection".to_owned())),
    })
}

/// Returns whether tasks are being replaced. An update that is on hold does not count, because it
/// may wait for days. Nor does a Kubernetes workload's that has missed its deadline.
fn is_rolling(service: &Service) -> bool {
    let rollout = service.rollout.as_ref();
    let rollout = rollout
        .filter(|it| it.overdue.is_empty() || service.spec.semantics().applies_failure_policy);
    rollout.is_some_and(|rollout| rollout.state.is_active() && rollout.hold.is_none())
}
