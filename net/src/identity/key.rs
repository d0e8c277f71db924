//! A node's private key, which the node generates and never transmits.

use std::fmt;
use std::sync::Arc;

use rcgen::{CertificateParams, KeyPair, PKCS_ECDSA_P256_SHA256, PublicKeyData};
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use thiserror::Error;

use super::sha256;

/// A key could not be generated, parsed or used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("cannot use the node's key: {reason}; expected a P-256 private key in PKCS #8 PEM")]
pub struct KeyError {
    pub reason: String,
}

/// A P-256 key pair. Cheap to clone. `Debug` hides the key.
#[derive(Clone)]
pub struct NodeKey {
    pair: Arc<KeyPair>,
}

impl NodeKey {
    pub fn generate() -> Result<Self, KeyError> {
        KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
            .map(Self::from_pair)
            .map_err(key_error)
    }

    /// Parses PKCS #8 PEM, as produced by `to_pem`.
    pub fn from_pem(pem: &str) -> Result<Self, KeyError> {
        let pair = KeyPair::from_pem(pem).map_err(key_error)?;
        if !pair.is_compatible(&PKCS_ECDSA_P256_SHA256) {
            return Err(KeyError {
                reason: "unsupported key type".to_owned(),
            });
        }
        Ok(Self::from_pair(pair))
    }

    /// Returns the private key as PKCS #8 PEM.
    pub fn to_pem(&self) -> String {
        self.pair.serialize_pem()
    }

    /// Creates a signing request in PEM, with the public key and a proof of possession. Its subject
    /// is empty, because the signer decides the node's identity.
    pub fn csr(&self) -> Result<String, KeyError> {
        let mut params = CertificateParams::default();
        params.distinguished_name = rcgen::DistinguishedName::new();
        params
            .serialize_request(&*self.pair)
            .and_then(|request| request.pem())
            .map_err(key_error)
    }

    /// Returns the SHA-256 of the public key, by which other nodes recognize it.
    pub fn digest(&self) -> [u8; 32] {
        sha256(&self.pair.subject_public_key_info())
    }

    pub(crate) fn private_der(&self) -> PrivateKeyDer<'static> {
        PrivatePkcs8KeyDer::from(self.pair.serialize_der()).into()
    }

    fn from_pair(pair: KeyPair) -> Self {
        Self {
            pair: Arc::new(pair),
        }
    }
}

impl fmt::Debug for NodeKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("NodeKey(P-256)")
    }
}

#[expect(
    clippy::needless_pass_by_value,
    reason = "map_err requires this signature"
)]
fn key_error(error: rcgen::Error) -> KeyError {
    KeyError {
        reason: error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::requested_key;
    use super::*;

    #[test]
    fn key_round_trips_through_pem_and_is_redacted_in_debug() {
        let key = NodeKey::generate().unwrap();
        let again = NodeKey::from_pem(&key.to_pem()).unwrap();
        assert_eq!(key.private_der(), again.private_der());
        assert_eq!(format!("{key:?}"), "NodeKey(P-256)");
    }

    #[test]
    fn csr_identifies_its_key() {
        let one = NodeKey::generate().unwrap();
        let two = NodeKey::generate().unwrap();
        let requested = requested_key(&one.csr().unwrap()).unwrap();
        assert_eq!(requested, one.digest());
        assert_ne!(requested, two.digest());
    }

    #[test]
    fn invalid_key_pem_is_rejected() {
        let error = NodeKey::from_pem("").err().unwrap();
        assert!(error.reason.starts_with("PEM error"), "{error}");
        let error =
            NodeKey::from_pem("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n")
                .err()
                .unwrap();
        assert_eq!(error.reason, rcgen::Error::CouldNotParseKeyPair.to_string());
    }
}
