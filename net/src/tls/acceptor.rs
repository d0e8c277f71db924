//! The TLS server side, on a manager.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use rcgen::{KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivatePkcs8KeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpStream;

use super::Stream;
use crate::identity::{Ca, fingerprint, provider};

/// Lifetime of a certificate that is issued for one handshake.
const VALIDITY: Duration = Duration::from_secs(24 * 3600);

/// A TLS acceptor that admits clients with a certificate from the cluster's CA, or with none.
pub struct TlsAcceptor {
    ca: Ca,
    cluster_id: String,
    /// The key pair for all server certificates. It exists only in this process's memory.
    key: KeyPair,
    /// Additional addresses and DNS names for the server certificate. Clients reach this manager by
    /// them, but the manager cannot detect them itself.
    names: Vec<String>,
    verifier: Arc<dyn ClientCertVerifier>,
    /// The current root certificate, cross-signed by the previous root, for clients that trust only
    /// the previous root.
    cross_signed: Option<CertificateDer<'static>>,
}

/// The root CA from before the last rotation, as PEM certificates.
#[derive(Clone, Copy, Debug)]
pub struct Predecessor<'a> {
    pub root_pem: &'a str,
    /// The current root, signed by the previous one.
    pub cross_signed_pem: &'a str,
}

impl fmt::Debug for TlsAcceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsAcceptor")
            .field("names", &self.names)
            .finish_non_exhaustive()
    }
}

/// An accepted client, either authenticated by the CA or anonymous. The caller must authorize it.
#[derive(Debug)]
pub struct AcceptedClient {
    pub stream: Stream,
    /// The fingerprint of the client's certificate, if it presented one.
    pub fingerprint: Option<[u8; 32]>,
}

/// The settings of one handshake.
#[derive(Debug, Default)]
pub struct HandshakeOptions {
    /// Further addresses and DNS names for the server certificate.
    pub names: Vec<String>,
    pub allows_tls12: bool,
}

impl TlsAcceptor {
    /// Creates the acceptor. Client certificates under the `former` root still pass the handshake,
    /// and stay usable as long as their fingerprint is authorized.
    pub fn new(
        ca: Ca,
        cluster_id: &str,
        names: Vec<String>,
        previous: Option<Predecessor<'_>>,
    ) -> io::Result<Arc<Self>> {
        let read = |pem: &str| {
            CertificateDer::from_pem_slice(pem.as_bytes())
                .map_err(|error| io::Error::other(error.to_string()))
        };
        let mut roots = RootCertStore::empty();
        roots.add(ca.root().clone()).map_err(io::Error::other)?;
        if let Some(previous) = previous {
            roots
                .add(read(previous.root_pem)?)
                .map_err(io::Error::other)?;
        }
        let cross_signed = previous.map(|it| read(it.cross_signed_pem)).transpose()?;
        let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider())
            .clear_root_hint_subjects()
            .allow_unauthenticated()
            .build()
            .map_err(io::Error::other)?;
        Ok(Arc::new(Self {
            ca,
            cluster_id: cluster_id.to_owned(),
            key: KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(io::Error::other)?,
            names,
            verifier,
            cross_signed,
        }))
    }

    /// Performs the handshake. Applies no timeout.
    pub async fn accept(self: &Arc<Self>, stream: TcpStream) -> io::Result<AcceptedClient> {
        self.accept_with(stream, HandshakeOptions::default()).await
    }

    /// Like [`Self::accept`], with options.
    pub async fn accept_with(
        self: &Arc<Self>,
        stream: TcpStream,
        options: HandshakeOptions,
    ) -> io::Result<AcceptedClient> {
        let versions = if options.allows_tls12 {
            &[&TLS13, &TLS12][..]
        } else {
            &[&TLS13]
        };
        let resolver = HandshakeResolver {
            acceptor: self.clone(),
            dialled: stream.local_addr()?.ip().to_canonical(),
            names: options.names,
        };
        let mut config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(versions)
            .map_err(io::Error::other)?
            .with_client_cert_verifier(self.verifier.clone())
            .with_cert_resolver(Arc::new(resolver));
        // A resumed session would skip certificate verification.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        let stream = tokio_rustls::TlsAcceptor::from(Arc::new(config))
            .accept(stream)
            .await?;
        let presented = stream.get_ref().1.peer_certificates();
        let presented = presented.and_then(<[_]>::first).map(fingerprint);
        Ok(AcceptedClient {
            fingerprint: presented,
            stream: stream.into(),
        })
    }

    /// Issues a certificate for the configured names and those of one handshake.
    fn certify(&self, mut names: BTreeSet<String>) -> Result<CertifiedKey, String> {
        names.extend(self.names.iter().cloned());
        let now = SystemTime::now();
        let certificate = self
            .ca
            .issue_server(&self.key, &self.cluster_id, &names, now, now + VALIDITY)
            .map_err(|error| error.to_string())?;
        let key = PrivatePkcs8KeyDer::from(self.key.serialize_der());
        let chain = std::iter::once(certificate).chain(self.cross_signed.clone());
        CertifiedKey::from_der(chain.collect(), key.into(), &provider())
            .map_err(|error| error.to_string())
    }
}

/// The certificate resolver for one handshake.
#[derive(Debug)]
struct HandshakeResolver {
    acceptor: Arc<TlsAcceptor>,
    dialled: IpAddr,
    names: Vec<String>,
}

impl ResolvesServerCert for HandshakeResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut names: BTreeSet<String> = self.names.iter().cloned().collect();
        names.insert(self.dialled.to_string());
        names.extend(hello.server_name().map(str::to_owned));
        let issued = self.acceptor.certify(names);
        issued
            .inspect_err(|error| tracing::warn!(error, "cannot issue a server certificate"))
            .ok()
            .map(Arc::new)
    }
}
