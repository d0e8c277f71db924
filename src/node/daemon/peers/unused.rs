//! Closes the connections for occasional requests once they are unused. Their keep-alives would
//! wake both nodes forever, and a leader would keep one for every node that it has ever asked.

use std::time::Duration;

use swarmr_net::quic::Pool;
use swarmr_net::tick;
use swarmr_protocol::CONTROL;
use tokio_util::sync::CancellationToken;

/// Longer than the interval at which followers ask the leader for the time, so that their
/// connections stay open for the writes that they forward.
const UNUSED_FOR: Duration = Duration::from_secs(12);
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(crate) async fn close_connections(pool: Pool, stopping: CancellationToken) {
    loop {
        tokio::select! {
            () = stopping.cancelled() => return,
            () = tick::sleep(CHECK_INTERVAL) => pool.drop_unused(CONTROL, UNUSED_FOR),
        }
    }
}
