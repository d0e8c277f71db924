//! Issues certificates from the cluster's CA and validates join tokens.

use std::time::{Duration, SystemTime};

use anyhow::anyhow;
use swarmr_net::identity::{Ca, PeerIdentity, Role as CertificateRole, Token};
use swarmr_spec::{NodeId, Role, Timestamp, TokenId};
use swarmr_state::Cluster;

/// An error issuing a certificate.
#[derive(Debug, thiserror::Error)]
pub enum AuthorityError {
    #[error("cannot load the cluster CA: {0}")]
    Authority(String),
    #[error("cannot sign the certificate request: {0}")]
    Request(String),
}

/// An issued certificate and its trust roots.
#[derive(Debug, Clone)]
pub struct Issued {
    /// The chain in PEM: the node's certificate first, then those that peers need to verify it.
    pub chain_pem: String,
    /// The roots that the node should trust, in PEM.
    pub roots_pem: String,
    /// Log index of the latest certificate change that this certificate reflects.
    pub since: u64,
}

/// The access that a join token grants.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct TokenGrant {
    pub(crate) role: Role,
    /// The token whose use count increases when the node is admitted; `None` for Docker's two
    /// permanent tokens.
    pub(crate) token: Option<TokenId>,
}

/// Issues a certificate for the key in the request. It is valid from now for the cluster's
/// configured lifetime, or for `lifetime` if that is shorter. `as_of` is the log index at which the
/// node has `role`, or `None` if it has not been admitted yet.
pub fn issue(
    cluster: &Cluster,
    csr_pem: &str,
    node: NodeId,
    role: (Role, Option<u64>),
    lifetime: Option<Duration>,
) -> Result<Issued, AuthorityError> {
    let default_lifetime = cluster.certificate_life().to_std();
    let lifetime = lifetime.map_or(default_lifetime, |lifetime| lifetime.min(default_lifetime));
    issue_for(cluster, csr_pem, node, role, lifetime)
}

/// Like [`issue`], for exactly `lifetime`.
pub(crate) fn issue_for(
    cluster: &Cluster,
    csr_pem: &str,
    node: NodeId,
    (role, as_of): (Role, Option<u64>),
    lifetime: Duration,
) -> Result<Issued, AuthorityError> {
    let rotation = cluster.rotation.as_ref();
    let authority = rotation.map_or(&cluster.authority, |it| &it.next.authority);
    let signer = Ca::from_pem(&authority.root_pem, &authority.key_pem)
        .map_err(|error| AuthorityError::Authority(error.to_string()))?;
    let subject = PeerIdentity {
        node_id: node.to_string(),
        role: certificate_role(role),
        cluster: cluster.id.to_string(),
        as_of,
    };
    let chain = signer
        .certify(csr_pem, &subject, lifetime, SystemTime::now())
        .map_err(|error| AuthorityError::Request(error.to_string()))?;
    let previous = &cluster.authority.root_pem;
    let (chain_pem, roots_pem) = match rotation {
        None => (chain, previous.clone()),
        // During a root rotation, peers that trust only the old root need the cross-signed new
        // root. The old root is included too, because a joining node looks for it in the chain to
        // match its token.
        Some(rotation) => (
            format!("{chain}{}{previous}", rotation.next.cross_signed_pem),
            format!("{previous}{}", authority.root_pem),
        ),
    };
    Ok(Issued {
        chain_pem,
        roots_pem,
        since: cluster.certificates_since,
    })
}

pub(crate) const fn certificate_role(role: Role) -> CertificateRole {
    match role {
        Role::Manager => CertificateRole::Manager,
        Role::Worker => CertificateRole::Worker,
    }
}

pub const fn role_of(role: CertificateRole) -> Role {
    match role {
        CertificateRole::Manager => Role::Manager,
        CertificateRole::Worker => Role::Worker,
    }
}

/// Validates a join token. Returns the access that it grants, or the reason for refusing it.
pub(crate) fn validate_token(
    cluster: &Cluster,
    text: &str,
    now: Timestamp,
) -> anyhow::Result<TokenGrant> {
    let token = Token::parse(text)?;
    let parsed = |text: &str| Token::parse(text).ok();
    let manager = parsed(&cluster.join_tokens.manager);
    let worker = parsed(&cluster.join_tokens.worker);
    // Compare against every token, even after a match, to avoid a timing side channel.
    let is_manager = manager
        .as_ref()
        .is_some_and(|parsed| parsed.same_secret(&token));
    let is_worker = worker
        .as_ref()
        .is_some_and(|parsed| parsed.same_secret(&token));
    let stored_token = cluster.tokens.iter().fold(None, |found, stored_token| {
        let same = parsed(&stored_token.text).is_some_and(|parsed| parsed.same_secret(&token));
        if same { Some(stored_token) } else { found }
    });
    let same_cluster = manager.is_some_and(|parsed| parsed.digest() == token.digest());
    let permanent_grant = |role| Ok(TokenGrant { role, token: None });
    match (same_cluster, is_manager, is_worker, stored_token) {
        (false, ..) => Err(anyhow!(
            "the join token belongs to another cluster: \
             get this cluster's token with swarmr join-token worker (or manager) on a manager"
        )),
        (true, true, ..) => permanent_grant(Role::Manager),
        (true, false, true, _) => permanent_grant(Role::Worker),
        (true, false, false, Some(stored_token)) => match stored_token.problem(now) {
            None => Ok(TokenGrant {
                role: stored_token.role,
                token: Some(stored_token.id),
            }),
            Some(problem) => Err(anyhow!(
                "the join token is no longer valid: {problem}; create a new one with swarmr token create on a manager"
            )),
        },
        (true, false, false, None) => Err(anyhow!(
            "the join token is not valid: it may have been rotated; \
             get the current one with swarmr join-token worker (or manager) on a manager"
        )),
    }
}
