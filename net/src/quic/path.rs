//! Measures the path MTU to another node.
//!
//! QUIC discovers it by sending increasingly large packets that may not be fragmented, and
//! observing which are acknowledged. It therefore does not depend on ICMP from routers. This module
//! keeps a connection busy during the discovery and reads the result.

use std::time::Duration;

use bytes::Bytes;

use super::connection::Connection;
use super::limits::LARGEST_PAYLOAD;

/// IPv4 and UDP headers, in bytes.
const HEADERS: u16 = 28;
/// Interval between the small datagrams that keep the connection busy. QUIC detects a lost MTU
/// probe only once later packets have arrived.
const FILLER_INTERVAL: Duration = Duration::from_millis(50);
/// Discovery is complete once no new MTU probe has been sent for this many `FILLER_INTERVAL`s.
const QUIET_INTERVALS: u32 = 40;
/// The measurement is abandoned after this many `FILLER_INTERVAL`s.
const MAX_INTERVALS: u32 = 400;
/// Idle timeout on the responding side.
const IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the size in bytes of the largest IPv4 packet that reaches the peer, whose handler must
/// be [`be_measured`]. The result is at most 1,500, and on a narrower path up to 137 bytes below
/// the true value. Returns `None` if the connection is lost or discovery does not finish. IPv6
/// paths are not measured, because senders there are notified of oversized packets.
pub async fn measure_path(connection: &Connection) -> Option<u16> {
    let address = connection.peer().addr.ip().to_canonical();
    if address.is_ipv6() {
        return Some(LARGEST_PAYLOAD + HEADERS);
    }
    let mut attempts = 0;
    let mut quiet = 0;
    for _ in 0..MAX_INTERVALS {
        if connection.lost().is_some() {
            return None;
        }
        let path = connection.path();
        if path.current_mtu >= LARGEST_PAYLOAD || quiet > QUIET_INTERVALS {
            return Some(path.current_mtu + HEADERS);
        }
        // At least one probe must have been sent.
        let is_quiet = path.sent_plpmtud_probes == attempts && attempts > 0;
        quiet = if is_quiet { quiet + 1 } else { 0 };
        attempts = path.sent_plpmtud_probes;
        // It does not matter whether the datagram arrives.
        let _ = connection.send_datagram(Bytes::from_static(b"."));
        tokio::time::sleep(FILLER_INTERVAL).await;
    }
    None
}

/// Serves the responding side of a measurement until it is over.
pub async fn be_measured(connection: Connection) {
    while let Ok(Ok(_)) = tokio::time::timeout(IDLE_TIMEOUT, connection.read_datagram()).await {}
    connection.close("idle");
}
