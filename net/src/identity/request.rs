//! Certificate signing requests from nodes.

use rcgen::{CertificateSigningRequestParams, PKCS_ECDSA_P256_SHA256, PublicKeyData as _};

use super::ca::IssueError;
use super::sha256;

/// Maximum size of a signing request, in bytes of PEM.
pub(super) const MAX_CSR: usize = 16 * 1024;

/// Verifies a signing request and returns the SHA-256 of its public key, as
/// [`super::NodeKey::digest`] does.
pub fn requested_key(csr_pem: &str) -> Result<[u8; 32], IssueError> {
    let request = read_request(csr_pem)?;
    Ok(sha256(&request.public_key.subject_public_key_info()))
}

/// Parses a signing request and verifies its proof of possession.
pub(super) fn read_request(csr_pem: &str) -> Result<CertificateSigningRequestParams, IssueError> {
    let unusable = |reason: String| IssueError::Request { reason };
    if csr_pem.len() > MAX_CSR {
        return Err(unusable(format!(
            "its size of {} bytes exceeds the limit of {MAX_CSR}",
            csr_pem.len()
        )));
    }
    let request = CertificateSigningRequestParams::from_pem(csr_pem)
        .map_err(|error| unusable(error.to_string()))?;
    let key = &request.public_key;
    // 0x04 and two coordinates of 32 bytes: an uncompressed point on P-256.
    let is_p256 = *key.algorithm() == PKCS_ECDSA_P256_SHA256
        && key.der_bytes().len() == 65
        && key.der_bytes()[0] == 4;
    if !is_p256 {
        return Err(unusable("its key is not a P-256 key".to_owned()));
    }
    Ok(request)
}
