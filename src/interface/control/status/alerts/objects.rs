//! Reuses the findings about services, routes and volumes while only the time passes.

use swarmr_api_types::status::StatusReport;
use swarmr_state::State;
use swarmr_state::objects::alert::Alert;

use crate::status::describe_objects;

/// The findings are reused once for this many services and tasks, so an idle check's cost is level.
const OBJECTS_PER_REUSE: usize = 250;
/// Bounds the delay of a finding that time alone causes, such as an expiring certificate.
const REUSES_MAX: usize = 5;

#[derive(Debug, Default)]
pub(super) struct ObjectFindings {
    /// The log index of the state that they were found in.
    index: u64,
    alerts: Vec<Alert>,
    reuses_left: usize,
}

impl ObjectFindings {
    pub(super) fn add_to(&mut self, state: &State, report: &mut StatusReport) {
        // An alert must never be raised from an old finding.
        let is_firing = |alert: &Alert| state.alert(&alert.key()).is_some();
        if self.index == state.index() && self.reuses_left > 0 && self.alerts.iter().all(is_firing)
        {
            self.reuses_left -= 1;
            report.alerts.extend_from_slice(&self.alerts);
            return;
        }
        let earlier = report.alerts.len();
        describe_objects(state, report);
        let objects = state.services().len() + state.task_count();
        *self = Self {
            index: state.index(),
            alerts: report.alerts[earlier..].to_vec(),
            reuses_left: REUSES_MAX.min(objects / OBJECTS_PER_REUSE),
        };
    }
}
