//! The user-space tunnel of one host: its device, socket and threads.

use std::fmt;
use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::os::fd::OwnedFd;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread::JoinHandle;
use std::time::Duration;

use arc_swap::ArcSwap;
use nix::sys::socket::{setsockopt, sockopt};
use rustix::event::{EventfdFlags, eventfd};
use thiserror::Error;
use tokio::time::{MissedTickBehavior, interval};
use tokio_util::task::AbortOnDropHandle;

use super::device;
use super::handover::{self, Handover, HandoverSettings, Predecessor};
use super::pair::MAX_CONTROL_BYTES;
use super::peers::Peers;
use super::pump::{self, Shared};
use super::send_batch::Socket;
use super::virtio::Offload;
use super::{DEVICE, DesiredTunnel, Traffic};
use crate::critical::{exit_after_panic, exit_on_panic};
use crate::overlay::NetlinkError;

/// Interval at which WireGuard's timers are checked. Their timeouts are measured in seconds.
const TICK: Duration = Duration::from_millis(250);
/// Size of each socket buffer in bytes, to absorb packets while the threads wait for a CPU.
const BUFFER: usize = 4 << 20;

/// The tunnel could not be configured.
#[derive(Debug, Error)]
pub enum TunnelError {
    #[error(
        "cannot create device {DEVICE} for encrypted networks (requires /dev/net/tun and the NET_ADMIN capability)"
    )]
    Device(#[source] io::Error),
    #[error("cannot configure device {DEVICE} for encrypted networks")]
    SetUp(#[source] NetlinkError),
    #[error("cannot bind UDP port {port} for encrypted networks")]
    Port {
        port: u16,
        #[source]
        source: io::Error,
    },
    #[error("cannot start the tunnel threads")]
    Threads(#[source] io::Error),
}

/// A running user-space tunnel. Dropping it stops it and removes the device.
pub struct Tunnel {
    shared: Arc<Shared>,
    desired: DesiredTunnel,
    thread: Option<JoinHandle<()>>,
    _timer: AbortOnDropHandle<()>,
}

/// What a tunnel starts with.
struct Parts {
    device: File,
    offload: Offload,
    socket: Socket,
    peers: Peers,
    predecessor: Predecessor,
}

impl Tunnel {
    /// Starts the tunnel in the network namespace of the calling thread, which must be in a tokio
    /// runtime.
    pub async fn start(desired: &DesiredTunnel) -> Result<Self, TunnelError> {
        let (device, offload) = device::create(desired.mtu).map_err(TunnelError::Device)?;
        device::set_up(desired, None)
            .await
            .map_err(TunnelError::SetUp)?;
        let socket = open(desired.port).map_err(|source| TunnelError::Port {
            port: desired.port,
            source,
        })?;
        let parts = Parts {
            device,
            offload,
            socket,
            peers: Peers::default(),
            predecessor: Predecessor::default(),
        };
        Self::run(desired, parts)
    }

    /// Continues the tunnel of another process, which [`can_become`](Self::can_become) `desired`.
    pub(crate) fn take_over(
        desired: &DesiredTunnel,
        handover: Handover,
    ) -> Result<Self, TunnelError> {
        let [device, udp, link] = handover.descriptors;
        let parts = Parts {
            device: File::from(device),
            offload: handover.settings.offload,
            socket: Socket::new(UdpSocket::from(udp)).map_err(|source| TunnelError::Port {
                port: desired.port,
                source,
            })?,
            peers: Peers::after(handover.settings.last_index),
            predecessor: Predecessor::new(link).map_err(TunnelError::Threads)?,
        };
        Self::run(desired, parts)
    }

    /// Stops the tunnel, except for a task that decrypts the last messages of its sessions.
    pub(crate) fn hand_over(self) -> io::Result<(Handover, tokio::task::JoinHandle<()>)> {
        let shared = Arc::clone(&self.shared);
        drop(self);
        let (ours, theirs) = handover::link()?;
        let handover = Handover {
            settings: HandoverSettings {
                offload: shared.offload,
                last_index: shared.peers.load().last_index(),
            },
            descriptors: [
                OwnedFd::from(shared.device.try_clone()?),
                OwnedFd::from(shared.socket.udp.try_clone()?),
                theirs,
            ],
        };
        let lingering = tokio::task::spawn_blocking(move || {
            if let Err(error) = handover::linger(&shared, ours) {
                tracing::warn!(%error, "cannot receive tunnel messages from the new data plane");
            }
        });
        Ok((handover, lingering))
    }

    fn run(desired: &DesiredTunnel, parts: Parts) -> Result<Self, TunnelError> {
        let stop = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)
            .map_err(|error| TunnelError::Threads(error.into()))?;
        let shared = Arc::new(Shared {
            device: parts.device,
            offload: parts.offload,
            socket: parts.socket,
            peers: ArcSwap::from_pointee(parts.peers),
            stop,
            mtu: desired.mtu,
            received_bytes: AtomicU64::new(0),
            sent_bytes: AtomicU64::new(0),
        });
        // Before the first packet is read, because a packet without a peer is dropped.
        set_peers(&shared, desired);
        let predecessor = parts.predecessor;
        let pumped = Arc::clone(&shared);
        let thread = std::thread::Builder::new().name("tunnel".to_owned());
        let thread = thread.spawn(move || {
            let result = catch_unwind(AssertUnwindSafe(|| pump::run(&pumped, predecessor)));
            result.unwrap_or_else(|_| exit_after_panic())
        });
        Ok(Self {
            thread: Some(thread.map_err(TunnelError::Threads)?),
            _timer: AbortOnDropHandle::new(tokio::spawn(exit_on_panic(run_timers(Arc::clone(
                &shared,
            ))))),
            shared,
            desired: desired.clone(),
        })
    }

    /// Returns whether `desired` can be applied without a new device or socket.
    pub fn can_become(&self, desired: &DesiredTunnel) -> bool {
        let shape = |it: &DesiredTunnel| (it.address, it.prefix, it.mtu, it.port);
        shape(&self.desired) == shape(desired)
    }

    /// Applies `desired`, which must satisfy [`can_become`](Self::can_become). Sessions whose peer
    /// and keys are unchanged are not interrupted.
    pub async fn change(&mut self, desired: &DesiredTunnel) -> Result<(), TunnelError> {
        device::set_up(desired, Some(&self.desired))
            .await
            .map_err(TunnelError::SetUp)?;
        if self.desired != *desired {
            set_peers(&self.shared, desired);
            self.desired = desired.clone();
        }
        Ok(())
    }

    /// Returns the traffic counters.
    pub fn traffic(&self) -> Traffic {
        Traffic {
            peers: self.desired.peers.len() as u64,
            received_bytes: self.shared.received_bytes.load(Relaxed),
            sent_bytes: self.shared.sent_bytes.load(Relaxed),
        }
    }
}

fn set_peers(shared: &Shared, desired: &DesiredTunnel) {
    let before = shared.peers.load();
    let peers = Arc::new(Peers::new(desired, &before));
    shared.peers.store(Arc::clone(&peers));
    // Handshake now instead of at the first packet. Otherwise a peer would keep using its
    // session with this host's previous process.
    for (peer, pair) in peers.pairs().filter(|(_, pair)| !before.has(pair)) {
        let mut buffer = [0; MAX_CONTROL_BYTES];
        let length = pair.initiate_handshake(&mut buffer);
        shared.socket.send(peer.endpoint(), &buffer[..length], None);
    }
}

impl Drop for Tunnel {
    fn drop(&mut self) {
        // This cannot fail, because nothing else writes to the eventfd.
        let _ = rustix::io::write(&self.shared.stop, &1u64.to_ne_bytes());
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

impl fmt::Debug for Tunnel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tunnel")
            .field("want", &self.desired)
            .finish_non_exhaustive()
    }
}

fn open(port: u16) -> io::Result<Socket> {
    let udp = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port))?;
    // Without the privilege to enlarge the buffers, the default size works too.
    let _ = setsockopt(&udp, sockopt::RcvBufForce, &BUFFER);
    let _ = setsockopt(&udp, sockopt::SndBufForce, &BUFFER);
    Socket::new(udp)
}

async fn run_timers(shared: Arc<Shared>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut count = 0u64;
    let mut buffer = [0; MAX_CONTROL_BYTES];
    loop {
        ticks.tick().await;
        let peers = shared.peers.load_full();
        count += 1;
        let is_full_second = count.is_multiple_of(4);
        for (peer, pair) in peers.pairs() {
            let length = match pair.tick(&mut buffer) {
                0 if is_full_second => pair.retry_handshake(&mut buffer),
                length => length,
            };
            if length > 0 {
                shared.socket.send(peer.endpoint(), &buffer[..length], None);
            }
        }
        if is_full_second {
            peers.reset_rate_limiters();
        }
    }
}
