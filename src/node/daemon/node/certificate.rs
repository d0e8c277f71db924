//! Renews this node's certificate: before it expires, when the cluster requires a change, or after
//! it expired while the node was offline. Open connections keep the certificate that they were
//! opened with.

use std::time::{Duration, SystemTime};

use anyhow::{anyhow, bail};
use bytes::Bytes;
use rand::seq::SliceRandom as _;
use swarmr_io::clock::timestamp;
use swarmr_manager::peers::ask;
use swarmr_net::error_chain;
use swarmr_net::identity::{BACKDATE, NodeIdentity};
use swarmr_net::quic::{Connection, DialError, call};
use swarmr_protocol::control::{ControlRequest, ControlResponse};
use swarmr_protocol::join::{ReturnReply, ReturnRequest};
use swarmr_protocol::{ANSWER_BYTES_MAX, RETURN};
use swarmr_spec::Role;
use swarmr_state::assignment::ManagerAddr;
use swarmr_state::encoding::codec;
use swarmr_state::objects::certificate::NodeCertificate;

use super::Node;

const DEADLINE: Duration = Duration::from_secs(5);

/// A certificate that a manager issued.
struct Renewed {
    chain_pem: String,
    roots_pem: String,
    since: u64,
}

/// A manager's refusal to renew.
enum Refused {
    /// Another manager may succeed.
    Retryable(String),
    /// Every manager would refuse.
    Permanent(String),
}

/// Returns whether the certificate should be renewed. `since` is the log index of the cluster's
/// last change to certificates.
pub(crate) fn is_due(node: &Node, identity: &NodeIdentity, since: u64) -> bool {
    identity.renew_at() <= SystemTime::now()
        || is_premature(identity)
        || node.settings().certificates_since < since
}

/// Returns whether the certificate is not valid yet, as when it was issued while the manager's
/// clock was ahead. Peers reject it like an expired one.
fn is_premature(identity: &NodeIdentity) -> bool {
    identity.signed_at() > SystemTime::now() + BACKDATE
}

/// Gets a new certificate for the same key from the first manager that issues one.
pub(crate) async fn renew(
    node: &Node,
    identity: &NodeIdentity,
    managers: &[ManagerAddr],
) -> anyhow::Result<()> {
    let csr_pem = identity.key().csr()?;
    let is_invalid = identity.not_after() <= SystemTime::now() || is_premature(identity);
    let mut managers = managers.to_vec();
    // Spread the load when all nodes renew at once.
    managers.shuffle(&mut rand::rng());
    let mut why = "no manager is known".to_owned();
    for manager in &managers {
        let renewed = if !is_invalid {
            request_renewal(node, manager, &csr_pem).await
        } else if manager.node == node.id {
            // Skip this node's own manager, whose endpoint would present the same invalid
            // certificate and be rejected.
            continue;
        } else {
            renew_expired(node, identity, manager, &csr_pem).await
        };
        match renewed {
            Ok(renewed) => return adopt(node, identity, &renewed, &managers),
            Err(Refused::Permanent(reason)) => {
                bail!("cannot renew the certificate: {reason}");
            }
            Err(Refused::Retryable(reason)) => why = reason,
        }
    }
    if is_invalid && let Some(manager) = node.manager() {
        // After a long outage of the whole cluster, all certificates have expired and no manager
        // can contact another. A manager then signs its own. It keeps a later expiry, because it
        // may be this host's clock that is behind.
        match manager.certify_itself_until(&csr_pem, identity.not_after()) {
            Ok(issued) => {
                let renewed = Renewed {
                    chain_pem: issued.chain_pem,
                    roots_pem: issued.roots_pem,
                    since: issued.since,
                };
                return adopt(node, identity, &renewed, &managers);
            }
            Err(reason) => why = format!("{why}; {reason}"),
        }
    }
    Err(anyhow!("cannot renew the certificate: {why}"))
}

/// Reports this node's certificate to the managers, with the reason if a due renewal keeps failing.
pub(crate) fn report(node: &Node, renewal_error: &str) {
    let Some(identity) = node.identity() else {
        return;
    };
    node.agent.certified(NodeCertificate {
        since: node.settings().certificates_since,
        expires_at: timestamp(identity.not_after()),
        key: hex::encode(identity.key().digest()),
        trouble: renewal_error.to_owned(),
    });
}

async fn request_renewal(
    node: &Node,
    manager: &ManagerAddr,
    csr_pem: &str,
) -> Result<Renewed, Refused> {
    let control_request = ControlRequest::Renew {
        csr_pem: csr_pem.to_owned(),
    };
    let response = ask(
        &node.pool,
        manager.node,
        &manager.addr,
        &control_request,
        DEADLINE,
    );
    match response.await {
        Ok(ControlResponse::Renewed {
            chain_pem,
            roots_pem,
            since,
        }) => Ok(Renewed {
            chain_pem,
            roots_pem,
            since,
        }),
        Ok(ControlResponse::Refused(reason)) => Err(Refused::Retryable(reason)),
        Ok(other) => Err(Refused::Retryable(format!(
            "unexpected response from manager {}: {other:?}",
            manager.node
        ))),
        Err(error) => Err(Refused::Retryable(error.to_string())),
    }
}

/// Renews an expired certificate. The manager's certificate must chain to a root CA that this node
/// trusts. The manager identifies this node by its key.
async fn renew_expired(
    node: &Node,
    identity: &NodeIdentity,
    manager: &ManagerAddr,
    csr_pem: &str,
) -> Result<Renewed, Refused> {
    let retryable = |reason: String| Refused::Retryable(reason);
    let mut connection = Err(DialError::NoIdentity);
    // Try the newest root first. During a rotation there are two, and a manager presents one or
    // both.
    for digest in identity.trusted().into_iter().rev() {
        connection = node
            .endpoint
            .connect_pinned(manager.addr.as_str(), digest, RETURN, DEADLINE)
            .await;
        if !matches!(connection, Err(DialError::WrongRoot { .. })) {
            break;
        }
    }
    let connection = connection.map_err(|error| retryable(error_chain(&error)))?;
    request_by_key(node, &connection, csr_pem).await
}

/// Renews the certificate of a node that missed an emergency root rotation and so trusts no
/// manager. `digest` identifies the current root, as in a join token.
pub(crate) async fn renew_under_root(
    node: &Node,
    identity: &NodeIdentity,
    digest: [u8; 32],
    addr: &str,
) -> anyhow::Result<()> {
    let csr_pem = identity.key().csr()?;
    let connection = node.endpoint.connect_pinned(addr, digest, RETURN, DEADLINE);
    let connection = connection.await?;
    let renewed = request_by_key(node, &connection, &csr_pem).await;
    let renewed = renewed.map_err(|refused| match refused {
        Refused::Retryable(reason) | Refused::Permanent(reason) => anyhow!(reason),
    })?;
    adopt(node, identity, &renewed, &node.known_managers())?;
    node.endpoint.end_untrusted();
    Ok(())
}

/// Requests a certificate from a manager that identifies this node by its key.
async fn request_by_key(
    node: &Node,
    connection: &Connection,
    csr_pem: &str,
) -> Result<Renewed, Refused> {
    let retryable = |reason: String| Refused::Retryable(reason);
    let request = ReturnRequest {
        node: node.id,
        csr_pem: csr_pem.to_owned(),
    };
    let request = codec::encode(&request).map_err(|error| retryable(error.to_string()))?;
    let reply = call(connection, Bytes::from(request), DEADLINE, ANSWER_BYTES_MAX)
        .await
        .map_err(|error| retryable(error_chain(&error)))?;
    match codec::decode(&reply).map_err(|error| retryable(error.to_string()))? {
        ReturnReply::Welcome {
            chain_pem,
            roots_pem,
            since,
        } => Ok(Renewed {
            chain_pem,
            roots_pem,
            since,
        }),
        ReturnReply::Refused(reason) => Err(Refused::Permanent(reason)),
        ReturnReply::Unavailable(reason) => Err(retryable(reason)),
    }
}

/// Saves the new certificate, then uses it for future handshakes.
fn adopt(
    node: &Node,
    identity: &NodeIdentity,
    renewed: &Renewed,
    managers: &[ManagerAddr],
) -> anyhow::Result<()> {
    let identity = NodeIdentity::from_pem(
        &renewed.chain_pem,
        identity.key().clone(),
        &renewed.roots_pem,
    )?;
    node.disk.save_identity(&identity)?;
    let before = node.role();
    node.endpoint.adopt(identity)?;
    node.update_settings(|settings| settings.certificates_since = renewed.since)?;
    if (before, node.role()) == (Role::Worker, Role::Manager) {
        // Drop pooled connections to the managers, because they still use the worker certificate.
        for manager in managers {
            node.pool.remove(&manager.node.to_string());
        }
    }
    let assignment = node.agent.assignment();
    if assignment.is_some_and(|it| it.trust.former_is_lost) {
        let connections = node.endpoint.end_untrusted();
        tracing::info!(
            connections,
            "closed the connections that were opened under a revoked root CA"
        );
    }
    report(node, "");
    tracing::info!(role = %node.role(), "certificate renewed");
    Ok(())
}
