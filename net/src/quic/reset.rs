//! Stateless resets, with which a restarted node notifies peers that their connections are gone.
//!
//! A killed process cannot close its connections, and with UDP the kernel does not either, so peers
//! would wait for their idle timeout. QUIC's stateless reset avoids that if the new process can
//! prove that it is the same node. The reset key is therefore derived from the node's private key.

use std::sync::Arc;
use std::time::Duration;

use quinn::crypto::{CryptoError, HmacKey};
use quinn::{ConnectionId, ConnectionIdGenerator, EndpointConfig};
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;

use super::credentials::Credentials;
use crate::identity::NodeKey;

/// Length of connection IDs in bytes, enough that none is ever reused. Anyone who saw the reset for
/// an ID could break a later connection with the same ID.
const CONNECTION_ID_LEN: usize = 12;

/// Minimum interval between stateless resets. It is short because a restarted manager must send one
/// to each of thousands of nodes. That allows no amplification attack, because a reset is smaller
/// than the packet that triggers it.
const MIN_RESET_INTERVAL: Duration = Duration::from_millis(1);

/// Returns the endpoint settings that enable stateless resets. Connections that were opened before
/// the node had a certificate cannot be reset after a restart, and end only by their idle timeout.
pub(crate) fn endpoint_config(credentials: Credentials) -> EndpointConfig {
    let mut config = EndpointConfig::new(Arc::new(ResetKey {
        credentials,
        fallback_secret: rand::random(),
    }));
    config
        .cid_generator(|| Box::new(RandomIds))
        .min_reset_interval(MIN_RESET_INTERVAL);
    config
}

fn derive(key: &NodeKey) -> [u8; 32] {
    Sha256::new()
        .chain_update(b"swarmr stateless reset 1")
        .chain_update(key.private_der().secret_der())
        .finalize()
        .into()
}

/// Computes SHA-256 over the secret and the connection ID. That is enough for a keyed hash, because
/// IDs have a fixed length and peers see only 16 bytes of the result.
struct ResetKey {
    /// Read on each use, because a joining node has no key when its socket is bound.
    credentials: Credentials,
    /// The secret used until the node has a key.
    fallback_secret: [u8; 32],
}

impl ResetKey {
    fn tag(&self, data: &[u8]) -> [u8; 32] {
        let identity = self.credentials.identity();
        let secret = identity.map_or(self.fallback_secret, |identity| derive(identity.key()));
        Sha256::new()
            .chain_update(secret)
            .chain_update(data)
            .finalize()
            .into()
    }
}

impl HmacKey for ResetKey {
    fn sign(&self, data: &[u8], signature_out: &mut [u8]) {
        signature_out.copy_from_slice(&self.tag(data));
    }

    fn signature_len(&self) -> usize {
        32
    }

    fn verify(&self, data: &[u8], signature: &[u8]) -> Result<(), CryptoError> {
        let same: bool = self.tag(data).as_slice().ct_eq(signature).into();
        same.then_some(()).ok_or(CryptoError)
    }
}

struct RandomIds;

impl ConnectionIdGenerator for RandomIds {
    fn generate_cid(&mut self) -> ConnectionId {
        ConnectionId::new(&rand::random::<[u8; CONNECTION_ID_LEN]>())
    }

    fn cid_len(&self) -> usize {
        CONNECTION_ID_LEN
    }

    fn cid_lifetime(&self) -> Option<Duration> {
        None
    }
}
