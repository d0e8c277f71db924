//! The source node's side of a volume move. It serves only the transfers in its own assignment, and
//! never modifies the volume.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use swarmr_io::framing;
use swarmr_net::quic::{Connection, Duplex};
use swarmr_protocol::volume::{TransferRefusal, TransferReply, TransferRequest};
use swarmr_runtime::EngineVolume;
use swarmr_spec::NodeId;
use swarmr_state::objects::volume::{AssignedTransfer, Binding, Pass};
use swarmr_volume::sync::{Round, Source};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::archive::check_stoppable;
use super::{TransferKey, Volumes, blocking, data_directory, find};

/// Deadline for receiving a request, and then for the requested transfer to appear in this node's
/// assignment, which may arrive later than the target's.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// A connection without streams is closed after this time.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// How long a live pass waits for the binding to get the copy's identity. It never does if the copy's
/// record cannot be written.
const IDENTITY_TIMEOUT: Duration = Duration::from_secs(3);
const IDENTITY_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The file index of each transfer, which is kept between its rounds of copying.
pub(super) type Sources = Mutex<BTreeMap<TransferKey, Arc<tokio::sync::Mutex<Source>>>>;

/// One round of copying that a target node has requested.
#[derive(Clone)]
struct RoundRequest {
    key: TransferKey,
    pass: Pass,
    source: NodeId,
    target: NodeId,
}

impl RoundRequest {
    fn is_in(&self, transfers: &[AssignedTransfer]) -> bool {
        find(transfers, &self.key).is_some_and(|it| {
            (it.source, it.target) == (self.source, self.target)
                && (self.pass == Pass::Live || it.pass == Some(Pass::Final))
        })
    }
}

impl Volumes {
    /// Serves a target node's connection, with one stream for each round of copying.
    pub async fn serve_transfers(self: Arc<Self>, connection: Connection) {
        self.serve_streams(connection, Self::serve_round).await;
    }

    /// Runs `serve` for each stream that another node opens, until the connection is closed or idle.
    pub(super) async fn serve_streams<F: Future<Output = ()> + Send + 'static>(
        self: Arc<Self>,
        connection: Connection,
        serve: fn(Arc<Self>, NodeId, Duplex) -> F,
    ) {
        let Some(peer) = connection.peer().node_id().and_then(|id| id.parse().ok()) else {
            return connection.close("the peer is not a node");
        };
        let mut rounds = JoinSet::new();
        let serving = async {
            loop {
                let accepted = timeout(IDLE_MAX, connection.accept_duplex()).await;
                while rounds.try_join_next().is_some() {}
                match accepted {
                    Ok(Ok(stream)) => drop(rounds.spawn(serve(self.clone(), peer, stream))),
                    Ok(Err(_)) => return,
                    Err(_) if rounds.is_empty() => return connection.close("idle"),
                    Err(_) => {}
                }
            }
        };
        self.stop.run_until_cancelled(serving).await;
    }

    async fn serve_round(self: Arc<Self>, target: NodeId, mut stream: Duplex) {
        let received = timeout(REQUEST_TIMEOUT, framing::receive(&mut stream)).await;
        let Ok(Ok(TransferRequest { volume, id, pass })) = received else {
            return;
        };
        let requested = RoundRequest {
            key: (volume, id),
            pass,
            source: self.node,
            target,
        };
        let (volume, root) = match self.admit(&requested).await {
            Ok(admitted) => admitted,
            Err(refusal) => {
                // Ignore a send error, because the target retries if the refusal does not arrive.
                let _ = framing::send(&mut stream, &TransferReply::Refused(refusal)).await;
                return;
            }
        };
        let labels = volume.labels;
        let options = volume.options;
        let accepted = TransferReply::Accepted { labels, options };
        if framing::send(&mut stream, &accepted).await.is_err() {
            return;
        }
        let mut transfers = self.transfers.subscribe();
        let withdrawn = async { drop(transfers.wait_for(|all| !requested.is_in(all)).await) };
        tokio::select! {
            () = withdrawn => {}
            sent = self.send_round(&requested, root, stream) => if let Err(error) = sent {
                tracing::warn!(volume = requested.key.0, %error, "cannot send a volume");
            }
        }
    }

    async fn admit(
        &self,
        requested: &RoundRequest,
    ) -> Result<(EngineVolume, PathBuf), TransferRefusal> {
        let name = &requested.key.0;
        let mut transfers = self.transfers.subscribe();
        let assigned = async { transfers.wait_for(|all| requested.is_in(all)).await.is_ok() };
        if timeout(REQUEST_TIMEOUT, assigned).await != Ok(true) {
            let reason = "the leader has not assigned this transfer";
            return Err(TransferRefusal::transient(reason));
        }
        let volume = self.runtime.inspect_volume(name).await;
        let volume = volume.map_err(TransferRefusal::transient)?;
        let missing = || TransferRefusal::permanent(format!("volume {name} does not exist"));
        let volume = volume.ok_or_else(missing)?;
        let root = data_directory(&volume)
            .map_err(|conflict| TransferRefusal::permanent(conflict.to_string()))?;
        if requested.pass == Pass::Final {
            let unused = self.check_unused(name).await;
            unused.map_err(TransferRefusal::transient)?;
        } else {
            // The tasks must not be stopped for a final pass that cannot begin.
            let running = self.running_users(name).await;
            check_stoppable(name, &running.map_err(TransferRefusal::transient)?)
                .map_err(|conflict| TransferRefusal::permanent(conflict.to_string()))?;
            self.wait_for_identity(name).await;
        }
        // In the final pass, this also records that the move may finish without this node learning of it.
        let checked = self.check_source(&volume).await;
        checked.map_err(|error| TransferRefusal::permanent(error.to_string()))?;
        Ok((volume, root))
    }

    /// Waits until a new binding has learned the copy's identity from this node's report. A move that
    /// finished before that would give the target another identity, and the backups another lineage.
    async fn wait_for_identity(&self, name: &str) {
        let is_unknown = || {
            let binding = self.assigned(name).and_then(|it| it.binding);
            matches!(binding, Some(Binding { identity: None, .. }))
        };
        let learned = async {
            while is_unknown() {
                sleep(IDENTITY_POLL_INTERVAL).await;
            }
        };
        if timeout(IDENTITY_TIMEOUT, learned).await.is_err() {
            tracing::debug!(volume = name, "sending a volume whose identity is unknown");
        }
    }

    async fn send_round(
        self: &Arc<Self>,
        requested: &RoundRequest,
        root: PathBuf,
        stream: Duplex,
    ) -> swarmr_volume::Result<u64> {
        let fresh = || Arc::new(tokio::sync::Mutex::new(Source::new(rand::random())));
        let key = requested.key.clone();
        let source = self.sources.lock().entry(key).or_insert_with(fresh).clone();
        let mut source = source.lock_owned().await;
        let volumes = self.clone();
        let requested = requested.clone();
        blocking::run(move |waiter| {
            let mut is_still_unused = || {
                let unused = async { Ok(volumes.check_unused(&requested.key.0).await) };
                let unused: io::Result<_> = waiter.wait(unused);
                unused
                    .map_err(|error| error.to_string())?
                    .map_err(|conflict| conflict.to_string())
            };
            let round = match requested.pass {
                Pass::Live => Round::Live,
                Pass::Final => Round::Final(&mut is_still_unused),
            };
            source.send(&root, round, waiter.stream(stream))
        })
        .await
    }
}
