//! Fuzz targets for the messages between the daemon and the data plane process, without the length
//! prefix.

use serde::Serialize;
use serde::de::DeserializeOwned;

use super::message::{PlaneRequest, PlaneResponse, decode, encode};

pub fn data_plane_ask(bytes: &[u8]) -> Option<()> {
    round_trip::<PlaneRequest>(bytes)
}

pub fn data_plane_answer(bytes: &[u8]) -> Option<()> {
    round_trip::<PlaneResponse>(bytes)
}

fn round_trip<T: Serialize + DeserializeOwned>(bytes: &[u8]) -> Option<()> {
    let message: T = decode(bytes).ok()?;
    let written = encode(&message).expect("what was read can be written");
    let read: T = decode(&written[4..]).expect("what was written can be read");
    let round_trip = encode(&read).expect("it was written before");
    assert_eq!(round_trip, written);
    Some(())
}
