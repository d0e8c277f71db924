//! The TLS client side, for connecting to a manager.

use std::io;
use std::sync::Arc;

use rustls::client::Resumption;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use thiserror::Error;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Stream, provider};

/// A TLS connector that authenticates to managers with a client certificate. Cheap to clone.
#[derive(Clone, Debug)]
pub struct TlsClient {
    config: Arc<ClientConfig>,
}

/// The certificate, its key or the root cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid {what}: {reason}")]
pub struct TlsClientError {
    /// "ca.pem", "cert.pem" or "key.pem".
    pub what: &'static str,
    pub reason: String,
}

impl TlsClient {
    /// Creates a connector from the contents of the three files that Docker's client uses.
    pub fn from_pem(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<Self, TlsClientError> {
        let unusable = |what, reason: String| TlsClientError { what, reason };
        let mut roots = RootCertStore::empty();
        for root in certificates("ca.pem", ca)? {
            let added = roots.add(root);
            added.map_err(|error| unusable("ca.pem", error.to_string()))?;
        }
        let chain = certificates("cert.pem", certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key)
            .map_err(|error| unusable("key.pem", error.to_string()))?;
        let mut config = ClientConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .map_err(|error| unusable("ca.pem", error.to_string()))?
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .map_err(|error| unusable("key.pem", error.to_string()))?;
        config.resumption = Resumption::disabled();
        Ok(Self {
            config: Arc::new(config),
        })
    }

    /// Connects to a manager and verifies its certificate for `host`. Applies no timeout.
    pub async fn call(&self, host: &str, port: u16) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned())
            .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
        let stream = TcpStream::connect((host, port)).await?;
        stream.set_nodelay(true)?;
        let connector = TlsConnector::from(self.config.clone());
        Ok(connector.connect(name, stream).await?.into())
    }
}

fn certificates(
    what: &'static str,
    pem: &[u8],
) -> Result<Vec<CertificateDer<'static>>, TlsClientError> {
    let unusable = |reason: String| TlsClientError { what, reason };
    let found: Vec<_> = CertificateDer::pem_slice_iter(pem)
        .collect::<Result<_, _>>()
        .map_err(|error| unusable(error.to_string()))?;
    if found.is_empty() {
        Err(unusable("it contains no certificate".to_owned()))
    } else {
        Ok(found)
    }
}
