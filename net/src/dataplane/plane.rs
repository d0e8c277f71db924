//! The services of the data plane, independent of the process that runs them.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use tokio::task::JoinHandle;
use tokio_util::task::AbortOnDropHandle;

use super::message::PlaneStats;
use crate::balance::{
    DesiredActivation, DesiredRelay, HeldSocket, HoldProblem, Holds, PortBinding,
};
use crate::dns::{DnsError, DnsServer, ListenProblem, Table};
use crate::fence::{DesiredFence, Fence};
use crate::thaw::{self, DesiredThaw};
use crate::tunnel::{DesiredTunnel, Handover, Tunnel, TunnelError};

/// DNS, held ports, the encrypted tunnel and the fence. Dropping it closes its sockets.
#[derive(Debug, Default)]
pub struct Plane {
    holds: Holds,
    names: Option<DnsServer>,
    tunnel: Option<Tunnel>,
    /// Decrypts the last messages of a tunnel that a successor has taken over.
    lingering_tunnel: Option<JoinHandle<()>>,
    fence: Option<Fence>,
    thaw: Option<AbortOnDropHandle<()>>,
}

impl Plane {
    /// Binds the ports in `desired_ports` that are not bound yet, and updates their relay settings.
    /// Other ports stay bound, unless `desired_ports` has the same port on a different address.
    pub(super) fn hold(
        &mut self,
        desired_ports: &BTreeMap<PortBinding, DesiredRelay>,
    ) -> Vec<HoldProblem> {
        self.holds.take(desired_ports)
    }

    pub(super) fn held(&self) -> BTreeSet<PortBinding> {
        self.holds.held()
    }

    pub(super) fn release(&mut self, desired_ports: &BTreeSet<PortBinding>) {
        self.holds.release(desired_ports);
    }

    /// Updates the scale-to-zero state.
    pub(super) fn set_activation(&mut self, desired: &DesiredActivation) {
        self.holds.set_activation(desired);
    }

    /// Returns the services that have a waiting connection.
    pub(super) fn awaited_services(&self) -> BTreeSet<Ipv4Addr> {
        self.holds.awaited_services()
    }

    /// Serves DNS from `table`, on its gateway addresses and inside the containers that it marks
    /// for interception. Other names are forwarded to `upstreams` if the table specifies no
    /// upstream servers.
    pub(super) async fn name(
        &mut self,
        upstreams: &[SocketAddr],
        table: &Table,
    ) -> Result<Vec<ListenProblem>, DnsError> {
        let server = match &mut self.names {
            Some(server) => server,
            none => none.insert(DnsServer::start(upstreams)?),
        };
        server.set_fallback_upstreams(upstreams);
        server.set_table(table);
        let gateways = table.networks.iter().map(|network| network.gateway);
        let problems = server.set_listeners(&gateways.collect());
        server.set_interceptions(table).await;
        Ok(problems)
    }

    /// Applies the desired tunnel configuration. Sessions with remaining peers continue unless the
    /// tunnel has to be recreated.
    pub(super) async fn tunnel(
        &mut self,
        desired: Option<&DesiredTunnel>,
    ) -> Result<(), TunnelError> {
        let Some(desired) = desired else {
            self.tunnel = None;
            return Ok(());
        };
        if let Some(tunnel) = &mut self.tunnel
            && tunnel.can_become(desired)
        {
            match tunnel.change(desired).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::warn!(%error, "cannot update the tunnel; recreating it"),
            }
        }
        // Drop the old tunnel first, because the new one needs its device and port.
        self.tunnel = None;
        self.tunnel = Some(Tunnel::start(desired).await?);
        Ok(())
    }

    pub(super) const fn has_tunnel(&self) -> bool {
        self.tunnel.is_some()
    }

    /// Ends the tunnel. If it can become `desired`, returns what a successor needs to continue it.
    pub(super) fn hand_over_tunnel(
        &mut self,
        desired: &DesiredTunnel,
    ) -> io::Result<Option<Handover>> {
        let Some(tunnel) = self.tunnel.take().filter(|it| it.can_become(desired)) else {
            return Ok(None);
        };
        let (handover, lingering) = tunnel.hand_over()?;
        self.lingering_tunnel = Some(lingering);
        Ok(Some(handover))
    }

    pub(super) fn take_over_tunnel(
        &mut self,
        desired: &DesiredTunnel,
        handover: Handover,
    ) -> Result<(), TunnelError> {
        self.tunnel = Some(Tunnel::take_over(desired, handover)?);
        Ok(())
    }

    /// Replaces the set of containers to kill when the lease expires, and the expiry time. An empty
    /// set removes the fence.
    pub(super) fn fence(&mut self, desired: DesiredFence) {
        match &self.fence {
            _ if desired.containers.is_empty() => self.fence = None,
            Some(fence) => fence.change(desired),
            None => self.fence = Some(Fence::start(desired)),
        }
    }

    /// Replaces the containers to thaw, and restarts their timer.
    pub(super) fn schedule_thaw(&mut self, desired: DesiredThaw) {
        drop(self.thaw.take());
        if !desired.freezers.is_empty() {
            self.thaw = Some(thaw::schedule(desired));
        }
    }

    pub(super) const fn has_fence(&self) -> bool {
        self.fence.is_some()
    }

    pub(super) fn stats(&self) -> PlaneStats {
        PlaneStats {
            answered: self.names.as_ref().map(DnsServer::answered),
            tunnel: self.tunnel.as_ref().map(Tunnel::traffic),
            dead_upstreams: self
                .names
                .iter()
                .flat_map(DnsServer::dead_upstreams)
                .collect(),
        }
    }

    /// Duplicates the held sockets for a successor.
    pub(super) fn share(&self) -> Vec<(HeldSocket, OwnedFd)> {
        self.holds.share()
    }

    /// Takes over a predecessor's sockets.
    pub(super) fn adopt(&mut self, sockets: Vec<(HeldSocket, OwnedFd)>) {
        self.holds.adopt(sockets);
    }

    /// Stops the DNS server after a short wait for queries in progress.
    pub(super) async fn close_dns(&mut self) {
        if let Some(names) = self.names.take() {
            names.close().await;
        }
    }

    /// Stops accepting new work, and returns when all existing clients are done.
    pub(super) async fn retire(&mut self) {
        self.tunnel = None;
        self.fence = None;
        let names = self.names.take();
        let retire_dns = async {
            if let Some(names) = names {
                names.retire().await;
            }
        };
        self.holds.release(&BTreeSet::new());
        // The daemon no longer notifies this process when a service scales up. Release the waiting
        // connections, so that they try to connect immediately.
        self.holds.set_activation(&DesiredActivation::default());
        tokio::join!(retire_dns, self.holds.idle());
        if let Some(lingering) = self.lingering_tunnel.take() {
            // The task reports its own errors.
            let _ = lingering.await;
        }
    }
}
