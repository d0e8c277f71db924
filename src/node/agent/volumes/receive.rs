//! The target node's side of a volume move. It pulls each pass from the source node, retries after
//! transient failures, and reports the status to the leader.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use swarmr_io::framing;
use swarmr_net::error_chain;
use swarmr_net::quic::Duplex;
use swarmr_protocol::VOLUME;
use swarmr_protocol::volume::{TransferRefusal, TransferReply, TransferRequest};
use swarmr_runtime::{EngineVolume, RuntimeError};
use swarmr_state::objects::volume::{CopyRecord, Pass, TransferReport, TransferStatus};
use swarmr_volume::Error;
use swarmr_volume::sync::{Mirror, Progress, Summary, Target};
use tokio::sync::Mutex;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::{Purpose, TransferKey, Volumes, blocking, data_directory, find, replica};
use crate::backoff::Backoff;

pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(3);
/// Deadline for the source node to accept the request for a round of copying. It includes the
/// source's calls to its engine.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(90);
const RETRY: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(5));
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);
/// Number of consecutive failed verifications after which the move fails.
const MISMATCHES_MAX: u32 = 3;
const LIVE_ROUNDS_MAX: u32 = 5;
/// The threshold for a small round of copying. A live round that copies no more than this is not
/// repeated, because little remains for the final pass.
const SMALL_ROUND: Summary = Summary {
    bytes: 32 << 20,
    entries: 1_000,
};

/// Why a round failed.
enum Failure {
    Transient(String),
    Permanent(String),
    Mismatch(String),
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Mismatch(_) => Self::Mismatch(error.to_string()),
            Error::Peer { .. } if error.is_permanent() => Self::Permanent(error.to_string()),
            Error::Peer { .. } => Self::Transient(error.to_string()),
            Error::Stream(error) => unreachable_source(&error),
            _ if error.is_permanent() => Self::Permanent(on_target(error)),
            _ => Self::Transient(on_target(error)),
        }
    }
}

impl From<RuntimeError> for Failure {
    fn from(error: RuntimeError) -> Self {
        if error.is_passing() {
            Self::Transient(on_target(error))
        } else {
            Self::Permanent(on_target(error))
        }
    }
}

impl From<TransferRefusal> for Failure {
    fn from(refusal: TransferRefusal) -> Self {
        let reason = format!("on the source node: {}", refusal.reason);
        if refusal.is_permanent {
            Self::Permanent(reason)
        } else {
            Self::Transient(reason)
        }
    }
}

fn on_target(reason: impl std::fmt::Display) -> String {
    format!("on the target node: {reason}")
}

fn unreachable_source(error: &(impl std::error::Error + 'static)) -> Failure {
    Failure::Transient(format!(
        "no connection to the source node: {}",
        error_chain(error)
    ))
}

impl Volumes {
    /// Runs each assigned transfer whose target is this node.
    pub(crate) async fn receive_transfers(self: Arc<Self>) {
        let mut transfers = self.transfers.subscribe();
        let mut tasks = JoinSet::new();
        let mut started = BTreeSet::new();
        loop {
            for transfer in transfers.borrow_and_update().iter() {
                let key = (transfer.volume.clone(), transfer.id);
                if transfer.target == self.node && started.insert(key.clone()) {
                    tasks.spawn(self.clone().receive(key));
                }
            }
            tokio::select! {
                () = self.stop.cancelled() => return,
                _ = transfers.changed() => {}
                Some(ended) = tasks.join_next() => match ended {
                    Ok(key) => drop(started.remove(&key)),
                    Err(error) => tracing::error!(%error, "a volume transfer panicked"),
                },
            }
        }
    }

    /// Runs each pass of one transfer as the leader assigns it, until the transfer is removed from
    /// the assignment.
    async fn receive(self: Arc<Self>, key: TransferKey) -> TransferKey {
        let mut transfers = self.transfers.subscribe();
        let target = Arc::default();
        loop {
            let assigned = find(&transfers.borrow(), &key).map(|it| it.pass);
            self.reports.send_modify(|reports| {
                reports.retain(|name, report| (name, report.id) != (&key.0, key.1));
            });
            let Some(pass) = assigned else {
                return key;
            };
            let changed = async {
                let changed =
                    transfers.wait_for(|all| find(all, &key).map(|it| it.pass) != assigned);
                drop(changed.await);
            };
            let working = async {
                if let Some(pass) = pass {
                    let volumes = self.clone();
                    let key = key.clone();
                    PassRunner { volumes, key, pass }.run(&target).await;
                }
                std::future::pending::<()>().await;
            };
            tokio::select! {
                biased;
                () = changed => {}
                () = working => {}
            }
        }
    }
}

/// The directory that a round writes to.
struct Destination {
    root: PathBuf,
    /// Whether it has data from an earlier round, which may be newer than this node's replica.
    is_resumed: bool,
}

/// One pass of one transfer.
#[derive(Clone)]
struct PassRunner {
    volumes: Arc<Volumes>,
    key: TransferKey,
    pass: Pass,
}

impl PassRunner {
    async fn run(&self, target: &Arc<Mutex<Target>>) {
        let volume = self.key.0.as_str();
        let pass = self.pass;
        let began = Instant::now();
        let mut backoff = Backoff::new(RETRY.0, RETRY.1);
        let mut rounds = 0;
        let mut failures = 0;
        let mut mismatches = 0;
        let mut previous: Option<Summary> = None;
        let status = loop {
            let reason = match self.round(target, previous.is_some()).await {
                Ok(summary) => {
                    let Summary { bytes, entries } = summary;
                    let elapsed = began.elapsed();
                    tracing::info!(volume, ?pass, bytes, entries, ?elapsed, "received a volume");
                    rounds += 1;
                    mismatches = 0;
                    backoff.reset();
                    let is_last = pass == Pass::Final || rounds == LIVE_ROUNDS_MAX;
                    if is_last || !is_worth_repeating(summary, previous.replace(summary)) {
                        break TransferStatus::Done;
                    }
                    continue;
                }
                Err(Failure::Transient(reason)) => reason,
                Err(Failure::Mismatch(reason)) if mismatches + 1 < MISMATCHES_MAX => {
                    mismatches += 1;
                    reason
                }
                Err(Failure::Mismatch(reason) | Failure::Permanent(reason)) => {
                    tracing::warn!(volume, reason, "cannot receive a volume");
                    break TransferStatus::Failed(reason);
                }
            };
            failures += 1;
            tracing::debug!(volume, reason, "retrying a volume transfer");
            self.report(TransferStatus::Retrying(match pass {
                Pass::Live => reason,
                // Include the attempt number so that the status changes. Only a changed status is
                // sent, and the leader needs a report before it can give up on a final pass.
                Pass::Final => format!("{reason} (attempt {failures})"),
            }));
            sleep(backoff.pause()).await;
        };
        self.report(status);
    }

    fn is_assigned(&self) -> bool {
        let transfers = self.volumes.transfers.borrow();
        find(&transfers, &self.key).is_some_and(|it| it.pass == Some(self.pass))
    }

    fn report(&self, status: TransferStatus) {
        let (volume, id) = self.key.clone();
        let pass = self.pass;
        let report = TransferReport {
            volume,
            id,
            pass,
            status,
        };
        if self.is_assigned() {
            let name = report.volume.clone();
            self.volumes
                .reports
                .send_modify(|all| drop(all.insert(name, report)));
        }
    }

    /// Runs one round of copying. `is_repeat` is set if an earlier round of this pass has already
    /// copied everything once.
    async fn round(
        &self,
        target: &Arc<Mutex<Target>>,
        is_repeat: bool,
    ) -> Result<Summary, Failure> {
        let volumes = &self.volumes;
        let name = &self.key.0;
        if self.pass == Pass::Live && !is_repeat {
            self.fetch_images().await?;
        }
        let _permit = match self.pass {
            Pass::Final => None,
            Pass::Live => {
                if volumes.live_passes.available_permits() == 0 {
                    let reason = "waiting for other volumes that the target node is receiving";
                    self.report(TransferStatus::Retrying(reason.to_owned()));
                }
                volumes.live_passes.acquire().await.ok()
            }
        };
        // Lock the target's index before claiming the volume. The thread of a cancelled pass
        // releases its claim before the index, so waiting for the index also waits for that claim.
        let mut target = target.clone().lock_owned().await;
        let busy = |reason| Failure::Transient(on_target(reason));
        let claim = volumes
            .claims
            .claim(name, Purpose::Write)
            .map_err(|conflict| busy(conflict.to_string()))?;
        volumes
            .check_unused(name)
            .await
            .map_err(|conflict| busy(conflict.to_string()))?;
        let (stream, desired) = self.request().await?;
        let Destination { root, is_resumed } = self.prepare(&desired).await?;
        let replica = if is_resumed {
            None
        } else {
            volumes.replica_tree(name).await
        };
        let runner = self.clone();
        let summary = blocking::run(move |waiter| {
            // Locals are dropped first, so the claim ends before the index is unlocked.
            let _claim = claim;
            if let Some(replica) = replica {
                let mut mirror = Mirror::new(rand::random());
                target.expect_changes();
                // The round has its own checks for space and for cancellation.
                if let Err(error) = replica::copy_locally(&mut mirror, &replica, &root, &waiter) {
                    tracing::warn!(%error, "cannot start a move from this node's replica");
                }
            }
            let mut reported = Instant::now();
            target.receive(&root, waiter.stream(stream), &mut |progress| {
                // This callback runs before every change to a file. Abort if the pass is no longer
                // assigned, because tasks may start on the volume once the transfer is over.
                if !runner.is_assigned() || runner.volumes.stop.is_cancelled() {
                    return Err(blocking::cancelled());
                }
                if reported.elapsed() >= PROGRESS_INTERVAL {
                    let Progress { copied, total } = progress;
                    let copied = if is_repeat { total } else { copied };
                    runner.report(TransferStatus::Progress { copied, total });
                    reported = Instant::now();
                }
                Ok(())
            })
        });
        let summary = summary.await?;
        if self.pass == Pass::Final {
            volumes
                .check_unused(name)
                .await
                .map_err(|conflict| busy(conflict.to_string()))?;
        }
        Ok(summary)
    }

    /// Fetches the images of the tasks that will move here, while they still run on the source.
    async fn fetch_images(&self) -> Result<(), Failure> {
        let transfer = find(&self.volumes.transfers.borrow(), &self.key).cloned();
        let (Some(fetcher), Some(transfer)) = (self.volumes.image_fetcher.get(), transfer) else {
            return Ok(());
        };
        for image in &transfer.images {
            fetcher.fetch(image).await.map_err(|error| {
                let reason = on_target(format!("cannot get image {}: {error}", image.reference));
                if error.is_passing() {
                    Failure::Transient(reason)
                } else {
                    Failure::Permanent(reason)
                }
            })?;
        }
        Ok(())
    }

    /// Asks the source node for one round of copying. Returns the stream that carries the data, and
    /// the volume with the source's labels and options.
    async fn request(&self) -> Result<(Duplex, EngineVolume), Failure> {
        let (volume, id) = self.key.clone();
        let pass = self.pass;
        let transfer = find(&self.volumes.transfers.borrow(), &self.key).cloned();
        let (Some(pool), Some(transfer)) = (&self.volumes.pool, transfer) else {
            return Err(unreachable_source(&blocking::cancelled()));
        };
        let source = transfer.source.to_string();
        pool.set_address(&source, transfer.source_addr.as_str());
        let connection = pool.get(&source, VOLUME, DIAL_TIMEOUT).await;
        let connection = connection.map_err(|error| unreachable_source(&error))?;
        let exchange = async {
            let mut stream = connection
                .open_duplex()
                .await
                .map_err(std::io::Error::other)?;
            framing::send(&mut stream, &TransferRequest { volume, id, pass }).await?;
            let reply = framing::receive(&mut stream).await?;
            Ok::<_, std::io::Error>((stream, reply))
        };
        let exchanged = timeout(ACCEPT_TIMEOUT, exchange).await;
        let exchanged = exchanged.unwrap_or_else(|elapsed| Err(elapsed.into()));
        match exchanged.map_err(|error| unreachable_source(&error))? {
            (_, TransferReply::Refused(refusal)) => Err(refusal.into()),
            (stream, TransferReply::Accepted { labels, options }) => {
                let desired = EngineVolume {
                    labels,
                    options,
                    ..EngineVolume::local(&self.key.0)
                };
                Ok((stream, desired))
            }
        }
    }

    /// Creates the volume unless it exists, marks it as incomplete, and returns its directory.
    async fn prepare(&self, desired: &EngineVolume) -> Result<Destination, Failure> {
        // Refuse mount options: with them, the source node could make this node write to any path
        // of its host.
        if !desired.is_plain() {
            let reason = format!("volume {} has mount options", desired.name);
            return Err(Failure::Permanent(reason));
        }
        let runtime = &self.volumes.runtime;
        let volume = match runtime.inspect_volume(&desired.name).await? {
            Some(existing) => existing,
            None => runtime.create_volume(desired).await?,
        };
        let refused = |reason: String| Failure::Permanent(on_target(reason));
        let root = data_directory(&volume).map_err(|conflict| refused(conflict.to_string()))?;
        let record = self.volumes.update_record(&volume).await.ok().flatten();
        let is_resumed = record.is_some_and(|it| it.state == CopyRecord::Partial)
            && !swarmr_volume::is_empty(&root).unwrap_or(false);
        let begun = self.volumes.begin_overwrite(&volume).await;
        begun.map_err(RuntimeError::from)?;
        Ok(Destination { root, is_resumed })
    }
}

/// Returns whether another live round would shorten the downtime: the last round was large, and
/// more than a quarter smaller than the one before it.
fn is_worth_repeating(last: Summary, before: Option<Summary>) -> bool {
    let shrinks = |amount: fn(Summary) -> u64| {
        amount(last) > amount(SMALL_ROUND)
            && before.is_none_or(|before| amount(last) < amount(before) / 4 * 3)
    };
    shrinks(|it| it.bytes) || shrinks(|it| it.entries)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn live_rounds_repeat_while_they_are_large_and_shrink() {
        let round = |mib: u64, entries| Summary {
            bytes: mib << 20,
            entries,
        };
        for (last, before, expected) in [
            (round(10, 10), None, false),
            (round(1_000, 10), None, true),
            (round(1, 50_000), None, true),
            (round(200, 10), Some(round(1_000, 10)), true),
            (round(190, 10), Some(round(200, 10)), false),
            (round(5, 10), Some(round(200, 10)), false),
        ] {
            assert_eq!(is_worth_repeating(last, before), expected, "{last:?}");
        }
    }
}
