//! A node's identity: its certificate, its key and its trusted roots.

mod storage;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::key::{KeyError, NodeKey};
use super::peer::{self, CertificateError, PeerIdentity};
use super::{BACKDATE, Role, provider, sha256};

/// A node's certificate chain, its key, and the roots it trusts.
#[derive(Clone, Debug)]
pub struct NodeIdentity {
    subject: PeerIdentity,
    chain_pem: String,
    chain: Vec<CertificateDer<'static>>,
    key: NodeKey,
    roots_pem: String,
    roots: Vec<CertificateDer<'static>>,
    not_before: SystemTime,
    not_after: SystemTime,
}

/// An identity could not be assembled, loaded or saved.
#[derive(Debug, Error)]
pub enum IdentityError {
    #[error("{what} contains no certificate")]
    Empty { what: &'static str },
    #[error("{what} is not valid PEM: {reason}")]
    Pem { what: &'static str, reason: String },
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("the key does not match the certificate")]
    KeyOfAnother,
    #[error("the certificate was not issued by a root that this node trusts: {reason}")]
    Untrusted { reason: String },
    #[error("cannot decrypt the node's private key: {reason}")]
    Closed { reason: String },
    #[error("{path} cannot be {action}")]
    File {
        path: PathBuf,
        action: &'static str,
        #[source]
        source: io::Error,
    },
}

impl NodeIdentity {
    /// Creates an identity, checking that the key, the chain and the roots belong together. Expiry
    /// is not checked: see `not_after`.
    ///
    /// `chain_pem` starts with the node's certificate. `roots_pem` has one or more roots.
    pub fn from_pem(chain_pem: &str, key: NodeKey, roots_pem: &str) -> Result<Self, IdentityError> {
        let chain = certificates("the certificate chain", chain_pem)?;
        let roots = certificates("the list of roots", roots_pem)?;
        let parsed = peer::parse(&chain[0])?;
        let subject = PeerIdentity::from_certificate(&parsed)?;
        let not_before = parsed.validity().not_before.to_datetime().into();
        let not_after = parsed.validity().not_after.to_datetime().into();
        let identity = Self {
            subject,
            chain_pem: chain_pem.to_owned(),
            key,
            roots_pem: roots_pem.to_owned(),
            not_before,
            not_after,
            chain,
            roots,
        };
        identity.certified_key()?;
        identity.check_issuer()?;
        Ok(identity)
    }

    pub fn node_id(&self) -> &str {
        &self.subject.node_id
    }

    pub fn role(&self) -> Role {
        self.subject.role
    }

    pub fn cluster_id(&self) -> &str {
        &self.subject.cluster
    }

    /// Returns the Raft log index at which the managers confirmed this node's ID and role, or
    /// `None` if the node was not a member yet when the certificate was issued.
    pub fn as_of(&self) -> Option<u64> {
        self.subject.as_of
    }

    pub fn key(&self) -> &NodeKey {
        &self.key
    }

    pub fn chain_pem(&self) -> &str {
        &self.chain_pem
    }

    pub fn roots_pem(&self) -> &str {
        &self.roots_pem
    }

    /// Returns whether a root with this SHA-256 is trusted. A joining node checks its token's
    /// digest with this before it saves the identity that it received.
    pub fn trusts(&self, digest: &[u8; 32]) -> bool {
        self.roots.iter().any(|root| sha256(root) == *digest)
    }

    /// Returns the time at which the certificate expires.
    pub fn not_after(&self) -> SystemTime {
        self.not_after
    }

    /// Returns the signing time, by the clock of the signing manager.
    pub fn signed_at(&self) -> SystemTime {
        self.not_before + BACKDATE
    }

    /// Returns the SHA-256 of each trusted root, in the order given.
    pub fn trusted(&self) -> Vec<[u8; 32]> {
        self.roots.iter().map(|root| sha256(root)).collect()
    }

    /// Returns the renewal time, at 50 to 80% of the time from signing to expiry. It varies per
    /// certificate, so that nodes that joined together do not renew together.
    pub fn renew_at(&self) -> SystemTime {
        // The serial number is random, so the hash is too.
        let jitter = sha256(&self.chain[0])[0];
        self.renew_at_fraction(f64::from(jitter) / 255.0)
    }

    fn renew_at_fraction(&self, fraction: f64) -> SystemTime {
        let signed = self.signed_at().min(self.not_after);
        let lifetime = self
            .not_after
            .duration_since(signed)
            .unwrap_or(Duration::ZERO);
        signed + lifetime.mul_f64(0.5 + 0.3 * fraction)
    }

    pub(crate) fn subject(&self) -> &PeerIdentity {
        &self.subject
    }

    pub(crate) fn root_store(&self) -> Result<Arc<RootCertStore>, IdentityError> {
        let mut store = RootCertStore::empty();
        for root in &self.roots {
            store.add(root.clone()).map_err(untrusted)?;
        }
        Ok(Arc::new(store))
    }

    /// Returns the chain and its key in the form that rustls needs.
    pub(crate) fn certified_key(&self) -> Result<CertifiedKey, IdentityError> {
        CertifiedKey::from_der(self.chain.clone(), self.key.private_der(), &provider())
            .map_err(|_| IdentityError::KeyOfAnother)
    }

    /// Verifies the chain as of the time when the certificate became valid. An expired certificate
    /// therefore still loads, and the caller can report the expiry.
    fn check_issuer(&self) -> Result<(), IdentityError> {
        let roots = self.root_store()?;
        verify(&self.chain, &roots, self.not_before).map_err(untrusted)
    }

    /// Returns whether a peer's chain leads to a trusted root. Expiry is ignored.
    pub(crate) fn trusts_chain(&self, chain: &[CertificateDer<'_>]) -> bool {
        let leaf = chain.first().and_then(|leaf| peer::parse(leaf).ok());
        let (Some(leaf), Ok(roots)) = (leaf, self.root_store()) else {
            return false;
        };
        let not_before = leaf.validity().not_before.to_datetime().into();
        verify(chain, &roots, not_before).is_ok()
    }
}

/// Verifies a chain at time `at`, which may be long ago. The chain must not be empty.
fn verify(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    at: SystemTime,
) -> Result<(), rustls::Error> {
    let since = at.duration_since(SystemTime::UNIX_EPOCH);
    verify_server_cert_signed_by_trust_anchor(
        &ParsedCertificate::try_from(&chain[0])?,
        roots,
        &chain[1..],
        UnixTime::since_unix_epoch(since.unwrap_or(Duration::ZERO)),
        provider().signature_verification_algorithms.all,
    )
}

fn certificates(
    what: &'static str,
    pem: &str,
) -> Result<Vec<CertificateDer<'static>>, IdentityError> {
    let list = CertificateDer::pem_slice_iter(pem.as_bytes())
        .collect::<Result<Vec<_>, _>>()
        .map_err(|error| IdentityError::Pem {
            what,
            reason: error.to_string(),
        })?;
    if list.is_empty() {
        return Err(IdentityError::Empty { what });
    }
    Ok(list)
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "map_err requires this signature"
)]
fn untrusted(error: rustls::Error) -> IdentityError {
    IdentityError::Untrusted {
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::Ca;
    use super::*;

    const DAY: Duration = Duration::from_secs(24 * 3600);

    pub(super) fn identity(ca: &Ca, now: SystemTime) -> NodeIdentity {
        let key = NodeKey::generate().unwrap();
        let chain = ca
            .issue(
                &key.csr().unwrap(),
                "n1",
                Role::Manager,
                "c1",
                10 * DAY,
                now,
            )
            .unwrap();
        NodeIdentity::from_pem(&chain, key, ca.root_pem()).unwrap()
    }

    #[test]
    fn mismatched_key_or_root_is_rejected() {
        let now = SystemTime::now();
        let ca = Ca::create("c1", now).unwrap();
        let other = Ca::create("c1", now).unwrap();
        let mine = identity(&ca, now);
        let other_key = NodeKey::generate().unwrap();
        assert!(matches!(
            NodeIdentity::from_pem(mine.chain_pem(), other_key, ca.root_pem()),
            Err(IdentityError::KeyOfAnother)
        ));
        assert!(matches!(
            NodeIdentity::from_pem(mine.chain_pem(), mine.key().clone(), other.root_pem()),
            Err(IdentityError::Untrusted { .. })
        ));
        let both = format!("{}{}", other.root_pem(), ca.root_pem());
        let trusting = NodeIdentity::from_pem(mine.chain_pem(), mine.key().clone(), &both).unwrap();
        assert!(trusting.trusts(&other.digest()));
    }

    #[test]
    fn an_expired_certificate_still_loads() {
        let long_ago = SystemTime::now() - 100 * DAY;
        let ca = Ca::create("c1", long_ago).unwrap();
        assert!(identity(&ca, long_ago).not_after() < SystemTime::now());
    }

    #[test]
    fn renewal_falls_between_half_and_four_fifths_of_the_life() {
        let now = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let ca = Ca::create("c1", now).unwrap();
        let identity = identity(&ca, now);
        assert_eq!(identity.renew_at_fraction(0.0), now + 5 * DAY);
        assert_eq!(identity.renew_at_fraction(1.0), now + 8 * DAY);
        let jitter = identity.renew_at();
        assert!((now + 5 * DAY..=now + 8 * DAY).contains(&jitter));
    }
}
