//! The hash function and the cryptography provider.

use sha2::{Digest, Sha256};
pub(crate) use swarmr_net_core::tls::provider;

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
