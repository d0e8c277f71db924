//! Operation IDs, which are derived from a client's idempotency key or generated with a timestamp.

use sha2::{Digest as _, Sha256};

use crate::{OperationId, Timestamp};

/// Maximum length of a client's idempotency key.
pub const MAX_KEY_BYTES: usize = 128;

/// Number of random low bits in a generated ID. The bits above them hold the Unix time in
/// milliseconds.
const RANDOM_BITS: u32 = 80;
/// The bit that marks an ID as derived from a client's idempotency key. Such IDs have no timestamp.
const IDEMPOTENCY_KEY_BIT: u128 = 1 << 127;

impl OperationId {
    /// Generates an ID. `random` distinguishes it from others of the same millisecond.
    pub fn fresh(now: Timestamp, random: u128) -> Self {
        let millis = u128::from(now.0.max(0).unsigned_abs() / 1_000_000);
        Self::from_bits((millis << RANDOM_BITS) | (random >> (u128::BITS - RANDOM_BITS)))
    }

    /// Returns the ID for an idempotency key. A key that is already a valid ID is used as it is.
    pub fn of_key(key: &str) -> Self {
        key.parse().unwrap_or_else(|_| {
            let digest = Sha256::digest(key.as_bytes());
            let bytes = digest.iter().take(16);
            let bits = bytes.fold(0, |bits, byte| bits << 8 | u128::from(*byte));
            Self::from_bits(bits | IDEMPOTENCY_KEY_BIT)
        })
    }

    /// Returns when the ID was generated, by the clock of the host that generated it, or `None` if
    /// the ID has no timestamp.
    pub fn made_at(self) -> Option<Timestamp> {
        let bits = self.bits();
        let millis = i64::try_from(bits >> RANDOM_BITS).ok()?;
        (bits & IDEMPOTENCY_KEY_BIT == 0).then(|| Timestamp(millis.saturating_mul(1_000_000)))
    }

    /// Derives the ID of operation `number` in a request that performs several operations.
    #[must_use]
    pub const fn step(self, number: u64) -> Self {
        Self::from_bits(self.bits().wrapping_add(number as u128))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn id_has_a_timestamp_and_a_key_does_not() {
        let now = Timestamp(1_763_877_323_500_677_043);
        let id = OperationId::fresh(now, u128::MAX);
        assert_eq!(id.made_at(), Some(Timestamp(1_763_877_323_500_000_000)));
        assert_ne!(id, OperationId::fresh(now, 0));
        assert_eq!(OperationId::of_key(&id.to_string()), id);
        for key in ["", "1", "8e03978e-40d5-43e8-bc93-6894a57f9324"] {
            let id = OperationId::of_key(key);
            assert_eq!(id.made_at(), None, "{key}");
            assert_eq!(OperationId::of_key(key), id);
            assert_eq!(OperationId::of_key(&id.to_string()), id);
        }
        assert_ne!(OperationId::of_key("1"), OperationId::of_key("2"));
    }

    #[test]
    fn the_steps_of_a_request_have_ids_of_their_own() {
        let id = OperationId::of_key("a");
        assert_eq!(id.step(0), id);
        assert_ne!(id.step(1), id.step(2));
    }
}
