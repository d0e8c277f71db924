//! The timers of QUIC connections, adapted so that idle connections rarely wake the process.

use std::io;
use std::net::UdpSocket;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use quinn::{AsyncTimer, AsyncUdpSocket, Runtime, TokioRuntime};
use tokio::time::{Instant, Sleep, sleep_until};

use crate::tick;

/// A deadline that is further away than this waits for the following tick. Such deadlines are
/// keep-alives, idle timeouts, and retransmissions that have backed off for seconds.
const DISTANT: Duration = Duration::from_millis(1_650);

/// Tokio, with [`Timer`] as its timer.
#[derive(Debug)]
pub(super) struct QuietRuntime;

impl Runtime for QuietRuntime {
    fn new_timer(&self, deadline: std::time::Instant) -> Pin<Box<dyn AsyncTimer>> {
        let sleep = sleep_until(aligned(deadline.into(), Instant::now()));
        Box::pin(Timer(Box::pin(sleep)))
    }

    fn spawn(&self, future: Pin<Box<dyn Future<Output = ()> + Send>>) {
        TokioRuntime.spawn(future);
    }

    fn wrap_udp_socket(&self, socket: UdpSocket) -> io::Result<Arc<dyn AsyncUdpSocket>> {
        TokioRuntime.wrap_udp_socket(socket)
    }

    fn now(&self) -> std::time::Instant {
        TokioRuntime.now()
    }
}

#[derive(Debug)]
struct Timer(Pin<Box<Sleep>>);

impl AsyncTimer for Timer {
    fn reset(mut self: Pin<&mut Self>, deadline: std::time::Instant) {
        let deadline = aligned(deadline.into(), Instant::now());
        if deadline > self.0.deadline() + tick::PERIOD {
            // After `Sleep::reset`, the runtime would still wake up at the old deadline. That would
            // happen after every acknowledged packet, when its retransmission was due.
            self.0.set(sleep_until(deadline));
        } else {
            Sleep::reset(self.0.as_mut(), deadline);
        }
    }

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        Future::poll(self.0.as_mut(), context)
    }
}

fn aligned(deadline: Instant, now: Instant) -> Instant {
    if deadline > now + DISTANT {
        tick::following(deadline)
    } else {
        deadline
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quic::Limits;

    #[test]
    fn keep_alive_waits_for_the_tick_and_a_retransmission_does_not() {
        let sent = tick::next(tick::PERIOD);
        let acknowledged = sent + Duration::from_millis(26);
        let keep_alive = acknowledged + Limits::default().keep_alive;
        assert_eq!(
            aligned(keep_alive, acknowledged),
            sent + Duration::from_secs(2)
        );
        let retransmission = acknowledged + Duration::from_millis(900);
        assert_eq!(aligned(retransmission, acknowledged), retransmission);
    }
}
