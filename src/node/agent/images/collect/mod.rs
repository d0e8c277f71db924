//! Garbage collection of the images that the cluster has brought to this node or built here, and of
//! the build cache. `policy` (pure) decides what may go, and when.

mod policy;
mod user_pulls;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures::future::join;
use swarmr_io::clock::Clock;
use swarmr_net::tick;
use swarmr_protocol::image::{HeldImage, ImageHolder};
use swarmr_runtime::images::ImageView;
use swarmr_runtime::{ListedContainer, RuntimeError};
use swarmr_spec::{Digest, Timestamp, build, image};
use tokio::sync::Mutex;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use self::policy::{Candidate, Goal, Need};
use self::user_pulls::OwnPulls;
use super::Images;
use crate::logs::RetainedLogs;
use crate::node::disk::Disk;
use crate::task::status_table::TaskStatusTable;

const CHECK_INTERVAL: Duration = Duration::from_secs(10);
/// The pause after a collection that could not free enough, because something else fills the disk.
const DELAY_AFTER_FAILURE: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub(crate) struct ImageCollector {
    images: Arc<Images>,
    logs: Arc<RetainedLogs>,
    statuses: Arc<TaskStatusTable>,
    clock: Arc<dyn Clock>,
    own_pulls: OwnPulls,
    /// Held during a collection.
    collecting: Mutex<()>,
    /// Whether automatic collection was turned off when a manager was last asked.
    is_off: AtomicBool,
}

/// What a collection has removed.
#[derive(Debug, Default)]
struct Collected {
    images: Vec<HeldImage>,
    build_cache_bytes: u64,
}

#[derive(Debug, thiserror::Error)]
pub enum CollectError {
    #[error("no manager has answered which images are needed, so none was removed")]
    NoManager,
    #[error(transparent)]
    Engine(#[from] RuntimeError),
}

impl ImageCollector {
    pub(crate) fn new(
        images: Arc<Images>,
        logs: Arc<RetainedLogs>,
        statuses: Arc<TaskStatusTable>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            images,
            logs,
            statuses,
            clock,
            own_pulls: OwnPulls::default(),
            collecting: Mutex::default(),
            is_off: AtomicBool::new(false),
        }
    }

    /// Collects whenever the engine's disk is above its high-water mark, until cancelled.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let collecting = async {
            loop {
                tick::sleep(CHECK_INTERVAL).await;
                // No backoff while collection is off, so that it starts soon after it is turned on.
                if !self.free_space(0).await && !self.is_off.load(Ordering::Relaxed) {
                    sleep(DELAY_AFTER_FAILURE).await;
                }
            }
        };
        stop.run_until_cancelled(join(collecting, self.spare_user_pulls()))
            .await;
    }

    /// Runs `obtain`, which pulls or copies `reference`, and records the image that it brings. Makes
    /// room first, and tries once more if the disk was too full after all.
    pub(super) async fn obtain_and_track<T, F>(
        &self,
        reference: &str,
        obtain: impl Fn() -> F,
    ) -> Result<T, RuntimeError>
    where
        F: Future<Output = Result<T, RuntimeError>>,
    {
        let before = self.local_id(reference).await?;
        if before.is_none() {
            let brought = self.images.records.brought();
            self.free_space(policy::expected_bytes(brought.values(), reference))
                .await;
        }
        let _own_pull = self.own_pulls.begin(reference);
        let mut result = obtain().await;
        if result.as_ref().is_err_and(policy::is_out_of_space)
            && self.collect_and_log(Goal::Everything).await
        {
            result = obtain().await;
        }
        if result.is_ok() {
            self.record_use(reference, before).await?;
        }
        result
    }

    /// Runs `copying`, and records the image that it brings.
    pub(super) async fn track(
        &self,
        reference: &str,
        copying: impl Future<Output = Result<(), RuntimeError>>,
    ) -> Result<(), RuntimeError> {
        let before = self.local_id(reference).await?;
        copying.await?;
        self.record_use(reference, before).await
    }

    async fn local_id(&self, reference: &str) -> Result<Option<Digest>, RuntimeError> {
        let local = self.images.find_local(reference).await?;
        Ok(local.map(|it| it.view.id))
    }

    /// `before` is the image that `reference` meant until it was obtained.
    async fn record_use(
        &self,
        reference: &str,
        before: Option<Digest>,
    ) -> Result<(), RuntimeError> {
        if let Some(local) = self.images.find_local(reference).await? {
            let is_new =
                before != Some(local.view.id) && policy::has_no_other_name(&local.view, reference);
            let records = &self.images.records;
            records
                .record_use(&local.view, reference, is_new, self.clock.now())
                .await;
        }
        Ok(())
    }

    /// Returns whether the disk can take a copy of `bytes` bytes that no task is waiting for.
    pub(super) async fn make_room_for_copy(&self, bytes: u64, is_required: bool) -> bool {
        if is_required {
            self.free_space(bytes).await;
        }
        let disk = self.disk().await;
        disk.is_none_or(|it| policy::has_room_for_copy(it, bytes, is_required))
    }

    /// Makes room for a build of the image `name`. From now on, the build cache is collected too.
    pub(crate) async fn prepare_build(&self, name: &str) {
        self.images.records.record_build().await;
        let images = self.images.list().await.unwrap_or_default();
        self.free_space(policy::expected_build_bytes(&images, name))
            .await;
    }

    /// Removes all images that no service refers to and the build cache, or with `dry_run` only lists
    /// the images.
    pub(crate) async fn prune(&self, dry_run: bool) -> Result<Vec<HeldImage>, CollectError> {
        Ok(self.collect(Goal::Unreferenced, dry_run).await?.images)
    }

    /// Collects if `incoming` more bytes would take the disk above its high-water mark. Returns whether
    /// they would not, afterwards.
    pub(crate) async fn free_space(&self, incoming: u64) -> bool {
        let is_needed = || async {
            self.disk()
                .await
                .is_some_and(|it| policy::is_above_mark(it, incoming))
        };
        let records = &self.images.records;
        if (records.brought().is_empty() && !records.has_built()) || !is_needed().await {
            return true;
        }
        self.collect_and_log(Goal::Space { incoming }).await;
        !is_needed().await
    }

    async fn disk(&self) -> Option<Disk> {
        Disk::measure(&self.logs.runtime().layers_directory().await?).await
    }

    /// Returns whether anything was removed.
    async fn collect_and_log(&self, goal: Goal) -> bool {
        match self.collect(goal, false).await {
            Ok(collected) => !collected.images.is_empty() || collected.build_cache_bytes > 0,
            Err(error) => {
                tracing::warn!(%error, "cannot remove unused images");
                false
            }
        }
    }

    async fn collect(&self, goal: Goal, dry_run: bool) -> Result<Collected, CollectError> {
        let _collecting = self.collecting.lock().await;
        let started_at = self.clock.now();
        let Some(mut candidates) = self.candidates(goal).await? else {
            return Ok(Collected::default());
        };
        if goal != Goal::Unreferenced {
            candidates.retain(|it| !it.awaits_deployment(started_at));
        }
        let mut collected = Collected::default();
        // The build cache holds on to the layers of removed builds, so it is pruned before the images
        // of older revisions are considered.
        for need in [Need::Nothing, Need::History] {
            let batch = candidates.extract_if(.., |it| it.need == need).collect();
            let removed = self.remove_images(batch, goal, started_at, dry_run).await?;
            collected.images.extend(removed);
            if need == Need::Nothing && !dry_run {
                collected.build_cache_bytes = self.prune_build_cache(goal).await?;
            }
        }
        Ok(collected)
    }

    /// Returns the number of bytes that were freed.
    async fn prune_build_cache(&self, goal: Goal) -> Result<u64, RuntimeError> {
        if !self.images.records.has_built() {
            return Ok(0);
        }
        let Some(unused_for) = goal.build_cache_age(self.disk().await) else {
            return Ok(0);
        };
        match self.images.engine.prune_build_cache(unused_for).await {
            Ok(bytes) => {
                if bytes > 0 {
                    tracing::info!(bytes, "pruned the build cache");
                }
                Ok(bytes)
            }
            Err(error) if goal == Goal::Unreferenced => Err(error),
            // A filling disk must still lose its unused images.
            Err(error) => {
                tracing::warn!(%error, "cannot prune the build cache");
                Ok(0)
            }
        }
    }

    async fn remove_images(
        &self,
        candidates: Vec<Candidate>,
        goal: Goal,
        started_at: Timestamp,
        dry_run: bool,
    ) -> Result<Vec<HeldImage>, CollectError> {
        let mut removed = Vec::new();
        for candidate in candidates {
            if !goal.requires(candidate.need, self.disk().await) {
                break;
            }
            let containers = self.images.engine.containers_of(candidate.view.id).await?;
            if !containers.iter().all(|it| self.has_ended(it))
                || !(candidate.is_obsolete_build() || self.can_be_obtained_again(&candidate).await)
                || self.is_used_since(candidate.view.id, started_at)
                || self.was_tagged_again(&candidate.view).await?
            {
                continue;
            }
            if !dry_run {
                match self.remove(&candidate.view, &containers).await {
                    Ok(()) => tracing::info!(image = candidate.name(), "removed an unused image"),
                    Err(error) if error.is_passing() => return Err(error.into()),
                    // A container has just been created from it, or another image is built on it.
                    Err(error) => {
                        tracing::info!(image = candidate.name(), %error, "keeping an image");
                        continue;
                    }
                }
            }
            removed.push(HeldImage {
                id: candidate.view.id.to_string(),
                names: vec![image::familiar(candidate.name())],
                bytes: candidate.view.bytes,
                created_at: candidate.view.created_at,
            });
        }
        Ok(removed)
    }

    /// Returns the images that no service requires and no user has named, in the order of removal.
    /// Returns `None` if the collection is automatic, and that is turned off.
    async fn candidates(&self, goal: Goal) -> Result<Option<Vec<Candidate>>, CollectError> {
        let Images {
            engine,
            records,
            peers,
            ..
        } = &*self.images;
        let builds = self.builds().await?;
        let mut tracked = BTreeMap::new();
        for view in &builds {
            if records.record_if_built_here(view).await {
                let record = policy::track_build(view, &builds, self.clock.now());
                tracked.extend(record.map(|record| (view.id, record)));
            }
        }
        tracked.extend(records.brought());
        let is_automatic = goal != Goal::Unreferenced;
        if tracked.is_empty() && !is_automatic {
            return Ok(Some(Vec::new()));
        }
        let needed = peers.needed_images().await.ok_or(CollectError::NoManager)?;
        self.is_off
            .store(needed.is_collection_off, Ordering::Relaxed);
        if is_automatic && needed.is_collection_off {
            return Ok(None);
        }
        let mut candidates = Vec::new();
        for (id, record) in tracked {
            match engine.find(&id.to_string()).await? {
                Some(view) => {
                    let provenance = records.provenance(&view);
                    let candidate = Candidate::new(view, record, provenance, &needed);
                    candidates.extend(candidate.map(|it| it.among(&builds)));
                }
                None => records.forget(id).await,
            }
        }
        candidates.sort_by_key(|it| it.record.used_at);
        Ok(Some(candidates))
    }

    /// Returns the images that swarmr has built, here or elsewhere. The engine's tags are the only record
    /// of them.
    async fn builds(&self) -> Result<Vec<ImageView>, RuntimeError> {
        let engine = &self.images.engine;
        let mut builds = Vec::new();
        for listed in engine.images().await? {
            if listed.names.iter().any(|it| build::is_permanent_name(it)) {
                builds.extend(engine.find(&listed.id).await?);
            }
        }
        Ok(builds)
    }

    /// Returns whether the image has got a name since `view`, as when a build reproduces it from the
    /// cache.
    async fn was_tagged_again(&self, view: &ImageView) -> Result<bool, RuntimeError> {
        let current = self.images.engine.find(&view.id.to_string()).await?;
        Ok(current.is_some_and(|it| it.tags.iter().any(|tag| !view.tags.contains(tag))))
    }

    fn has_ended(&self, container: &ListedContainer) -> bool {
        let record = container
            .task
            .and_then(|task| self.statuses.record_of(task));
        !container.running && record.is_some_and(|record| record.has_ended())
    }

    /// Returns whether a task has obtained the image after the managers were asked.
    fn is_used_since(&self, image: Digest, since: Timestamp) -> bool {
        let brought = self.images.records.brought();
        brought
            .get(&image)
            .is_some_and(|it| (since..=self.clock.now()).contains(&it.used_at))
    }

    /// Returns whether a registry has the image, or another node keeps a copy.
    async fn can_be_obtained_again(&self, candidate: &Candidate) -> bool {
        if let Some(reference) = candidate.registry_reference() {
            let found = self.images.engine.find_in_registry(&reference, None).await;
            if found.as_ref().err().is_none_or(policy::needs_credentials) {
                return true;
            }
        }
        let holders = self.images.holders(&candidate.reference_by_id()).await;
        let local_node = self
            .images
            .peers
            .membership()
            .map(|(local_node, _)| local_node);
        let outlasts = |holder: &ImageHolder| {
            local_node.is_some_and(|local_node| candidate.is_outlasted_by(holder, local_node))
        };
        holders.iter().any(outlasts)
    }

    async fn remove(
        &self,
        view: &ImageView,
        containers: &[ListedContainer],
    ) -> Result<(), RuntimeError> {
        for container in containers {
            match self.logs.remove_container(&container.id).await {
                Ok(()) | Err(RuntimeError::NoSuchContainer(_)) => {}
                Err(error) => return Err(error),
            }
        }
        // Without force, the engine removes an image by its ID only if it has at most one name.
        let id = view.id.to_string();
        let names = view.tags.iter().chain(&view.registry_references);
        for name in names.chain([&id]) {
            // Another task may have moved the tag to a newer image.
            let named = self.images.engine.find(name).await?;
            if named.is_some_and(|it| it.id == view.id) {
                self.images.engine.remove(name).await?;
            }
        }
        self.images.records.forget(view.id).await;
        Ok(())
    }
}
