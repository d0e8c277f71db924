//! The tunnel on the kernel's WireGuard. It needs no process, so it keeps running across restarts.
//!
//! `state` computes the changes, and `wireguard` applies them. A device has one private key and
//! reaches an address through one key of its peer, so `greetings` detects when a peer switches
//! keys.

mod greetings;
mod state;
#[cfg(test)]
mod tests;
mod wireguard;

use std::sync::Arc;
use std::time::Duration;

use nix::errno::Errno;
use tokio_util::task::AbortOnDropHandle;

use super::{DesiredTunnel, Traffic, TunnelError, device};
use crate::overlay::NetlinkError;
use greetings::Greetings;
use state::diff;
use wireguard::Wireguard;

/// Delays between the checks for a new session after a handshake message.
const LOOKS_AFTER: [Duration; 6] = {
    let ms = Duration::from_millis;
    [ms(0), ms(1), ms(2), ms(5), ms(20), ms(100)]
};

/// The kernel tunnel. Dropping it leaves the device unchanged.
#[derive(Debug)]
pub struct KernelTunnel {
    wireguard: Arc<Wireguard>,
    /// The last desired state.
    want: Option<DesiredTunnel>,
    /// Whether the device is believed to match `want`.
    is_settled: bool,
    follower: Option<AbortOnDropHandle<()>>,
}

impl KernelTunnel {
    /// Connects to the kernel's WireGuard, or returns `None` if there is none. Changes nothing.
    pub async fn open() -> Result<Option<Self>, NetlinkError> {
        let wireguard = Wireguard::open().await?;
        Ok(wireguard.map(|wireguard| Self {
            wireguard: Arc::new(wireguard),
            want: None,
            is_settled: false,
            follower: None,
        }))
    }

    /// Applies `want`. Sessions with remaining peers continue.
    pub async fn put(&mut self, want: &DesiredTunnel) -> Result<(), TunnelError> {
        if self.is_settled && self.want.as_ref() == Some(want) {
            return Ok(());
        }
        self.is_settled = false;
        self.follower = None;
        let made = device::make_kernels().await;
        made.map_err(|error| TunnelError::Device(std::io::Error::other(error)))?;
        device::set_up(want).await.map_err(TunnelError::SetUp)?;
        let before = self.want.replace(want.clone());
        let mended = mend(&self.wireguard, want, before.as_ref()).await;
        mended.map_err(|error| explain(error, want.port))?;
        if want.peers.iter().any(|peer| peer.keys.len() > 1) {
            let followed = follow(Arc::clone(&self.wireguard), want.clone());
            self.follower = Some(AbortOnDropHandle::new(tokio::spawn(followed)));
        }
        self.is_settled = true;
        Ok(())
    }

    /// Makes the next [`put`](Self::put) check the device again.
    pub fn doubt(&mut self) {
        self.is_settled = false;
    }

    /// Describes the steps needed to restore the device to its desired state.
    pub async fn compare(&self) -> Result<Vec<String>, NetlinkError> {
        let Some(want) = &self.want else {
            return Ok(Vec::new());
        };
        let state = self.wireguard.read().await?;
        let steps = diff(want, Some(want), &state);
        Ok(steps.iter().map(ToString::to_string).collect())
    }

    /// Returns the device's traffic counters, whichever process created it.
    pub async fn traffic(&self) -> Result<Traffic, NetlinkError> {
        self.wireguard.traffic().await
    }

    /// Removes the kernel device, whichever process created it.
    pub async fn remove() -> Result<(), NetlinkError> {
        device::remove_kernels().await
    }
}

/// Reconciles the device with `want`, and returns whether anything had to change.
async fn mend(
    wireguard: &Wireguard,
    want: &DesiredTunnel,
    before: Option<&DesiredTunnel>,
) -> Result<bool, NetlinkError> {
    let state = wireguard.read().await?;
    let steps = diff(want, before, &state);
    wireguard.execute(&steps).await?;
    Ok(!steps.is_empty())
}

/// Switches to a peer's next key as soon as the peer uses it.
async fn follow(wireguard: Arc<Wireguard>, want: DesiredTunnel) {
    let followed = async {
        let greetings = Greetings::open(want.port).map_err(NetlinkError::Socket)?;
        loop {
            greetings.heard().await.map_err(NetlinkError::Socket)?;
            for pause in LOOKS_AFTER {
                tokio::time::sleep(pause).await;
                if mend(&wireguard, &want, Some(&want)).await? {
                    break;
                }
            }
        }
    };
    let ended: Result<(), NetlinkError> = followed.await;
    if let Err(error) = ended {
        // The next drift check catches up.
        tracing::warn!(%error, "new keys of peers are followed late");
    }
}

fn explain(error: NetlinkError, port: u16) -> TunnelError {
    match error {
        NetlinkError::Refused(Errno::EADDRINUSE) => TunnelError::Port {
            port,
            source: Errno::EADDRINUSE.into(),
        },
        error => TunnelError::SetUp(error),
    }
}
