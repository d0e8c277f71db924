//! The control socket server of the data plane process.

use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use thiserror::Error;
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, Semaphore, watch};
use tokio_util::sync::CancellationToken;

use super::client::send_one;
use super::message::{GENERATION, PlaneRequest, PlaneResponse, receive, send};
use super::rules::{Custody, restore_without_daemon};
use super::{Plane, handover};
use crate::balance::HeldSocket;
use crate::error_chain;
use crate::tunnel::{DesiredTunnel, Handover, TunnelError};

/// Maximum number of concurrent connections to the control socket, from daemons and from new data
/// plane processes.
const MAX_CONNECTIONS: usize = 16;
/// How long to wait after a failed accept.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Maximum time that a process keeps relaying its existing connections after a new process has
/// replaced it.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

/// The data plane process cannot start serving.
#[derive(Debug, Error)]
pub enum ServeError {
    #[error("cannot listen on {}", path.display())]
    Listen {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
}

/// Returns the socket path of a generation.
pub(super) fn socket_in(folder: &Path, generation: u32) -> PathBuf {
    folder.join(format!("{generation}.sock"))
}

/// Returns the socket paths of other generations.
pub(super) fn other_generation_sockets(folder: &Path, generation: u32) -> Vec<PathBuf> {
    let own = socket_in(folder, generation);
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths
        .filter(|path| *path != own && path.extension().is_some_and(|it| it == "sock"))
        .collect()
}

/// Serves on a socket in `folder` until the daemon requests an exit or `stop` is cancelled. Takes
/// over from any process of another generation in that folder. Must be called in a tokio runtime.
pub async fn serve(folder: &Path, stop: CancellationToken) -> Result<(), ServeError> {
    serve_as(GENERATION, folder, stop).await
}

pub(super) async fn serve_as(
    generation: u32,
    folder: &Path,
    stop: CancellationToken,
) -> Result<(), ServeError> {
    let path = socket_in(folder, generation);
    let problem = |source| ServeError::Listen {
        path: path.clone(),
        source,
    };
    let mut plane = Plane::default();
    for other in other_generation_sockets(folder, generation) {
        plane.adopt(take_over(other).await);
    }
    let listener = listen(folder, &path).map_err(problem)?;
    tracing::info!(socket = %path.display(), "the data plane is ready");
    let server = Arc::new(Server {
        plane: Mutex::new(plane),
        shutdown: stop,
        generation,
        path,
        custody: watch::Sender::default(),
    });
    tokio::select! {
        () = server.clone().accept(listener) => {}
        () = restore_without_daemon(server.custody.subscribe(), &server.path) => {}
    }
    Ok(())
}

/// Returns the sockets of the process at `path`, or none if the handover fails.
async fn take_over(path: PathBuf) -> Vec<(HeldSocket, OwnedFd)> {
    let path_text = path.display().to_string();
    let taken = tokio::task::spawn_blocking(move || handover::request_sockets(&path)).await;
    match taken.unwrap_or_else(|error| Err(io::Error::other(error))) {
        Ok(sockets) => sockets,
        Err(error) => {
            tracing::info!(%error, socket = path_text, "no sockets taken over from a previous data plane");
            Vec::new()
        }
    }
}

/// Ends the tunnel of the process at `path`, and returns it if this process can continue it.
async fn take_tunnel(path: &Path, desired: &DesiredTunnel) -> Option<Handover> {
    let socket = path.to_owned();
    let desired = desired.clone();
    let taken = tokio::task::spawn_blocking(move || handover::request_tunnel(&socket, desired));
    match taken
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)))
    {
        Ok(Some(handover)) => return Some(handover),
        // A process that does not know the request still has its tunnel.
        Ok(None) => send_one(path, &PlaneRequest::Tunnel(None)).await,
        Err(error) => {
            tracing::info!(%error, socket = %path.display(), "no tunnel taken over from a previous data plane");
        }
    }
    None
}

fn listen(folder: &Path, path: &Path) -> io::Result<UnixListener> {
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(folder)?;
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
        _ => {}
    }
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
    Ok(listener)
}

struct Server {
    plane: Mutex<Plane>,
    shutdown: CancellationToken,
    generation: u32,
    path: PathBuf,
    custody: watch::Sender<Custody>,
}

/// Whether to keep a connection open.
enum Next {
    Listen,
    Close,
}

impl Server {
    async fn accept(self: Arc<Self>, listener: UnixListener) {
        let permits = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let accepted = tokio::select! {
                () = self.shutdown.cancelled() => return,
                accepted = listener.accept() => accepted,
            };
            let Ok((stream, _)) = accepted else {
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            };
            let Ok(permit) = permits.clone().try_acquire_owned() else {
                continue;
            };
            let server = self.clone();
            server.custody.send_modify(|it| it.connections += 1);
            tokio::spawn(async move {
                server.serve_connection(stream).await;
                server.custody.send_modify(|it| it.connections -= 1);
                drop(permit);
            });
        }
    }

    /// Serves one connection until it closes.
    async fn serve_connection(&self, mut stream: UnixStream) {
        loop {
            let request = tokio::select! {
                () = self.shutdown.cancelled() => return,
                request = receive::<PlaneRequest>(&mut stream) => request,
            };
            // The rules are about to be removed, or to become a successor's.
            if matches!(request, Ok(PlaneRequest::End | PlaneRequest::HandOver)) {
                self.custody.send_modify(|it| it.rules = None);
            }
            let next = match request {
                Ok(PlaneRequest::HandOver) => return self.hand_over(stream).await,
                Ok(request) => self.answer(request, &mut stream).await,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return,
                Err(error) => {
                    tracing::warn!(%error, "cannot read a message");
                    let response = PlaneResponse::Failed(error.to_string());
                    // The sender may have disconnected.
                    let _ = send(&mut stream, &response).await;
                    return;
                }
            };
            match next {
                Ok(Next::Listen) => {}
                Ok(Next::Close) | Err(_) => return,
            }
        }
    }

    async fn answer(&self, request: PlaneRequest, stream: &mut UnixStream) -> io::Result<Next> {
        let response = match request {
            PlaneRequest::Hello => PlaneResponse::Hello {
                generation: self.generation,
            },
            PlaneRequest::Hold(ports) => {
                let mut plane = self.plane.lock().await;
                let problems = plane.hold(&ports);
                PlaneResponse::Held {
                    held: plane.held(),
                    problems,
                }
            }
            PlaneRequest::Release(ports) => {
                self.plane.lock().await.release(&ports);
                PlaneResponse::Done
            }
            PlaneRequest::Name { upstreams, table } => {
                match self.plane.lock().await.name(&upstreams, &table).await {
                    Ok(problems) => PlaneResponse::Named { problems },
                    Err(error) => PlaneResponse::Failed(error.to_string()),
                }
            }
            PlaneRequest::Tunnel(desired) => {
                let tunneled = self.set_tunnel(desired.as_deref()).await;
                PlaneResponse::Tunneled {
                    problem: tunneled.err().map(|error| error_chain(&error)),
                }
            }
            PlaneRequest::HandOverTunnel(desired) => {
                let handover = self.plane.lock().await.hand_over_tunnel(&desired)?;
                if let Some(handover) = handover {
                    handover::send_tunnel(&*stream, &handover)?;
                    tracing::info!("handed the tunnel over to the new data plane");
                    return Ok(Next::Close);
                }
                PlaneResponse::Done
            }
            PlaneRequest::Fence(desired) => {
                self.plane.lock().await.fence(desired);
                PlaneResponse::Done
            }
            PlaneRequest::Thaw(desired) => {
                self.plane.lock().await.schedule_thaw(desired);
                PlaneResponse::Done
            }
            PlaneRequest::Sleep(desired) => {
                self.plane.lock().await.set_activation(&desired);
                PlaneResponse::Done
            }
            PlaneRequest::Rules(rules) => {
                self.custody.send_modify(|it| it.rules = Some(rules));
                PlaneResponse::Done
            }
            PlaneRequest::Callers => {
                PlaneResponse::Called(self.plane.lock().await.awaited_services())
            }
            PlaneRequest::Count => PlaneResponse::Counted(self.plane.lock().await.stats()),
            PlaneRequest::End if self.plane.lock().await.has_fence() => PlaneResponse::Done,
            PlaneRequest::Retire => {
                send(stream, &PlaneResponse::Done).await?;
                self.retire().await;
                return Ok(Next::Close);
            }
            PlaneRequest::End => {
                self.unlink_socket();
                self.plane.lock().await.close_dns().await;
                send(stream, &PlaneResponse::Done).await?;
                self.shutdown.cancel();
                return Ok(Next::Close);
            }
            PlaneRequest::HandOver => {
                PlaneResponse::Failed("unexpected handover request".to_owned())
            }
        };
        send(stream, &response).await?;
        Ok(Next::Listen)
    }

    /// Applies the tunnel's configuration. A host has only one tunnel, so that of another
    /// generation's process is taken over or ended first.
    async fn set_tunnel(&self, desired: Option<&DesiredTunnel>) -> Result<(), TunnelError> {
        let mut plane = self.plane.lock().await;
        if let Some(desired) = desired.filter(|_| !plane.has_tunnel()) {
            for other in self.other_sockets() {
                if let Some(handover) = take_tunnel(&other, desired).await {
                    plane.take_over_tunnel(desired, handover)?;
                }
            }
        }
        plane.tunnel(desired).await
    }

    fn other_sockets(&self) -> Vec<PathBuf> {
        let folder = self.path.parent();
        folder.map_or_else(Vec::new, |it| other_generation_sockets(it, self.generation))
    }

    async fn hand_over(&self, stream: UnixStream) {
        let sockets = self.plane.lock().await.share();
        let sent = match stream.into_std() {
            Ok(stream) => {
                tokio::task::spawn_blocking(move || handover::send_sockets(&stream, &sockets)).await
            }
            Err(error) => Ok(Err(error)),
        };
        match sent.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(()) => tracing::info!("handed the sockets over to the new data plane"),
            Err(error) => {
                tracing::warn!(%error, "cannot hand the sockets over to the new data plane")
            }
        }
    }

    async fn retire(&self) {
        self.unlink_socket();
        let mut plane = self.plane.lock().await;
        if tokio::time::timeout(DRAIN_TIMEOUT, plane.retire())
            .await
            .is_err()
        {
            tracing::warn!("closing connections that are still open");
        }
        self.shutdown.cancel();
    }

    fn unlink_socket(&self) {
        // From now on, a daemon finds only the successor's socket, if there is one.
        let _ = fs::remove_file(&self.path);
    }
}
