//! Reports an engine that is down or does not answer, and which containers have survived it. Also
//! reports the containers that it shows as running although they are frozen or disconnected.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_runtime::Runtime;
use swarmr_spec::TaskId;
use swarmr_state::objects::condition::EngineOutage;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::ContainerStatus;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use crate::node::engine::EngineState;
use crate::task::status_table::TaskStatusTable;

const PING_INTERVAL: Duration = Duration::from_secs(3);
/// The deadline of a ping. An engine that has missed one has been unavailable for [`REPORT_AFTER`].
const PING_TIMEOUT: Duration = Duration::from_secs(5);
/// An outage is reported once the engine's last answer is this old.
const REPORT_AFTER: Duration = Duration::from_secs(8);
const OUTAGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A node's description has a size limit.
const REASON_BYTES_MAX: usize = 512;

pub(crate) struct EngineMonitor {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) statuses: Arc<TaskStatusTable>,
    pub(crate) description: watch::Sender<NodeDescription>,
}

impl EngineMonitor {
    pub(crate) async fn run(mut self) {
        let mut last_response_at = Instant::now();
        loop {
            let delay = match self.failure().await {
                None => {
                    last_response_at = Instant::now();
                    super::update(&self.description, |it| it.engine_outage = None);
                    PING_INTERVAL
                }
                Some(reason) => {
                    let running_tasks = self.running_tasks().await;
                    if last_response_at.elapsed() >= REPORT_AFTER {
                        self.report(reason, running_tasks);
                    }
                    OUTAGE_CHECK_INTERVAL
                }
            };
            tokio::select! {
                () = tick::sleep(delay) => {}
                Ok(()) = self.engine.changed() => {}
            }
        }
    }

    /// Returns why the engine is unavailable, or `None` if it answers.
    async fn failure(&mut self) -> Option<String> {
        let state = self.engine.borrow_and_update().clone();
        let no_response = || "it does not answer".to_owned();
        if !state.up {
            return Some(
                Some(state.reason)
                    .filter(|it| !it.is_empty())
                    .unwrap_or_else(no_response),
            );
        }
        match timeout(PING_TIMEOUT, self.runtime.ping()).await {
            Ok(result) => result.err().map(|error| error.to_string()),
            Err(_) => Some(no_response()),
        }
    }

    /// Asks the kernel which containers still run. The others are taken out of load balancing at once.
    async fn running_tasks(&self) -> BTreeSet<TaskId> {
        let (tasks, containers): (Vec<TaskId>, Vec<ContainerStatus>) =
            self.statuses.running().into_iter().unzip();
        let counters = self.runtime.counters(&containers).await;
        let mut running = BTreeSet::new();
        for (task, counters) in tasks.into_iter().zip(counters) {
            if counters.is_some() {
                running.insert(task);
            } else {
                self.statuses.set_dead(task, true);
            }
        }
        running
    }

    fn report(&self, mut reason: String, running_tasks: BTreeSet<TaskId>) {
        reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
        super::update(&self.description, |condition| {
            // The first reason is kept, because every change is a write on all managers.
            let first_reason = condition.engine_outage.take().map(|it| it.reason);
            condition.engine_outage = Some(EngineOutage {
                reason: first_reason.unwrap_or(reason),
                running_tasks,
            });
        });
    }
}
