//! Round-trip checks of encoded values, for the fuzzing entry points of all crates.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::codec;

/// Checks that a value in the format of [`codec`] round-trips.
pub fn again<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<()> {
    let value: T = codec::decode(bytes).ok()?;
    let written = codec::encode(&value).expect("what was read can be written");
    let read: T = codec::decode(&written).expect("what was written can be read");
    let again = codec::encode(&read).expect("it was written before");
    assert_eq!(again, written);
    Some(())
}

/// Checks that an already decoded value round-trips through JSON.
pub fn again_in_json<T: Serialize + DeserializeOwned>(value: &T) {
    let written = serde_json::to_string(value).expect("what was read can be written");
    let read: T = serde_json::from_str(&written).expect("what was written can be read");
    let again = serde_json::to_string(&read).expect("it was written before");
    assert_eq!(again, written);
}
