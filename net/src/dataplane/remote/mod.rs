//! The daemon's client for the data plane process: starts it, reconnects to it, and sends it the
//! desired state.

mod process;

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use thiserror::Error;
use tokio::net::UnixStream;

use super::message::{Answer, Ask, GENERATION, PlaneFigures};
use super::server::{others_in, socket_in};
use super::talk::{talk, yield_all};
use super::wanted::Wanted;
use crate::balance::{DesiredActivation, DesiredRelay, HoldProblem, PortBinding};
use crate::dns::{ListenProblem, Table};
use crate::fence::DesiredFence;
use crate::tunnel::DesiredTunnel;

/// The command that starts the data plane process.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// The program and its arguments: it must call [`serve`](super::serve)
    /// with `folder`.
    pub program: PathBuf,
    pub arguments: Vec<OsString>,
    /// The directory of the process's socket.
    pub folder: PathBuf,
}

/// A request to the data plane process failed.
#[derive(Debug, Error)]
pub enum RemoteError {
    #[error("{} cannot be started for names and published ports", program.display())]
    Start {
        program: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the process for names and published ports does not answer")]
    Silent(#[source] io::Error),
    #[error("the process for names and published ports says: {0}")]
    Refused(String),
    /// No traffic of encrypted networks can leave or enter this host.
    #[error("encrypted networks are cut off: {0}")]
    Tunnel(String),
}

/// A handle to the data plane process, which runs only while it has something to serve.
#[derive(Debug)]
pub struct Remote {
    launch: Launch,
    upstreams: Vec<SocketAddr>,
    stream: Option<UnixStream>,
    wanted: Wanted,
    /// Sockets of processes of other generations, which keep serving what this daemon has not
    /// configured yet.
    former: Vec<PathBuf>,
    /// Whether the daemon has sent its ports, which it does just before it writes its rules.
    has_sent_ports: bool,
    /// Whether the process serves the desired DNS table without problems.
    named: bool,
    /// Whether the process's tunnel has the desired configuration.
    tunneled: bool,
}

impl Remote {
    /// Creates the handle. The process is not started until there is something to serve.
    pub fn new(launch: Launch, upstreams: Vec<SocketAddr>) -> Self {
        Self {
            launch,
            upstreams,
            stream: None,
            wanted: Wanted::default(),
            former: Vec::new(),
            has_sent_ports: false,
            named: false,
            tunneled: false,
        }
    }

    pub(super) async fn hold(
        &mut self,
        ports: &BTreeMap<PortBinding, DesiredRelay>,
    ) -> Result<(BTreeSet<PortBinding>, Vec<HoldProblem>), RemoteError> {
        self.wanted.ports.extend(ports);
        if !self.wanted.needs_process() {
            self.has_sent_ports = true;
            return Ok((BTreeSet::new(), Vec::new()));
        }
        let answer = self.ask(Ask::Hold(ports.clone())).await;
        self.has_sent_ports = true;
        match answer? {
            Answer::Held { held, problems } => Ok((held, problems)),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn release(
        &mut self,
        ports: &BTreeSet<PortBinding>,
    ) -> Result<(), RemoteError> {
        let unchanged = self.wanted.ports.keys().eq(ports);
        self.wanted.ports.retain(|port, _| ports.contains(port));
        let said = self.wanted.only.replace(ports.clone()).is_some();
        if unchanged && said && self.stream.is_some() {
            return Ok(());
        }
        if !self.wanted.needs_process() {
            return self.end_if_nothing().await;
        }
        match self.ask(Ask::Release(ports.clone())).await? {
            Answer::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn name(&mut self, table: &Table) -> Result<Vec<ListenProblem>, RemoteError> {
        if self.wanted.table.as_ref() != Some(table) {
            self.wanted.table = Some(table.clone());
            self.named = false;
        }
        if !self.wanted.needs_process() {
            self.end_if_nothing().await?;
            return Ok(Vec::new());
        }
        if self.stream.is_some() && self.named {
            self.retire_former().await;
            return Ok(Vec::new());
        }
        let naming = Ask::Name {
            upstreams: self.upstreams.clone(),
            table: table.clone(),
        };
        match self.ask(naming).await? {
            Answer::Named { problems } => {
                self.named = problems.is_empty();
                self.retire_former().await;
                Ok(problems)
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn tunnel(&mut self, want: Option<&DesiredTunnel>) -> Result<(), RemoteError> {
        let want = want.cloned().map(Box::new);
        if self.wanted.tunnel.as_ref() != Some(&want) {
            self.wanted.tunnel = Some(want.clone());
            self.tunneled = false;
        }
        if !self.wanted.needs_process() {
            return self.end_if_nothing().await;
        }
        if self.stream.is_some() && self.tunneled {
            return Ok(());
        }
        yield_all(&self.former).await;
        match self.ask(Ask::Tunnel(want)).await? {
            Answer::Tunneled { problem: None } => {
                self.tunneled = true;
                Ok(())
            }
            Answer::Tunneled {
                problem: Some(problem),
            } => Err(RemoteError::Tunnel(problem)),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn fence(&mut self, want: DesiredFence) -> Result<(), RemoteError> {
        self.wanted.fence = Some(want.clone());
        if !self.wanted.needs_process() {
            return self.end_if_nothing().await;
        }
        match self.ask(Ask::Fence(want)).await? {
            Answer::Done => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn sleep(&mut self, want: &DesiredActivation) -> Result<(), RemoteError> {
        let former = self.wanted.sleep.replace(want.clone());
        if !self.wanted.needs_process() {
            return self.end_if_nothing().await;
        }
        if former.as_ref() == Some(want) && self.stream.is_some() {
            return Ok(());
        }
        match self.ask(Ask::Sleep(want.clone())).await? {
            Answer::Done => {
                self.retire_former().await;
                Ok(())
            }
            other => Err(unexpected(&other)),
        }
    }

    pub(super) async fn called(&mut self) -> Result<BTreeSet<Ipv4Addr>, RemoteError> {
        match self.ask(Ask::Callers).await? {
            Answer::Called(services) => Ok(services),
            other => Err(unexpected(&other)),
        }
    }

    /// Returns the process's metrics, without starting a process for that.
    pub(super) async fn figures(&mut self) -> Result<PlaneFigures, RemoteError> {
        if !self.wanted.needs_process() || self.stream.is_none() {
            return Ok(PlaneFigures::default());
        }
        match self.ask(Ask::Count).await? {
            Answer::Counted(figures) => Ok(figures),
            other => Err(unexpected(&other)),
        }
    }

    /// Makes every running process, including a previous daemon's, remove its tunnel. No process is
    /// started or stopped, and their other services continue.
    pub(super) async fn yield_tunnel(&mut self) {
        self.wanted.tunnel = Some(None);
        self.tunneled = false;
        let folder = &self.launch.folder;
        let mut sockets = others_in(folder, GENERATION);
        sockets.push(socket_in(folder, GENERATION));
        sockets.retain(|socket| socket.exists());
        yield_all(&sockets).await;
    }

    pub(super) fn doubt_tunnel(&mut self) {
        self.tunneled = false;
    }

    /// Checks that the process is running. If not, starts it and sends it the desired state.
    pub(super) async fn reconcile(&mut self) -> Result<(), RemoteError> {
        if !self.wanted.needs_process() {
            return Ok(());
        }
        self.named = false;
        self.tunneled = false;
        self.ask(Ask::Hello).await.map(drop)
    }

    /// Returns whether the process responds, or none is needed.
    pub(super) async fn is_there(&mut self) -> bool {
        if !self.wanted.needs_process() {
            return true;
        }
        let Some(stream) = &mut self.stream else {
            return false;
        };
        match talk(stream, &Ask::Hello).await {
            Ok(_) => true,
            Err(error) => {
                // A late response would be mistaken for the next one.
                if error.kind() == io::ErrorKind::TimedOut {
                    self.give_up();
                }
                false
            }
        }
    }

    /// Waits until the process dies. Never completes while there is none.
    pub(super) async fn gone(&self) {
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

fn unexpected(answer: &Answer) -> RemoteError {
    RemoteError::Refused(format!("an answer to another question: {answer:?}"))
}
