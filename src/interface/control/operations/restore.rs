//! The work of a restore, which replaces the content of all of its volumes or of none.
//!
//! - All data is staged before anything stops. It goes with the worker's streams, so the next worker stages
//!   it again.
//! - A swap keeps the previous content as its volume's part of `keep_as`, unless there is one. Repeating a
//!   swap therefore loses nothing, and swapping back needs no space.
//! - A volume is recorded as replaced only while that is certain: after its swap, and until before it is
//!   swapped back. The next worker swaps all others.
//! - After a failure, every volume that may have been swapped is swapped back. If one cannot be, the
//!   services of several volumes stay stopped.
//! - Once all are swapped, the restore is no longer undone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join_all, try_join_all};
use swarmr_state::State;
use swarmr_state::objects::stack_snapshot::{SnapshotCause, StackSnapshot};
use swarmr_state::objects::volume::{
    OperationPhase, OperationStep, Restore, VolumeOperation, VolumeRestore,
};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use super::request::may_overwrite;
use super::worker::{KEEP_ALIVE_INTERVAL, PATIENCE, Worker};
use crate::request::RequestError;
use crate::snapshots;
use crate::volumes::transfer::{Progress, Staged, Staging, Upload, keeps_replaced, settle, undo};

/// Maximum number of volumes that are copied at once.
const COPIES_MAX: usize = 4;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// How long the services wait for a node that must swap a volume back. A host restarts within it.
const UNDO_TIMEOUT: Duration = Duration::from_secs(300);
const UNDO_RETRY: Duration = Duration::from_secs(1);

/// Does the work, or what an earlier worker has left of it. The caller finishes the operation.
pub(super) async fn run(worker: &Worker, upload: Option<Upload<'_>>) -> Result<(), RequestError> {
    let mut operation = worker.reach(OperationPhase::Preparing).await?;
    if operation.is_prepared {
        worker.advance(OperationStep::Retry).await?;
        operation = worker.reach(OperationPhase::Preparing).await?;
    }
    let restore = operation.spec.work.restore().ok_or_else(|| {
        RequestError::Failed("the manager that relayed the archive has left".to_owned())
    })?;
    let restorer = Restorer {
        worker,
        operation: &operation,
        restore,
        before: worker.api.control.local_state(),
    };
    // An earlier worker may have swapped any of them.
    let mut touched = Vec::from_iter(restore.volumes.iter().filter(|_| restorer.is_resumed()));
    match restorer.swap_all(upload, &mut touched).await {
        Ok(()) => restorer.complete().await,
        Err(error) => Err(restorer.undo_all(&touched, error).await?),
    }
}

struct Restorer<'a> {
    worker: &'a Worker,
    /// As this worker found it.
    operation: &'a VolumeOperation,
    restore: &'a Restore,
    before: Arc<State>,
}

/// Where the staging of the volumes meets.
struct Rendezvous {
    copies: Semaphore,
    /// Gets a permit for each volume that is staged.
    staged: Semaphore,
    may_swap: CancellationToken,
}

impl<'a> Restorer<'a> {
    fn is_resumed(&self) -> bool {
        self.operation.phase == OperationPhase::Working
    }

    async fn swap_all(
        &self,
        upload: Option<Upload<'_>>,
        touched: &mut Vec<&'a VolumeRestore>,
    ) -> Result<(), RequestError> {
        let api = &self.worker.api;
        let mut pending = Vec::from_iter(&self.restore.volumes);
        pending.retain(|it| !self.operation.replaced.contains(&it.volume));
        if pending.is_empty() && self.is_resumed() {
            return Ok(());
        }
        let staging = self.stage_all(&pending, upload);
        let mut all_staged = self.worker.while_wanted(staging).await?;
        for (&volume, staged) in pending.iter().zip(&mut all_staged) {
            self.worker.check(&api.control.local_state())?;
            if !touched.contains(&volume) {
                touched.push(volume);
            }
            staged.swap(api, volume).await?;
            self.record(volume, true).await?;
        }
        let mut closing = Vec::new();
        for (volume, staged) in pending.iter().zip(all_staged) {
            closing.push(staged.close(api, volume));
        }
        join_all(closing).await;
        Ok(())
    }

    /// Returns once everything is staged and the services have stopped.
    async fn stage_all(
        &self,
        volumes: &[&VolumeRestore],
        mut upload: Option<Upload<'_>>,
    ) -> Result<Vec<Staged>, RequestError> {
        let rendezvous = Rendezvous {
            copies: Semaphore::new(COPIES_MAX),
            staged: Semaphore::new(0),
            may_swap: CancellationToken::new(),
        };
        let progress = Vec::from_iter(volumes.iter().map(|_| Progress::new((0, 0))));
        let mut staging = Vec::new();
        for (volume, progress) in volumes.iter().zip(&progress) {
            staging.push(self.stage(volume, upload.take(), progress, &rendezvous));
        }
        let stopping = self.stop_when_staged(&progress, &rendezvous);
        let (staged, ()) = tokio::try_join!(try_join_all(staging), stopping)?;
        Ok(staged)
    }

    async fn stage(
        &self,
        volume: &VolumeRestore,
        upload: Option<Upload<'_>>,
        progress: &Progress,
        rendezvous: &Rendezvous,
    ) -> Result<Staged, RequestError> {
        let staging = Staging {
            api: &self.worker.api,
            stop: true,
            force: may_overwrite(&self.before, self.restore, volume) || self.is_resumed(),
            keep_as: Some(self.restore.keep_as.clone()),
            patience: PATIENCE,
        };
        let permit = rendezvous.copies.acquire().await;
        let mut staged = staging.stage(volume, upload, progress).await?;
        drop(permit);
        rendezvous.staged.add_permits(1);
        let may_swap = &rendezvous.may_swap;
        while timeout(KEEP_ALIVE_INTERVAL, may_swap.cancelled())
            .await
            .is_err()
        {
            staged.keep_alive().await?;
        }
        Ok(staged)
    }

    async fn stop_when_staged(
        &self,
        progress: &[Progress],
        rendezvous: &Rendezvous,
    ) -> Result<(), RequestError> {
        let mut reported = (0, 0);
        for _ in progress {
            let permit = loop {
                if let Ok(permit) = timeout(PROGRESS_INTERVAL, rendezvous.staged.acquire()).await {
                    break permit;
                }
                let (done, total) = sum(progress);
                if (done, total) != reported {
                    reported = (done, total);
                    let step = OperationStep::Progress { done, total };
                    self.worker.advance(step).await?;
                }
            };
            if let Ok(permit) = permit {
                permit.forget();
            }
        }
        self.restore_images().await;
        self.worker.advance(OperationStep::Prepared).await?;
        self.worker.reach(OperationPhase::Working).await?;
        rendezvous.may_swap.cancel();
        Ok(())
    }

    /// Loads the builds that no node has, because a migration without restarts fails without its image.
    async fn restore_images(&self) {
        let control = &self.worker.api.control;
        for reference in self.stored_images() {
            if control.image_holders(&reference).await.is_empty() {
                let images = control.built_images();
                images.restore_image(&self.before, &reference).await;
            }
        }
    }

    /// Returns those images of the restore's stacks and release that have a backup.
    fn stored_images(&self) -> BTreeSet<String> {
        let mut images = BTreeSet::<String>::new();
        for stack in &self.operation.spec.stacks {
            for service in self.before.stack_services(stack) {
                images.extend(service.spec.images().map(str::to_owned));
            }
        }
        if let Some(commit) = self.operation.release.as_ref().and_then(|it| it.commit()) {
            for (_, spec) in commit.written_services() {
                images.extend(spec.images().map(str::to_owned));
            }
        }
        images.retain(|it| self.before.image_backups(it).next().is_some());
        images
    }

    async fn record(&self, volume: &VolumeRestore, is_replaced: bool) -> Result<(), RequestError> {
        let step = OperationStep::Replaced {
            volume: volume.volume.clone(),
            is_replaced,
        };
        self.worker.advance(step).await
    }

    /// Returns the error with which the restore ends.
    async fn undo_all(
        &self,
        touched: &[&VolumeRestore],
        cause: RequestError,
    ) -> Result<RequestError, RequestError> {
        let deadline = Instant::now() + UNDO_TIMEOUT;
        let mut undoing = Vec::new();
        for volume in touched {
            self.record(volume, false).await?;
            undoing.push(self.undo(volume, deadline));
        }
        let results = join_all(undoing).await;
        let mut problems = Vec::new();
        let mut uncertain = BTreeSet::new();
        for (volume, result) in touched.iter().zip(results) {
            if let Err(error) = result {
                let name = &volume.volume;
                uncertain.insert(name.clone());
                problems.push(format!("volume {name} may have either content ({error})"));
            }
        }
        if problems.is_empty() {
            return Ok(cause);
        }
        let error = format!("{cause}; {}, so restore again", problems.join(", "));
        // In one step, because a next worker would trust the record, swap only the others, and succeed.
        let step = OperationStep::Abandon {
            error: error.clone(),
            uncertain,
        };
        self.worker.advance(step).await?;
        Ok(RequestError::Failed(error))
    }

    async fn undo(&self, volume: &VolumeRestore, deadline: Instant) -> Result<(), RequestError> {
        let api = &self.worker.api;
        loop {
            // Otherwise the services may have started on it.
            self.worker.reach(OperationPhase::Working).await?;
            if !keeps_replaced(&api.control.local_state(), volume.node) {
                let reason = "its node has been removed, or runs an earlier release";
                return Err(RequestError::Failed(reason.to_owned()));
            }
            match undo(api, volume, &self.restore.keep_as).await {
                Err(_) if Instant::now() < deadline => sleep(UNDO_RETRY).await,
                result => return result,
            }
        }
    }

    async fn complete(&self) -> Result<(), RequestError> {
        let api = &self.worker.api;
        let operation = self.worker.reach(OperationPhase::Working).await?;
        let mut warnings = Vec::new();
        let mut failure = None;
        for volume in &self.restore.volumes {
            match settle(api, volume).await {
                Ok(found) => warnings.extend(found),
                Err(error) => failure = failure.or(Some(error)),
            }
        }
        for stack in &operation.spec.stacks {
            let state = api.control.local_state();
            if let Some(snapshot) = self.replaced_snapshot(&state, &operation, stack)
                && let Err(error) = snapshots::record(&*api.control, snapshot).await
            {
                warnings.push(format!("the replaced content is no snapshot: {error}"));
            }
        }
        for warning in warnings {
            self.worker.advance(OperationStep::Warn(warning)).await?;
        }
        failure.map_or(Ok(()), |error| {
            Err(RequestError::Failed(format!(
                "the data was restored, but tasks may not use it: {error}"
            )))
        })
    }

    /// Returns what the restore has replaced of the data that a stack was using.
    fn replaced_snapshot(
        &self,
        state: &State,
        operation: &VolumeOperation,
        stack: &str,
    ) -> Option<StackSnapshot> {
        let before = &self.before;
        let prefix = format!("{stack}_");
        let mounted = state.mounted_volumes(stack);
        let unprepared = state.unprepared_copy(stack);
        let mut volumes = BTreeMap::new();
        for VolumeRestore { volume, node, .. } in &self.restore.volumes {
            let was_in_use = before.reported_copy(volume, *node).is_some()
                && before.volume_node(volume).is_none_or(|it| it == *node)
                && !before.is_volume_lost(volume);
            if was_in_use
                && unprepared.is_none_or(|it| !it.volumes.contains(volume))
                && keeps_replaced(state, *node)
                && (self.restore.stops_stacks || mounted.contains(volume))
                && state.namespace_of(volume) == state.namespace_of(&prefix)
            {
                volumes.insert(volume.clone(), *node);
            }
        }
        let now = self.worker.api.control.cluster_time(state);
        (!volumes.is_empty()).then(|| StackSnapshot {
            id: self.restore.keep_as.clone(),
            stack: stack.to_owned(),
            taken_at: operation.since,
            cause: SnapshotCause::Replaced,
            release: state.serving_release(stack, now),
            is_mid_release: state.is_mid_release(stack, now),
            volumes,
        })
    }
}

fn sum(progress: &[Progress]) -> (u64, u64) {
    let all = progress.iter().map(|it| *it.borrow());
    all.fold((0, 0), |sum, (done, total)| (sum.0 + done, sum.1 + total))
}
