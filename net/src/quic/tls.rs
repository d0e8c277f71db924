//! TLS settings of both sides: version 1.3 only, no resumption, no early data.
//!
//! A resumed session would skip certificate verification, and early data can be replayed. Both
//! would save only a fraction of a millisecond on connections that last for days.

use std::sync::Arc;

use quinn::crypto::rustls::{QuicClientConfig, QuicServerConfig};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::version::TLS13;
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    PeerIncompatible, ServerConfig, SignatureScheme,
};

use super::credentials::Credentials;
use super::verify::PeerVerifier;
use crate::identity::provider;

/// Builds the server configuration for all protocols. Certificates and roots are read from
/// `credentials` at each handshake.
pub(crate) fn server_config(
    credentials: &Credentials,
    alpns: impl Iterator<Item = &'static str>,
) -> Result<quinn::ServerConfig, Error> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .with_client_cert_verifier(Arc::new(CurrentCredentials(credentials.clone())))
        .with_cert_resolver(Arc::new(CurrentCredentials(credentials.clone())));
    config.alpn_protocols = alpns.map(|alpn| alpn.as_bytes().to_vec()).collect();
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    config.max_early_data_size = 0;
    let quic =
        QuicServerConfig::try_from(config).map_err(|error| Error::General(error.to_string()))?;
    Ok(quinn::ServerConfig::with_crypto(Arc::new(quic)))
}

/// Builds the client configuration for one dial. Without `credentials`, no certificate is
/// presented.
pub(crate) fn client_config(
    credentials: Option<&Credentials>,
    verifier: Arc<PeerVerifier>,
    alpn: &'static str,
) -> Result<quinn::ClientConfig, Error> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    let mut config = match credentials {
        Some(credentials) => {
            builder.with_client_cert_resolver(Arc::new(CurrentCredentials(credentials.clone())))
        }
        None => builder.with_no_client_auth(),
    };
    config.alpn_protocols = vec![alpn.as_bytes().to_vec()];
    config.resumption = Resumption::disabled();
    config.enable_early_data = false;
    let quic =
        QuicClientConfig::try_from(config).map_err(|error| Error::General(error.to_string()))?;
    Ok(quinn::ClientConfig::new(Arc::new(quic)))
}

/// Implements the rustls callbacks from the current credentials.
#[derive(Debug)]
struct CurrentCredentials(Credentials);

impl CurrentCredentials {
    fn certified(&self) -> Option<Arc<CertifiedKey>> {
        self.0
            .current()
            .map(|material| Arc::clone(&material.certified))
    }
}

impl ResolvesServerCert for CurrentCredentials {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.certified()
    }
}

impl ResolvesClientCert for CurrentCredentials {
    fn resolve(
        &self,
        _root_hint_subjects: &[&[u8]],
        _schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        self.certified()
    }

    fn has_certs(&self) -> bool {
        self.certified().is_some()
    }
}

/// One verifier for all protocols. It accepts a missing certificate but never an invalid one. The
/// router decides which protocols require one.
impl ClientCertVerifier for CurrentCredentials {
    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let material = self
            .0
            .current()
            .ok_or(Error::InvalidCertificate(CertificateError::UnknownIssuer))?;
        material
            .client_verifier
            .verify_client_cert(end_entity, intermediates, now)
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
