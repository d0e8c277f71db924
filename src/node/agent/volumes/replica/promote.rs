//! Turns a generation into the volumes of its group after a failover.
//!
//! Every step can be repeated after a kill. The last one for each volume records its copy as current,
//! and no container is created on it before that.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use swarmr_runtime::EngineVolume;
use swarmr_spec::Timestamp;
use swarmr_state::objects::volume::CopyRecord;
use tokio::time::{Instant, timeout_at};

use super::store::{Generation, Store, promotable, rename_durably};
use super::{CopyError, DesiredReplicas, ReplicaError, Volumes, on_blocking_thread};
use crate::volumes::{Purpose, data_directory};

/// How long a task waits for a promotion before it reports that as its reason.
const TASK_WAIT: Duration = Duration::from_secs(1);
/// How long a promotion waits for a verification before the others get their turn.
const VERIFICATION_WAIT: Duration = Duration::from_secs(2);

/// The volumes of one group in a failover.
#[derive(Debug, Clone)]
struct Promotion {
    /// The log index of the failover.
    index: u64,
    snapshot_at: Timestamp,
    /// Whether the state that assigns it was restored, and may be behind this node's disk.
    is_restored: bool,
    /// Each volume with the identity of its bound copy, if that is known.
    volumes: BTreeMap<String, Option<u64>>,
}

impl Promotion {
    /// One log entry can fail over several groups. Volumes belong together if the same generation holds
    /// their recorded snapshot.
    fn all(desired: &DesiredReplicas, generations: &[Generation]) -> Vec<Self> {
        let mut by_group = BTreeMap::new();
        for (name, volume) in &desired.promotions {
            let Some(binding) = &volume.binding else {
                continue;
            };
            let Some(snapshot_at) = binding.promoted_snapshot else {
                continue;
            };
            // The snapshots of two groups can have the same time.
            let recorded = generations.iter().position(|it| {
                it.manifest.snapshot_at == snapshot_at && it.manifest.volumes.contains_key(name)
            });
            let group = (binding.since, snapshot_at, recorded);
            let promotion = by_group.entry(group).or_insert(Self {
                index: binding.since,
                snapshot_at,
                is_restored: binding.recovery.is_some(),
                volumes: BTreeMap::new(),
            });
            promotion.volumes.insert(name.clone(), binding.identity);
        }
        by_group.into_values().collect()
    }

    /// Returns the generation to promote. It is the same one in every attempt, so that all volumes
    /// come from one instant.
    fn choose(&self, store: &Store) -> io::Result<Option<Generation>> {
        let generations = store.generations()?;
        // The other groups of the failover mark their generations with the same index.
        let marked = generations.iter().filter(|it| {
            let listed = &it.manifest.volumes;
            it.manifest.promoted_for == Some(self.index)
                && self.volumes.keys().all(|name| listed.contains_key(name))
        });
        if let Some(chosen) = promotable(marked, self.snapshot_at) {
            return Ok(Some(chosen.clone()));
        }
        let candidates = generations.iter().filter(|it| self.accepts(it));
        let Some(chosen) = promotable(candidates, self.snapshot_at) else {
            return Ok(None);
        };
        store.mark_promoted(chosen, self.index)?;
        Ok(Some(chosen.clone()))
    }

    fn accepts(&self, generation: &Generation) -> bool {
        let is_same_data = self.volumes.iter().all(|(name, identity)| {
            let replicated = generation.identity(name);
            identity.is_none() || replicated.is_none() || *identity == replicated
        });
        // Under a restored state, a newer generation may have arrived after the failover had finished
        // and the volume had left again.
        let is_due = !self.is_restored || generation.manifest.snapshot_at == self.snapshot_at;
        generation.covers(self.volumes.keys()) && is_same_data && is_due
    }
}

impl Volumes {
    /// Checks that a volume does not wait for its promotion, which usually takes only a moment.
    pub(in crate::volumes) async fn check_promoted(&self, name: &str) -> Result<(), CopyError> {
        let mut errors = self.replicas.promotion_errors.subscribe();
        let deadline = Instant::now() + TASK_WAIT;
        while self.is_promotion_pending(name).await? {
            if timeout_at(deadline, errors.changed()).await.is_ok() {
                continue;
            }
            let volume = name.to_owned();
            let error = errors.borrow().get(name).cloned();
            return Err(match error {
                Some(reason) => CopyError::NotPromoted { volume, reason },
                None => CopyError::Promoting(volume),
            });
        }
        Ok(())
    }

    async fn is_promotion_pending(&self, name: &str) -> Result<bool, CopyError> {
        let assigned = self.assigned(name);
        let Some(assigned) = assigned.filter(|it| it.pending_promotion(self.node, None).is_some())
        else {
            return Ok(false);
        };
        let Some(volume) = self.runtime.inspect_volume(name).await? else {
            return Ok(true);
        };
        let record = self.update_record(&volume).await?.map(|it| it.state);
        Ok(assigned.pending_promotion(self.node, record).is_some())
    }

    /// Attempts every pending promotion.
    pub(super) async fn promote_all(&self, desired: &DesiredReplicas) {
        let mut errors = BTreeMap::new();
        let names: Vec<String> = desired.promotions.keys().cloned().collect();
        let load = move |store: &Store| store.generations_of(&names);
        // Each promotion reads the store again, and reports why it cannot.
        let generations = self.with_store(load).await.unwrap_or_default();
        for promotion in Promotion::all(desired, &generations) {
            let error = match self.promote(&promotion).await {
                Ok(()) | Err(ReplicaError::Verifying) => continue,
                Err(error) => error,
            };
            for volume in promotion.volumes.into_keys() {
                tracing::warn!(volume, %error, "cannot promote a replica");
                errors.insert(volume, error.to_string());
            }
        }
        self.replicas.promotion_errors.send_replace(errors);
    }

    async fn promote(&self, promotion: &Promotion) -> Result<(), ReplicaError> {
        let mut pending = Vec::new();
        let mut claims = Vec::new();
        for name in promotion.volumes.keys() {
            if self.is_promotion_pending(name).await? {
                claims.push(self.claims.claim(name, Purpose::Write)?);
                self.check_unused(name).await?;
                pending.push(name);
            }
        }
        if pending.is_empty() {
            return Ok(());
        }
        let choosing = promotion.clone();
        let chosen = self.with_store(move |store| choosing.choose(store)).await?;
        let generation = chosen.ok_or(if promotion.is_restored {
            ReplicaError::RestoredFailover
        } else {
            ReplicaError::NoGeneration(promotion.snapshot_at)
        })?;
        for name in &pending {
            if let Some(damage) = self
                .find_damage(&generation, name, VERIFICATION_WAIT)
                .await?
            {
                return Err(ReplicaError::Damaged(damage));
            }
        }
        // Managers learn in one report that the volumes exist and are current.
        let _listing_guard = self.listing.lock().await;
        for name in pending {
            self.promote_volume(promotion, &generation, name).await?;
            let snapshot_at = generation.manifest.snapshot_at;
            tracing::info!(volume = name, %snapshot_at, "promoted a replica");
        }
        Ok(())
    }

    async fn promote_volume(
        &self,
        promotion: &Promotion,
        generation: &Generation,
        name: &str,
    ) -> Result<(), ReplicaError> {
        let bound = promotion.volumes.get(name).copied().flatten();
        let identity = bound.or(generation.identity(name));
        if let Some(tree) = generation.trees.get(name).cloned() {
            let volume = self.volume_for_promotion(generation, name).await?;
            self.vacate(&volume, identity).await?;
            self.write_record(&volume, CopyRecord::Partial, identity)
                .await?;
            self.with_store(move |_| rename_durably(&tree, &volume.mountpoint))
                .await?;
        }
        // The tree may have arrived before a kill, so only the record shows that it is this one. It is
        // `Partial`, unless the promotion had finished and an old assignment on disk has changed it.
        let disturbed = || ReplicaError::Disturbed(name.to_owned());
        let volume = self.runtime.inspect_volume(name).await?;
        let volume = volume.ok_or_else(disturbed)?;
        let record = self.update_record(&volume).await?;
        let record = record
            .filter(|it| identity.is_none_or(|identity| it.identity == identity))
            .ok_or_else(disturbed)?;
        if promotion.is_restored && record.state != CopyRecord::Partial {
            return Err(ReplicaError::RestoredFailover);
        }
        let current = CopyRecord::Current {
            bound_at: promotion.index,
        };
        Ok(self
            .write_record(&volume, current, Some(record.identity))
            .await?)
    }

    /// Returns the engine's volume of this name, and creates it if needed.
    async fn volume_for_promotion(
        &self,
        generation: &Generation,
        name: &str,
    ) -> Result<EngineVolume, ReplicaError> {
        let settings = generation.manifest.volumes.get(name).cloned();
        let settings = settings.unwrap_or_default();
        let desired = EngineVolume {
            labels: settings.labels,
            options: settings.options,
            ..EngineVolume::local(name)
        };
        let volume = match self.runtime.inspect_volume(name).await? {
            Some(existing) => existing,
            None => self.runtime.create_volume(&desired).await?,
        };
        if volume.is_plain() && matches!(volume.mountpoint.try_exists(), Ok(false)) {
            // The daemon was killed while it set the previous content aside.
            create_directory(volume.mountpoint.clone()).await?;
        }
        data_directory(&volume)?;
        Ok(volume)
    }

    /// Empties a volume. Its content goes to the trash, unless another copy has all of it.
    async fn vacate(
        &self,
        volume: &EngineVolume,
        identity: Option<u64>,
    ) -> Result<(), ReplicaError> {
        let root = volume.mountpoint.clone();
        if swarmr_volume::is_empty(&root)? {
            return Ok(());
        }
        let is_disposable = self.update_record(volume).await?.is_some_and(|record| {
            record.state == CopyRecord::Partial
                || (record.state == CopyRecord::Moved && Some(record.identity) == identity)
        });
        if !is_disposable {
            return Ok(self.set_content_aside(volume).await?);
        }
        let content = root.clone();
        self.with_store(move |store| store.discard(&content))
            .await?;
        Ok(create_directory(root).await?)
    }
}

async fn create_directory(path: PathBuf) -> io::Result<()> {
    on_blocking_thread(move || fs::create_dir(path)).await
}
