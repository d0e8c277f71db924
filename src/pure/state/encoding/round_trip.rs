//! Round-trip checks of encoded values, for the fuzzing entry points of all crates.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::codec;

/// Checks that a value in the format of [`codec`] round-trips.
pub fn again<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<()> {
    let value: T = codec::decode(bytes).ok()?;
    let written = codec::encode(&value).expect("a decoded value can be encoded");
    let read: T = codec::decode(&written).expect("an encoded value can be decoded");
    let again = codec::encode(&read).expect("the value was encoded before");
    assert_eq!(again, written);
    Some(())
}

/// Checks that an already decoded value round-trips through JSON.
pub fn again_in_json<T: Serialize + DeserializeOwned>(value: &T) {
    let written = serde_json::to_string(value).expect("a decoded value can be encoded");
    let read: T = serde_json::from_str(&written).expect("an encoded value can be decoded");
    let again = serde_json::to_string(&read).expect("the value was encoded before");
    assert_eq!(again, written);
}
