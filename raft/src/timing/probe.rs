//! Probes, which measure the round trip to each other member and fetch its flush time.
//!
//! Heartbeats cannot serve as samples: followers send none, there are none without a leader, and
//! their responses wait for the follower's disk.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};

use super::samples::WINDOW;
use super::{AdaptiveTiming, ProbeResult};
use crate::codec::{RequestBody, Response};
use crate::member::{Member, MemberId};
use crate::network::Network;
use crate::status::Status;
use crate::transport::CallKind;

/// Interval between routine probes. A call that times out triggers one immediately.
const INTERVAL: Duration = Duration::from_secs(5);

/// Deadline for a probe, which may have to open a connection first.
const DEADLINE: Duration = Duration::from_secs(4);

/// Minimum pause between two measurements of one member.
const PAUSE: Duration = Duration::from_millis(100);

/// Keeps the measurements in `timing` current. Runs until the member stops.
pub(crate) async fn probe_peers(
    timing: AdaptiveTiming,
    network: Network,
    mut status: watch::Receiver<Status>,
) {
    let mut running = FuturesUnordered::new();
    let mut busy = BTreeSet::new();
    let mut next_round = Instant::now() + INTERVAL;
    loop {
        let current = status.borrow_and_update().clone();
        timing.set_members(&current);
        for member in current.members.into_iter().chain(current.learners) {
            if !busy.contains(&member.id) && timing.take_probe_request(member.id) {
                busy.insert(member.id);
                running.push(measure(&timing, &network, member));
            }
        }
        tokio::select! {
            biased;
            changed = status.changed() => if changed.is_err() { return },
            Some(id) = running.next() => {
                busy.remove(&id);
            }
            () = timing.0.probe_requested.notified() => {}
            () = sleep_until(next_round) => {
                next_round = Instant::now() + INTERVAL;
                if timing.needs_routine_probes() {
                    timing.probe_all();
                }
            }
        }
    }
}

/// Probes a member until the samples agree, and returns its ID.
async fn measure(timing: &AdaptiveTiming, network: &Network, member: Member) -> MemberId {
    for _ in 0..WINDOW {
        if !timing.record(member.id, probe(network, &member).await) {
            break;
        }
    }
    sleep(PAUSE).await;
    member.id
}

async fn probe(network: &Network, member: &Member) -> Option<ProbeResult> {
    let sent = Instant::now();
    let response = network.call(member, CallKind::Other, RequestBody::Probe, DEADLINE);
    let Ok(Response::Probe { flush }) = response.await else {
        return None;
    };
    Some(ProbeResult {
        round_trip: sent.elapsed(),
        flush,
    })
}
