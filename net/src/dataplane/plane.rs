//! What the data plane holds, in whichever process.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::fd::OwnedFd;

use super::message::PlaneFigures;
use super::port_53;
use crate::balance::{HeldSocket, HoldProblem, Holds, PortBinding, RelayWant, SleepWant};
use crate::dns::{DnsError, DnsServer, ListenProblem, Table};
use crate::fence::{Fence, FenceWant};
use crate::tunnel::{Tunnel, TunnelError, TunnelWant};

/// Names, ports, the encrypting tunnel and the fence. Dropping it closes its sockets.
#[derive(Debug, Default)]
pub struct Plane {
    holds: Holds,
    names: Option<DnsServer>,
    tunnel: Option<Tunnel>,
    fence: Option<Fence>,
    /// The addresses on which `names` listens.
    gateways: BTreeSet<Ipv4Addr>,
}

impl Plane {
    /// Takes the ports of `wanted` that are not held yet, and relays as it says.
    /// Lets go of none.
    pub(super) fn hold(&mut self, wanted: &BTreeMap<PortBinding, RelayWant>) -> Vec<HoldProblem> {
        self.holds.take(wanted)
    }

    pub(super) fn held(&self) -> BTreeSet<PortBinding> {
        self.holds.held()
    }

    pub(super) fn release(&mut self, wanted: &BTreeSet<PortBinding>) {
        self.holds.release(wanted);
    }

    /// Lets callers wait for services that have no task.
    pub(super) fn sleep(&mut self, want: &SleepWant) {
        self.holds.sleep(want);
    }

    /// The services that somebody waits for.
    pub(super) fn called(&self) -> BTreeSet<Ipv4Addr> {
        self.holds.called()
    }

    /// Answers from `table`, on its gateways and in the containers that it marks
    /// for interception. `upstreams` apply if the table specifies none.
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
        self.gateways = gateways.collect();
        let problems = server.set_listeners(&self.gateways);
        server.set_interceptions(table).await;
        Ok(problems)
    }

    /// Makes the tunnel `want`. Sessions with peers that stay go on, unless the
    /// tunnel has to be made anew.
    pub(super) async fn tunnel(&mut self, want: Option<&TunnelWant>) -> Result<(), TunnelError> {
        let Some(want) = want else {
            self.tunnel = None;
            return Ok(());
        };
        if let Some(tunnel) = &mut self.tunnel
            && tunnel.can_become(want)
        {
            match tunnel.change(want).await {
                Ok(()) => return Ok(()),
                Err(error) => tracing::warn!(%error, "the tunnel is made anew"),
            }
        }
        // Its device and its port are needed by the next one.
        self.tunnel = None;
        self.tunnel = Some(Tunnel::start(want).await?);
        Ok(())
    }

    /// Guards these containers and no others.
    pub(super) fn fence(&mut self, want: FenceWant) {
        match &self.fence {
            _ if want.containers.is_empty() => self.fence = None,
            Some(fence) => fence.change(want),
            None => self.fence = Some(Fence::start(want)),
        }
    }

    pub(super) const fn is_guarding(&self) -> bool {
        self.fence.is_some()
    }

    pub(super) fn figures(&self) -> PlaneFigures {
        PlaneFigures {
            answered: self.names.as_ref().map(DnsServer::answered),
            tunnel: self.tunnel.as_ref().map(Tunnel::traffic),
        }
    }

    /// Copies of the held sockets, for a successor.
    pub(super) fn share(&self) -> Vec<(HeldSocket, OwnedFd)> {
        self.holds.share()
    }

    /// Answers on port 53 too, in case the successor's daemon does not redirect it.
    pub(super) fn prepare_handover(&mut self) {
        if let Some(names) = &mut self.names {
            names.listen_on_port_53(port_53::HOLD_LIMIT);
        }
    }

    /// Holds what a predecessor held.
    pub(super) fn adopt(&mut self, sockets: Vec<(HeldSocket, OwnedFd)>) {
        self.holds.adopt(sockets);
    }

    /// Lets running answers finish, for a while, and stops answering.
    pub(super) async fn close_names(&mut self) {
        if let Some(names) = self.names.take() {
            names.close().await;
        }
    }

    /// Serves nothing new. Returns when nobody is served any more.
    pub(super) async fn retire(&mut self, successor_binds_port_53: bool) {
        self.tunnel = None;
        self.fence = None;
        let (names, gateways) = (self.names.take(), &self.gateways);
        let retire_names = async {
            let Some(names) = names else { return };
            if successor_binds_port_53 && names.is_listening() {
                tokio::time::sleep(port_53::LINGER).await;
                port_53::flush_redirected_flows(gateways).await;
            }
            names.retire().await;
        };
        self.holds.release(&BTreeSet::new());
        // Nobody says any more who sleeps: who waits here tries at once.
        self.holds.sleep(&SleepWant::default());
        tokio::join!(retire_names, self.holds.idle());
    }
}
