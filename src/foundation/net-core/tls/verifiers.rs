//! Client configurations that trust a given bundle of certificates, or any certificate.

use std::io;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::aws_lc_rs::default_provider;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme,
};

/// Trusts the certificates in `bundle`, which is PEM.
pub fn bundle_config(bundle: &[u8]) -> io::Result<ClientConfig> {
    let trusted = Vec::from_iter(CertificateDer::pem_slice_iter(bundle).flatten());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(trusted.iter().cloned());
    let provider = Arc::new(default_provider());
    let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider)
        .build()
        .map_err(|_| io::Error::other("the CA bundle has no certificate in PEM format"))?;
    config(Some(Bundle { trusted, chains }))
}

/// Accepts any certificate, so the server is not authenticated.
pub fn unverified_config() -> io::Result<ClientConfig> {
    config(None)
}

fn config(bundle: Option<Bundle>) -> io::Result<ClientConfig> {
    let provider = Arc::new(default_provider());
    let verifier = Verifier {
        bundle,
        algorithms: provider.signature_verification_algorithms,
    };
    Ok(ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(io::Error::other)?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_no_client_auth())
}

#[derive(Debug)]
struct Bundle {
    trusted: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

/// Also accepts a server whose own certificate is in the bundle, as Go and OpenSSL do. Self-signed
/// certificates usually claim to be a CA, and rustls' verifier refuses such a server.
#[derive(Debug)]
struct Verifier {
    /// `None` accepts any certificate.
    bundle: Option<Bundle>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let Some(Bundle { trusted, chains }) = &self.bundle else {
            return Ok(ServerCertVerified::assertion());
        };
        if !trusted.contains(certificate) {
            return chains.verify_server_cert(certificate, intermediates, name, ocsp, now);
        }
        verify_server_name(&ParsedCertificate::try_from(certificate)?, name)?;
        let (_, parsed) = x509_parser::parse_x509_certificate(certificate)
            .map_err(|_| CertificateError::BadEncoding)?;
        let now = now.as_secs().cast_signed();
        if now < parsed.validity().not_before.timestamp() {
            Err(CertificateError::NotValidYet.into())
        } else if now > parsed.validity().not_after.timestamp() {
            Err(CertificateError::Expired.into())
        } else {
            Ok(ServerCertVerified::assertion())
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
