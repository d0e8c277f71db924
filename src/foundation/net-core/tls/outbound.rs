//! A TLS client for servers outside the cluster, verified against the host's trusted roots.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{Stream, provider};

/// The environment variable that overrides the path of the root certificate bundle, as in OpenSSL.
const CERT_FILE_ENV: &str = "SSL_CERT_FILE";
/// The root bundles of Debian, Fedora, SUSE, Red Hat and Alpine.
const BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Returns a client configuration that trusts the host's root certificates. They are read on every
/// call, so that a new root takes effect without a restart.
pub async fn outbound_config() -> io::Result<ClientConfig> {
    config(tokio::task::spawn_blocking(load_roots).await??)
}

/// Returns a client configuration that rejects every server, for an HTTP client that requires one
/// but sends only plain HTTP.
pub fn outbound_config_without_roots() -> io::Result<ClientConfig> {
    config(RootCertStore::empty())
}

/// Connects to `host` and verifies its certificate for that name. Applies no timeout and uses no
/// proxy.
pub async fn call_outside(host: &str, port: u16) -> io::Result<Stream> {
    connect(host, port, outbound_config().await?).await
}

/// Allows TLS 1.2, unlike connections within the cluster, because many servers have nothing newer.
fn config(roots: RootCertStore) -> io::Result<ClientConfig> {
    Ok(ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth())
}

async fn connect(host: &str, port: u16, config: ClientConfig) -> io::Result<Stream> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(connector.connect(name, stream).await?.into())
}

/// Loads the host's current roots. Blocks on disk I/O.
fn load_roots() -> io::Result<RootCertStore> {
    let named = std::env::var_os(CERT_FILE_ENV).map(PathBuf::from);
    let mut files = named.into_iter().chain(BUNDLES.map(PathBuf::from));
    let Some(file) = files.find(|file| file.is_file()) else {
        let reason = format!(
            "no root certificates found on this host: install the ca-certificates package or set {CERT_FILE_ENV}"
        );
        return Err(io::Error::new(io::ErrorKind::NotFound, reason));
    };
    let pem = fs::read(&file)?;
    let mut roots = RootCertStore::empty();
    // Skip unparsable certificates instead of rejecting the whole bundle.
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    if roots.is_empty() {
        Err(io::Error::other(format!(
            "{} contains no valid certificate",
            file.display()
        )))
    } else {
        Ok(roots)
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use rustls::{ServerConfig, SupportedProtocolVersion};
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    /// Checks that connecting to a server that supports only TLS `version` fails if its certificate
    /// is untrusted, and succeeds if it is trusted.
    async fn check_server(version: &'static SupportedProtocolVersion) {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap().der().clone();
        let server = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[version])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let acceptor = TlsAcceptor::from(Arc::new(server));
        let server = tokio::spawn(async move {
            for _ in 0..2 {
                let (stream, _) = listener.accept().await.unwrap();
                // A client that does not trust the certificate disconnects.
                if let Ok(mut stream) = acceptor.accept(stream).await {
                    stream.write_all(b"hello").await.unwrap();
                    stream.shutdown().await.unwrap();
                }
            }
        });
        let untrusting = outbound_config_without_roots().unwrap();
        assert!(connect("localhost", port, untrusting).await.is_err());
        let mut roots = RootCertStore::empty();
        roots.add(certificate).unwrap();
        let trusting = config(roots).unwrap();
        let mut stream = connect("localhost", port, trusting).await.unwrap();
        assert_eq!(stream.get_ref().1.protocol_version(), Some(version.version));
        let mut received = String::new();
        stream.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "hello");
        server.await.unwrap();
    }

    #[tokio::test]
    async fn a_tls_1_3_server_is_accepted_if_its_root_is_trusted() {
        check_server(&TLS13).await;
    }

    #[tokio::test]
    async fn a_tls_1_2_server_is_accepted_if_its_root_is_trusted() {
        check_server(&TLS12).await;
    }
}
