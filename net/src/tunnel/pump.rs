//! The loop that carries packets between the device and the network.
//!
//! One thread serves both directions. The kernel often produces a reply while a packet is being
//! written, and that reply then leaves without waking another thread. A second thread joins while
//! both directions have a backlog.

use std::fs::File;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::AtomicU64;
use std::thread;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use quinn_udp::BATCH_SIZE;
use rustix::event::{PollFd, PollFlags, poll};

use super::handover::Predecessor;
use super::inbound::Inbound;
use super::outbound::Outbound;
use super::peers::Peers;
use super::polling::{Polling, WINDOW};
use super::send_batch::Socket;
use super::virtio::Offload;

/// Number of packets in one turn that indicates a backlog.
const BACKLOG: usize = BATCH_SIZE;
/// Time for which the directions stay on separate threads.
const PARALLEL_DURATION: Duration = Duration::from_millis(200);

/// State shared by the tunnel's threads.
pub(super) struct Shared {
    pub(super) device: File,
    pub(super) offload: Offload,
    pub(super) socket: Socket,
    pub(super) peers: ArcSwap<Peers>,
    /// Becomes readable when the threads must stop.
    pub(super) stop: OwnedFd,
    pub(super) mtu: u16,
    pub(super) received_bytes: AtomicU64,
    pub(super) sent_bytes: AtomicU64,
}

/// The result of waiting for packets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Event {
    /// The first source is readable, and the second may be.
    First,
    Second,
    Timeout,
    Stop,
}

impl Shared {
    /// Blocks until one of up to two `sources` is readable.
    fn wait(&self, sources: &[BorrowedFd<'_>], timeout: Option<Duration>) -> Event {
        let fd = |at: usize| sources.get(at).copied().unwrap_or(self.stop.as_fd());
        let mut fds = [0, 1, 2].map(|at| PollFd::from_borrowed_fd(fd(at), PollFlags::IN));
        let stop = sources.len();
        let timeout = timeout.and_then(|it| it.try_into().ok());
        loop {
            return match poll(&mut fds[..=stop], timeout.as_ref()) {
                Ok(0) => Event::Timeout,
                Ok(_) if !fds[stop].revents().is_empty() => Event::Stop,
                Ok(_) if !fds[0].revents().is_empty() => Event::First,
                Ok(_) => Event::Second,
                Err(rustix::io::Errno::INTR) => continue,
                Err(error) => {
                    tracing::error!(%error, "cannot poll for tunnel packets");
                    Event::Stop
                }
            };
        }
    }

    /// Like [`wait`](Self::wait) without a timeout, but first polls if `polling` permits it.
    fn poll_or_wait(&self, sources: &[BorrowedFd<'_>], polling: &mut Polling) -> Event {
        if polling.is_due() {
            let start = Instant::now();
            let mut event = Event::Timeout;
            let mut elapsed = Duration::ZERO;
            while event == Event::Timeout && elapsed < WINDOW {
                // The process that will reply may be waiting for this CPU.
                thread::yield_now();
                event = self.wait(sources, Some(Duration::ZERO));
                elapsed = start.elapsed();
            }
            polling.record(elapsed);
            if event != Event::Timeout {
                return event;
            }
        }
        self.wait(sources, None)
    }
}

/// Carries packets until the tunnel is stopped or its device is deleted.
pub(super) fn run(shared: &Shared, predecessor: Predecessor) {
    let mut inbound = Inbound::new(shared, predecessor);
    let mut outbound = Outbound::new(shared);
    let sources = [shared.socket.udp.as_fd(), shared.device.as_fd()];
    let mut polling = Polling::default();
    let mut is_busy = false;
    loop {
        let event = if is_busy {
            shared.wait(&sources, None)
        } else {
            shared.poll_or_wait(&sources, &mut polling)
        };
        let received = match event {
            Event::First => inbound.process_batch(),
            Event::Second | Event::Timeout => 0,
            Event::Stop => return,
        };
        let Some(sent) = outbound.process_batch() else {
            return;
        };
        // Polling yields the CPU, which would only delay a backlog.
        is_busy = received.max(sent) >= BACKLOG;
        if received >= BACKLOG && sent >= BACKLOG {
            run_in_parallel(shared, &mut inbound, &mut outbound);
        }
    }
}

fn run_in_parallel(shared: &Shared, inbound: &mut Inbound<'_>, outbound: &mut Outbound<'_>) {
    let deadline = Instant::now() + PARALLEL_DURATION;
    let is_readable = |source: BorrowedFd<'_>| {
        let left = deadline.checked_duration_since(Instant::now());
        left.is_some() && shared.wait(&[source], left) == Event::First
    };
    thread::scope(|scope| {
        let send =
            || while is_readable(shared.device.as_fd()) && outbound.process_batch().is_some() {};
        let second = thread::Builder::new().name("tunnel-out".to_owned());
        if let Err(error) = second.spawn_scoped(scope, send) {
            return tracing::debug!(%error, "cannot start a second tunnel thread");
        }
        while is_readable(shared.socket.udp.as_fd()) {
            inbound.process_batch();
        }
    });
}
