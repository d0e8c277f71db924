//! Tar archives of volumes that are in use, which are written from a snapshot.

use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::volume::{ArchiveError, ArchiveMessage, VolumeUser};
use swarmr_spec::Nanos;
use swarmr_state::objects::protection::SnapshotGroup;
use tokio::time::timeout;

use super::Volumes;
use super::archive::ManagerStream;
use super::snapshot::SnapshotUse;

/// Longer than a policy's default, because the alternative is to pause for the whole download.
const MAX_PAUSE: Nanos = Nanos::from_secs(10);
/// The first copy of a large volume can take longer than a manager waits for a message.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(240);

impl Volumes {
    pub(super) async fn archive_snapshot(
        self: &Arc<Self>,
        name: &str,
        running: &[VolumeUser],
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let sent = self.snapshot_and_send(name, running, manager).await;
        self.discard_archive_snapshots().await;
        sent
    }

    /// Deletes the snapshots that no archive is being written from.
    pub(super) async fn discard_archive_snapshots(&self) {
        let keep = BTreeSet::new();
        self.discard_snapshots(SnapshotUse::Archive, &keep).await;
    }

    async fn snapshot_and_send(
        self: &Arc<Self>,
        name: &str,
        running: &[VolumeUser],
        manager: &ManagerStream,
    ) -> Result<(), ArchiveError> {
        let group = SnapshotGroup {
            volumes: vec![name.to_owned()],
            max_pause: MAX_PAUSE,
            ..SnapshotGroup::default()
        };
        let mut taking = pin!(self.snapshot(&group, SnapshotUse::Archive, Duration::ZERO));
        let taken = loop {
            if let Ok(taken) = timeout(KEEP_ALIVE_INTERVAL, &mut taking).await {
                break taken;
            }
            let progress = ArchiveMessage::Progress { done: 0, total: 0 };
            manager.send(&progress).await?;
        };
        let snapshot = taken.map_err(|error| {
            let reason = error.without_policy_advice();
            ArchiveError::Conflict(format!(
                "volume {name} is in use, and no snapshot of it could be taken; use --stop or \
                 --pause, which need none. The cause: {reason}"
            ))
        })?;
        let missing = || ArchiveError::Failed(format!("the snapshot lacks volume {name}"));
        let root = snapshot.root(name).ok_or_else(missing)?.to_owned();
        manager.synchronize(running).await?;
        self.send_archive(name, root, None, manager).await
    }
}
