//! Evicts the tasks that exceed a limit on disk space, or that fill one of the node's disks (`low_disk`).

mod low_disk;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_runtime::Runtime;
use swarmr_spec::{ServiceSpec, TaskId};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::task::EVICTED;
use swarmr_volume::TreeUsage;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::images::ImageCollector;
use crate::logs::RetainedLogs;
use crate::task::pod::record::PodRecord;
use crate::task::status_table::TaskStatusTable;
use crate::task::workload::termination::MESSAGE_VOLUME;
use crate::worker::storage::TaskStorage;

const CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// The pause is at least this many times as long as the measurements, which walk directories.
const IDLE_FACTOR: u32 = 10;
/// The time in which an evicted task stops and its files are deleted.
const EVICTION_SETTLE_TIME: Duration = Duration::from_secs(15);

pub(crate) struct Evictor {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) logs: Arc<RetainedLogs>,
    pub(crate) collector: Option<Arc<ImageCollector>>,
    pub(crate) storage: Option<Arc<TaskStorage>>,
    pub(crate) statuses: Arc<TaskStatusTable>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) description: watch::Receiver<NodeDescription>,
    pub(crate) evictions: watch::Sender<BTreeMap<TaskId, String>>,
}

/// The disk space that one task uses.
#[derive(Debug, Default)]
struct TaskUsage {
    /// By the names of its scratch volumes.
    volumes: BTreeMap<String, TreeUsage>,
    /// The writable layers, by the names of its containers.
    layers: BTreeMap<String, u64>,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Reason {
    #[error("scratch volume {name} uses {}, and its limit is {}", mib(*used), mib(*limit))]
    Volume { name: String, used: u64, limit: u64 },
    #[error("container {name} uses {} of ephemeral storage, and its limit is {}", mib(*used), mib(*limit))]
    Container { name: String, used: u64, limit: u64 },
    #[error("the task uses {} of ephemeral storage, and its containers' limits total {}", mib(*used), mib(*limit))]
    Task { used: u64, limit: u64 },
    #[error("the node's disk is low, and this task uses the most: {} in its containers, logs and scratch volumes", mib(*.0))]
    LowDisk(u64),
    #[error("the node's disk is low on inodes, and this task's scratch volumes use the most: {0}")]
    LowInodes(u64),
}

fn mib(bytes: u64) -> String {
    format!("{:.1} MiB", bytes as f64 / f64::from(1 << 20))
}

impl Evictor {
    pub(crate) async fn run(self) {
        let mut delay = CHECK_INTERVAL;
        let mut relief_due_at = Instant::now();
        loop {
            tick::sleep(delay).await;
            let started_at = Instant::now();
            let mut reasons = self.check_limits().await;
            let pressures = self.pressures();
            if reasons.is_empty() && !pressures.is_empty() && started_at >= relief_due_at {
                reasons.extend(self.relieve(&pressures).await);
                // This measures every container, and a disk can stay low for days.
                relief_due_at = Instant::now() + EVICTION_SETTLE_TIME;
            }
            delay = CHECK_INTERVAL
                .max(started_at.elapsed() * IDLE_FACTOR)
                .min(EVICTION_SETTLE_TIME * 4);
            if !reasons.is_empty() {
                // The next task must not be evicted for the space that these are about to free.
                delay = delay.max(EVICTION_SETTLE_TIME);
            }
            let errors = reasons.into_iter().map(|(task, reason)| {
                tracing::warn!(%task, %reason, "evicting a task");
                (task, format!("{EVICTED}{reason}"))
            });
            let errors: BTreeMap<TaskId, String> = errors.collect();
            if *self.evictions.borrow() != errors {
                self.evictions.send_replace(errors);
            }
        }
    }

    async fn check_limits(&self) -> BTreeMap<TaskId, Reason> {
        let mut reasons = BTreeMap::new();
        let Some(assignment) = self.assignment.borrow().clone() else {
            return reasons;
        };
        let uses_disk = |spec: &ServiceSpec| {
            total_limit(spec).is_some() || scratch_volumes(spec).next().is_some()
        };
        let specs = assignment.specs.iter().filter(|it| uses_disk(&it.spec));
        let specs: BTreeMap<_, _> = specs
            .map(|it| ((it.service, it.spec_version), &it.spec))
            .collect();
        if specs.is_empty() {
            return reasons;
        }
        for task in &assignment.tasks {
            let Some(spec) = specs.get(&(task.service, task.spec_version)) else {
                continue;
            };
            let record = self.statuses.record_of(task.id);
            let Some(pod) = record
                .filter(|it| !it.has_ended() && it.stop_reason.is_none())
                .and_then(|it| it.pod)
            else {
                continue;
            };
            let usage = self.measure(task.id, spec, &pod).await;
            reasons.extend(exceeded_limit(spec, &usage).map(|reason| (task.id, reason)));
        }
        reasons
    }

    /// Measures what has a limit.
    async fn measure(&self, task: TaskId, spec: &ServiceSpec, pod: &PodRecord) -> TaskUsage {
        let mut usage = TaskUsage::default();
        let has_total_limit = total_limit(spec).is_some();
        for (name, limit) in scratch_volumes(spec) {
            if has_total_limit || limit.is_some() {
                let used = self.measure_volume(task, name).await;
                usage.volumes.insert(name.to_owned(), used);
            }
        }
        let is_engine_up = self.description.borrow().condition.engine_outage.is_none();
        for member in pod
            .members
            .iter()
            .filter(|_| has_total_limit && is_engine_up)
        {
            if let Some(container) = &member.current
                && let Ok(bytes) = self.runtime.writable_layer_bytes(&container.id).await
            {
                usage.layers.insert(member.name.clone(), bytes);
            }
        }
        usage
    }

    async fn measure_volume(&self, task: TaskId, name: &str) -> TreeUsage {
        let Some(storage) = self.storage.clone() else {
            return TreeUsage::default();
        };
        let name = name.to_owned();
        let measured = spawn_blocking(move || storage.usage(task, &name));
        measured.await.unwrap_or_default()
    }
}

/// Returns the name and the limit of each scratch volume on disk.
fn scratch_volumes(spec: &ServiceSpec) -> impl Iterator<Item = (&str, Option<u64>)> {
    let volumes = spec.swarmr.iter().flat_map(|it| &it.task_volumes);
    let on_disk = volumes.filter(|it| it.is_scratch() && !it.memory);
    let messages = spec.is_workload().then_some((MESSAGE_VOLUME, None));
    on_disk
        .map(|it| (it.name.as_str(), it.size_bytes))
        .chain(messages)
}

/// Returns the sum of the containers' limits on ephemeral storage, if any has one.
fn total_limit(spec: &ServiceSpec) -> Option<u64> {
    let limits = spec
        .containers()
        .filter_map(|it| it.options.ephemeral_storage_bytes);
    limits.reduce(u64::saturating_add)
}

fn exceeded_limit(spec: &ServiceSpec, usage: &TaskUsage) -> Option<Reason> {
    for (name, limit) in scratch_volumes(spec) {
        if let Some((used, limit)) = usage.volumes.get(name).map(|it| it.bytes).zip(limit)
            && used > limit
        {
            return Some(Reason::Volume {
                name: name.to_owned(),
                used,
                limit,
            });
        }
    }
    for container in spec.containers() {
        let used = usage.layers.get(container.name).copied();
        if let Some((used, limit)) = used.zip(container.options.ephemeral_storage_bytes)
            && used > limit
        {
            return Some(Reason::Container {
                name: container.name.to_owned(),
                used,
                limit,
            });
        }
    }
    let scratch: u64 = usage.volumes.values().map(|volume| volume.bytes).sum();
    let used = scratch + usage.layers.values().sum::<u64>();
    let limit = total_limit(spec)?;
    (used > limit).then_some(Reason::Task { used, limit })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const fn of_mib(mib: u64) -> TreeUsage {
        TreeUsage {
            bytes: mib << 20,
            inodes: 1,
        }
    }

    #[test]
    fn each_kind_of_limit_is_enforced() {
        let spec = json!({"Swarmr": {
            "TaskVolumes": [{"Name": "cache", "SizeBytes": 20 << 20}],
            "Container": {"EphemeralStorageBytes": 30 << 20},
        }});
        let spec: ServiceSpec = serde_json::from_value(spec).unwrap();
        let reason = |volume_mib, layer_mib: u64| {
            let usage = TaskUsage {
                volumes: [("cache".to_owned(), of_mib(volume_mib))].into(),
                layers: [("main".to_owned(), layer_mib << 20)].into(),
            };
            exceeded_limit(&spec, &usage)
                .map(|it| it.to_string())
                .unwrap_or_default()
        };
        assert_eq!(reason(20, 10), "");
        assert_eq!(
            reason(21, 0),
            "scratch volume cache uses 21.0 MiB, and its limit is 20.0 MiB"
        );
        assert!(reason(0, 31).starts_with("container main uses 31.0 MiB"));
        assert!(reason(20, 11).starts_with("the task uses 31.0 MiB"));
    }
}
