//! Scrapes custom metrics from the tasks of services that autoscale on them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use swarmr_spec::extension::{MetricTarget, MetricsEndpoint};
use swarmr_spec::{ServiceSpec, TaskId};
use swarmr_state::objects::task::ContainerStatus;
use tokio::time::Instant;

use super::Meter;
use super::scraped::Told;

/// Scrape interval, as is customary for Prometheus endpoints.
const ASK_EVERY: Duration = Duration::from_secs(15);
/// Number of concurrent scrapes.
const AT_ONCE: usize = 16;

/// A task that exposes custom metrics.
struct Teller {
    task: TaskId,
    container: ContainerStatus,
    spec: Arc<ServiceSpec>,
}

impl Meter {
    pub(super) async fn ask_tasks(&self) {
        let mut rounds = self.every(ASK_EVERY);
        loop {
            rounds.tick().await;
            let tellers = self.tellers();
            let asked = futures::stream::iter(tellers).map(|teller| self.ask(teller));
            let told: Vec<_> = asked.buffer_unordered(AT_ONCE).collect().await;
            // A failed scrape discards the task's earlier metrics.
            self.readings().told = told.into_iter().flatten().collect();
        }
    }

    fn tellers(&self) -> Vec<Teller> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let specs = assignment.specs.iter();
        let specs = specs.filter(|it| wanted(&it.spec).is_some());
        let specs: BTreeMap<_, _> = specs
            .map(|it| ((it.service, it.spec_version), &it.spec))
            .collect();
        if specs.is_empty() {
            return Vec::new();
        }
        let running: BTreeMap<_, _> = self.board.running().into_iter().collect();
        let tellers = assignment.tasks.iter().filter_map(|task| {
            let spec = specs.get(&(task.service, task.spec_version))?;
            Some(Teller {
                task: task.id,
                container: running.get(&task.id)?.clone(),
                spec: Arc::clone(spec),
            })
        });
        tellers.collect()
    }

    async fn ask(&self, teller: Teller) -> Option<(TaskId, Told)> {
        let task = teller.task;
        let (from, metrics) = wanted(&teller.spec)?;
        match self.runtime.told(&teller.container, from).await {
            Ok(text) => {
                // Copy the previous values, so that the lock is not held while a long response is
                // parsed.
                let before = self.readings().told.get(&task).cloned();
                let told = Told::read(&text, metrics, Instant::now(), before.as_ref());
                Some((task, told))
            }
            Err(why) => {
                tracing::debug!(%task, why, "it tells no figures");
                None
            }
        }
    }
}

/// Returns a service's metrics endpoint and the metrics that it scales on.
fn wanted(spec: &ServiceSpec) -> Option<(&MetricsEndpoint, &[MetricTarget])> {
    let autoscale = spec.autoscale()?;
    let from = autoscale.metrics_from.as_ref()?;
    let metrics = autoscale.metrics.as_slice();
    (!metrics.is_empty()).then_some((from, metrics))
}
