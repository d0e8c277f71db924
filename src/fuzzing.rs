//! Entry points to private decoders, only for `tests/fuzz`. Each takes arbitrary bytes and returns
//! `None` if they are invalid. Otherwise it encodes the value again, and panics if that does not
//! round-trip.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state::codec;

pub use crate::agent::fuzzing::{image_archive, image_description, kept_tasks, tunnel_keys};
pub use crate::api::fuzzing::{body, filters, log, request_line};
pub use crate::cli::fuzzing::{output_template, streams};
pub use crate::daemon::fuzzing::{node_keys, settings};
pub use crate::page::fuzzing::websocket;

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
