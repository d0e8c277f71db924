//! Tests that the simulation's cost of a connection matches that of a real one.

use std::time::Duration;

use gossipsim::{Endpoints, HANDSHAKE_BYTES, HANDSHAKE_ROUND_TRIPS};

#[tokio::test]
async fn real_handshake_size_matches_simulation() {
    let bytes = Endpoints::bytes().await.unwrap();
    for (measured, charged) in bytes.into_iter().zip(HANDSHAKE_BYTES) {
        assert!(
            measured.abs_diff(charged) * 10 < charged,
            "a handshake takes {bytes:?} bytes there and back, and {HANDSHAKE_BYTES:?} are charged for it"
        );
    }
}

#[tokio::test]
async fn real_handshake_is_no_faster_than_simulated() {
    let mut endpoints = Endpoints::open().unwrap();
    // A busy host can only increase the measurement.
    let one_way = Duration::from_millis(100);
    let round_trips = endpoints.round_trips(one_way).await.unwrap();
    assert!(round_trips >= HANDSHAKE_ROUND_TRIPS as f64, "{round_trips}");
}
