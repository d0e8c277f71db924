//! The source node's side of replication. It takes a snapshot for each request of a holder that its
//! own assignment names, and sends what differs.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use swarmr_io::framing;
use swarmr_net::quic::{Connection, Duplex};
use swarmr_protocol::replica::{OfferedSnapshot, ReplicaReply, ReplicaRequest, ReplicatedVolume};
use swarmr_spec::{Nanos, NodeId};
use swarmr_state::objects::protection::{AssignedReplication, SnapshotGroup};
use swarmr_volume::sync::{Round, Source};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{Instant, sleep, timeout};

use super::{Conflict, DesiredReplicas, SCRUB_PERIOD, Volumes};
use crate::volumes::send::REQUEST_TIMEOUT;
use crate::volumes::snapshot::{Snapshot, SnapshotError, SnapshotUse};
use crate::volumes::{Claim, Purpose, blocking};

/// Interval of the replies that show the holder that a snapshot is still being taken.
const PREPARING_INTERVAL: Duration = Duration::from_secs(20);
/// Deadline for a cancelled round or backup to release its snapshot.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(10);
const RELEASE_POLL: Duration = Duration::from_millis(20);

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SenderKey {
    holder: NodeId,
    volumes: Vec<String>,
}

impl SenderKey {
    pub(super) fn of(replication: &AssignedReplication) -> Self {
        Self {
            holder: replication.target,
            volumes: replication.group.volumes.clone(),
        }
    }

    fn find<'a>(&self, desired: &'a DesiredReplicas) -> Option<&'a AssignedReplication> {
        desired.outgoing.get(self)
    }
}

/// What is kept between the rounds of one group and one holder. A round locks it for as long as it
/// holds its snapshot.
#[derive(Debug, Default)]
struct Sender {
    /// The epoch and the `volume sync` after which a snapshot has been taken.
    served: Option<(u64, u64)>,
    /// The file index of each volume.
    sources: BTreeMap<String, Source>,
}

#[derive(Debug, Default)]
pub(super) struct Senders {
    assigned: parking_lot::Mutex<BTreeMap<SenderKey, Arc<Mutex<Sender>>>>,
    /// The volume that a restore or a removal last asked the rounds to release.
    interrupted: watch::Sender<String>,
    /// Held while a file with the counts of rounds changes.
    pub(super) counting: Mutex<()>,
}

impl Senders {
    pub(super) fn retain(&self, desired: &DesiredReplicas) {
        let mut senders = self.assigned.lock();
        senders.retain(|key, sender| key.find(desired).is_some() || is_running(sender));
    }

    fn is_sending(&self, volume: &str) -> bool {
        self.assigned.lock().iter().any(|(key, sender)| {
            key.volumes.iter().any(|name| name == volume) && is_running(sender)
        })
    }
}

fn is_running(sender: &Arc<Mutex<Sender>>) -> bool {
    Arc::strong_count(sender) > 1
}

/// A snapshot with the sender that it was taken for. The snapshot is released first.
struct PreparedRound {
    snapshot: Snapshot,
    sender: OwnedMutexGuard<Sender>,
    emptied: BTreeSet<String>,
    /// The number of this round, by volume.
    numbers: BTreeMap<String, u64>,
}

impl Volumes {
    /// Serves a holder's connection, with one stream for each snapshot.
    pub async fn serve_replicas(self: Arc<Self>, connection: Connection) {
        self.serve_streams(connection, Self::serve_snapshot).await;
    }

    /// Claims a volume for a restore or a removal. Rounds of replication and scheduled backups give
    /// way to it, because one may be running at almost any time.
    pub(in crate::volumes) async fn claim_for_writing(
        &self,
        name: &str,
    ) -> Result<Claim, Conflict> {
        let senders = &self.replicas.senders;
        let deadline = Instant::now() + RELEASE_TIMEOUT;
        let mut will_be_released = false;
        loop {
            will_be_released |= senders.is_sending(name);
            will_be_released |= self.backups.interrupt(name);
            match self.claims.claim(name, Purpose::Write) {
                Err(Conflict::BeingRead(_)) if will_be_released && Instant::now() < deadline => {}
                claimed => return claimed,
            }
            senders.interrupted.send_replace(name.to_owned());
            sleep(RELEASE_POLL).await;
        }
    }

    async fn serve_snapshot(self: Arc<Self>, holder: NodeId, mut stream: Duplex) {
        let received = timeout(REQUEST_TIMEOUT, framing::receive(&mut stream)).await;
        let Ok(Ok::<ReplicaRequest, _>(request)) = received else {
            return;
        };
        let volumes = request.volumes.clone();
        let key = SenderKey { holder, volumes };
        let find = |desired: &Option<Arc<DesiredReplicas>>| {
            let assigned = key.find(desired.as_ref()?)?;
            (assigned.epoch == request.epoch && assigned.sync_request >= request.sync_request)
                .then(|| assigned.clone())
        };
        let mut changes = self.replicas.desired.subscribe();
        let assigned = async { find(&*changes.wait_for(|it| find(it).is_some()).await.ok()?) };
        let Ok(Some(replication)) = timeout(REQUEST_TIMEOUT, assigned).await else {
            let reason = "the leader has not assigned this replica".to_owned();
            // Ignore a send error, because the holder retries if the refusal does not arrive.
            let _ = framing::send(&mut stream, &ReplicaReply::Refused(reason)).await;
            return;
        };
        let withdrawn = async { drop(changes.wait_for(|it| find(it).is_none()).await) };
        let mut interruptions = self.replicas.senders.interrupted.subscribe();
        let interrupted = async {
            while interruptions.changed().await.is_ok() {
                if key.volumes.contains(&interruptions.borrow()) {
                    return;
                }
            }
        };
        tokio::select! {
            () = withdrawn => {}
            () = interrupted => {}
            sent = self.send_snapshot(&key, &replication, &request, stream) => if let Err(error) = sent {
                tracing::warn!(volumes = ?key.volumes, %holder, %error, "cannot send a replica");
            }
        }
    }

    async fn send_snapshot(
        self: &Arc<Self>,
        key: &SenderKey,
        replication: &AssignedReplication,
        request: &ReplicaRequest,
        mut stream: Duplex,
    ) -> swarmr_volume::Result<()> {
        use swarmr_volume::Error::Stream;
        let mut preparing = pin!(self.prepare_round(key, replication, request));
        let prepared = loop {
            if let Ok(prepared) = timeout(PREPARING_INTERVAL, &mut preparing).await {
                break prepared;
            }
            let sent = framing::send(&mut stream, &ReplicaReply::Preparing).await;
            sent.map_err(Stream)?;
        };
        let round = match prepared {
            Ok(round) => round,
            Err(error) => {
                let refusal = ReplicaReply::Refused(error.to_string());
                return framing::send(&mut stream, &refusal).await.map_err(Stream);
            }
        };
        let offered = self.describe_snapshot(&round, &key.volumes);
        let mut names: Vec<String> = offered.volumes.keys().cloned().collect();
        names.retain(|name| !offered.emptied.contains(name));
        let protocol_version = request.protocol_version;
        let sent = framing::send(&mut stream, &ReplicaReply::Accepted(offered)).await;
        sent.map_err(Stream)?;
        blocking::run(move |waiter| {
            let mut round = round;
            let mut stream = waiter.stream(stream);
            for name in names {
                let tree = round.snapshot.root(&name).zip(round.snapshot.mirror(&name));
                let (root, mirror) = tree.ok_or_else(|| Stream(io::ErrorKind::NotFound.into()))?;
                let source = round.sender.sources.entry(name);
                let source = source.or_insert_with(|| Source::new(rand::random()));
                source.scrub(SCRUB_PERIOD);
                let kind = Round::Snapshot {
                    mirror,
                    protocol_version,
                };
                source.send(root, kind, &mut stream)?;
            }
            Ok(())
        })
        .await
    }

    async fn prepare_round(
        self: &Arc<Self>,
        key: &SenderKey,
        replication: &AssignedReplication,
        request: &ReplicaRequest,
    ) -> Result<PreparedRound, SnapshotError> {
        let senders = &self.replicas.senders.assigned;
        let sender = senders.lock().entry(key.clone()).or_default().clone();
        let mut sender = sender.lock_owned().await;
        let due = Some((replication.epoch, replication.sync_request));
        // Holders share a recent snapshot, so that more copies do not mean as many more pauses.
        let max_age = if sender.served == due {
            replication.every.to_std() / 2
        } else {
            Duration::ZERO
        };
        let snapshot = self
            .snapshot(&replication.group, SnapshotUse::Replication, max_age)
            .await?;
        sender.served = due;
        let emptied = emptied_volumes(&snapshot, &replication.group, request)?;
        let mut numbers = BTreeMap::new();
        for name in &key.volumes {
            let held = request.held.get(name).copied();
            if let Some(volume) = snapshot.volume(name)
                && let Some(number) = self.count_round(volume, key.holder, held).await?
            {
                numbers.insert(name.clone(), number);
            }
        }
        Ok(PreparedRound {
            snapshot,
            sender,
            emptied,
            numbers,
        })
    }

    fn describe_snapshot(&self, round: &PreparedRound, names: &[String]) -> OfferedSnapshot {
        let snapshot = &round.snapshot;
        let volumes = names.iter().filter_map(|name| {
            let volume = snapshot.volume(name)?;
            let assigned = self.assigned(name);
            let binding = assigned.as_ref().and_then(|it| it.binding.as_ref());
            let described = ReplicatedVolume {
                identity: snapshot.identity(name),
                bound_at: binding.map(|binding| binding.since),
                round: round.numbers.get(name).copied(),
                namespace: assigned.map(|it| it.namespace),
                labels: volume.labels.clone(),
                options: volume.options.clone(),
            };
            Some((name.clone(), described))
        });
        OfferedSnapshot {
            taken_at: snapshot.taken_at(),
            pause: Nanos(i64::try_from(snapshot.pause().as_nanos()).unwrap_or(i64::MAX)),
            volumes: volumes.collect(),
            emptied: round.emptied.clone(),
        }
    }
}

/// Returns the volumes whose empty snapshot would replace files on the holder.
fn emptied_volumes(
    snapshot: &Snapshot,
    group: &SnapshotGroup,
    request: &ReplicaRequest,
) -> Result<BTreeSet<String>, SnapshotError> {
    let mut emptied = BTreeSet::new();
    for name in &group.volumes {
        if group.may_be_empty.contains(name) || !snapshot.is_empty(name)? {
            continue;
        }
        emptied.extend(
            request
                .nonempty
                .iter()
                .filter_map(|it| it.get(name).cloned()),
        );
    }
    Ok(emptied)
}
