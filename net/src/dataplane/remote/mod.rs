//! The daemon's client for the data plane process: starts it, reconnects to it, and sends it the
//! desired state.

mod orphans;
mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use thiserror::Error;
use tokio::net::UnixStream;

use super::DesiredRules;
use super::client::{exchange, remove_all_tunnels};
use super::desired::DesiredPlane;
use super::message::{GENERATION, PlaneRequest, PlaneResponse, PlaneStats};
use super::server::{other_generation_sockets, socket_in};
use crate::balance::{DesiredActivation, DesiredRelay, HoldProblem, PortBinding};
use crate::dns::{ListenProblem, Table};
use crate::fence::DesiredFence;
use crate::thaw::DesiredThaw;
use crate::tunnel::DesiredTunnel;

/// The command that starts the data plane process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// The program to run. When started with `arguments`, it must call [`serve`](super::serve) with
    /// `folder`.
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// The directory of the process's socket.
    pub folder: PathBuf,
}

/// A request to the data plane process failed.
#[derive(Debug, Error)]
pub enum RemoteError {
    #[error("cannot start {} as the data plane process (DNS and published ports)", program.display())]
    Start {
        program: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the data plane process (DNS and published ports) is not responding")]
    Silent(#[source] io::Error),
    #[error("the data plane process (DNS and published ports) returned an error: {0}")]
    Refused(String),
    /// No traffic of encrypted networks can leave or enter this host.
    #[error("encrypted networks are unavailable: {0}")]
    Tunnel(String),
}

/// A handle to the data plane process, which runs only while it has something to serve.
#[derive(Debug)]
pub struct Remote {
    launch: Launch,
    upstreams: Vec<SocketAddr>,
    stream: Option<UnixStream>,
    desired_state: DesiredPlane,
    /// Control sockets of data plane processes of other generations. Those processes keep serving
    /// until this daemon has configured the current one.
    previous_sockets: Vec<PathBuf>,
    /// Whether the daemon has sent the published ports to the process. It does so just before it
    /// writes its nftables rules.
    has_sent_ports: bool,
    /// Whether the process serves the desired DNS table without problems.
    is_dns_synced: bool,
    /// Whether the process's tunnel has the desired configuration.
    is_tunnel_synced: bool,
}

impl Remote {
    /// Creates the handle. The process is not started until there is something to serve.
    pub fn new(launch: Launch, upstreams: Vec<SocketAddr>) -> Self {
        Self {
            launch,
            upstreams,
            stream: None,
            desired_state: DesiredPlane::default(),
            previous_sockets: Vec::new(),
            has_sent_ports: false,
            is_dns_synced: false,
            is_tunnel_synced: false,
        }
    }

    pub(super) async fn hold(
        &mut self,
        ports: &BTreeMap<PortBinding, DesiredRelay>,
    ) -> Result<(BTreeSet<PortBinding>, Vec<HoldProblem>), RemoteError> {
        self.desired_state.ports.extend(ports);
        if !self.desired_state.needs_process() {
            self.has_sent_ports = true;
            return Ok((BTreeSet::new(), Vec::new()));
        }
        let response = self.request(PlaneRequest::Hold(ports.clone())).await;
        self.has_sent_ports = true;
        match response? {
            PlaneResponse::Held { held, problems } => Ok((held, problems)),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn release(
        &mut self,
        ports: &BTreeSet<PortBinding>,
    ) -> Result<(), RemoteError> {
        let unchanged = self.desired_state.ports.keys().eq(ports);
        self.desired_state
            .ports
            .retain(|port, _| ports.contains(port));
        let response = self.desired_state.only.replace(ports.clone()).is_some();
        if unchanged && response && self.stream.is_some() {
            return Ok(());
        }
        if !self.desired_state.needs_process() {
            return self.stop_if_idle().await;
        }
        match self.request(PlaneRequest::Release(ports.clone())).await? {
            PlaneResponse::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn name(&mut self, table: &Table) -> Result<Vec<ListenProblem>, RemoteError> {
        if self.desired_state.table.as_ref() != Some(table) {
            self.desired_state.table = Some(table.clone());
            self.is_dns_synced = false;
        }
        if !self.desired_state.needs_process() {
            self.stop_if_idle().await?;
            return Ok(Vec::new());
        }
        if self.stream.is_some() && self.is_dns_synced {
            self.retire_previous().await;
            return Ok(Vec::new());
        }
        let dns_request = PlaneRequest::Name {
            upstreams: self.upstreams.clone(),
            table: table.clone(),
        };
        match self.request(dns_request).await? {
            PlaneResponse::Named { problems } => {
                self.is_dns_synced = problems.is_empty();
                self.retire_previous().await;
                Ok(problems)
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn tunnel(
        &mut self,
        desired: Option<&DesiredTunnel>,
    ) -> Result<(), RemoteError> {
        let desired = desired.cloned().map(Box::new);
        if self.desired_state.tunnel.as_ref() != Some(&desired) {
            self.desired_state.tunnel = Some(desired.clone());
            self.is_tunnel_synced = false;
        }
        if !self.desired_state.needs_process() {
            return self.stop_if_idle().await;
        }
        if self.stream.is_some() && self.is_tunnel_synced {
            return Ok(());
        }
        // Otherwise the process takes the tunnel over itself.
        if desired.is_none() {
            remove_all_tunnels(&self.previous_sockets).await;
        }
        match self.request(PlaneRequest::Tunnel(desired)).await? {
            PlaneResponse::Tunneled { problem: None } => {
                self.is_tunnel_synced = true;
                Ok(())
            }
            PlaneResponse::Tunneled {
                problem: Some(problem),
            } => Err(RemoteError::Tunnel(problem)),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn fence(&mut self, desired: DesiredFence) -> Result<(), RemoteError> {
        self.desired_state.fence = Some(desired.clone());
        if !self.desired_state.needs_process() {
            return self.stop_if_idle().await;
        }
        match self.request(PlaneRequest::Fence(desired)).await? {
            PlaneResponse::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn schedule_thaw(&mut self, desired: DesiredThaw) -> Result<(), RemoteError> {
        self.desired_state.thaw = Some(desired.clone()).filter(|it| !it.freezers.is_empty());
        // A timer that is left running could end a later pause.
        if self.desired_state.needs_process() || self.stream.is_some() {
            match self.request(PlaneRequest::Thaw(desired)).await? {
                PlaneResponse::Done => {}
                other => return Err(unexpected(&other)),
            }
        }
        self.stop_if_idle().await
    }

    pub(super) async fn set_activation(
        &mut self,
        desired: &DesiredActivation,
    ) -> Result<(), RemoteError> {
        let previous = self.desired_state.sleep.replace(desired.clone());
        if !self.desired_state.needs_process() {
            return self.stop_if_idle().await;
        }
        if previous.as_ref() == Some(desired) && self.stream.is_some() {
            return Ok(());
        }
        match self.request(PlaneRequest::Sleep(desired.clone())).await? {
            PlaneResponse::Done => {
                self.retire_previous().await;
                Ok(())
            }
            other => Err(unexpected(&other)),
        }
    }

    /// Starts no process. One that starts later gets the rules with the rest of the desired state.
    pub(super) async fn set_rules(&mut self, rules: Box<DesiredRules>) -> Result<(), RemoteError> {
        if self.desired_state.rules.as_ref() == Some(&rules) {
            return Ok(());
        }
        self.desired_state.rules = Some(rules.clone());
        if self.stream.is_none() {
            return Ok(());
        }
        match self.request(PlaneRequest::Rules(rules)).await? {
            PlaneResponse::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn awaited_services(&mut self) -> Result<BTreeSet<Ipv4Addr>, RemoteError> {
        match self.request(PlaneRequest::Callers).await? {
            PlaneResponse::Called(services) => Ok(services),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the process's metrics, without starting a process for that.
    pub(super) async fn stats(&mut self) -> Result<PlaneStats, RemoteError> {
        if !self.desired_state.needs_process() || self.stream.is_none() {
            return Ok(PlaneStats::default());
        }
        match self.request(PlaneRequest::Count).await? {
            PlaneResponse::Counted(stats) => Ok(stats),
            other => Err(unexpected(&other)),
        }
    }

    /// Makes every running process, including a previous daemon's, remove its tunnel. No process is
    /// started or stopped, and their other services continue.
    pub(super) async fn release_tunnel(&mut self) {
        self.desired_state.tunnel = Some(None);
        self.is_tunnel_synced = false;
        let folder = &self.launch.folder;
        let mut sockets = other_generation_sockets(folder, GENERATION);
        sockets.push(socket_in(folder, GENERATION));
        sockets.retain(|socket| socket.exists());
        remove_all_tunnels(&sockets).await;
    }

    pub(super) fn invalidate_tunnel(&mut self) {
        self.is_tunnel_synced = false;
    }

    /// Checks that the process is running. If not, starts it and sends it the desired state.
    pub(super) async fn reconcile(&mut self) -> Result<(), RemoteError> {
        if !self.desired_state.needs_process() {
            return Ok(());
        }
        self.is_dns_synced = false;
        self.is_tunnel_synced = false;
        self.request(PlaneRequest::Hello).await.map(drop)
    }

    /// Returns whether the process responds, or none is needed.
    pub(super) async fn is_responsive(&mut self) -> bool {
        if !self.desired_state.needs_process() {
            return true;
        }
        let Some(stream) = &mut self.stream else {
            return false;
        };
        match exchange(stream, &PlaneRequest::Hello).await {
            Ok(_) => true,
            Err(error) => {
                // A late response would be mistaken for the next one.
                if error.kind() == io::ErrorKind::TimedOut {
                    self.kill_unresponsive();
                }
                false
            }
        }
    }

    /// Waits until the process dies. Never completes while there is none.
    pub(super) async fn wait_for_exit(&self) {
        let Some(stream) = &self.stream else {
            return std::future::pending().await;
        };
        loop {
            // The process sends nothing unsolicited, so a readable socket means that it has closed.
            let ready = stream.readable().await;
            match ready.and_then(|()| stream.try_read(&mut [0])) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                _ => return,
            }
        }
    }
}

fn unexpected(response: &PlaneResponse) -> RemoteError {
    RemoteError::Refused(format!("unexpected response: {response:?}"))
}
