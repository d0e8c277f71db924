//! TLS to backends.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use rustls_pki_types::ServerName;
use sha2::{Digest, Sha256};
use swarmr_net::tls::{bundle_config, unverified_config};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::config::BackendTls;
use crate::refusal::Refusal;

/// Checks that `pem` has a certificate with which backends can be verified.
pub fn check_roots(pem: &str) -> io::Result<()> {
    bundle_config(pem.as_bytes()).map(drop)
}

pub(crate) struct Connector {
    /// Of its settings. Routes share connections only if these are equal, or else a route that verifies
    /// could use a connection that was not verified.
    pub(crate) digest: [u8; 32],
    name: Option<ServerName<'static>>,
    http1: TlsConnector,
    http2: TlsConnector,
}

impl Connector {
    /// Returns `previous` if it has the same settings.
    pub(crate) fn new(
        settings: &BackendTls,
        previous: Option<&Arc<Self>>,
    ) -> io::Result<Arc<Self>> {
        let digest: [u8; 32] = Sha256::digest(serde_json::to_vec(settings)?).into();
        if let Some(previous) = previous.filter(|it| it.digest == digest) {
            return Ok(Arc::clone(previous));
        }
        let http1 = if settings.insecure {
            unverified_config()?
        } else {
            bundle_config(settings.roots.as_bytes())?
        };
        let mut http2 = http1.clone();
        http2.alpn_protocols = vec![b"h2".to_vec()];
        let name = settings.server_name.clone().map(ServerName::try_from);
        Ok(Arc::new(Self {
            digest,
            name: name.transpose().map_err(io::Error::other)?,
            http1: Arc::new(http1).into(),
            http2: Arc::new(http2).into(),
        }))
    }

    pub(super) async fn handshake(
        &self,
        socket: TcpStream,
        address: SocketAddr,
        http2: bool,
    ) -> Result<TlsStream<TcpStream>, Refusal> {
        let connector = if http2 { &self.http2 } else { &self.http1 };
        let name = self.name.clone();
        let name = name.unwrap_or_else(|| ServerName::from(address.ip()));
        connector.connect(name, socket).await.map_err(|error| {
            tracing::debug!(%address, %error, "the TLS handshake with a backend failed");
            match error
                .get_ref()
                .and_then(|it| it.downcast_ref::<rustls::Error>())
            {
                Some(rustls::Error::InvalidCertificate(_)) => Refusal::BACKEND_CERTIFICATE,
                _ => Refusal::BACKEND_HANDSHAKE,
            }
        })
    }
}
