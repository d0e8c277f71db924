//! Lifecycle of the data plane process: starting, reconnecting, sending requests, killing and
//! stopping.

use std::path::Path;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use swarmr_os::subprocess;
use tokio::net::UnixStream;
use tokio::process::Command;

use super::{Launch, Remote, RemoteError, orphans};
use crate::dataplane::client::{connect_and_handshake, exchange, remove_all_tunnels, send_one};
use crate::dataplane::message::{GENERATION, PlaneRequest, PlaneResponse};
use crate::dataplane::port_53;
use crate::dataplane::server::{other_generation_sockets, socket_in};

impl Remote {
    /// Sends a request. If the process has died, restarts it and retries once.
    pub(super) async fn request(
        &mut self,
        request: PlaneRequest,
    ) -> Result<PlaneResponse, RemoteError> {
        if let Some(stream) = &mut self.stream {
            match exchange(stream, &request).await {
                Ok(response) => return accept(response),
                Err(error) => {
                    tracing::warn!(%error, "lost the connection to the data plane process");
                    self.kill_unresponsive();
                }
            }
        }
        let mut stream = self.open().await?;
        let response = exchange(&mut stream, &request).await;
        self.stream = Some(stream);
        match response {
            Ok(response) => accept(response),
            Err(error) => {
                self.kill_unresponsive();
                Err(RemoteError::Silent(error))
            }
        }
    }

    /// Connects to the process, starting it if necessary, and sends it the whole desired state.
    async fn open(&mut self) -> Result<UnixStream, RemoteError> {
        let path = socket_in(&self.launch.folder, GENERATION);
        let mut stream = match connect_and_handshake(&path).await {
            Ok(stream) => stream,
            Err(_) => self.start(&path).await?,
        };
        self.previous_sockets = other_generation_sockets(&self.launch.folder, GENERATION);
        if self.desired_state.tunnel == Some(None) {
            remove_all_tunnels(&self.previous_sockets).await;
        }
        for request in self.desired_state.requests(&self.upstreams) {
            let response = exchange(&mut stream, &request).await;
            accept(response.map_err(RemoteError::Silent)?)?;
        }
        self.retire_previous().await;
        Ok(stream)
    }

    async fn start(&self, path: &Path) -> Result<UnixStream, RemoteError> {
        let launch = &self.launch;
        orphans::kill_all(launch).await;
        let problem = |source| RemoteError::Start {
            program: launch.program.clone(),
            source,
        };
        let child = subprocess::spawn(Command::new(&launch.program).args(&launch.arguments));
        let mut child = child.map_err(problem)?;
        subprocess::wait_until_ready(&mut child, || connect_and_handshake(path))
            .await
            .map_err(problem)
    }

    /// Kills an unresponsive data plane process, because it still holds sockets and devices that
    /// its replacement needs.
    pub(super) fn kill_unresponsive(&mut self) {
        self.is_dns_synced = false;
        self.is_tunnel_synced = false;
        let Some(stream) = self.stream.take() else {
            return;
        };
        if let Ok(credentials) = stream.peer_cred()
            && let Some(pid) = credentials.pid()
            && is_launched(&self.launch, pid)
        {
            // It may be gone already.
            let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
        }
    }

    /// Shuts down the data plane processes of other generations, once the current process has both
    /// the DNS table and the published ports. The table alone is not enough: a daemon sends its
    /// first table before it writes the rules that redirect queries to the new resolver, and the
    /// old process must answer until then.
    pub(super) async fn retire_previous(&mut self) {
        let Some(table) = self
            .desired_state
            .table
            .as_ref()
            .filter(|_| self.has_sent_ports)
        else {
            return;
        };
        if self.desired_state.has_dns_networks() && port_53::is_bound_by_any(&self.previous_sockets)
        {
            port_53::flush_flows(table).await;
        }
        for previous in std::mem::take(&mut self.previous_sockets) {
            send_one(&previous, &PlaneRequest::Retire).await;
        }
    }

    /// Stops the process if nothing is left to serve. Does nothing until this daemon has set the
    /// ports, DNS and the tunnel, because the process may still serve one of them for a previous
    /// daemon.
    pub(super) async fn stop_if_idle(&mut self) -> Result<(), RemoteError> {
        if !self.desired_state.has_nothing_to_serve() {
            return Ok(());
        }
        self.is_dns_synced = false;
        self.is_tunnel_synced = false;
        let stream = match self.stream.take() {
            Some(stream) => Ok(stream),
            // This daemon has no connection, but a process started by a previous daemon may be
            // running.
            None => connect_and_handshake(&socket_in(&self.launch.folder, GENERATION)).await,
        };
        match stream {
            Ok(mut stream) => {
                if let Some(fence) = self.desired_state.fence.clone() {
                    let response = exchange(&mut stream, &PlaneRequest::Fence(fence)).await;
                    response.map_err(RemoteError::Silent)?;
                }
                let ended = exchange(&mut stream, &PlaneRequest::End).await;
                ended.map(drop).map_err(RemoteError::Silent)
            }
            Err(_) => Ok(()),
        }
    }
}

/// Returns whether `pid` is a data plane process, and not another one that reused the PID.
fn is_launched(launch: &Launch, pid: i32) -> bool {
    let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    let mut words = line.split(|byte| *byte == 0).skip(1);
    let first = launch.arguments.first();
    first.is_some_and(|first| words.next() == Some(first.as_encoded_bytes()))
}

fn accept(response: PlaneResponse) -> Result<PlaneResponse, RemoteError> {
    match response {
        PlaneResponse::Failed(reason) => Err(RemoteError::Refused(reason)),
        response => Ok(response),
    }
}
