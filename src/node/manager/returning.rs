//! Reissues certificates to members whose certificate expired while they were offline. They are
//! identified by their key.

use anyhow::bail;
use bytes::Bytes;
use swarmr_net::identity::requested_key;
use swarmr_net::quic::{Connection, Peer, serve_calls};
use swarmr_protocol::join::{ReturnReply, ReturnRequest};
use swarmr_spec::{NodeId, Timestamp};
use swarmr_state::encoding::codec;
use swarmr_state::objects::certificate::RETURN_WITHIN;
use swarmr_state::{Node, State};

use crate::authority;
use crate::store::Store;

const REQUEST_BYTES_MAX: usize = 64 << 10;

/// Serves the renewal request of a node that has no valid certificate. The new certificate is
/// useful only to the holder of the node's private key, so the request needs no authentication.
pub(crate) async fn serve(connection: Connection, store: Store) {
    serve_calls(connection, 1, REQUEST_BYTES_MAX, move |_, request| {
        let store = store.clone();
        async move {
            let reply = match codec::decode::<ReturnRequest>(&request) {
                Ok(request) => reissue_certificate(&store, &request).await,
                Err(error) => ReturnReply::Refused(format!("cannot decode the request: {error}")),
            };
            Bytes::from(codec::encode(&reply).unwrap_or_default())
        }
    })
    .await;
}

async fn reissue_certificate(store: &Store, request: &ReturnRequest) -> ReturnReply {
    let state = match store.read().await {
        Ok(state) => state,
        Err(error) => return ReturnReply::Unavailable(error.to_string()),
    };
    let Some(cluster) = state.cluster() else {
        return ReturnReply::Unavailable(
            "this manager has not loaded the cluster state yet".to_owned(),
        );
    };
    let Some(node) = state.node(request.node) else {
        return ReturnReply::Refused(
            "this node is no longer part of the cluster: run swarmr leave --force on it".to_owned(),
        );
    };
    let issued = requested_key(&request.csr_pem)
        .map_err(anyhow::Error::from)
        .and_then(|key| check_renewal(node, &hex::encode(key), store.now()))
        .and_then(|()| {
            let role = (node.spec.role, Some(state.index()));
            Ok(authority::issue(
                cluster,
                &request.csr_pem,
                node.id,
                role,
                None,
            )?)
        });
    match issued {
        Ok(issued) => {
            tracing::info!(node = %node.id, "renewed the expired certificate of a returning node");
            ReturnReply::Welcome {
                chain_pem: issued.chain_pem,
                roots_pem: issued.roots_pem,
                since: issued.since,
            }
        }
        Err(why) => {
            let why = why.to_string();
            tracing::warn!(node = %node.id, why, "refused to renew a node's expired certificate");
            ReturnReply::Refused(why)
        }
    }
}

/// Checks whether a member with this key may get a new certificate.
fn check_renewal(node: &Node, key: &str, now: Timestamp) -> anyhow::Result<()> {
    let rejoin_hint =
        "run swarmr leave --force on it and swarmr node rm on a manager, then join it again";
    let Some(known) = &node.description.certificate else {
        bail!("no key is registered for this node: {rejoin_hint}");
    };
    if known.key != key {
        bail!("the key does not match the node's registered key: {rejoin_hint}");
    }
    if node.status.has_left() {
        bail!("this node has left the cluster: {rejoin_hint}");
    }
    if now > known.expires_at + RETURN_WITHIN {
        bail!(
            "its certificate expired at {}, more than 30 days ago: {rejoin_hint}",
            known.expires_at
        );
    }
    Ok(())
}

/// Returns whether the peer's certificate names a node, but certifies a key other than that node's
/// registered key. Issuing such a certificate requires the root key, so that key may have been
/// stolen.
pub fn is_impostor(state: &State, peer: &Peer) -> bool {
    let id = peer.node_id().and_then(|id| id.parse::<NodeId>().ok());
    let node = id.and_then(|id| state.node(id));
    let key = peer.key.map(hex::encode);
    node.zip(key)
        .is_some_and(|(node, key)| !node.is_known_by(&key))
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use swarmr_spec::{Nanos, NodeSpec};
    use swarmr_state::Meta;
    use swarmr_state::objects::certificate::NodeCertificate;
    use swarmr_state::objects::node::{NodeDescription, NodeState, NodeStatus};

    use super::*;

    fn member(certificate: Option<NodeCertificate>) -> Node {
        Node {
            id: NodeId::from_bits(1),
            engine_down_since: None,
            has_unreported_volumes: false,
            meta: Meta::default(),
            spec: NodeSpec::default(),
            spec_written: 0,
            description: NodeDescription {
                certificate,
                ..NodeDescription::default()
            },
            status: NodeStatus {
                state: NodeState::Down,
                message: String::new(),
                since: Timestamp::default(),
                fenced: false,
                silent_since: None,
            },
            addr: String::new(),
            data_path_addr: Ipv4Addr::LOCALHOST,
            tunnel_addr: Ipv4Addr::LOCALHOST,
            member: None,
            drain_deadline: None,
            drain_forced: false,
            availability_since: Timestamp::default(),
            shutdown: None,
            blocked_networks: [].into(),
        }
    }

    #[test]
    fn expired_certificate_is_renewed_only_with_same_key_within_thirty_days() {
        let expired = Timestamp(1_000_000_000);
        let known = member(Some(NodeCertificate {
            expires_at: expired,
            key: "aa".to_owned(),
            ..NodeCertificate::default()
        }));
        let after = |days: i64| expired + Nanos::from_secs(days * 24 * 3_600);
        check_renewal(&known, "aa", after(30)).unwrap();
        let refused =
            |node: &Node, key, now| check_renewal(node, key, now).unwrap_err().to_string();
        assert!(refused(&known, "aa", after(31)).contains("more than 30 days"));
        assert!(refused(&known, "bb", after(1)).contains("does not match"));

        let mut left = known;
        left.status.message = NodeStatus::LEFT.to_owned();
        assert!(refused(&left, "aa", after(1)).contains("has left"));
        assert!(refused(&member(None), "aa", after(1)).contains("no key is registered"));
    }
}
