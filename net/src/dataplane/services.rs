//! The data path's interface to the data plane, in this process or in a separate one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use super::message::PlaneStats;
use super::{Plane, Remote, RemoteError};
use crate::balance::{DesiredActivation, DesiredRelay, HoldProblem, PortBinding};
use crate::dns::{ListenProblem, Table};
use crate::fence::DesiredFence;
use crate::in_words;
use crate::tunnel::DesiredTunnel;

/// The process that serves DNS, ports and the tunnel.
#[derive(Debug)]
pub(crate) enum Services {
    Here {
        plane: Plane,
        upstreams: Vec<SocketAddr>,
    },
    There(Remote),
}

impl Services {
    /// Holds the ports in `desired_state` in addition to the current ones, and returns all held ports.
    pub(crate) async fn hold(
        &mut self,
        desired_state: &BTreeMap<PortBinding, DesiredRelay>,
    ) -> Result<(BTreeSet<PortBinding>, Vec<HoldProblem>), RemoteError> {
        match self {
            Self::Here { plane, .. } => {
                let problems = plane.hold(desired_state);
                Ok((plane.held(), problems))
            }
            Self::There(remote) => remote.hold(desired_state).await,
        }
    }

    /// Releases all ports except these.
    pub(crate) async fn release(
        &mut self,
        desired_state: &BTreeSet<PortBinding>,
    ) -> Result<(), RemoteError> {
        match self {
            Self::Here { plane, .. } => {
                plane.release(desired_state);
                Ok(())
            }
            Self::There(remote) => remote.release(desired_state).await,
        }
    }

    /// Updates the scale-to-zero state.
    pub(crate) async fn sleep(&mut self, desired: &DesiredActivation) -> Result<(), RemoteError> {
        match self {
            Self::Here { plane, .. } => {
                plane.sleep(desired);
                Ok(())
            }
            Self::There(remote) => remote.sleep(desired).await,
        }
    }

    /// Returns the services that have a waiting connection.
    pub(crate) async fn called(&mut self) -> Result<BTreeSet<Ipv4Addr>, RemoteError> {
        match self {
            Self::Here { plane, .. } => Ok(plane.called()),
            Self::There(remote) => remote.called().await,
        }
    }

    /// Serves DNS from `table`.
    pub(crate) async fn name(&mut self, table: &Table) -> Result<Vec<ListenProblem>, RemoteError> {
        match self {
            Self::Here { plane, upstreams } => plane
                .name(upstreams, table)
                .await
                .map_err(|error| RemoteError::Refused(error.to_string())),
            Self::There(remote) => remote.name(table).await,
        }
    }

    /// Applies the desired tunnel configuration.
    pub(crate) async fn tunnel(
        &mut self,
        desired: Option<&DesiredTunnel>,
    ) -> Result<(), RemoteError> {
        match self {
            Self::Here { plane, .. } => plane
                .tunnel(desired)
                .await
                .map_err(|error| RemoteError::Tunnel(in_words(&error))),
            Self::There(remote) => remote.tunnel(desired).await,
        }
    }

    /// Arranges for these containers to be killed when the lease expires.
    pub(crate) async fn fence(&mut self, desired: DesiredFence) -> Result<(), RemoteError> {
        match self {
            Self::Here { plane, .. } => {
                plane.fence(desired);
                Ok(())
            }
            Self::There(remote) => remote.fence(desired).await,
        }
    }

    pub(crate) async fn figures(&mut self) -> Result<PlaneStats, RemoteError> {
        match self {
            Self::Here { plane, .. } => Ok(plane.figures()),
            Self::There(remote) => remote.figures().await,
        }
    }

    /// Removes the user-space tunnel from every process, so that the kernel's can replace it.
    pub(crate) async fn yield_tunnel(&mut self) -> Result<(), RemoteError> {
        match self {
            Self::Here { .. } => self.tunnel(None).await,
            Self::There(remote) => {
                remote.yield_tunnel().await;
                Ok(())
            }
        }
    }

    /// Makes the next [`tunnel`](Self::tunnel) check that the tunnel still exists.
    pub(crate) fn invalidate_tunnel(&mut self) {
        if let Self::There(remote) = self {
            remote.invalidate_tunnel();
        }
    }

    /// Checks that the process is running, and restarts it if not.
    pub(crate) async fn reconcile(&mut self) -> Result<(), RemoteError> {
        match self {
            Self::Here { .. } => Ok(()),
            Self::There(remote) => remote.reconcile().await,
        }
    }

    /// Returns whether the process responds, or none is needed.
    pub(crate) async fn is_responsive(&mut self) -> bool {
        match self {
            Self::Here { .. } => true,
            Self::There(remote) => remote.is_responsive().await,
        }
    }

    /// Waits until the process dies.
    pub(crate) async fn gone(&self) {
        match self {
            Self::Here { .. } => std::future::pending().await,
            Self::There(remote) => remote.gone().await,
        }
    }

    /// Stops using the data plane. A separate process keeps running.
    pub(crate) async fn close(&mut self) {
        if let Self::Here { plane, .. } = self {
            plane.close_names().await;
        }
    }
}
