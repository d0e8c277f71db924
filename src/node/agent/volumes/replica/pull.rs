//! The holder's side of replication. It pulls each group's snapshots on schedule, adds them to the
//! store, and reports what is on its disk.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::framing;
use swarmr_net::error_chain;
use swarmr_net::quic::{Connection, Duplex};
use swarmr_protocol::REPLICA;
use swarmr_protocol::replica::{
    HeldRound, OfferedSnapshot, ReplicaReply, ReplicaRequest, ReplicatedVolume,
};
use swarmr_runtime::EngineVolume;
use swarmr_spec::{Nanos, NodeId, Timestamp};
use swarmr_state::objects::protection::{AssignedReplication, ProtectionReport};
use tokio::sync::{Mutex, OwnedMutexGuard, Semaphore, SemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::images::ImageCheck;
use super::spare::{Spare, is_out_of_space};
use super::store::{Generation, Manifest, SpareTree, Store, promotable};
use super::{DesiredReplicas, ReplicaError, Volumes};
use crate::backoff::Backoff;
use crate::volumes::receive::DIAL_TIMEOUT;
use crate::volumes::{blocking, data_directory};

/// Maximum number of groups that a node receives concurrently.
const ROUNDS_MAX: usize = 4;
/// Deadline for each reply of the source, which sends one while it takes a snapshot too.
const REPLY_TIMEOUT: Duration = Duration::from_secs(60);
/// The delay after a failure doubles from the first of these, and never exceeds the interval.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(900);
/// How long the next round waits for the state to record a snapshot. Until then the previous
/// generation is kept, so a round needs space for a third tree.
const RECORD_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the report of a round waits for the images, so that a `volume sync` usually covers them.
const IMAGES_TIMEOUT: Duration = Duration::from_secs(20);
/// Interval at which missing images are retried, and removed ones are noticed.
const IMAGES_INTERVAL: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(super) struct Holder {
    /// A round locks the spares of its volumes until its last thread has ended, so a cancelled round
    /// cannot write to a tree that its successor has verified.
    spares: parking_lot::Mutex<BTreeMap<String, Arc<Mutex<Spare>>>>,
    /// The volumes in whose replica a damaged file was found since their last round.
    damaged: parking_lot::Mutex<BTreeSet<String>>,
    pub(super) rounds: Semaphore,
}

impl Default for Holder {
    fn default() -> Self {
        Self {
            spares: parking_lot::Mutex::default(),
            damaged: parking_lot::Mutex::default(),
            rounds: Semaphore::new(ROUNDS_MAX),
        }
    }
}

impl Holder {
    pub(super) fn retain(&self, desired: &DesiredReplicas) {
        let mut spares = self.spares.lock();
        spares.retain(|volume, spare| desired.receives(volume) || Arc::strong_count(spare) > 1);
        self.damaged
            .lock()
            .retain(|volume| desired.receives(volume));
    }

    /// Makes the next round read all files of a volume's replica, and so repair them.
    pub(super) fn note_damage(&self, volume: &str) {
        self.damaged.lock().insert(volume.to_owned());
    }

    async fn lock_spare(&self, volume: &str) -> OwnedMutexGuard<Spare> {
        let spare = self
            .spares
            .lock()
            .entry(volume.to_owned())
            .or_default()
            .clone();
        let mut spare = spare.lock_owned().await;
        if self.damaged.lock().remove(volume) {
            *spare = Spare::default();
        }
        spare
    }
}

/// The parts of a replication whose change abandons its round and starts another.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PullKey {
    volumes: Vec<String>,
    epoch: u64,
    source: NodeId,
}

impl PullKey {
    pub(super) fn of(replication: &AssignedReplication) -> Self {
        Self {
            volumes: replication.group.volumes.clone(),
            epoch: replication.epoch,
            source: replication.source,
        }
    }

    fn find<'a>(&self, desired: Option<&'a DesiredReplicas>) -> Option<&'a AssignedReplication> {
        desired?.incoming.get(self)
    }
}

/// One volume in a round.
struct Receiver {
    spare: OwnedMutexGuard<Spare>,
    tree: SpareTree,
    /// This node's own copy, from before a move or a failover.
    outdated_copy: Option<PathBuf>,
}

/// The part of a report that describes a round.
#[derive(Debug, Default)]
struct RoundResult {
    sync_request: u64,
    error: Option<String>,
    is_holder_at_fault: bool,
    bytes_sent: u64,
    pause: Nanos,
}

impl Volumes {
    /// Runs each assigned replication whose holder is this node.
    pub(super) async fn pull_replicas(self: &Arc<Self>) {
        let mut changes = self.replicas.desired.subscribe();
        let mut pullers = JoinSet::new();
        let mut started = BTreeSet::new();
        loop {
            let desired = changes.borrow_and_update().clone();
            for key in desired.iter().flat_map(|desired| desired.incoming.keys()) {
                if started.insert(key.clone()) {
                    let volumes = self.clone();
                    let puller = Puller {
                        volumes,
                        key: key.clone(),
                        last_round: Mutex::default(),
                        images: watch::Sender::default(),
                    };
                    pullers.spawn(puller.run());
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                Some(ended) = pullers.join_next() => match ended {
                    Ok(key) => drop(started.remove(&key)),
                    Err(error) => tracing::error!(%error, "a replication panicked"),
                },
            }
        }
    }
}

/// The replication of one group in one epoch.
struct Puller {
    volumes: Arc<Volumes>,
    key: PullKey,
    /// Locked while a report is made, so that an older snapshot is never reported after a newer one.
    last_round: Mutex<RoundResult>,
    images: watch::Sender<Option<ImageCheck>>,
}

impl Puller {
    /// Runs rounds until the replication is withdrawn.
    async fn run(self) -> PullKey {
        let mut changes = self.volumes.replicas.desired.subscribe();
        let withdrawn = async {
            let is_withdrawn = changes.wait_for(|it| self.key.find(it.as_deref()).is_none());
            drop(is_withdrawn.await);
        };
        tokio::select! {
            biased;
            () = withdrawn => {}
            () = self.repeat_rounds() => {}
            () = self.keep_images() => {}
        }
        self.key
    }

    fn assigned(&self) -> Option<AssignedReplication> {
        let desired = self.volumes.replicas.desired();
        self.key.find(desired.as_deref()).cloned()
    }

    /// Keeps the assigned images on this node, and reports when others are missing than before.
    async fn keep_images(&self) {
        while let Some(replication) = self.assigned() {
            let check = tokio::select! {
                check = self.volumes.fetch_replica_images(&replication) => check,
                () = self.wait_for_assignment(|it| it.images != replication.images) => continue,
            };
            let previous = self.images.send_replace(Some(check.clone()));
            let previous = previous.map(|it| it.missing).unwrap_or_default();
            if !previous.keys().eq(check.missing.keys()) {
                let last_round = self.last_round.lock().await;
                self.send_report(&last_round).await;
            }
            let outdated = self.wait_for_assignment(|it| !check.is_current(it));
            let _ = timeout(IMAGES_INTERVAL, outdated).await;
        }
    }

    /// Waits until the replication meets `condition`, or is withdrawn.
    async fn wait_for_assignment(&self, condition: impl Fn(&AssignedReplication) -> bool) {
        let mut changes = self.volumes.replicas.desired.subscribe();
        let met = changes.wait_for(|it| self.key.find(it.as_deref()).is_none_or(&condition));
        drop(met.await);
    }

    async fn wait_for_images(&self) {
        let mut checks = self.images.subscribe();
        let checked = checks.wait_for(|check| {
            check
                .as_ref()
                .zip(self.assigned())
                .is_some_and(|(check, assigned)| check.is_current(&assigned))
        });
        let _ = timeout(IMAGES_TIMEOUT, checked).await;
    }

    async fn repeat_rounds(&self) {
        // The first round can take long. Meanwhile the state must not count on a replica that this
        // node has lost, or miss one that it received just before a kill.
        if let Some(replication) = self.assigned()
            && self.stored_snapshot(&replication).await != replication.recorded_snapshot
        {
            self.report(RoundResult::default()).await;
        }
        let mut backoff = Backoff::new(RETRY_MIN, RETRY_MAX);
        loop {
            let began = Instant::now();
            let Some((permit, replication)) = self.wait_for_turn().await else {
                return;
            };
            let outcome = self.round(&replication).await;
            drop(permit);
            match outcome {
                Ok(result) => {
                    backoff.reset();
                    self.wait_for_images().await;
                    let reported = self.report(result).await;
                    self.wait_until_recorded(reported).await;
                    self.wait_for_next_round(&replication, began, Duration::MAX)
                        .await;
                }
                Err(error) => {
                    if matches!(&error, ReplicaError::Transfer(error) if is_out_of_space(error)) {
                        self.discard_spares().await;
                    }
                    self.report_failure(&replication, &error).await;
                    self.wait_for_next_round(&replication, Instant::now(), backoff.pause())
                        .await;
                }
            }
        }
    }

    /// Waits until this node may receive another group, and returns the replication as it is then.
    /// Each missed interval is reported without leaving the queue, or a long one would starve the group.
    async fn wait_for_turn(&self) -> Option<(SemaphorePermit<'_>, AssignedReplication)> {
        let mut turn = pin!(self.volumes.replicas.holder.rounds.acquire());
        loop {
            let replication = self.assigned()?;
            if let Ok(permit) = timeout(replication.every.to_std(), &mut turn).await {
                return permit.ok().zip(self.assigned());
            }
            self.report_failure(&replication, &ReplicaError::Busy).await;
        }
    }

    async fn report_failure(&self, replication: &AssignedReplication, error: &ReplicaError) {
        tracing::warn!(volumes = ?self.key.volumes, %error, "cannot update a replica");
        self.report(RoundResult {
            sync_request: replication.sync_request,
            error: Some(error.to_string()),
            is_holder_at_fault: error.is_holder_at_fault(),
            ..RoundResult::default()
        })
        .await;
    }

    async fn wait_until_recorded(&self, snapshot_at: Option<Timestamp>) {
        let recorded = self.wait_for_assignment(|it| it.recorded_snapshot == snapshot_at);
        let _ = timeout(RECORD_TIMEOUT, recorded).await;
    }

    /// Waits until the interval or `delay_max` has passed `since`, or a sync is requested.
    async fn wait_for_next_round(
        &self,
        last: &AssignedReplication,
        since: Instant,
        delay_max: Duration,
    ) {
        let mut changes = self.volumes.replicas.desired.subscribe();
        while let Some(current) = self.assigned() {
            if current.sync_request != last.sync_request {
                return;
            }
            tokio::select! {
                () = sleep_until(since + current.every.to_std().min(delay_max)) => return,
                _ = changes.changed() => {}
            }
        }
    }

    /// Returns the time of the snapshot that the state may count on.
    async fn stored_snapshot(&self, replication: &AssignedReplication) -> Option<Timestamp> {
        let names = self.key.volumes.clone();
        let load = move |store: &Store| store.generations_of(&names);
        match self.volumes.with_store(load).await {
            Ok(generations) => reportable_snapshot(&generations, replication),
            // An engine that is down does not mean that the replica is gone.
            Err(_) => replication.recorded_snapshot,
        }
    }

    /// Reports a round together with the stored snapshot, and returns the time of that.
    async fn report(&self, result: RoundResult) -> Option<Timestamp> {
        let mut last_round = self.last_round.lock().await;
        *last_round = result;
        self.send_report(&last_round).await
    }

    async fn send_report(&self, result: &RoundResult) -> Option<Timestamp> {
        let snapshot_at = self.stored_snapshot(&self.assigned()?).await;
        let missing_images = self.images.borrow().as_ref().map(|it| it.missing.clone());
        self.volumes.report_protection(ProtectionReport::Replica {
            volumes: self.key.volumes.clone(),
            epoch: self.key.epoch,
            snapshot_at,
            error: result.error.clone(),
            bytes_sent: result.bytes_sent,
            pause: result.pause,
            sync_request: result.sync_request,
            is_holder_at_fault: result.is_holder_at_fault,
            missing_images,
        });
        snapshot_at
    }

    /// Gives the space of the spare trees back to a full disk.
    async fn discard_spares(&self) {
        let names = self.key.volumes.clone();
        let discard = move |store: &Store| names.iter().try_for_each(|it| store.discard_spare(it));
        if let Err(error) = self.volumes.with_store(discard).await {
            tracing::warn!(%error, "cannot discard an incomplete replica");
        }
        self.volumes.replicas.garbage_added.notify_one();
    }

    async fn round(&self, replication: &AssignedReplication) -> Result<RoundResult, ReplicaError> {
        let replicas = &self.volumes.replicas;
        let mut receivers = self.open_receivers(replication).await?;
        let seeding = blocking::run(move |waiter| {
            for receiver in receivers.values_mut() {
                let outdated_copy = receiver.outdated_copy.as_deref();
                receiver
                    .spare
                    .seed(&receiver.tree, outdated_copy, &waiter)?;
            }
            Ok(receivers)
        });
        let mut receivers = seeding.await?;

        let (stream, offered) = self.request(replication).await?;
        let is_plain = |volume: &ReplicatedVolume| {
            let options = volume.options.clone();
            EngineVolume {
                options,
                ..EngineVolume::local("")
            }
            .is_plain()
        };
        // With mount options, the source could make a promotion write to any path of this host.
        if !offered.volumes.keys().eq(receivers.keys()) || !offered.volumes.values().all(is_plain) {
            return Err(ReplicaError::WrongVolumes);
        }
        let emptied = offered.emptied;
        let error = emptied.first().cloned().map(ReplicaError::Emptied);
        let receiving = blocking::run(move |waiter| {
            let mut stream = waiter.stream(stream);
            let mut bytes = 0;
            let mut sizes = BTreeMap::new();
            for (name, Receiver { spare, tree, .. }) in &mut receivers {
                let received = if emptied.contains(name) {
                    spare.keep_previous(tree, &waiter)?
                } else {
                    spare.receive(tree, &mut stream, &waiter)?
                };
                bytes += received.bytes;
                sizes.insert(name.clone(), received.size);
                tree.checksums = received.checksums;
            }
            Ok((receivers, bytes, sizes))
        });
        let (mut receivers, bytes_sent, sizes) = receiving.await?;

        let manifest = Manifest {
            snapshot_at: offered.taken_at,
            epoch: replication.epoch,
            oldest_valid_epoch: replication.oldest_valid_epoch,
            volumes: offered.volumes,
            sizes,
            promoted_for: None,
        };
        let commit = move |store: &Store| {
            store.commit(&manifest, receivers.values().map(|it| &it.tree))?;
            for receiver in receivers.values_mut() {
                receiver.spare.committed();
            }
            Ok(())
        };
        self.volumes.with_store(commit).await?;
        replicas.store_changed.notify_one();
        tracing::debug!(volumes = ?self.key.volumes, bytes_sent, "received a replica");
        Ok(RoundResult {
            sync_request: replication.sync_request,
            error: error.map(|error| error.to_string()),
            is_holder_at_fault: false,
            bytes_sent,
            pause: offered.pause,
        })
    }

    async fn open_receivers(
        &self,
        replication: &AssignedReplication,
    ) -> Result<BTreeMap<String, Receiver>, ReplicaError> {
        let volumes = &self.volumes;
        let recorded = replication.recorded_snapshot;
        let mut receivers = BTreeMap::new();
        for name in &self.key.volumes {
            let spare = volumes.replicas.holder.lock_spare(name).await;
            let volume = name.clone();
            let open = move |store: &Store| store.open_spare(&volume, recorded);
            let tree = volumes.with_store(open).await?;
            let outdated_copy = match tree.base {
                Some(_) => None,
                None => self.outdated_copy(name).await,
            };
            let receiver = Receiver {
                spare,
                tree,
                outdated_copy,
            };
            receivers.insert(name.clone(), receiver);
        }
        Ok(receivers)
    }

    async fn outdated_copy(&self, name: &str) -> Option<PathBuf> {
        self.volumes.assigned(name).filter(|it| it.is_outdated)?;
        let volume = self.volumes.runtime.inspect_volume(name).await.ok()??;
        data_directory(&volume).ok()
    }

    /// Returns the request for the next snapshot, which describes the replicas that are still valid.
    async fn next_request(
        &self,
        replication: &AssignedReplication,
    ) -> Result<ReplicaRequest, ReplicaError> {
        let names = self.key.volumes.clone();
        let load = move |store: &Store| store.generations_of(&names);
        let generations = self.volumes.with_store(load).await?;
        let mut nonempty = BTreeSet::new();
        let mut held = BTreeMap::new();
        for name in &self.key.volumes {
            let newest = generations.iter().find(|it| it.covers([name]));
            let Some(valid) = newest.filter(|it| it.is_valid_for(replication)) else {
                continue;
            };
            if let Some(tree) = valid.trees.get(name)
                && !swarmr_volume::is_empty(tree)?
            {
                nonempty.insert(name.clone());
            }
            let described = valid.manifest.volumes.get(name);
            if let Some((bound_at, round)) = described.and_then(|it| it.bound_at.zip(it.round)) {
                held.insert(name.clone(), HeldRound { bound_at, round });
            }
        }
        Ok(ReplicaRequest {
            volumes: self.key.volumes.clone(),
            epoch: self.key.epoch,
            sync_request: replication.sync_request,
            protocol_version: swarmr_volume::sync::PROTOCOL_VERSION,
            nonempty: Some(nonempty),
            held,
        })
    }

    /// Asks the source for a snapshot. Returns the stream that carries its files.
    async fn request(
        &self,
        replication: &AssignedReplication,
    ) -> Result<(Duplex, OfferedSnapshot), ReplicaError> {
        let pool = self.volumes.pool.as_ref();
        let pool = pool.ok_or_else(|| unreachable_source(&blocking::cancelled()))?;
        let source = replication.source.to_string();
        pool.set_address(&source, replication.source_addr.as_str());
        let connect = || async {
            let connection = pool.get(&source, REPLICA, DIAL_TIMEOUT).await;
            connection.map_err(|error| unreachable_source(&error))
        };
        let connection = connect().await?;
        let request = self.next_request(replication).await?;
        match request_on(&connection, &request).await {
            // A killed daemon closes nothing, so the pooled connection may be older than the
            // source's restart. A new connection may still work.
            Err(ReplicaError::Unreachable(_)) if connection.lost().is_some() => {
                request_on(&connect().await?, &request).await
            }
            result => result,
        }
    }
}

async fn request_on(
    connection: &Connection,
    request: &ReplicaRequest,
) -> Result<(Duplex, OfferedSnapshot), ReplicaError> {
    let mut stream = within_reply_timeout(async {
        let mut stream = connection.open_duplex().await.map_err(io::Error::other)?;
        framing::send(&mut stream, request).await?;
        Ok(stream)
    })
    .await?;
    loop {
        match within_reply_timeout(framing::receive(&mut stream)).await? {
            ReplicaReply::Preparing => {}
            ReplicaReply::Accepted(offered) => return Ok((stream, offered)),
            ReplicaReply::Refused(reason) => return Err(ReplicaError::Refused(reason)),
        }
    }
}

/// Returns the newest snapshot of the whole group that is not superseded.
pub(super) fn reportable_snapshot(
    generations: &[Generation],
    replication: &AssignedReplication,
) -> Option<Timestamp> {
    let mut complete = generations
        .iter()
        .filter(|it| it.covers(&replication.group.volumes));
    // A restored state cannot tell what happened in an epoch after its own. Such a generation still
    // fulfils the snapshot that the state has recorded.
    let recorded = replication
        .recorded_snapshot
        .filter(|at| promotable(complete.clone(), *at).is_some());
    let valid = complete.find(|it| it.is_valid_for(replication));
    valid.map(|it| it.manifest.snapshot_at).or(recorded)
}

async fn within_reply_timeout<T>(
    exchange: impl Future<Output = io::Result<T>>,
) -> Result<T, ReplicaError> {
    let exchanged = timeout(REPLY_TIMEOUT, exchange).await;
    let exchanged = exchanged.unwrap_or_else(|elapsed| Err(elapsed.into()));
    exchanged.map_err(|error| unreachable_source(&error))
}

fn unreachable_source(error: &(impl std::error::Error + 'static)) -> ReplicaError {
    ReplicaError::Unreachable(error_chain(error))
}
