//! Reports background work that keeps failing, which `status` shows as a problem of the node.

use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;

/// Records the outcome of an attempt. `activity` completes the phrase "it keeps failing at".
pub(crate) fn record_attempt(
    description: &watch::Sender<NodeDescription>,
    activity: &str,
    error: Option<&str>,
) {
    description
        .send_if_modified(|description| description.condition.record_attempt(activity, error));
}

/// One task's part in an activity. Its failure ends with the task, and its success does not hide the
/// failure of another.
pub(crate) struct TaskActivity {
    description: watch::Sender<NodeDescription>,
    name: &'static str,
    is_failing: bool,
}

impl TaskActivity {
    pub(crate) const fn new(
        description: watch::Sender<NodeDescription>,
        name: &'static str,
    ) -> Self {
        Self {
            description,
            name,
            is_failing: false,
        }
    }

    pub(crate) fn record(&mut self, error: Option<&str>) {
        if self.is_failing || error.is_some() {
            record_attempt(&self.description, self.name, error);
        }
        self.is_failing = error.is_some();
    }
}

impl Drop for TaskActivity {
    fn drop(&mut self) {
        self.record(None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_outlasts_other_tasks_but_not_its_own() {
        let description = watch::Sender::new(NodeDescription::default());
        let mut failing = TaskActivity::new(description.clone(), "saving");
        failing.record(Some("no space"));
        TaskActivity::new(description.clone(), "saving").record(None);
        assert_eq!(description.borrow().condition.failing_loops.len(), 1);
        drop(failing);
        assert!(description.borrow().condition.failing_loops.is_empty());
    }
}
