//! Entry points to this crate's decoders, used only by `tests/fuzz`. Each accepts arbitrary bytes
//! and returns `None` if they do not decode. Otherwise it re-encodes the value and panics if the
//! round trip changes it.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::codec::{self, Request, Response};
use crate::log::payload;

pub use crate::log::fuzzing::log_segment;

/// Round-trips a request between members.
pub fn request(bytes: &[u8]) -> Option<()> {
    check_round_trip::<Request>(bytes)
}

pub fn answer(bytes: &[u8]) -> Option<()> {
    check_round_trip::<Response>(bytes)
}

/// Round-trips a snapshot's metadata.
pub fn snapshot_description(bytes: &[u8]) -> Option<()> {
    let meta = payload::decode_meta(bytes).ok()?;
    let mut written = Vec::new();
    payload::encode_meta(&meta, &mut written);
    assert_eq!(payload::decode_meta(&written), Ok(meta));
    Some(())
}

fn check_round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<()> {
    let frame: T = codec::decode(bytes).ok()?;
    let written = codec::encode(&frame).expect("what was read can be written");
    let read: T = codec::decode(&written).expect("what was written can be read");
    assert_eq!(codec::encode(&read), Ok(written));
    Some(())
}
