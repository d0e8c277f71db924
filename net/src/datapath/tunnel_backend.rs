//! Chooses the WireGuard implementation: the kernel if possible, otherwise the data plane.

use std::fmt;

use crate::dataplane::{PlaneHandle, RemoteError};
use crate::error_chain;
use crate::tunnel::{DesiredTunnel, KernelTunnel, Traffic, TunnelError};

/// The implementation that carries encrypted networks.
#[derive(Debug, Default)]
pub(super) enum TunnelBackend {
    /// Not determined yet. A previous daemon may have left a tunnel.
    #[default]
    Unknown,
    /// No network is encrypted.
    Disabled,
    Kernel(KernelTunnel),
    UserSpace,
}

/// The WireGuard implementation that encrypts overlay traffic.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Carried {
    ByKernel,
    InUserSpace,
}

impl TunnelBackend {
    /// Applies the desired tunnel configuration, or removes the tunnel for `None`.
    pub(super) async fn put(
        &mut self,
        desired: Option<&DesiredTunnel>,
        services: &mut PlaneHandle,
    ) -> Result<(), RemoteError> {
        let Some(desired) = desired else {
            return self.end(services).await;
        };
        if !self.matches_desired(desired) {
            *self = choose(desired, services).await?;
        }
        if let Self::Kernel(kernel) = self {
            match kernel.put(desired).await {
                // The kernel supports WireGuard but cannot create the device here.
                Err(error @ TunnelError::Device(_)) => {
                    tracing::warn!(
                        "cannot use kernel WireGuard; falling back to user space: {}",
                        error_chain(&error)
                    );
                    *self = Self::UserSpace;
                }
                put => return put.map_err(|error| RemoteError::Tunnel(error_chain(&error))),
            }
        }
        services.tunnel(Some(desired)).await
    }

    fn matches_desired(&self, desired: &DesiredTunnel) -> bool {
        match self {
            Self::Unknown | Self::Disabled => false,
            Self::Kernel(_) => !desired.in_user_space,
            Self::UserSpace => true,
        }
    }

    async fn end(&mut self, services: &mut PlaneHandle) -> Result<(), RemoteError> {
        if matches!(self, Self::Unknown | Self::Kernel(_)) {
            remove_kernel_tunnel().await?;
        }
        services.tunnel(None).await?;
        *self = Self::Disabled;
        Ok(())
    }

    /// Makes the next [`put`](Self::put) check that the device still exists.
    pub(super) fn doubt(&mut self, services: &mut PlaneHandle) {
        match self {
            Self::Kernel(kernel) => kernel.doubt(),
            _ => services.invalidate_tunnel(),
        }
    }

    /// Describes the repairs that the kernel device needs, or returns why it could not be read.
    pub(super) async fn compare(&self) -> Result<Vec<String>, String> {
        match self {
            Self::Kernel(kernel) => kernel.compare().await.map_err(|error| error_chain(&error)),
            _ => Ok(Vec::new()),
        }
    }

    /// Returns the kernel tunnel's traffic counters, or `None` if it is not in use or cannot be
    /// read.
    pub(super) async fn traffic(&self) -> Option<Traffic> {
        match self {
            Self::Kernel(kernel) => kernel.traffic().await.ok(),
            _ => None,
        }
    }

    /// Returns the implementation in use, or `None` if no network is encrypted.
    pub(super) fn carried(&self) -> Option<Carried> {
        match self {
            Self::Unknown | Self::Disabled => None,
            Self::Kernel(_) => Some(Carried::ByKernel),
            Self::UserSpace => Some(Carried::InUserSpace),
        }
    }
}

/// Picks an implementation and stops the other one, because both use the same device name and port.
async fn choose(
    desired: &DesiredTunnel,
    services: &mut PlaneHandle,
) -> Result<TunnelBackend, RemoteError> {
    let kernel = if desired.in_user_space {
        None
    } else {
        KernelTunnel::open().await.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the kernel for WireGuard support");
            None
        })
    };
    let chosen = match kernel {
        Some(kernel) => {
            services.release_tunnel().await?;
            TunnelBackend::Kernel(kernel)
        }
        None => {
            remove_kernel_tunnel().await?;
            TunnelBackend::UserSpace
        }
    };
    if let Some(carried) = chosen.carried() {
        tracing::info!("overlay traffic is encrypted {carried}");
    }
    Ok(chosen)
}

async fn remove_kernel_tunnel() -> Result<(), RemoteError> {
    let removed = KernelTunnel::remove().await;
    removed.map_err(|error| RemoteError::Tunnel(error_chain(&error)))
}

impl fmt::Display for Carried {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ByKernel => "by the kernel",
            Self::InUserSpace => "in user space",
        })
    }
}
