//! A TLS client that trusts the certificates of a given bundle.

use std::io;
use std::sync::Arc;

use rustls::pki_types::ServerName;
use tokio_rustls::TlsConnector;

use crate::pipe::Pipe;

/// Performs the handshake with `host`, a name or an address. `bundle` has the trusted certificates
/// as PEM. If it is empty, those of this machine are trusted.
pub async fn connect(stream: Pipe, host: &str, bundle: &[u8]) -> io::Result<Pipe> {
    let config = if bundle.is_empty() {
        swarmr_net_core::tls::outbound_config().await?
    } else {
        swarmr_net_core::tls::bundle_config(bundle)?
    };
    let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
    let connector = TlsConnector::from(Arc::new(config));
    Ok(Box::new(connector.connect(name, stream).await?))
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
    use rustls::ServerConfig;
    use rustls::pki_types::PrivatePkcs8KeyDer;
    use tokio_rustls::TlsAcceptor;

    use super::*;

    struct Server {
        pem: String,
        acceptor: TlsAcceptor,
    }

    impl Server {
        fn self_signed(valid_until_year: i32) -> Self {
            let key = KeyPair::generate().unwrap();
            let mut params = CertificateParams::new(["hook.test".to_owned()]).unwrap();
            params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            params.not_after = date_time_ymd(valid_until_year, 1, 1);
            let certificate = params.self_signed(&key).unwrap();
            let key = PrivatePkcs8KeyDer::from(key.serialize_der());
            let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
            let config = ServerConfig::builder_with_provider(provider)
                .with_safe_default_protocol_versions()
                .unwrap()
                .with_no_client_auth()
                .with_single_cert(vec![certificate.der().clone()], key.into())
                .unwrap();
            Self {
                pem: certificate.pem(),
                acceptor: TlsAcceptor::from(Arc::new(config)),
            }
        }

        async fn is_trusted(&self, host: &str, bundle: &str) -> bool {
            let (near, far) = tokio::io::duplex(64 << 10);
            let client = connect(Box::new(near), host, bundle.as_bytes());
            tokio::join!(client, self.acceptor.accept(far)).0.is_ok()
        }
    }

    #[tokio::test]
    async fn a_self_signed_certificate_is_trusted_only_for_its_name() {
        let server = Server::self_signed(2999);
        assert!(server.is_trusted("hook.test", &server.pem).await);
        assert!(!server.is_trusted("other.test", &server.pem).await);
    }

    #[tokio::test]
    async fn a_certificate_outside_the_bundle_is_refused() {
        let server = Server::self_signed(2999);
        let other = Server::self_signed(2999);
        assert!(!server.is_trusted("hook.test", &other.pem).await);
        assert!(!server.is_trusted("hook.test", "not PEM").await);
    }

    #[tokio::test]
    async fn an_expired_certificate_in_the_bundle_is_refused() {
        let server = Server::self_signed(2001);
        assert!(!server.is_trusted("hook.test", &server.pem).await);
    }
}
