//! The data path's interface to the data plane, in this process or in a separate one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};

use super::message::PlaneStats;
use super::{DesiredRules, Plane, Remote, RemoteError};
use crate::balance::{DesiredActivation, DesiredRelay, HoldProblem, PortBinding};
use crate::dns::{ListenProblem, Table};
use crate::error_chain;
use crate::fence::DesiredFence;
use crate::thaw::DesiredThaw;
use crate::tunnel::DesiredTunnel;

/// The process that serves DNS, ports and the tunnel.
#[derive(Debug)]
pub(crate) enum PlaneHandle {
    InProcess {
        plane: Plane,
        upstreams: Vec<SocketAddr>,
    },
    Subprocess(Remote),
}

impl PlaneHandle {
    /// Holds the ports in `desired_ports` in addition to the current ones, and returns all held ports.
    pub(crate) async fn hold(
        &mut self,
        desired_ports: &BTreeMap<PortBinding, DesiredRelay>,
    ) -> Result<(BTreeSet<PortBinding>, Vec<HoldProblem>), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => {
                let problems = plane.hold(desired_ports);
                Ok((plane.held(), problems))
            }
            Self::Subprocess(remote) => remote.hold(desired_ports).await,
        }
    }

    /// Releases all ports except these.
    pub(crate) async fn release(
        &mut self,
        desired_ports: &BTreeSet<PortBinding>,
    ) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => {
                plane.release(desired_ports);
                Ok(())
            }
            Self::Subprocess(remote) => remote.release(desired_ports).await,
        }
    }

    /// Updates the scale-to-zero state.
    pub(crate) async fn set_activation(
        &mut self,
        desired: &DesiredActivation,
    ) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => {
                plane.set_activation(desired);
                Ok(())
            }
            Self::Subprocess(remote) => remote.set_activation(desired).await,
        }
    }

    pub(crate) const fn outlives_daemon(&self) -> bool {
        matches!(self, Self::Subprocess(_))
    }

    /// Sets the firewall rules that a separate process restores while no daemon runs.
    pub(crate) async fn set_rules(&mut self, rules: Box<DesiredRules>) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { .. } => Ok(()),
            Self::Subprocess(remote) => remote.set_rules(rules).await,
        }
    }

    /// Returns the services that have a waiting connection.
    pub(crate) async fn awaited_services(&mut self) -> Result<BTreeSet<Ipv4Addr>, RemoteError> {
        match self {
            Self::InProcess { plane, .. } => Ok(plane.awaited_services()),
            Self::Subprocess(remote) => remote.awaited_services().await,
        }
    }

    /// Serves DNS from `table`.
    pub(crate) async fn name(&mut self, table: &Table) -> Result<Vec<ListenProblem>, RemoteError> {
        match self {
            Self::InProcess { plane, upstreams } => plane
                .name(upstreams, table)
                .await
                .map_err(|error| RemoteError::Refused(error.to_string())),
            Self::Subprocess(remote) => remote.name(table).await,
        }
    }

    /// Applies the desired tunnel configuration.
    pub(crate) async fn tunnel(
        &mut self,
        desired: Option<&DesiredTunnel>,
    ) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => plane
                .tunnel(desired)
                .await
                .map_err(|error| RemoteError::Tunnel(error_chain(&error))),
            Self::Subprocess(remote) => remote.tunnel(desired).await,
        }
    }

    /// Arranges for these containers to be killed when the lease expires.
    pub(crate) async fn fence(&mut self, desired: DesiredFence) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => {
                plane.fence(desired);
                Ok(())
            }
            Self::Subprocess(remote) => remote.fence(desired).await,
        }
    }

    /// Arranges for these containers to be thawed after a time.
    pub(crate) async fn schedule_thaw(&mut self, desired: DesiredThaw) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { plane, .. } => {
                plane.schedule_thaw(desired);
                Ok(())
            }
            Self::Subprocess(remote) => remote.schedule_thaw(desired).await,
        }
    }

    pub(crate) async fn stats(&mut self) -> Result<PlaneStats, RemoteError> {
        match self {
            Self::InProcess { plane, .. } => Ok(plane.stats()),
            Self::Subprocess(remote) => remote.stats().await,
        }
    }

    /// Removes the user-space tunnel from every process, so that the kernel's can replace it.
    pub(crate) async fn release_tunnel(&mut self) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { .. } => self.tunnel(None).await,
            Self::Subprocess(remote) => {
                remote.release_tunnel().await;
                Ok(())
            }
        }
    }

    /// Makes the next [`tunnel`](Self::tunnel) check that the tunnel still exists.
    pub(crate) fn invalidate_tunnel(&mut self) {
        if let Self::Subprocess(remote) = self {
            remote.invalidate_tunnel();
        }
    }

    /// Checks that the process is running, and restarts it if not.
    pub(crate) async fn reconcile(&mut self) -> Result<(), RemoteError> {
        match self {
            Self::InProcess { .. } => Ok(()),
            Self::Subprocess(remote) => remote.reconcile().await,
        }
    }

    /// Returns whether the process responds, or none is needed.
    pub(crate) async fn is_responsive(&mut self) -> bool {
        match self {
            Self::InProcess { .. } => true,
            Self::Subprocess(remote) => remote.is_responsive().await,
        }
    }

    /// Waits until the process dies.
    pub(crate) async fn wait_for_exit(&self) {
        match self {
            Self::InProcess { .. } => std::future::pending().await,
            Self::Subprocess(remote) => remote.wait_for_exit().await,
        }
    }

    /// Stops using the data plane. A separate process keeps running.
    pub(crate) async fn close(&mut self) {
        if let Self::InProcess { plane, .. } = self {
            plane.close_dns().await;
        }
    }
}
