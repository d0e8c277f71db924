//! The TLS server side, on a manager.

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::SystemTime;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{
    ClientHello, NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier,
};
use rustls::sign::CertifiedKey;
use rustls::version::{TLS12, TLS13};
use rustls::{RootCertStore, ServerConfig};
use tokio::net::TcpStream;

use super::Stream;
use super::server_certificates::ServerCertificates;
use crate::identity::{Ca, fingerprint, provider};

/// A TLS acceptor that admits clients with a certificate from the cluster's CA, or with none.
pub struct TlsAcceptor {
    certificates: ServerCertificates,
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
    /// Keeps the certificates for the configured names across restarts.
    pub directory: Option<PathBuf>,
    pub public: Option<PublicCertificate>,
}

/// A certificate from another CA, for the clients that ask for its host.
pub struct PublicCertificate {
    /// In lower case.
    pub host: String,
    /// The chain and the private key.
    pub pem: Vec<u8>,
}

impl fmt::Debug for PublicCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PublicCertificate")
            .field("host", &self.host)
            .finish_non_exhaustive()
    }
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
            certificates: ServerCertificates::new(ca, cluster_id)?,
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
            options,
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
}

/// The certificate resolver for one handshake.
#[derive(Debug)]
struct HandshakeResolver {
    acceptor: Arc<TlsAcceptor>,
    dialled: IpAddr,
    options: HandshakeOptions,
}

impl HandshakeResolver {
    fn certify(&self, requested: Option<&str>) -> io::Result<CertifiedKey> {
        if let Some(public) = &self.options.public
            && requested == Some(public.host.as_str())
        {
            let chain: Result<_, _> = CertificateDer::pem_slice_iter(&public.pem).collect();
            let chain = chain.map_err(io::Error::other)?;
            let key = PrivateKeyDer::from_pem_slice(&public.pem).map_err(io::Error::other)?;
            return CertifiedKey::from_der(chain, key, &provider()).map_err(io::Error::other);
        }
        let configured = self.acceptor.names.iter().chain(&self.options.names);
        let mut names: BTreeSet<String> = configured.map(|name| name.to_lowercase()).collect();
        names.insert(self.dialled.to_string());
        let is_unknown = requested.is_some_and(|name| names.insert(name.to_owned()));
        let file = self.file().filter(|_| !is_unknown);
        let certificates = &self.acceptor.certificates;
        let certificate = certificates.get(&names, file.as_deref(), SystemTime::now())?;
        let chain = std::iter::once(certificate).chain(self.acceptor.cross_signed.clone());
        CertifiedKey::from_der(chain.collect(), certificates.key().into(), &provider())
            .map_err(io::Error::other)
    }

    /// Each address of the host has a file, apart from the millions of other loopback addresses.
    fn file(&self) -> Option<PathBuf> {
        let directory = self.options.directory.as_ref()?;
        let is_alias =
            matches!(self.dialled, IpAddr::V4(ip) if ip.is_loopback() && ip != Ipv4Addr::LOCALHOST);
        (!is_alias).then(|| directory.join(format!("server-{}", self.dialled)))
    }
}

impl ResolvesServerCert for HandshakeResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.certify(hello.server_name())
            .inspect_err(|error| tracing::warn!(%error, "cannot issue a server certificate"))
            .ok()
            .map(Arc::new)
    }
}
