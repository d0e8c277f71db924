//! A TLS client for servers outside the cluster, verified against the host's trusted roots.

use std::fs;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::version::TLS13;
use rustls::{ClientConfig, RootCertStore};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::Stream;
use crate::identity::provider;

/// The environment variable that names another file of roots, as in OpenSSL.
const VARIABLE: &str = "SSL_CERT_FILE";
/// The root bundles of Debian, Fedora, SUSE, Red Hat and Alpine.
const BUNDLES: [&str; 5] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// Connects to `host` and verifies its certificate for that name. Applies no timeout.
pub async fn call_outside(host: &str, port: u16) -> io::Result<Stream> {
    let roots = tokio::task::spawn_blocking(trusted).await;
    call(host, port, roots.map_err(io::Error::other)??).await
}

async fn call(host: &str, port: u16, roots: RootCertStore) -> io::Result<Stream> {
    let name = ServerName::try_from(host.to_owned())
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidInput, error))?;
    let config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])
        .map_err(io::Error::other)?
        .with_root_certificates(roots)
        .with_no_client_auth();
    let stream = TcpStream::connect((host, port)).await?;
    stream.set_nodelay(true)?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(connector.connect(name, stream).await?.into())
}

/// Loads the host's current roots. Blocks on disk I/O.
fn trusted() -> io::Result<RootCertStore> {
    let named = std::env::var_os(VARIABLE).map(PathBuf::from);
    let mut files = named.into_iter().chain(BUNDLES.map(PathBuf::from));
    let Some(file) = files.find(|file| file.is_file()) else {
        let why = format!(
            "this machine has no root certificates: install the package ca-certificates, or name a file with {VARIABLE}"
        );
        return Err(io::Error::new(io::ErrorKind::NotFound, why));
    };
    let pem = fs::read(&file)?;
    let mut roots = RootCertStore::empty();
    // Skip unparsable certificates instead of rejecting the whole bundle.
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(&pem).flatten());
    match roots.is_empty() {
        true => Err(io::Error::other(format!(
            "{} holds no certificate",
            file.display()
        ))),
        false => Ok(roots),
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, KeyPair};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    #[tokio::test]
    async fn only_who_is_known_by_a_root_is_talked_to() {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
        let certificate = params.self_signed(&key).unwrap().der().clone();
        let config = ServerConfig::builder_with_provider(provider())
            .with_protocol_versions(&[&TLS13])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )
            .unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let acceptor = TlsAcceptor::from(Arc::new(config));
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
        let stranger = call("localhost", port, RootCertStore::empty()).await;
        assert!(stranger.is_err());
        let mut roots = RootCertStore::empty();
        roots.add(certificate).unwrap();
        let mut known = call("localhost", port, roots).await.unwrap();
        let mut said = String::new();
        known.read_to_string(&mut said).await.unwrap();
        assert_eq!(said, "hello");
        server.await.unwrap();
    }
}
