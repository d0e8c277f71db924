//! Feeds the samples to the rules about slow routes and exhausted limits, with the services' thresholds.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use swarmr_proxy::Stats;
use swarmr_spec::ServiceId;
use swarmr_spec::extension::AlertThresholds;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::strain::Strain;

use super::Meter;
use super::limits::LimitWatch;
use super::requests::{Moment, RequestLog};

#[derive(Debug, Default)]
pub(super) struct StrainGauge {
    pub(super) limits: LimitWatch,
    pub(super) requests: RequestLog,
    /// Those of the routed services that have their own.
    thresholds: BTreeMap<ServiceId, AlertThresholds>,
    followed: Weak<Assignment>,
    /// An adopted proxy has counted for an unknown time, so the first counts are dropped.
    has_asked_proxy: bool,
}

impl StrainGauge {
    /// Takes the limits and thresholds from an assignment, unless that is the same as before.
    pub(super) fn follow(&mut self, assignment: Option<&Arc<Assignment>>) {
        let is_new = |it: &&Arc<Assignment>| Arc::as_ptr(it) != self.followed.as_ptr();
        let Some(assignment) = assignment.filter(is_new) else {
            return;
        };
        self.followed = Arc::downgrade(assignment);
        self.limits.follow(assignment);
        let routes = assignment.routing.routes.iter();
        let own = routes.filter_map(|it| Some((it.service, it.alerts.as_deref()?.clone())));
        self.thresholds = own.collect();
    }
}

impl Meter {
    /// Records the counts by path. A proxy gives each out only once, so all of its answers belong here.
    pub(crate) fn record_requests(&self, processes: &BTreeMap<String, Stats>) {
        let assignment = self.assignment.borrow().clone();
        let now = Moment {
            window: self.window(),
            at: self.clock.now(),
        };
        let mut readings = self.readings();
        let strain = &mut readings.strain;
        if !std::mem::replace(&mut strain.has_asked_proxy, true) {
            return;
        }
        let targets = processes.values().flat_map(|it| &it.targets);
        for target in targets.filter(|it| !it.paths.is_empty()) {
            if let Ok(service) = target.service.parse::<ServiceId>() {
                strain.follow(assignment.as_ref());
                let thresholds = strain.thresholds.get(&service);
                strain.requests.record(now, service, target, thresholds);
            }
        }
    }

    /// Returns what is slow or overloaded on this node.
    pub(crate) fn strain(&self) -> Strain {
        let now = self.window();
        let readings = self.readings();
        let StrainGauge {
            limits, requests, ..
        } = &readings.strain;
        let tasks = limits.findings(|task| {
            let gauge = readings.tasks.get(&task);
            gauge.is_some_and(|it| it.usage(now).is_some())
        });
        Strain {
            slow_routes: requests.slow_routes(),
            tasks,
            lacks_cpu: limits.node_lacks_cpu(),
        }
    }
}
