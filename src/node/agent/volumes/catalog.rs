//! Reports this node's named volumes in its description, and lists them with their sizes on request.

use std::collections::BTreeSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::{FutureExt as _, StreamExt as _};
use swarmr_protocol::volume::{HeldVolume, VolumeUser};
use swarmr_runtime::{EngineVolume, Runtime, RuntimeError};
use swarmr_spec::ServiceId;
use swarmr_spec::volume::{host_path, is_network_storage};
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::objects::volume::{NODE_VOLUMES_MAX, NodeVolume};
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use super::{Volumes, replica, trash};
use crate::backoff::Backoff;

/// Interval between volume listings when no event arrives, in case an event was lost.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// Minimum time between volume listings, because each change of the node's description is a write
/// to the Raft log.
const LISTING_INTERVAL_MIN: Duration = Duration::from_millis(200);
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// Deadline for measuring the sizes of all volumes.
const SIZES_TIMEOUT: Duration = Duration::from_secs(3);
/// Limits the number of threads that measure sizes, because a hung file system blocks its thread
/// indefinitely.
static MEASURING: Semaphore = Semaphore::const_new(2);

/// Returns the engine's named volumes in the form used in a node's description, at most
/// `NODE_VOLUMES_MAX` of them.
pub async fn described_volumes(runtime: &dyn Runtime) -> Result<Vec<NodeVolume>, RuntimeError> {
    Ok(reportable_volumes(runtime)
        .await?
        .iter()
        .map(describe)
        .collect())
}

async fn reportable_volumes(runtime: &dyn Runtime) -> Result<Vec<EngineVolume>, RuntimeError> {
    let mut volumes = named_volumes(runtime).await?;
    if volumes.len() > NODE_VOLUMES_MAX {
        // There are too many volumes to list, so prefer those that expose the host, which
        // authorization must know, and then those that tasks use.
        let users = runtime.volume_users(None).await?;
        let is_of_task = |name| {
            users
                .get(name)
                .into_iter()
                .flatten()
                .any(|it| it.task.is_some())
        };
        let mut ranked: Vec<_> = volumes.iter().collect();
        ranked.sort_by_cached_key(|volume| (!exposes_host(volume), !is_of_task(&volume.name)));
        volumes = ranked.into_iter().take(NODE_VOLUMES_MAX).cloned().collect();
        volumes.sort_by(|a, b| a.name.cmp(&b.name));
    }
    Ok(volumes)
}

fn describe(volume: &EngineVolume) -> NodeVolume {
    NodeVolume {
        name: volume.name.clone(),
        driver: volume.driver.clone(),
        shared: is_network_storage(&volume.driver, &volume.options),
        host_path: host_path(&volume.driver, &volume.options).map(str::to_owned),
        ..NodeVolume::default()
    }
}

async fn named_volumes(runtime: &dyn Runtime) -> Result<Vec<EngineVolume>, RuntimeError> {
    let mut volumes = runtime.list_volumes().await?;
    // An anonymous volume can be mounted by its generated name too.
    volumes.retain(|volume| !volume.is_anonymous() || exposes_host(volume));
    volumes
        .retain(|volume| ![trash::DIRECTORY, replica::DIRECTORY].contains(&volume.name.as_str()));
    volumes.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(volumes)
}

fn exposes_host(volume: &EngineVolume) -> bool {
    host_path(&volume.driver, &volume.options).is_some()
}

impl Volumes {
    /// Keeps the volumes in the node's description up to date. While the engine does not respond,
    /// the last list is kept. This runs separately from the engine's watcher, because a hung volume
    /// plugin must not delay the handling of containers.
    pub(crate) async fn report(self: Arc<Self>, node_description: watch::Sender<NodeDescription>) {
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        let reporting = async {
            loop {
                if let Err(error) = self.follow(&node_description, &mut backoff).await {
                    tracing::debug!(%error, "cannot list the engine's volumes");
                }
                sleep(backoff.pause()).await;
            }
        };
        self.stop.run_until_cancelled(reporting).await;
    }

    async fn follow(
        &self,
        node_description: &watch::Sender<NodeDescription>,
        backoff: &mut Backoff,
    ) -> Result<(), RuntimeError> {
        let mut events = self.runtime.watch_volumes().await?.fuse();
        loop {
            let listing = self.listing.lock().await;
            let listed = reportable_volumes(&*self.runtime).await?;
            let mut described: Vec<NodeVolume> = listed.iter().map(describe).collect();
            for (volume, described) in listed.iter().zip(&mut described) {
                self.add_record(volume, described).await;
            }
            let deleted = self.deleted_volumes().await;
            drop(listing);
            let anonymous = self.anonymous_volumes().await;
            let volumes = Some(described);
            node_description.send_if_modified(|node_description| {
                let deleted = deleted.unwrap_or_else(|_| node_description.deleted_volumes.clone());
                let anonymous =
                    anonymous.unwrap_or_else(|| node_description.anonymous_volumes.clone());
                let is_changed = node_description.volumes != volumes
                    || node_description.anonymous_volumes != anonymous
                    || node_description.deleted_volumes != deleted;
                node_description.volumes = volumes;
                node_description.anonymous_volumes = anonymous;
                node_description.deleted_volumes = deleted;
                is_changed
            });
            backoff.reset();
            sleep(LISTING_INTERVAL_MIN).await;
            tokio::select! {
                () = self.report_changed.notified() => {}
                event = timeout(REFRESH_INTERVAL, events.next()) => if event == Ok(None) {
                    return Ok(());
                },
            }
            while events.next().now_or_never().flatten().is_some() {}
        }
    }

    /// Returns where the tasks have anonymous volumes, which an image can declare without the spec showing it.
    async fn anonymous_volumes(&self) -> Option<Vec<(ServiceId, String)>> {
        let assignment = self.snapshots.assignment()?;
        let mounts = self.runtime.writable_mounts().await.ok()?;
        let paths: BTreeSet<(ServiceId, String)> = mounts
            .into_iter()
            .filter(|mount| {
                mount
                    .volume
                    .as_deref()
                    .is_some_and(|name| EngineVolume::local(name).is_anonymous())
            })
            .filter_map(|mount| {
                let task = assignment
                    .tasks
                    .iter()
                    .find(|task| Some(task.id) == mount.user.task)?;
                Some((task.service, mount.target))
            })
            .collect();
        Some(paths.into_iter().take(NODE_VOLUMES_MAX).collect())
    }

    /// Lists the named volumes, with their sizes and the containers that mount them.
    pub async fn list(&self) -> Result<Vec<HeldVolume>, RuntimeError> {
        let runtime = &*self.runtime;
        let (volumes, mut users) =
            tokio::try_join!(named_volumes(runtime), runtime.volume_users(None))?;
        let paths = volumes
            .iter()
            .map(|it| it.is_plain().then(|| it.mountpoint.clone()));
        let mut sizes = sizes(paths.collect()).await.into_iter();
        let held = volumes.into_iter().map(|volume| HeldVolume {
            shared: is_network_storage(&volume.driver, &volume.options),
            mountpoint: volume.mountpoint.to_string_lossy().into_owned(),
            size: sizes.next().flatten(),
            containers: users.remove(&volume.name).unwrap_or_default(),
            name: volume.name,
            driver: volume.driver,
            labels: volume.labels,
        });
        Ok(held.collect())
    }

    pub(super) async fn users(&self, name: &str) -> Result<Vec<VolumeUser>, RuntimeError> {
        let mut users = self.runtime.volume_users(Some(name)).await?;
        Ok(users.remove(name).unwrap_or_default())
    }
}

/// Returns the disk usage of each directory, in order, or an empty list on timeout.
pub(super) async fn sizes(paths: Vec<Option<PathBuf>>) -> Vec<Option<u64>> {
    let end = Instant::now() + SIZES_TIMEOUT;
    let measured = async {
        let permit = MEASURING.acquire().await.ok()?;
        let measure = move || {
            let _permit = permit;
            let count = paths.len();
            let sizes = paths.into_iter().enumerate().map(|(number, path)| {
                // Give each volume but the last only half of the remaining time, so that one huge
                // volume cannot use it all up.
                let left = end.saturating_duration_since(Instant::now());
                let deadline = if number + 1 < count {
                    end - left / 2
                } else {
                    end
                };
                let mut in_time = || {
                    if Instant::now() < deadline {
                        Ok(())
                    } else {
                        Err(io::ErrorKind::TimedOut.into())
                    }
                };
                swarmr_volume::disk_usage(&path?, &mut in_time).ok()
            });
            sizes.collect()
        };
        tokio::task::spawn_blocking(measure).await.ok()
    };
    let measured = timeout(SIZES_TIMEOUT + LISTING_INTERVAL_MIN, measured).await;
    measured.ok().flatten().unwrap_or_default()
}
