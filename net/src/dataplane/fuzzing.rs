//! Fuzz targets for the messages between the daemon and the data plane process, without the length
//! prefix.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::message::{PlaneRequest, PlaneResponse, decode, encode};

pub fn data_plane_ask(bytes: &[u8]) -> Option<()> {
    again::<PlaneRequest>(bytes)
}

pub fn data_plane_answer(bytes: &[u8]) -> Option<()> {
    again::<PlaneResponse>(bytes)
}

fn again<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<()> {
    let message: T = decode(bytes).ok()?;
    let written = encode(&message).expect("what was read can be written");
    let read: T = decode(&written[4..]).expect("what was written can be read");
    let again = encode(&read).expect("it was written before");
    assert_eq!(again, written);
    Some(())
}
