//! TLS clients: [`TlsClient`] for managers, and the rest for servers outside the cluster.

mod client;
mod outbound;
mod verifiers;

use std::sync::{Arc, LazyLock};
use std::time::SystemTime;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

pub use client::{TlsClient, TlsClientError};
pub use outbound::{call_outside, outbound_config, outbound_config_without_roots};
pub use verifiers::{bundle_config, unverified_config};

/// A TLS connection over TCP.
pub type Stream = tokio_rustls::TlsStream<tokio::net::TcpStream>;

/// Returns aws-lc-rs, with the post-quantum key exchange preferred. It is always passed explicitly,
/// because rustls panics if two providers are compiled in and the process has no default.
pub fn provider() -> Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));
    Arc::clone(&PROVIDER)
}

/// Returns the expiry time of a root certificate, or `None` if the PEM cannot be parsed.
pub fn root_ends(root_pem: &str) -> Option<SystemTime> {
    let root = CertificateDer::from_pem_slice(root_pem.as_bytes()).ok()?;
    let (_, parsed) = x509_parser::parse_x509_certificate(&root).ok()?;
    Some(parsed.validity().not_after.to_datetime().into())
}
