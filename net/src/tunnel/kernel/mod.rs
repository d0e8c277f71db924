//! The tunnel implementation that uses the kernel's WireGuard. It needs no user-space process, so
//! it keeps running while swarmr restarts.
//!
//! `state` computes the changes to the device, and `wireguard` applies them. A WireGuard device has
//! one private key, and routes each address to only one peer key. During a key rotation,
//! `handshakes` therefore detects when a peer switches keys, so that its address can be routed to
//! the new key.

mod handshakes;
mod state;
#[cfg(test)]
mod tests;
mod wireguard;

use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use tokio_util::task::AbortOnDropHandle;

use super::{DesiredTunnel, Traffic, TunnelError, device};
use crate::critical::exit_on_panic;
use crate::overlay::NetlinkError;
use handshakes::HandshakeCapture;
use state::diff;
use wireguard::Wireguard;

/// Delays between the checks for a newly established session after a handshake message was
/// captured.
const CHECK_DELAYS: [Duration; 6] = {
    let ms = Duration::from_millis;
    [ms(0), ms(1), ms(2), ms(5), ms(20), ms(100)]
};

/// The kernel tunnel. Dropping it leaves the device unchanged.
#[derive(Debug)]
pub struct KernelTunnel {
    wireguard: Arc<Wireguard>,
    /// The last desired state.
    desired: Option<DesiredTunnel>,
    /// Whether the device is believed to match `desired`.
    is_synced: bool,
    handshake_watcher: Option<AbortOnDropHandle<()>>,
}

impl KernelTunnel {
    /// Connects to the kernel's WireGuard, or returns `None` if there is none. Changes nothing.
    pub async fn open() -> Result<Option<Self>, NetlinkError> {
        let wireguard = Wireguard::open().await?;
        Ok(wireguard.map(|wireguard| Self {
            wireguard: Arc::new(wireguard),
            desired: None,
            is_synced: false,
            handshake_watcher: None,
        }))
    }

    /// Applies `desired`. Sessions with peers that are still desired are not interrupted.
    pub async fn put(&mut self, desired: &DesiredTunnel) -> Result<(), TunnelError> {
        if self.is_synced && self.desired.as_ref() == Some(desired) {
            return Ok(());
        }
        self.is_synced = false;
        self.handshake_watcher = None;
        let created = device::create_kernel_device().await;
        created.map_err(|error| TunnelError::Device(std::io::Error::other(error)))?;
        device::set_up(desired, self.desired.as_ref())
            .await
            .map_err(TunnelError::SetUp)?;
        let before = self.desired.replace(desired.clone());
        let reconciled = reconcile_device(&self.wireguard, desired, before.as_ref()).await;
        reconciled.map_err(|error| to_tunnel_error(error, desired.port))?;
        if desired.peers.iter().any(|peer| peer.keys.len() > 1) {
            let watcher = watch_handshakes(Arc::clone(&self.wireguard), desired.clone());
            self.handshake_watcher =
                Some(AbortOnDropHandle::new(tokio::spawn(exit_on_panic(watcher))));
        }
        self.is_synced = true;
        Ok(())
    }

    /// Makes the next [`put`](Self::put) check the device again.
    pub fn doubt(&mut self) {
        self.is_synced = false;
    }

    /// Describes the steps needed to restore the device to its desired state.
    pub async fn compare(&self) -> Result<Vec<String>, NetlinkError> {
        let Some(desired) = &self.desired else {
            return Ok(Vec::new());
        };
        let state = self.wireguard.read().await?;
        let steps = diff(desired, Some(desired), &state);
        Ok(steps.iter().map(ToString::to_string).collect())
    }

    /// Returns the device's traffic counters, whichever process created it.
    pub async fn traffic(&self) -> Result<Traffic, NetlinkError> {
        self.wireguard.traffic().await
    }

    /// Removes the kernel device, whichever process created it.
    pub async fn remove() -> Result<(), NetlinkError> {
        device::remove_kernel_device().await
    }
}

/// Reconciles the device with `desired`, and returns whether anything had to change.
async fn reconcile_device(
    wireguard: &Wireguard,
    desired: &DesiredTunnel,
    before: Option<&DesiredTunnel>,
) -> Result<bool, NetlinkError> {
    let state = wireguard.read().await?;
    let steps = diff(desired, before, &state);
    wireguard.execute(&steps).await?;
    Ok(!steps.is_empty())
}

/// Watches handshakes, and routes a peer's address to its newer key as soon as the peer uses that
/// key.
async fn watch_handshakes(wireguard: Arc<Wireguard>, desired: DesiredTunnel) {
    let watcher = async {
        let handshakes = HandshakeCapture::open(desired.port).map_err(NetlinkError::Socket)?;
        loop {
            handshakes
                .wait_for_handshake()
                .await
                .map_err(NetlinkError::Socket)?;
            for pause in CHECK_DELAYS {
                tokio::time::sleep(pause).await;
                if reconcile_device(&wireguard, &desired, Some(&desired)).await? {
                    break;
                }
            }
        }
    };
    let ended: Result<(), NetlinkError> = watcher.await;
    if let Err(error) = ended {
        // The next drift check applies any key change that is missed.
        tracing::warn!(%error, "cannot watch WireGuard handshakes; peer key changes will be applied late");
    }
}

fn to_tunnel_error(error: NetlinkError, port: u16) -> TunnelError {
    match error {
        NetlinkError::Refused(Errno::EADDRINUSE) => TunnelError::Port {
            port,
            source: Errno::EADDRINUSE.into(),
        },
        error => TunnelError::SetUp(error),
    }
}
