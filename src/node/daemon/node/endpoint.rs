//! Routes and authorizes the incoming connections on a node's QUIC endpoint, and handles control
//! requests.

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use swarmr_access::nodes::{self, Rank, Request};
use swarmr_docker_api::EngineProxy;
use swarmr_io::rate_limit::NodeRateLimits;
use swarmr_manager::Manager;
use swarmr_manager::returning::is_impostor;
use swarmr_net::critical::SpawnCritical as _;
use swarmr_net::identity::{PeerIdentity, Role as CertificateRole};
use swarmr_net::quic::{Access, Connection, Peer, Router, be_measured, serve_calls};
use swarmr_protocol::control::{ControlRequest, ControlResponse, Found};
use swarmr_protocol::{
    ADMIT, ARCHIVE, CONTROL, ENGINE, GOSSIP, IMAGE, JOIN, PATH, RAFT, REPLICA, RETURN, SESSION,
    VOLUME,
};
use swarmr_spec::{NodeId, Role};

use super::Node;
use super::admission::Admission;
use crate::peers::engines;

/// Maximum concurrent calls per connection, and maximum request size. Managers get more, because
/// they forward many clients' proposals.
const MANAGER_CALL_LIMITS: (usize, usize) = (256, 8 << 20);
const WORKER_CALL_LIMITS: (usize, usize) = (16, 64 << 10);
/// A worker may make 1,000 calls at once, and then 200 per second. Some calls cost a signature or
/// a log entry.
const WORKER_CALL_COST: Duration = Duration::from_millis(5);
const WORKER_CALL_BURST: Duration = Duration::from_secs(5);

impl Node {
    /// Starts serving all protocols, each restricted to the peers that may use it.
    pub(super) fn serve_endpoint(self: &Arc<Self>, proxy: EngineProxy) -> anyhow::Result<()> {
        let admission = Admission::new(
            self.agent.clone(),
            self.manager.subscribe(),
            self.states.subscribe(),
            self.unknown_managers.clone(),
        );
        let router = Router::new()
            .route(
                JOIN,
                access(JOIN),
                self.handler(|manager, connection| async move {
                    manager.serve_join(connection).await;
                }),
            )
            .route(
                ADMIT,
                access(ADMIT),
                self.handler(|manager, connection| async move {
                    manager.serve_admit(connection).await;
                }),
            )
            .route(
                RETURN,
                access(RETURN),
                self.handler(|manager, connection| async move {
                    manager.serve_return(connection).await;
                }),
            )
            .route(
                SESSION,
                access(SESSION),
                self.handler(|manager, connection| async move {
                    manager.serve_session(connection).await;
                }),
            )
            .route(
                RAFT,
                access(RAFT),
                self.handler(|manager, connection| async move {
                    manager.serve_raft(connection).await;
                }),
            )
            .route(
                CONTROL,
                access(CONTROL),
                self.control_handler(admission.clone()),
            )
            .route(ENGINE, access(ENGINE), move |connection| {
                engines::serve(connection, proxy.clone())
            })
            .route(PATH, access(PATH), be_measured)
            .route(IMAGE, access(IMAGE), {
                let agent = self.agent.clone();
                move |connection| {
                    let agent = agent.clone();
                    async move { agent.serve_images(connection).await }
                }
            })
            .route(VOLUME, access(VOLUME), {
                let volumes = self.agent.volume_service().clone();
                move |connection| volumes.clone().serve_transfers(connection)
            })
            .route(REPLICA, access(REPLICA), {
                let volumes = self.agent.volume_service().clone();
                move |connection| volumes.clone().serve_replicas(connection)
            })
            .route(ARCHIVE, access(ARCHIVE), {
                let volumes = self.agent.volume_service().clone();
                move |connection: Connection| {
                    let volumes = volumes.clone();
                    async move {
                        connection.set_window(engines::WINDOW_BYTES);
                        while let Ok(stream) = connection.accept_duplex().await {
                            tokio::spawn(volumes.clone().serve_archive(Box::new(stream)));
                        }
                    }
                }
            })
            .route(GOSSIP, access(GOSSIP), {
                let membership = self.membership.clone();
                move |connection| membership.serve(connection)
            });
        admission.guard(&self.endpoint);
        self.tracker
            .spawn_critical(admission.follow(self.endpoint.clone(), self.stopping.clone()));
        self.endpoint
            .serve(router)
            .context("cannot start serving on the QUIC port")
    }

    /// Wraps the handler of a protocol that only managers serve. Any other node closes the
    /// connection.
    fn handler<F>(
        self: &Arc<Self>,
        serve: impl Fn(Arc<Manager>, Connection) -> F + Send + Sync + Clone + 'static,
    ) -> impl Fn(Connection) -> futures::future::BoxFuture<'static, ()> + Send + Sync + 'static
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let manager = self.manager.subscribe();
        move |connection| {
            let manager = manager.borrow().clone();
            let serve = serve.clone();
            Box::pin(async move {
                match manager {
                    Some(manager) => serve(manager, connection).await,
                    None => connection.close("this node is not a manager"),
                }
            })
        }
    }

    fn control_handler(
        self: &Arc<Self>,
        admission: Admission,
    ) -> impl Fn(Connection) -> futures::future::BoxFuture<'static, ()> + Send + Sync + 'static
    {
        let node = Arc::downgrade(self);
        let limits = Arc::new(NodeRateLimits::new(WORKER_CALL_BURST));
        move |connection| {
            let node = node.clone();
            let admission = admission.clone();
            let limits = limits.clone();
            let peer = connection.peer().identity.as_ref();
            let worker = peer.filter(|peer| peer.role != CertificateRole::Manager);
            let (max_concurrent, bytes_max) = match (peer, worker) {
                (Some(_), None) => MANAGER_CALL_LIMITS,
                _ => WORKER_CALL_LIMITS,
            };
            let worker = worker.and_then(|peer| peer.node_id.parse::<NodeId>().ok());
            Box::pin(async move {
                serve_calls(
                    connection,
                    max_concurrent,
                    bytes_max,
                    move |peer, request| {
                        let node = node.clone();
                        let admission = admission.clone();
                        let limits = limits.clone();
                        async move {
                            if let Some(worker) = worker {
                                limits.throttle(worker, WORKER_CALL_COST).await;
                            }
                            let response = match (node.upgrade(), &peer.identity) {
                            (Some(node), Some(_)) if node.has_wrong_key(&peer, &request) => {
                                ControlResponse::Refused(
                                    "the peer's key does not match the key recorded for that node"
                                        .to_owned(),
                                )
                            }
                            (Some(node), Some(identity)) => {
                                node.answer(identity, peer.addr, admission.rank(identity), &request).await
                            }
                            _ => ControlResponse::Refused("this node is stopping".to_owned()),
                        };
                            response.encode().unwrap_or_default()
                        }
                    },
                )
                .await;
            })
        }
    }

    /// Returns whether the peer's key differs from the key recorded for the node that it claims to
    /// be, which suggests a stolen root CA key. Managers restored from a backup also have a
    /// different key, so the few requests that they send to the managers of the replaced Raft group
    /// are exempt.
    fn has_wrong_key(&self, peer: &Peer, request: &[u8]) -> bool {
        let state = self.states.borrow().clone();
        let decode_request = || ControlRequest::decode(request).ok();
        is_impostor(&state, peer)
            && !matches!(
                decode_request(),
                Some(
                    ControlRequest::Ping
                        | ControlRequest::Start
                        | ControlRequest::FindMe { .. }
                        | ControlRequest::Superseded { .. }
                )
            )
    }

    async fn answer(
        self: &Arc<Self>,
        peer: &PeerIdentity,
        peer_addr: SocketAddr,
        rank: Rank,
        request: &[u8],
    ) -> ControlResponse {
        let Ok(from) = peer.node_id.parse::<NodeId>() else {
            return ControlResponse::Refused(format!("invalid node ID {:?}", peer.node_id));
        };
        let control_request = match ControlRequest::decode(request) {
            Ok(control_request) => control_request,
            Err(error) => {
                return ControlResponse::Refused(format!("cannot decode the request: {error}"));
            }
        };
        if let Err(reason) = Request::from(&control_request).permit(from, rank) {
            return ControlResponse::Refused(reason.to_string());
        }
        match (self.manager(), control_request) {
            (_, ControlRequest::Ping) => ControlResponse::Done,
            (_, ControlRequest::Start) => ControlResponse::Start(self.agent.describe().start),
            (_, ControlRequest::FindMe { start }) => {
                let found = self.find(from, start).await;
                if from == self.id && matches!(found, Found::Another { .. }) {
                    self.record_twin(peer_addr);
                }
                ControlResponse::Found(found)
            }
            (Some(_), ControlRequest::Moved { start, addr }) => {
                self.accept_move(from, start, &addr).await
            }
            (_, ControlRequest::HasTwin { twin }) => {
                tracing::error!(
                    twin,
                    "another host is a clone of this node (it runs with a copy of this node's disk): run swarmr \
                     leave, then swarmr join, on that host"
                );
                ControlResponse::Done
            }
            (_, ControlRequest::Examine { mend }) => {
                ControlResponse::Examined(Box::new(self.agent.examine(mend).await))
            }
            (_, ControlRequest::InspectRelease(query)) => {
                ControlResponse::ReleaseFacts(Box::pin(self.agent.release_facts(query)).await)
            }
            (_, ControlRequest::Import(request)) => {
                match Box::pin(self.agent.volume_service().import(*request)).await {
                    Ok(project) => ControlResponse::ComposeProject(Box::new(project)),
                    Err(error) => to_response(Err(error)),
                }
            }
            (_, ControlRequest::Images) => {
                respond(self.agent.images().await, ControlResponse::Images)
            }
            (_, ControlRequest::RemoveImage { image }) => {
                let removed = self.agent.remove_image(&image).await;
                to_response(removed)
            }
            (_, ControlRequest::PruneImages { dry_run }) => respond(
                self.agent.prune_images(dry_run).await,
                ControlResponse::Images,
            ),
            (_, ControlRequest::PrepareBuild { name }) => {
                self.agent.prepare_build(&name).await;
                ControlResponse::Done
            }
            (
                _,
                ControlRequest::CopyImage {
                    reference,
                    from,
                    is_required,
                },
            ) => to_response(self.agent.copy_image(&reference, from, is_required).await),
            (_, ControlRequest::ImageProgress { image }) => {
                ControlResponse::ImageProgress(self.agent.image_progress(image))
            }
            (Some(_), ControlRequest::HandOverImages) => respond(
                Box::pin(self.hand_over_images(from)).await,
                ControlResponse::StrandedImages,
            ),
            (_, ControlRequest::RetainedLogs(filter)) => respond(
                self.agent.retained_logs(filter).await,
                ControlResponse::RetainedLogs,
            ),
            (_, ControlRequest::RetainedLogPart { container, number }) => {
                let part = self.agent.retained_log_part(container, number).await;
                respond(part, ControlResponse::RetainedLogPart)
            }
            (_, ControlRequest::Upgrade(step)) => match self.upgrades.serve(step).await {
                Ok(report) => ControlResponse::Upgrade(Box::new(report)),
                Err(error) => to_response(Err(error)),
            },
            (_, ControlRequest::StoreArtifact(chunk)) => {
                to_response(self.upgrades.store_chunk(chunk).await)
            }
            (_, ControlRequest::Volumes) => {
                respond(self.agent.volumes().await, ControlResponse::Volumes)
            }
            (_, ControlRequest::RemoveVolume { name }) => {
                let removed = self.agent.remove_volume(&name).await;
                to_response(removed)
            }
            (_, ControlRequest::VolumeDeletion(request)) => {
                let handled = self.agent.volume_service().handle_deletion(request).await;
                to_response(handled)
            }
            (_, ControlRequest::Slots(request)) => respond(
                Box::pin(self.agent.serve_slots(*request)).await,
                ControlResponse::Slots,
            ),
            (_, ControlRequest::Missing { paths }) => {
                ControlResponse::Missing(self.agent.missing_paths(paths).await)
            }
            (_, ControlRequest::PrepareLevel { level }) => {
                to_response(self.prepare_level(level).await)
            }
            // This node was demoted, so its manager is about to stop and delete its log. It must
            // not be added to the Raft group again.
            (Some(_), ControlRequest::PrepareMember { .. }) if self.role() == Role::Worker => {
                ControlResponse::Refused("this node is being demoted".to_owned())
            }
            (manager, ControlRequest::Superseded { term, managers }) => to_response(
                self.supersede(manager.as_deref(), from, term, managers)
                    .await,
            ),
            (Some(manager), control_request) => manager.answer(from, control_request).await,
            (None, ControlRequest::PrepareMember { raft_id, level })
                if self.role() == Role::Manager =>
            {
                if let Err(reason) = self.prepare_level(level).await {
                    return ControlResponse::Refused(format!("{reason:#}"));
                }
                let started = self.start_manager(raft_id).await;
                match started {
                    // On a slow disk, an earlier request that timed out may have started it.
                    Ok(manager) if manager.raft_id() != raft_id => ControlResponse::Prepared {
                        raft_id: manager.raft_id(),
                    },
                    started => to_response(started.map(drop)),
                }
            }
            (None, _) => ControlResponse::Refused("this node is not a manager".to_owned()),
        }
    }
}

/// Returns the certificate role that is required to open a protocol.
fn access(protocol: &str) -> Access {
    match nodes::least(protocol) {
        Rank::Stranger => Access::Anonymous,
        Rank::Member => Access::Node,
        Rank::Voter | Rank::Manager => Access::Manager,
    }
}

fn to_response(result: Result<(), impl Display>) -> ControlResponse {
    match result {
        Ok(()) => ControlResponse::Done,
        Err(error) => ControlResponse::Refused(format!("{error:#}")),
    }
}

fn respond<T>(
    result: Result<T, impl ToString>,
    success: fn(T) -> ControlResponse,
) -> ControlResponse {
    result.map_or_else(|error| ControlResponse::Refused(error.to_string()), success)
}
