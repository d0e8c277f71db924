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
use super::scraped::ScrapedMetrics;

/// Scrape interval, as is customary for Prometheus endpoints.
const SCRAPE_INTERVAL: Duration = Duration::from_secs(15);
/// Number of concurrent scrapes.
const CONCURRENT_SCRAPES: usize = 16;

/// A task that exposes custom metrics.
struct ScrapeTarget {
    task: TaskId,
    container: ContainerStatus,
    spec: Arc<ServiceSpec>,
}

impl Meter {
    pub(super) async fn scrape_tasks(&self) {
        let mut rounds = self.ticker(SCRAPE_INTERVAL);
        loop {
            rounds.tick().await;
            let targets = self.targets();
            let scrapes = futures::stream::iter(targets).map(|target| self.scrape_task(target));
            let scraped: Vec<_> = scrapes.buffer_unordered(CONCURRENT_SCRAPES).collect().await;
            // A failed scrape discards the task's earlier metrics.
            self.readings().told = scraped.into_iter().flatten().collect();
        }
    }

    fn targets(&self) -> Vec<ScrapeTarget> {
        let Some(assignment) = self.assignment.borrow().clone() else {
            return Vec::new();
        };
        let specs = assignment.specs.iter();
        let specs = specs.filter(|it| scrape_config(&it.spec).is_some());
        let specs: BTreeMap<_, _> = specs
            .map(|it| ((it.service, it.spec_version), &it.spec))
            .collect();
        if specs.is_empty() {
            return Vec::new();
        }
        let running: BTreeMap<_, _> = self.statuses.running().into_iter().collect();
        let targets = assignment.tasks.iter().filter_map(|task| {
            let spec = specs.get(&(task.service, task.spec_version))?;
            Some(ScrapeTarget {
                task: task.id,
                container: running.get(&task.id)?.clone(),
                spec: Arc::clone(spec),
            })
        });
        targets.collect()
    }

    async fn scrape_task(&self, target: ScrapeTarget) -> Option<(TaskId, ScrapedMetrics)> {
        let task = target.task;
        let (from, metrics) = scrape_config(&target.spec)?;
        match self.runtime.told(&target.container, from).await {
            Ok(text) => {
                // Copy the previous values, so that the lock is not held while a long response is
                // parsed.
                let before = self.readings().told.get(&task).cloned();
                let scraped = ScrapedMetrics::read(&text, metrics, Instant::now(), before.as_ref());
                Some((task, scraped))
            }
            Err(why) => {
                tracing::debug!(%task, why, "cannot scrape the task's metrics");
                None
            }
        }
    }
}

/// Returns a service's metrics endpoint and the metrics that it scales on.
fn scrape_config(spec: &ServiceSpec) -> Option<(&MetricsEndpoint, &[MetricTarget])> {
    let autoscale = spec.autoscale()?;
    let from = autoscale.metrics_from.as_ref()?;
    let metrics = autoscale.metrics.as_slice();
    (!metrics.is_empty()).then_some((from, metrics))
}
