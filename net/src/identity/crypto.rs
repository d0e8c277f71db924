//! The single cryptography provider, which is always passed explicitly.
//!
//! rustls panics if two providers are compiled in and the process has no default, so nothing in
//! this crate uses the process default.

use std::sync::{Arc, LazyLock};

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use sha2::{Digest, Sha256};

static PROVIDER: LazyLock<Arc<CryptoProvider>> =
    LazyLock::new(|| Arc::new(aws_lc_rs::default_provider()));

/// Returns aws-lc-rs, with the post-quantum key exchange preferred.
pub(crate) fn provider() -> Arc<CryptoProvider> {
    Arc::clone(&PROVIDER)
}

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}
