//! Joins an existing cluster.

use std::net::{Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use bytes::Bytes;
use swarmr_control::daemon::{JoinRequest, LifecycleError};
use swarmr_io::clock::timestamp;
use swarmr_net::error_chain;
use swarmr_net::identity::{NodeIdentity, NodeKey, Token};
use swarmr_net::quic::{Endpoint, call};
use swarmr_protocol::join::{self, AdmitReply, AdmitRequest, Grant, JoinReply};
use swarmr_protocol::{ADMIT, ANSWER_BYTES_MAX, CONTROL, JOIN};
use swarmr_spec::{Nanos, NodeId, Role, Timestamp};
use swarmr_state::ClusterVersion;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec;
use tokio::time::{Instant, timeout, timeout_at};

use super::{Addresses, addresses, bind, failed, invalid};
use crate::host::address;
use crate::node::{Node, certificate};
use crate::storage::disk::Settings;
use crate::{Daemon, STOP_DEADLINE};

/// Deadline for reaching the manager, which responds quickly or not at all.
const JOIN_DEADLINE: Duration = Duration::from_secs(5);
/// Deadline for the manager's response, which needs a quorum of managers that may be distant or
/// slow. A manager that fails meanwhile is detected sooner, by the connection's idle timeout.
const RESPONSE_DEADLINE: Duration = Duration::from_secs(20);
const EXCHANGE_RETRY: Duration = Duration::from_millis(500);
/// How long `join` waits for a new manager to become a voter. After that it continues in the
/// background.
const PROMOTION_DEADLINE: Duration = Duration::from_secs(15);
/// How long a member waits for a session at a manager's new address.
const SESSION_DEADLINE: Duration = Duration::from_secs(20);
/// Maximum clock skew for joining. New certificates are backdated by the same amount.
const CLOCK_SKEW_MAX: Nanos = Nanos::from_secs(3600);

impl Daemon {
    pub(crate) async fn join_cluster(
        &self,
        request: JoinRequest,
    ) -> Result<NodeId, LifecycleError> {
        let _guard = self.lifecycle.write().await;
        let member = self.node.borrow().clone();
        if let Some(node) = member {
            return rejoin(&node, &request).await;
        }
        self.ensure_not_member()?;
        let token = Token::parse(&request.token)
            .map_err(|error| LifecycleError::Invalid(format!("--token: {error}")))?;
        let remote = remote(&request.remote_addrs)?;
        let addresses = addresses(&request.listen_addr, &request.advertise_addr)?;
        if is_own_address(&remote, &addresses).await {
            return Err(LifecycleError::Invalid(format!(
                "the address to join, {remote}, is this node's own: specify the address of a manager"
            )));
        }
        let endpoint = bind(|| Endpoint::bind_anonymous(addresses.listen)).await?;
        self.reset_state(ClusterVersion::FIRST)?;
        let joined = self
            .join_through(&endpoint, &token, &remote, &addresses, &request)
            .await;
        match joined {
            Ok(node) => {
                let id = node.id;
                self.node.send_replace(Some(node.clone()));
                self.wait_for_promotion(&node).await;
                Ok(id)
            }
            Err(error) => {
                endpoint.close(STOP_DEADLINE).await;
                self.clear_failed_attempt();
                Err(error)
            }
        }
    }

    async fn join_through(
        &self,
        endpoint: &Endpoint,
        token: &Token,
        remote: &str,
        addresses: &Addresses,
        request: &JoinRequest,
    ) -> Result<Arc<Node>, LifecycleError> {
        let key = NodeKey::generate().map_err(|error| failed(error_chain(&error)))?;
        let description = self.engine.describe().await.map_err(failed)?;
        let grant = request_certificate(endpoint, token, remote, &key, self.clock.now()).await?;
        // Cap the cluster version at the newest that this node supports. If this node is too old
        // for the cluster, the managers report that at admission.
        let raised = self
            .disk
            .raise_level(grant.level.min(ClusterVersion::NEWEST));
        raised.map_err(failed)?;
        let identity = NodeIdentity::from_pem(&grant.chain_pem, key, &grant.roots_pem)
            .map_err(|error| failed(error_chain(&error)))?;
        compare_clocks(self.clock.now(), timestamp(identity.signed_at())).map_err(failed)?;
        let advertise = match addresses.advertise {
            Some(advertise) => advertise,
            // Advertise the source address that the manager observed.
            None if addresses.listen.ip().is_unspecified() => {
                SocketAddr::new(grant.observed, addresses.listen.port())
            }
            None => addresses.listen,
        };
        let data_path_addr =
            address::data_path(&request.data_path_addr, advertise, &address::interfaces())
                .map_err(invalid)?;
        endpoint
            .adopt(identity.clone())
            .map_err(|error| failed(error_chain(&error)))?;
        let settings = Settings {
            listen: addresses.listen,
            advertise,
            data_path_addr,
            raft_id: None,
            managers: Vec::new(),
            certificates_since: grant.since,
            twin_of: None,
            advertise_interface: address::interface_of(advertise.ip()),
            former_addresses: Vec::new(),
            data_path_interface: address::interface_of(data_path_addr.into()),
        };
        let admit = AdmitRequest {
            addr: advertise.to_string(),
            data_path_addr,
            availability: request.availability,
            description,
        };
        let identity = Arc::new(identity);
        // The manager dials back before it admits the node, so the endpoint must already be
        // serving.
        let node = self
            .start_node(endpoint.clone(), identity.clone(), settings)
            .await
            .map_err(failed)?;
        let managers = match request_admission(endpoint, remote, &admit).await {
            Ok(managers) => managers,
            Err(error) => {
                node.stop(STOP_DEADLINE).await;
                return Err(error);
            }
        };
        let saved = exchange_certificate(&node, &identity, &managers).await;
        if let Err(error) = saved.and_then(|()| node.set_managers(managers)) {
            node.stop(STOP_DEADLINE).await;
            return Err(failed(error));
        }
        Ok(node)
    }

    /// Waits until a node that joined as a manager is a voter and has the state.
    async fn wait_for_promotion(&self, node: &Node) {
        if node.role() != Role::Manager {
            return;
        }
        let deadline = Instant::now() + PROMOTION_DEADLINE;
        let id = node.id;
        let mut states = self.states.subscribe();
        let voting =
            states.wait_for(|state| state.node(id).is_some_and(|node| node.member.is_some()));
        if timeout_at(deadline, voting).await.is_err() {
            tracing::warn!(
                "this node has joined, but is not a manager yet; the promotion continues in the background"
            );
        }
    }
}

/// Replaces and saves the first certificate, which lasts only minutes, because the host may be
/// switched off as soon as it has joined.
async fn exchange_certificate(
    node: &Node,
    identity: &NodeIdentity,
    managers: &[ManagerAddr],
) -> anyhow::Result<()> {
    node.update_settings(|settings| settings.managers = managers.to_vec())?;
    let until = Instant::now() + RESPONSE_DEADLINE;
    loop {
        match certificate::renew(node, identity, managers).await {
            Err(_) if Instant::now() < until => tokio::time::sleep(EXCHANGE_RETRY).await,
            outcome => return outcome,
        }
    }
}

/// Handles `join` on a node that is already a member. That is an error, unless the node knows no
/// manager's address, or missed an emergency root CA rotation and trusts no manager. In the latter case
/// the token identifies the current root CA, and the managers identify the node by its key. Either way
/// the node keeps its ID and its tasks.
async fn rejoin(node: &Node, request: &JoinRequest) -> Result<NodeId, LifecycleError> {
    let token = Token::parse(&request.token).ok();
    let (Some(token), Some(identity)) = (token, node.identity()) else {
        return Err(LifecycleError::AlreadyMember);
    };
    if identity.trusts(token.digest()) {
        return reconnect(node, request).await.map(|()| node.id);
    }
    let remote = remote(&request.remote_addrs)?;
    let renewed = certificate::renew_under_root(node, &identity, *token.digest(), &remote).await;
    renewed.map(|()| node.id).map_err(|reason| {
        LifecycleError::Denied(format!(
            "{} Rejoining through {remote} failed: {reason}",
            LifecycleError::AlreadyMember
        ))
    })
}

/// Connects a member that has lost its cluster to a manager whose address it does not know. They
/// authenticate each other by their certificates.
async fn reconnect(node: &Node, request: &JoinRequest) -> Result<(), LifecycleError> {
    let mut has_session = node.agent.has_session();
    if *has_session.borrow() {
        return Err(LifecycleError::AlreadyMember);
    }
    let remote = remote(&request.remote_addrs)?;
    let previous = node.known_managers();
    let own = node.settings().advertise;
    let requested = addresses(&request.listen_addr, &request.advertise_addr)?.advertise;
    if let Some(requested) = requested.filter(|it| *it != own) {
        return Err(LifecycleError::Invalid(format!(
            "this node is already part of a swarm, and join cannot change its --advertise-addr from {own} \
             to {requested}; omit the option, or leave and join again"
        )));
    }
    let unreachable = |reason: &str| {
        LifecycleError::Unreachable(format!(
            "this node is already part of a swarm, but cannot reconnect to it through {remote}: {reason}"
        ))
    };
    let connection = node
        .endpoint
        .connect_any_manager(remote.as_str(), CONTROL, JOIN_DEADLINE)
        .await
        .map_err(|error| {
            // The original command was repeated while its manager is down.
            if previous.iter().any(|it| it.addr == remote) {
                return LifecycleError::AlreadyMember;
            }
            unreachable(&error_chain(&error))
        })?;
    let peer = connection.peer();
    let manager = ManagerAddr {
        node: peer.node_id().unwrap_or_default().parse().map_err(failed)?,
        addr: peer.addr.to_string(),
    };
    drop(connection);
    if manager.node == node.id || previous.contains(&manager) {
        return Err(LifecycleError::AlreadyMember);
    }
    // The first assignment lists the other managers.
    node.set_managers(vec![manager]).map_err(failed)?;
    let mut assigned = node.assigned.clone();
    let reconnected = async {
        drop(has_session.wait_for(|it| *it).await);
        // A leader without a quorum serves sessions too, but still lists the old addresses.
        let updated = assigned.wait_for(|it| it.iter().any(|it| it.managers != previous));
        drop(updated.await);
    };
    if timeout(SESSION_DEADLINE, reconnected).await.is_ok() {
        return Ok(());
    }
    node.set_managers(previous).map_err(failed)?;
    Err(unreachable(
        "no leader has sent new addresses of the managers. If they have lost their quorum because \
         their addresses have changed, run swarmr recover on that manager, and then join again",
    ))
}

async fn request_certificate(
    endpoint: &Endpoint,
    token: &Token,
    remote: &str,
    key: &NodeKey,
    now: Timestamp,
) -> Result<Grant, LifecycleError> {
    let unreachable = |error: &dyn std::error::Error| {
        LifecycleError::Unreachable(format!(
            "cannot join through {remote} (UDP): {}. Check the address{}, that swarmr runs there as a manager, and \
             that UDP port {} is open on it",
            error_chain(error),
            if remote.starts_with('[') {
                " (an IPv6 address needs brackets only if a port follows)"
            } else {
                ""
            },
            remote.rsplit_once(':').map_or("2377", |(_, port)| port)
        ))
    };
    let connection = endpoint
        .connect_pinned(remote, *token.digest(), JOIN, JOIN_DEADLINE)
        .await
        .map_err(|error| {
            use swarmr_net::quic::DialError;
            match error {
                DialError::WrongRoot { .. } => LifecycleError::Denied(format!(
                    "the join token belongs to another cluster than the one at {remote}, or has a typo in its \
                     first part: run swarmr join-token worker (or manager) on that manager to get the right token"
                )),
                // With clock skew, the certificate appears expired or not yet valid.
                DialError::NotTrusted { ref reason, .. } if reason.contains("verification time") => {
                    failed(format!(
                        "{error}. This host's clock reads {}: if that is wrong, correct it and join again",
                        now.whole_seconds()
                    ))
                }
                other => unreachable(&other),
            }
        })?;
    let csr_pem = key.csr().map_err(|error| failed(error_chain(&error)))?;
    let request = join::JoinRequest {
        token: token.to_string(),
        csr_pem,
    };
    let request = codec::encode(&request).map_err(failed)?;
    let reply = call(
        &connection,
        Bytes::from(request),
        RESPONSE_DEADLINE,
        ANSWER_BYTES_MAX,
    )
    .await
    .map_err(|error| unreachable(&error))?;
    match codec::decode::<JoinReply>(&reply).map_err(failed)? {
        JoinReply::Granted(grant) => Ok(*grant),
        JoinReply::Denied(why) if token.is_sound() => Err(LifecycleError::Denied(why)),
        JoinReply::Denied(why) => Err(LifecycleError::Denied(format!(
            "{why}. The token's checksum does not match: it has a typo, unless an older swarmr version created it"
        ))),
        JoinReply::Unavailable(why) => Err(LifecycleError::Unreachable(format!(
            "{remote} cannot accept new nodes right now: {why}"
        ))),
    }
}

async fn request_admission(
    endpoint: &Endpoint,
    remote: &str,
    admit: &AdmitRequest,
) -> Result<Vec<ManagerAddr>, LifecycleError> {
    let unreachable = |reason: String| {
        LifecycleError::Unreachable(format!("{remote} could not admit this node: {reason}"))
    };
    let connection = endpoint
        .connect_any_manager(remote, ADMIT, JOIN_DEADLINE)
        .await
        .map_err(|error| unreachable(error_chain(&error)))?;
    let request = codec::encode(admit).map_err(failed)?;
    let reply = call(
        &connection,
        Bytes::from(request),
        RESPONSE_DEADLINE,
        ANSWER_BYTES_MAX,
    )
    .await
    .map_err(|error| unreachable(error_chain(&error)))?;
    match codec::decode::<AdmitReply>(&reply).map_err(failed)? {
        AdmitReply::Admitted { managers } => Ok(managers),
        AdmitReply::Unreachable(reason) => Err(LifecycleError::Unreachable(reason)),
        AdmitReply::Refused(reason) => Err(LifecycleError::Denied(reason)),
    }
}

/// Checks the clock skew. `remote_time` is the time at which the manager signed this node's certificate.
fn compare_clocks(local: Timestamp, remote_time: Timestamp) -> anyhow::Result<()> {
    let local = local.whole_seconds();
    let remote_time = remote_time.whole_seconds();
    let (length, word) = if local > remote_time {
        (local - remote_time, "ahead of")
    } else {
        (remote_time - local, "behind")
    };
    if length <= CLOCK_SKEW_MAX {
        return Ok(());
    }
    Err(anyhow!(
        "this host's clock is {length} {word} the manager's (local: {local}, manager: {remote_time}). Certificates and \
         schedules depend on it: synchronize it, for example with chrony or systemd-timesyncd, and join again"
    ))
}

/// Returns whether the address to join resolves to this node itself.
async fn is_own_address(remote: &str, own: &Addresses) -> bool {
    let found = timeout(JOIN_DEADLINE, tokio::net::lookup_host(remote)).await;
    // Ignore a resolution error here, because the connection attempt reports it later.
    let Ok(Ok(mut found)) = found else {
        return false;
    };
    let local = address::interfaces();
    found.any(|found| {
        let ip = found.ip();
        let listens = own.listen.ip() == ip
            || own.listen.ip().is_unspecified() && local.iter().any(|here| here.address == ip);
        own.advertise == Some(found) || (listens && own.listen.port() == found.port())
    })
}

/// Returns the address of the manager to join, with Docker's port by default.
fn remote(addrs: &[String]) -> Result<String, LifecycleError> {
    let Some(text) = addrs
        .iter()
        .map(|addr| addr.trim())
        .find(|addr| !addr.is_empty())
    else {
        return Err(LifecycleError::Invalid(
            "the address of a manager is missing: specify HOST:PORT".to_owned(),
        ));
    };
    if text.parse::<Ipv6Addr>().is_ok() {
        return Ok(format!("[{text}]:{}", address::DEFAULT_PORT));
    }
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port),
        _ => (text, ""),
    };
    let port = match port {
        "" => address::DEFAULT_PORT,
        port => port
            .parse::<u16>()
            .ok()
            .filter(|port| *port > 0)
            .ok_or_else(|| {
                LifecycleError::Invalid(format!(
                    "{text:?}: invalid port {port:?}: expected HOST:PORT with a port from 1 to 65535"
                ))
            })?,
    };
    Ok(format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_clock_skew_is_reported_with_both_times() {
        let remote_time: Timestamp = "2026-11-23T12:00:00Z".parse().unwrap();
        let check = |seconds| compare_clocks(remote_time + Nanos::from_secs(seconds), remote_time);
        for seconds in [0, 3_600, -3_600] {
            assert!(check(seconds).is_ok(), "{seconds}");
        }
        let ahead = check(26 * 3_600).unwrap_err().to_string();
        let both = "local: 2026-11-24T14:00:00Z, manager: 2026-11-23T12:00:00Z";
        assert!(
            ahead.contains("26h ahead of") && ahead.contains(both),
            "{ahead}"
        );
        let behind = check(-7_200).unwrap_err().to_string();
        assert!(behind.contains("2h behind the manager's"), "{behind}");
    }

    #[test]
    fn manager_port_defaults_to_the_docker_port() {
        for (text, expected) in [
            ("h1", "h1:2377"),
            ("h1:99", "h1:99"),
            ("::1", "[::1]:2377"),
            ("[::1]:99", "[::1]:99"),
        ] {
            assert_eq!(remote(&[text.to_owned()]).unwrap(), expected);
        }
        let error = remote(&["h1:0".to_owned()]).unwrap_err().to_string();
        assert!(error.contains("invalid port"), "{error}");
        let error = remote(&[String::new()]).unwrap_err().to_string();
        assert!(error.contains("address of a manager is missing"), "{error}");
    }
}
