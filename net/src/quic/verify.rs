//! Verifies that the responding node is the one that was dialled.

use std::sync::{Arc, OnceLock};

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, DigitallySignedStruct, Error, PeerIncompatible, RootCertStore,
    SignatureScheme,
};

use crate::identity::{PeerIdentity, Role, provider, server_name, sha256};

/// The expected identity of the peer.
#[derive(Clone, Debug)]
pub(crate) enum Expect {
    /// The node of this cluster with this ID.
    Node(String),
    /// Any manager of this cluster.
    Manager,
    /// Any manager of the cluster whose root has this SHA-256.
    PinnedManager([u8; 32]),
}

/// The trusted roots and cluster ID, from this node's own identity.
#[derive(Clone, Debug)]
pub(crate) struct Trust {
    pub(crate) roots: Arc<RootCertStore>,
    pub(crate) cluster: String,
}

/// The reason why the peer's certificate was rejected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Rejection {
    NotTrusted { reason: String },
    WrongNode { got: String },
    NotManager { got: String },
    WrongRoot,
}

/// Verifies one server's certificate and records the reason for a rejection, because TLS reports
/// only that it failed.
#[derive(Debug)]
pub(crate) struct PeerVerifier {
    expect: Expect,
    /// `None` only with [`Expect::PinnedManager`].
    trust: Option<Trust>,
    rejection: OnceLock<Rejection>,
}

impl Expect {
    /// Returns the TLS server name to request.
    pub(crate) fn server_name(&self) -> String {
        match self {
            Self::Node(id) => server_name(id),
            Self::Manager | Self::PinnedManager(_) => "manager".to_owned(),
        }
    }
}

impl PeerVerifier {
    pub(crate) fn new(expect: Expect, trust: Option<Trust>) -> Arc<Self> {
        Arc::new(Self {
            expect,
            trust,
            rejection: OnceLock::new(),
        })
    }

    pub(crate) fn rejection(&self) -> Option<&Rejection> {
        self.rejection.get()
    }

    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Rejection> {
        match &self.expect {
            Expect::PinnedManager(digest) => {
                let roots = pinned_root(intermediates, digest)?;
                verify_chain(end_entity, intermediates, &roots, now)?;
                require_manager(&identity(end_entity)?)
            }
            Expect::Manager => {
                require_manager(&self.verify_member(end_entity, intermediates, now)?)
            }
            Expect::Node(expected) => {
                let peer = self.verify_member(end_entity, intermediates, now)?;
                if peer.node_id == *expected {
                    return Ok(());
                }
                Err(Rejection::WrongNode { got: peer.node_id })
            }
        }
    }

    fn verify_member(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<PeerIdentity, Rejection> {
        let trust = self
            .trust
            .as_ref()
            .ok_or_else(|| not_trusted("no trusted root certificates"))?;
        verify_chain(end_entity, intermediates, &trust.roots, now)?;
        let peer = identity(end_entity)?;
        if peer.cluster != trust.cluster {
            return Err(not_trusted(format!(
                "it belongs to cluster {}",
                peer.cluster
            )));
        }
        Ok(peer)
    }
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        // Ignore the server name: it was derived from `expect`, and `check` checks `expect`
        // directly.
        self.check(end_entity, intermediates, now)
            .map(|()| ServerCertVerified::assertion())
            .map_err(|rejection| {
                let alert = rejection.alert();
                self.rejection.get_or_init(|| rejection);
                alert
            })
    }

    fn verify_tls12_signature(
        &self,
        _message: &[u8],
        _certificate: &CertificateDer<'_>,
        _signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Err(PeerIncompatible::Tls13RequiredForQuic.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        rustls::crypto::verify_tls13_signature(
            message,
            certificate,
            signature,
            &provider().signature_verification_algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        provider()
            .signature_verification_algorithms
            .supported_schemes()
    }
}

impl Rejection {
    fn alert(&self) -> Error {
        Error::InvalidCertificate(match self {
            Self::NotTrusted { .. } | Self::WrongRoot => CertificateError::UnknownIssuer,
            Self::WrongNode { .. } => CertificateError::NotValidForName,
            Self::NotManager { .. } => CertificateError::ApplicationVerificationFailure,
        })
    }
}

/// Finds the root with this digest in the chain that the server sent. Sending the root proves
/// nothing, so the server's certificate must then be verified against it.
fn pinned_root(sent: &[CertificateDer<'_>], digest: &[u8; 32]) -> Result<RootCertStore, Rejection> {
    let root = sent
        .iter()
        .find(|certificate| sha256(certificate) == *digest)
        .ok_or(Rejection::WrongRoot)?;
    let mut store = RootCertStore::empty();
    store
        .add(root.clone().into_owned())
        .map_err(|error| not_trusted(error.to_string()))?;
    Ok(store)
}

fn verify_chain(
    end_entity: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), Rejection> {
    ParsedCertificate::try_from(end_entity)
        .and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                roots,
                intermediates,
                now,
                provider().signature_verification_algorithms.all,
            )
        })
        .map_err(|error| not_trusted(error.to_string()))
}

fn identity(end_entity: &CertificateDer<'_>) -> Result<PeerIdentity, Rejection> {
    PeerIdentity::from_chain(std::slice::from_ref(end_entity))
        .map_err(|error| not_trusted(error.to_string()))
}

/// Requires the manager role. Otherwise a worker could pose as a manager and receive the join
/// tokens of joining nodes.
fn require_manager(peer: &PeerIdentity) -> Result<(), Rejection> {
    if peer.role == Role::Manager {
        return Ok(());
    }
    Err(Rejection::NotManager {
        got: peer.node_id.clone(),
    })
}

fn not_trusted(reason: impl Into<String>) -> Rejection {
    Rejection::NotTrusted {
        reason: reason.into(),
    }
}
