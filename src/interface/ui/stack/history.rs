//! What a stack's page reads beyond the state: its operations, its alerts and the log of a failed release.

use std::time::Duration;

use swarmr_api_types::Event;
use swarmr_api_types::operation::Operation;
use swarmr_http_server::InProcessClient;
use swarmr_spec::TaskId;
use swarmr_state::Alert;

use crate::context::QuerySchedule;
use crate::feed::past_alerts;
use crate::outcome::log_tail;
use crate::view::View;

/// The rest of the page waits meanwhile.
const DEADLINE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Default)]
pub(crate) struct History {
    pub(crate) operations: Vec<Operation>,
    /// Why the operations could not be read.
    pub(crate) error: Option<String>,
    /// Those of all stacks.
    pub(crate) alerts: Vec<Alert>,
    pub(crate) alert_events: Vec<Event>,
    /// The end of the log of the task that has failed the newest release.
    pub(crate) log: Vec<String>,
}

#[derive(Debug, Default)]
pub(crate) struct HistoryCache {
    schedule: QuerySchedule,
    failed_task: Option<TaskId>,
    history: History,
}

impl HistoryCache {
    pub(crate) async fn fetch(&mut self, api: &InProcessClient, view: &View) -> History {
        let View::Stack(stack) = view else {
            return History::default();
        };
        let state = api.state();
        let history = &mut self.history;
        let is_due = self.schedule.due().is_some();
        if is_due {
            let (report, events) = tokio::join!(api.status(), past_alerts(api));
            history.alerts = report.alerts;
            history.alert_events = events;
            self.schedule.finish(true);
        }
        let has_operations = state.operations().any(|it| it.spec.stacks.contains(stack));
        if has_operations {
            let client = api.client().with_deadline(DEADLINE);
            let listed = client.operations(&[("stack", stack.as_str())]).await;
            history.error = listed.as_ref().err().map(ToString::to_string);
            if let Ok(operations) = listed {
                history.operations = operations.unwrap_or_default();
            }
        }
        let failure = state
            .newest_release(stack)
            .and_then(|it| it.failure.as_ref());
        let task = failure.and_then(|it| it.task);
        if task != self.failed_task || (is_due && history.log.is_empty()) {
            self.failed_task = task;
            history.log = match failure.zip(task) {
                Some((failure, task)) => log_tail(api, &failure.service, task).await,
                None => Vec::new(),
            };
        }
        history.clone()
    }
}
