//! Reports low disks and memory pressure.

use std::os::unix::fs::MetadataExt as _;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use swarmr_net::tick;
use swarmr_runtime::Runtime;
use swarmr_runtime::counters::kernel::{HostMemory, Kernel};
use swarmr_state::assignment::Assignment;
use swarmr_state::objects::condition::{LowDisk, Scarce};
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::node::disk::Disk;
use crate::node::engine::EngineState;

const CHECK_INTERVAL: Duration = Duration::from_secs(4);
/// Memory is short if less than 5 % is available, but the threshold stays within these bounds.
const MEMORY_THRESHOLD_MIN: u64 = 100 << 20;
const MEMORY_THRESHOLD_MAX: u64 = 1 << 30;

pub(crate) struct ResourceMonitor {
    pub(crate) runtime: Arc<dyn Runtime>,
    pub(crate) engine: watch::Receiver<EngineState>,
    pub(crate) assignment: watch::Receiver<Option<Arc<Assignment>>>,
    pub(crate) state_dir: PathBuf,
    /// May have a disk of its own.
    pub(crate) scratch_dir: Option<PathBuf>,
    pub(crate) description: watch::Sender<NodeDescription>,
}

impl ResourceMonitor {
    pub(crate) async fn run(self) {
        let directories = watch::Sender::new(vec![self.state_dir.clone()]);
        // An engine that hangs must not delay the measurements.
        tokio::join!(
            self.find_directories(&directories),
            super::writable::run(directories.subscribe(), &self.assignment, &self.description),
            self.measure(&directories)
        );
    }

    /// Asks the engine for its directories each time that it has come up.
    async fn find_directories(&self, directories: &watch::Sender<Vec<PathBuf>>) {
        let mut engine = self.engine.clone();
        let mut epoch = 0;
        while engine
            .wait_for(|it| it.up && it.epoch != epoch)
            .await
            .is_ok()
        {
            epoch = engine.borrow().epoch;
            let of_engine = [
                self.runtime.folder().await,
                self.runtime.layers_directory().await,
                self.runtime.volumes_directory().await,
            ];
            let all = of_engine
                .into_iter()
                .flatten()
                .chain([self.state_dir.clone()])
                .chain(self.scratch_dir.clone());
            directories.send_replace(all.collect());
        }
    }

    async fn measure(&self, directories: &watch::Sender<Vec<PathBuf>>) {
        loop {
            tick::sleep(CHECK_INTERVAL).await;
            let directories = directories.borrow().clone();
            let before = self.description.borrow().condition.low_disks.clone();
            let measured = spawn_blocking(move || {
                (
                    low_disks(&directories, &before),
                    Kernel::default().host_memory(),
                )
            });
            if let Ok((low_disks, memory)) = measured.await {
                super::update(&self.description, |condition| {
                    condition.low_disks = low_disks;
                    condition.memory_pressure =
                        memory.is_some_and(|it| is_memory_short(it, condition.memory_pressure));
                });
            }
        }
    }
}

/// Checks each file system once. Performs blocking I/O.
fn low_disks(directories: &[PathBuf], before: &[LowDisk]) -> Vec<LowDisk> {
    let mut devices = Vec::new();
    let mut found = Vec::new();
    for directory in directories {
        if let Ok(metadata) = directory.metadata()
            && !devices.contains(&metadata.dev())
            && let Some(disk) = Disk::of(directory)
        {
            devices.push(metadata.dev());
            found.extend(check_disk(directory.display().to_string(), disk, before));
        }
    }
    found
}

fn check_disk(path: String, disk: Disk, before: &[LowDisk]) -> Option<LowDisk> {
    let resources = [(Scarce::Bytes, disk.bytes), (Scarce::Files, disk.inodes)];
    resources.into_iter().find_map(|(resource, amount)| {
        let known = before
            .iter()
            .find(|it| it.path == path && it.resource == resource);
        let found = || LowDisk {
            path: path.clone(),
            resource,
            threshold: amount.threshold,
        };
        // The size of some file systems varies, which is no reason for a new report.
        is_short(amount.free, amount.threshold, known.is_some())
            .then(|| known.cloned().unwrap_or_else(found))
    })
}

fn is_memory_short(memory: HostMemory, was_short: bool) -> bool {
    let threshold = (memory.total_bytes / 20).clamp(MEMORY_THRESHOLD_MIN, MEMORY_THRESHOLD_MAX);
    is_short(memory.available_bytes, threshold, was_short)
}

/// A shortage ends only a quarter above its threshold, so that the report does not flap.
const fn is_short(free: u64, threshold: u64, was_short: bool) -> bool {
    free < threshold + if was_short { threshold / 4 } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::disk::Amount;

    #[test]
    fn a_disk_is_low_below_a_tenth_and_recovers_with_a_margin() {
        let check = |free_mib: u64, free_inodes, before: &[LowDisk]| {
            let disk = Disk {
                bytes: Amount::of_bytes(1000 << 20, free_mib << 20),
                inodes: Amount::of_inodes(5000, free_inodes),
            };
            Vec::from_iter(check_disk("/data".to_owned(), disk, before))
        };
        assert_eq!(check(100, 500, &[]), []);
        let low = check(99, 500, &[]);
        assert_eq!(low[0].to_string(), "less than 100 MiB free for /data");
        assert_eq!(check(124, 500, &low), low);
        assert_eq!(check(125, 500, &low), []);
        assert_eq!(
            check(900, 499, &[])[0].to_string(),
            "fewer than 500 inodes free for /data"
        );
    }

    #[test]
    fn the_memory_threshold_grows_with_the_host_up_to_a_limit() {
        for (total_mib, threshold_mib) in [(512, 100), (8000, 400), (256_000, 1024)] {
            let is_short = |available_mib: u64| {
                let memory = HostMemory {
                    total_bytes: total_mib << 20,
                    available_bytes: available_mib << 20,
                };
                is_memory_short(memory, false)
            };
            assert!(is_short(threshold_mib - 1) && !is_short(threshold_mib));
        }
    }
}
