//! Frees space on a low disk. The containers of finished tasks go first, then unused images, and only
//! then the task that uses the most of that disk.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use swarmr_spec::TaskId;
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::condition::{LowDisk, Scarce};
use tokio::time::timeout;

use super::{Evictor, Reason, scratch_volumes};
use crate::node::disk::Disk;
use crate::task::record::TaskRecord;

/// How long an eviction waits for the collection of images, which queries registries.
const COLLECTION_TIMEOUT: Duration = Duration::from_secs(20);

/// The kinds of a task's data that count towards one shortage.
#[derive(Debug, Clone, Copy)]
struct Counted {
    scratch: bool,
    layers: bool,
    logs: bool,
}

impl Evictor {
    /// Returns the shortages that the node reports.
    pub(super) fn pressures(&self) -> Vec<LowDisk> {
        let description = self.description.borrow();
        let condition = &description.condition;
        // A manager refuses writes below a threshold of its own.
        let of_manager = condition.shortage.iter().map(|shortage| LowDisk {
            path: shortage.path.clone(),
            resource: shortage.of,
            threshold: shortage.wanted,
        });
        of_manager
            .chain(condition.low_disks.iter().cloned())
            .collect()
    }

    /// Frees what no running task needs, and returns the task to evict if that is not enough.
    pub(super) async fn relieve(&self, pressures: &[LowDisk]) -> Option<(TaskId, Reason)> {
        for pressure in pressures {
            if let Some(eviction) = self.relieve_disk(pressure).await {
                return Some(eviction);
            }
        }
        None
    }

    async fn relieve_disk(&self, pressure: &LowDisk) -> Option<(TaskId, Reason)> {
        let assignment = self.assignment.borrow().clone()?;
        let counted = self.counted(pressure).await?;
        let mut users = Vec::new();
        let mut about_to_be_freed = 0;
        for (task, record) in self.statuses.records() {
            let containers = containers_of(&record);
            let mut used = self.container_bytes(&containers, counted).await;
            if record.has_ended() {
                // Small ones stay, because a low disk has little room to retain their logs.
                if used >= pressure.threshold / 50 {
                    self.remove_containers(&containers).await;
                }
                continue;
            }
            if counted.scratch {
                used += self.scratch_use(&assignment, task, pressure.resource).await;
            }
            if record.stop_reason.is_some() {
                about_to_be_freed += used;
            } else {
                users.push((task, used));
            }
        }
        if counted.layers
            && users
                .iter()
                .any(|(_, used)| *used >= margin(pressure.threshold))
            && let Some(collector) = &self.collector
        {
            // The next measurement shows how far it got.
            let _ = timeout(COLLECTION_TIMEOUT, collector.free_space(0)).await;
        }
        let disk = Disk::measure(Path::new(&pressure.path)).await?;
        let free = match pressure.resource {
            Scarce::Bytes => disk.bytes.free,
            Scarce::Files => disk.inodes.free,
        };
        let (task, used) = choose_victim(users, free + about_to_be_freed, pressure.threshold)?;
        let reason = match pressure.resource {
            Scarce::Bytes => Reason::LowDisk(used),
            Scarce::Files => Reason::LowInodes(used),
        };
        Some((task, reason))
    }

    /// Returns `None` while the engine is down, because no task can be measured or stopped.
    async fn counted(&self, pressure: &LowDisk) -> Option<Counted> {
        if self.description.borrow().condition.engine_outage.is_some() {
            return None;
        }
        let device = tokio::fs::metadata(&pressure.path).await.ok()?.dev();
        let scratch = self
            .storage
            .as_ref()
            .map(|storage| storage.directory().to_owned());
        // The engine does not report a container's inodes.
        let is_bytes = pressure.resource == Scarce::Bytes;
        Some(Counted {
            scratch: is_on(device, scratch).await,
            layers: is_bytes && is_on(device, self.runtime.layers_directory().await).await,
            logs: is_bytes && is_on(device, self.runtime.folder().await).await,
        })
    }

    async fn container_bytes(&self, containers: &[String], counted: Counted) -> u64 {
        let mut bytes = 0;
        for container in containers {
            if counted.layers {
                let layer = self.runtime.writable_layer_bytes(container).await;
                bytes += layer.unwrap_or(0);
            }
            if counted.logs {
                bytes += self.runtime.log_bytes(container).await;
            }
        }
        bytes
    }

    async fn scratch_use(&self, assignment: &Assignment, task: TaskId, resource: Scarce) -> u64 {
        let mut used = 0;
        for name in scratch_names(assignment, task).unwrap_or_default() {
            let usage = self.measure_volume(task, name).await;
            used += match resource {
                Scarce::Bytes => usage.bytes,
                Scarce::Files => usage.inodes,
            };
        }
        used
    }

    async fn remove_containers(&self, containers: &[String]) {
        for container in containers {
            tracing::info!(%container, "the disk is low: removing a finished task's container");
            if let Err(error) = self.logs.remove_container(container).await {
                tracing::warn!(%container, %error, "cannot remove a container");
            }
        }
    }
}

async fn is_on(device: u64, directory: Option<PathBuf>) -> bool {
    let Some(directory) = directory else {
        return false;
    };
    let metadata = tokio::fs::metadata(directory).await;
    metadata.is_ok_and(|metadata| metadata.dev() == device)
}

fn scratch_names(assignment: &Assignment, id: TaskId) -> Option<Vec<&str>> {
    let task = assignment.tasks.iter().find(|task| task.id == id)?;
    let mut specs = assignment.specs.iter();
    let assigned = specs
        .find(|spec| spec.service == task.service && spec.spec_version == task.spec_version)?;
    Some(
        scratch_volumes(&assigned.spec)
            .map(|(name, _)| name)
            .collect(),
    )
}

fn containers_of(record: &TaskRecord) -> Vec<String> {
    let Some(pod) = &record.pod else {
        return record
            .container
            .iter()
            .map(|container| container.id.to_string())
            .collect();
    };
    let mut containers = Vec::new();
    for member in &pod.members {
        containers.extend(member.current.iter().map(|current| current.id.clone()));
        containers.extend(member.previous.iter().map(|dead| dead.id.to_string()));
    }
    containers
}

/// A shortage ends this far above its threshold.
const fn margin(threshold: u64) -> u64 {
    threshold / 4
}

/// Chooses the largest user, if evicting the large ones would end the shortage, or if it alone uses
/// what should be free. Otherwise something else has filled the disk.
fn choose_victim(
    mut users: Vec<(TaskId, u64)>,
    free: u64,
    threshold: u64,
) -> Option<(TaskId, u64)> {
    users.retain(|(_, used)| *used >= margin(threshold));
    let reclaimable: u64 = users.iter().map(|(_, used)| used).sum();
    let target = threshold + margin(threshold);
    let (task, used) = users.into_iter().max_by_key(|(_, used)| *used)?;
    let helps = free + reclaimable >= target || used >= threshold;
    (free < target && helps).then_some((task, used))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_low_disk_evicts_the_largest_user_only_if_that_helps() {
        for (case, sizes, free, expected) in [
            ("one is enough", [150, 300], 399, Some(300)),
            ("both are needed", [300, 250], 0, Some(300)),
            ("both are too little", [150, 300], 10, None),
            ("one took all that was free", [1, 450], 0, Some(450)),
            ("both are small", [99, 99], 399, None),
            ("the report is stale", [150, 300], 500, None),
        ] {
            let users = (1..).map(TaskId::from_bits).zip(sizes).collect();
            let victim = choose_victim(users, free, 400);
            assert_eq!(victim.map(|(_, used)| used), expected, "{case}");
        }
    }
}
