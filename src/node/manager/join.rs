//! The manager's side of a join. A node with a valid token gets a certificate, and is admitted once
//! it responds on its advertised address.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use parking_lot::Mutex;
use swarmr_net::quic::{Connection, Endpoint, Peer, Pool, PoolOptions, serve_calls};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::join::{AdmitReply, AdmitRequest, Grant, JoinReply, JoinRequest};
use swarmr_spec::{NodeId, OperationId};
use swarmr_state::command::{AddNode, Op};
use swarmr_state::encoding::codec;
use swarmr_state::objects::certificate::NodeCertificate;
use swarmr_state::objects::node::NodeDescription;
use swarmr_state::{Origin, Reply, State};
use tokio::time::Instant;

use crate::authority::{self, TokenGrant};
use crate::peers::{PeerCallError, ask};
use crate::store::Store;

/// Maximum number of nodes, including those that are down.
const NODES_MAX: usize = 5_000;
/// How long a newly issued certificate can be used for admission.
const GRANT_TTL: Duration = Duration::from_secs(120);
/// Maximum number of pending admissions. Further joins are refused until some complete or expire.
const GRANTS_MAX: usize = 1_000;
/// Deadlines for connecting to a joining node, and for that together with its response.
const DIAL_BACK_TIMEOUT: Duration = Duration::from_secs(5);
const PING_DEADLINE: Duration = Duration::from_secs(8);
/// Lifetime of a node's first certificate. Any client that presents a token gets one, even if it
/// never completes the join, so the certificate must not outlive the token by much. An admitted
/// node exchanges it before its join ends.
const FIRST_CERTIFICATE_LIFETIME: Duration = Duration::from_secs(600);
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Certificates that this manager has issued to nodes that are not admitted yet. A removed node's
/// certificate is not among them, so it cannot be used to rejoin.
#[derive(Debug, Default)]
pub(crate) struct Grants {
    waiting: Mutex<BTreeMap<NodeId, (TokenGrant, Instant)>>,
}

impl Grants {
    fn add(&self, node: NodeId, token_grant: TokenGrant) -> bool {
        let mut waiting = self.waiting.lock();
        waiting.retain(|_, (_, since)| since.elapsed() < GRANT_TTL);
        if waiting.len() >= GRANTS_MAX {
            return false;
        }
        waiting.insert(node, (token_grant, Instant::now()));
        true
    }

    fn token_grant(&self, node: NodeId) -> Option<TokenGrant> {
        let waiting = self.waiting.lock();
        waiting
            .get(&node)
            .filter(|(_, since)| since.elapsed() < GRANT_TTL)
            .map(|(token_grant, _)| *token_grant)
    }

    fn remove_grant(&self, node: NodeId) {
        self.waiting.lock().remove(&node);
    }
}

/// Serves a joining node that has only a token.
pub(crate) async fn serve_join(
    connection: Connection,
    store: Store,
    grants: Arc<Grants>,
    fresh_id: fn() -> u128,
) {
    serve_calls(connection, 1, REQUEST_BYTES_MAX, move |peer, request| {
        let store = store.clone();
        let grants = grants.clone();
        async move {
            let reply = match codec::decode::<JoinRequest>(&request) {
                Ok(request) => {
                    grant(
                        &store,
                        &grants,
                        &peer,
                        &request,
                        NodeId::from_bits(fresh_id()),
                    )
                    .await
                }
                Err(error) => JoinReply::Denied(format!("cannot decode the request: {error}")),
            };
            Bytes::from(codec::encode(&reply).unwrap_or_default())
        }
    })
    .await;
}

async fn grant(
    store: &Store,
    grants: &Grants,
    peer: &Peer,
    request: &JoinRequest,
    node: NodeId,
) -> JoinReply {
    // Use a linearizable read, so that a token is refused as soon as its rotation is acknowledged.
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return JoinReply::Unavailable(error.to_string()),
    };
    let Some(cluster) = state.cluster() else {
        return JoinReply::Unavailable(
            "this manager has not loaded the cluster state yet".to_owned(),
        );
    };
    let token_grant =
        match authority::validate_token(cluster, &request.token, store.cluster_time(&state)) {
            Ok(token_grant) => token_grant,
            Err(why) => {
                let why = format!("{why:#}");
                tracing::warn!(from = %peer.addr, why, "join request denied");
                return JoinReply::Denied(why);
            }
        };
    let lifetime = Some(FIRST_CERTIFICATE_LIFETIME);
    let role = (token_grant.role, None);
    match authority::issue(cluster, &request.csr_pem, node, role, lifetime) {
        Ok(issued) if grants.add(node, token_grant) => JoinReply::Granted(Box::new(Grant {
            node,
            cluster: cluster.id,
            role: token_grant.role,
            chain_pem: issued.chain_pem,
            roots_pem: issued.roots_pem,
            since: issued.since,
            level: cluster.level,
            observed: peer.addr.ip(),
        })),
        Ok(_) => JoinReply::Unavailable(
            "too many nodes are joining at once: retry in two minutes".to_owned(),
        ),
        Err(error) => JoinReply::Denied(error.to_string()),
    }
}

/// Serves a joining node that has its certificate and requests admission.
pub(crate) async fn serve_admit(connection: Connection, store: Store, grants: Arc<Grants>) {
    serve_calls(connection, 1, REQUEST_BYTES_MAX, move |peer, request| {
        let store = store.clone();
        let grants = grants.clone();
        async move {
            let reply = match codec::decode::<AdmitRequest>(&request) {
                Ok(request) => admit(&store, &grants, &peer, request).await,
                Err(error) => AdmitReply::Refused(format!("cannot decode the request: {error}")),
            };
            Bytes::from(codec::encode(&reply).unwrap_or_default())
        }
    })
    .await;
}

async fn admit(store: &Store, grants: &Grants, peer: &Peer, request: AdmitRequest) -> AdmitReply {
    let node = peer
        .identity
        .as_ref()
        .and_then(|identity| identity.node_id.parse::<NodeId>().ok());
    let Some((node, token_grant)) = node.and_then(|node| Some((node, grants.token_grant(node)?)))
    else {
        return AdmitReply::Refused(
            "this manager has no pending join for this certificate: join again".to_owned(),
        );
    };
    match dial_back(store.pool().door(), node, &request.addr).await {
        Ok(ControlResponse::Done) => {}
        Ok(other) => {
            return AdmitReply::Refused(format!("unexpected response from the node: {other:?}"));
        }
        Err(error) => {
            return AdmitReply::Unreachable(format!(
                "this manager cannot reach the joining node at {} (UDP): {error}. Open that UDP port on it, or set \
                 --advertise-addr to an address that other nodes can reach",
                request.addr
            ));
        }
    }
    if let Err(why) = check_node_limit(&store.state(), node, NODES_MAX) {
        return AdmitReply::Refused(format!("{why:#}"));
    }
    let add = AddNode {
        id: node,
        role: token_grant.role,
        availability: request.availability,
        addr: request.addr,
        data_path_addr: request.data_path_addr,
        // Omit the node's tunnel keys here. They are validated after the node is admitted.
        description: NodeDescription {
            tunnel: None,
            certificate: lasting_certificate(store, peer),
            ..request.description
        },
    };
    let add = Box::new(add);
    let (add, token) = match token_grant.token {
        Some(token) => (Op::AddNodeByToken { token, node: add }, token.to_string()),
        None => (Op::AddNode(add), token_grant.role.to_string()),
    };
    let origin = Origin {
        operation: OperationId::fresh(store.now(), rand::random()),
        digest: 0,
        by: format!("token:{token}"),
        from: peer.addr.ip().to_string(),
        manager: store.here(),
    };
    match store.propose(add, Some(origin)).await {
        Ok(Reply::Rejected(why)) => AdmitReply::Refused(why.to_string()),
        Ok(_) => {
            grants.remove_grant(node);
            AdmitReply::Admitted {
                managers: store.state().manager_addrs(),
            }
        }
        Err(error) => AdmitReply::Refused(error.to_string()),
    }
}

/// Describes the certificate that the node is about to get, in case it is switched off before it can
/// report that.
fn lasting_certificate(store: &Store, peer: &Peer) -> Option<NodeCertificate> {
    let state = store.state();
    let cluster = state.cluster()?;
    Some(NodeCertificate {
        since: cluster.certificates_since,
        expires_at: store.now() + cluster.certificate_life(),
        key: hex::encode(peer.key?),
        trouble: String::new(),
    })
}

/// Pings a joining node on a connection of its own. The shared pool abandons a dial after a second,
/// which is too short when many nodes join at once, and would keep every connection open.
async fn dial_back(
    endpoint: &Endpoint,
    node: NodeId,
    addr: &str,
) -> Result<ControlResponse, PeerCallError> {
    let options = PoolOptions {
        dial_timeout: DIAL_BACK_TIMEOUT,
        ..PoolOptions::default()
    };
    let pool = Pool::new(endpoint, options);
    ask(&pool, node, addr, &ControlRequest::Ping, PING_DEADLINE).await
}

/// Fails if admitting `node` would give the cluster more than `limit` nodes.
fn check_node_limit(state: &State, node: NodeId, limit: usize) -> anyhow::Result<()> {
    if state.nodes().len() < limit || state.node(node).is_some() {
        Ok(())
    } else {
        Err(anyhow!(
            "the cluster has reached the limit of {limit} nodes: remove nodes that are gone with \
             swarmr node rm"
        ))
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};
    use std::time::SystemTime;

    use swarmr_net::identity::{Ca, NodeIdentity, NodeKey};
    use swarmr_net::quic::{Access, Credentials, Router};
    use swarmr_protocol::CONTROL;
    use swarmr_spec::{ClusterId, Role};
    use swarmr_state::Command;
    use swarmr_state::testing::{add_node, begun_by};

    use super::*;

    fn endpoints<const COUNT: usize>(nodes: [NodeId; COUNT]) -> [Endpoint; COUNT] {
        let cluster = ClusterId::from_bits(7).to_string();
        let now = SystemTime::now();
        let ca = Ca::create(&cluster, now).unwrap();
        nodes.map(|node| {
            let key = NodeKey::generate().unwrap();
            let role = swarmr_net::identity::Role::Worker;
            let csr = key.csr().unwrap();
            let day = Duration::from_secs(86_400);
            let chain = ca.issue(&csr, &node.to_string(), role, &cluster, day, now);
            let identity = NodeIdentity::from_pem(&chain.unwrap(), key, ca.root_pem()).unwrap();
            let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
            Endpoint::bind(loopback, Credentials::new(identity).unwrap()).unwrap()
        })
    }

    #[tokio::test]
    async fn a_joining_node_that_is_slow_to_accept_is_reached() {
        let node = NodeId::from_bits(2);
        let [manager, joining] = endpoints([NodeId::from_bits(1), node]);
        let addr = joining.local_addr().unwrap().to_string();
        let pong = |connection| async {
            serve_calls(connection, 1, REQUEST_BYTES_MAX, |_, _| async {
                Bytes::from(codec::encode(&ControlResponse::Done).unwrap())
            })
            .await;
        };
        let accept_late = async {
            tokio::time::sleep(PoolOptions::default().dial_timeout * 3 / 2).await;
            let router = Router::new().route(CONTROL, Access::Node, pong);
            joining.serve(router).unwrap();
        };
        let (response, ()) = tokio::join!(dial_back(&manager, node, &addr), accept_late);
        assert!(
            matches!(response, Ok(ControlResponse::Done)),
            "{response:?}"
        );
    }

    #[test]
    fn a_full_cluster_refuses_only_new_nodes_and_names_the_limit() {
        let mut state = State::default();
        let init = Op::InitCluster(Box::new(begun_by(add_node(1, Role::Manager))));
        let join = Op::AddNode(Box::new(add_node(2, Role::Worker)));
        for (index, op) in (1..).zip([init, join]) {
            state.apply(index, Command::new(state.clock(), op));
        }
        let check = |node, limit| check_node_limit(&state, NodeId::from_bits(node), limit);
        check(3, 3).unwrap();
        check(2, 2).unwrap();
        let error = check(3, 2).unwrap_err().to_string();
        assert!(error.contains("the limit of 2 nodes"), "{error}");
    }
}
