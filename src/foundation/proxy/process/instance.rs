//! The daemon's connections to one proxy process, which may die or hang at any time.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tokio::io::AsyncReadExt as _;
use tokio::net::UnixStream;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout};
use tokio_util::task::AbortOnDropHandle;

use super::folder;
use super::message::{Activity, RESPONSE_BYTES_MAX, Request, Response, receive, send};
use super::ports::Ports;
use crate::{Config, Stats};

/// Deadline for a response that takes no work. A process that misses it counts as hung.
const DEADLINE: Duration = Duration::from_secs(5);
/// Deadline for the other responses. The heartbeat detects a hung process sooner.
const WORK_DEADLINE: Duration = Duration::from_secs(30);
/// How long a killed process may take to close its sockets.
const EXIT_DEADLINE: Duration = Duration::from_secs(2);
const OUTDATED: &str = "the proxy process is of an older release, so it refuses the PROXY protocol, and routes \
                        with newer options answer 503 until it is replaced";

#[derive(Debug)]
pub(super) struct Instance {
    pub(super) socket: PathBuf,
    pub(super) identity: String,
    pub(super) is_retiring: bool,
    config_version: u32,
    /// When this daemon started or adopted it.
    pub(super) since: Instant,
    /// `None` after a request has failed.
    control: Option<UnixStream>,
    applied: Option<Applied>,
    /// Closed when the process has died or hangs.
    activity: watch::Receiver<Activity>,
    _watching: AbortOnDropHandle<()>,
}

/// The last configuration that the process has accepted from this daemon.
#[derive(Debug)]
struct Applied {
    config: Arc<Config>,
    addresses: Vec<SocketAddr>,
    serial: u64,
    problems: Vec<String>,
}

impl Instance {
    /// Connects to the process at `socket`, and adds its listening sockets to `ports`. A process
    /// that does not respond is killed. `changed` is notified of its activity and of its end.
    pub(super) async fn connect(
        socket: PathBuf,
        ports: &mut Ports,
        changed: Arc<Notify>,
    ) -> io::Result<Self> {
        let handshake = async {
            let mut control = folder::connect(&socket).await?;
            let watching = folder::connect(&socket).await?;
            match exchange(&mut control, &Request::Hello, &[], DEADLINE).await? {
                (
                    Response::Hello {
                        identity,
                        is_retiring,
                        config_version,
                    },
                    sockets,
                ) => {
                    ports.adopt(sockets);
                    Ok((control, watching, identity, is_retiring, config_version))
                }
                _ => Err(unexpected()),
            }
        };
        let (control, watching, identity, is_retiring, config_version) = match handshake.await {
            Ok(result) => result,
            Err(error) => {
                kill_process(&socket).await;
                return Err(error);
            }
        };
        let (sender, activity) = watch::channel(Activity::default());
        let watching = tokio::spawn(watch_activity(watching, socket.clone(), sender, changed));
        Ok(Self {
            socket,
            identity,
            is_retiring,
            config_version,
            since: Instant::now(),
            control: Some(control),
            applied: None,
            activity,
            _watching: AbortOnDropHandle::new(watching),
        })
    }

    pub(super) fn is_alive(&self) -> bool {
        self.control.is_some() && self.activity.has_changed().is_ok()
    }

    pub(super) fn is_accepting(&self) -> bool {
        self.is_alive() && !self.is_retiring
    }

    /// Returns whether the requests to all backends that were removed so far have ended.
    pub(super) fn is_drained(&self) -> bool {
        let drained = self.activity.borrow().drained;
        self.applied.as_ref().is_some_and(|it| drained >= it.serial)
    }

    /// Returns whether [`Self::draining`] covers all backends that were removed so far.
    pub(super) fn is_draining_list_current(&self) -> bool {
        let listed = self.activity.borrow().listed;
        self.is_drained() || self.applied.as_ref().is_some_and(|it| listed >= it.serial)
    }

    pub(super) fn draining(&self) -> impl Iterator<Item = String> + use<> {
        self.activity.borrow().draining.clone().into_iter()
    }

    pub(super) fn waiting(&self) -> impl Iterator<Item = String> + use<> {
        self.activity.borrow().waiting.clone().into_iter()
    }

    pub(super) fn problems(&self) -> &[String] {
        self.applied.as_ref().map_or(&[], |it| &it.problems)
    }

    /// Sends the configuration and the listening sockets, unless the process has them.
    pub(super) async fn configure(&mut self, config: &Arc<Config>, ports: &Ports) {
        let sockets = ports.sockets().iter().filter(|(address, _)| {
            !self.is_retiring && config.may_pass_port(address.port(), self.config_version)
        });
        let (addresses, sockets): (Vec<SocketAddr>, Vec<&TcpListener>) =
            sockets.map(|(address, socket)| (*address, socket)).unzip();
        let is_same = |it: &Applied| Arc::ptr_eq(&it.config, config) && it.addresses == addresses;
        if self.applied.as_ref().is_some_and(is_same) {
            return;
        }
        let reduced = config.for_version(self.config_version);
        let outdated = reduced.is_some().then(|| OUTDATED.to_owned());
        let request = Request::Configure(reduced.map_or_else(|| config.clone(), Arc::new));
        let accept = |response| match response {
            Response::Configured { serial, problems } => Some((serial, problems)),
            _ => None,
        };
        let configured = self.request(&request, &sockets, accept).await;
        self.applied = configured.map(|(serial, problems)| Applied {
            config: config.clone(),
            addresses,
            serial,
            problems: outdated.into_iter().chain(problems).collect(),
        });
    }

    pub(super) async fn retire(&mut self) {
        if !std::mem::replace(&mut self.is_retiring, true) {
            let accept = |response| matches!(response, Response::Retiring).then_some(());
            self.request(&Request::Retire, &[], accept).await;
        }
    }

    pub(super) async fn stats(&mut self) -> Option<Stats> {
        let accept = |response| match response {
            Response::Stats(stats) => Some(stats),
            _ => None,
        };
        self.request(&Request::Stats, &[], accept).await
    }

    pub(super) async fn kill(&mut self) {
        self.control = None;
        kill_process(&self.socket).await;
    }

    /// Sends a request. If it fails, kills the process, because one that cannot be configured would
    /// keep sending requests to removed backends.
    async fn request<T>(
        &mut self,
        request: &Request,
        sockets: &[&TcpListener],
        accept: impl FnOnce(Response) -> Option<T>,
    ) -> Option<T> {
        let response = exchange(self.control.as_mut()?, request, sockets, WORK_DEADLINE).await;
        let accepted = response.and_then(|(response, _)| accept(response).ok_or_else(unexpected));
        if let Err(error) = &accepted {
            // A retired process exits without notice.
            if !self.is_retiring {
                tracing::warn!(%error, "a request to the proxy process failed");
            }
            self.kill().await;
        }
        accepted.ok()
    }
}

/// Publishes the activity of a process until it dies or hangs.
async fn watch_activity(
    mut stream: UnixStream,
    socket: PathBuf,
    activity: watch::Sender<Activity>,
    changed: Arc<Notify>,
) {
    loop {
        let request = Request::Watch(activity.borrow().clone());
        let next = match exchange(&mut stream, &request, &[], DEADLINE).await {
            Ok((Response::Activity(next), _)) => next,
            Err(error) if error.kind() == io::ErrorKind::TimedOut => {
                tracing::warn!(%error, socket = %socket.display(), "killing a hung proxy process");
                break;
            }
            _ => break,
        };
        if *activity.borrow() != next {
            activity.send_replace(next);
            changed.notify_one();
        }
    }
    kill_process(&socket).await;
    drop(activity);
    changed.notify_one();
}

async fn exchange(
    stream: &mut UnixStream,
    request: &Request,
    sockets: &[&TcpListener],
    deadline: Duration,
) -> io::Result<(Response, Vec<TcpListener>)> {
    let response = timeout(deadline, async {
        send(stream, request, sockets).await?;
        receive(stream, RESPONSE_BYTES_MAX).await
    });
    response.await.unwrap_or_else(|_| {
        let why = format!("no response within {} s", deadline.as_secs());
        Err(io::Error::new(io::ErrorKind::TimedOut, why))
    })
}

/// Kills the process that listens on `socket`, if there is one, and removes the socket. The ID comes
/// from a fresh connection, because a remembered one may belong to another process by now.
async fn kill_process(socket: &Path) {
    if let Ok(mut stream) = folder::connect(socket).await
        && let Ok(credentials) = stream.peer_cred()
        // The ID is 0 for a process in another PID namespace, and 0 means this process's group.
        && let Some(pid) = credentials.pid().filter(|pid| *pid > 0)
        && kill(Pid::from_raw(pid), Signal::SIGKILL).is_ok()
    {
        // Whatever the result, there is nothing more to try.
        let _ = timeout(EXIT_DEADLINE, stream.read_u8()).await;
    }
    folder::remove(socket);
}

fn unexpected() -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, "unexpected response")
}
