//! The proxy process: its startup, and the server on its control socket.

use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::fd::OwnedFd;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use rustix::fs::{Mode, OFlags, fstat};
use tokio::net::{UnixListener, UnixStream};
use tokio::sync::{Mutex, watch};
use tokio::time::{sleep, timeout};
use tokio_util::sync::{CancellationToken, DropGuard};
use tokio_util::task::TaskTracker;

use super::launch::IDENTITY_VARIABLE;
use super::message::{Activity, REQUEST_BYTES_MAX, Request, Response, receive, send};
use super::{folder, privileges};
use crate::tls::seed_random_generator;
use crate::{Config, Proxy, comparison, readiness};

/// How long a replaced process may keep its connections. It runs code that may lack security fixes.
const RETIRE_TIMEOUT: Duration = Duration::from_secs(3600);
/// The longest delay of the response to [`Request::Watch`], which thus serves as a heartbeat.
const HEARTBEAT: Duration = Duration::from_secs(1);
/// Interval between checks that the control socket still exists.
const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Longer than a restart of the daemon.
const DAEMON_ABSENT_AFTER: Duration = Duration::from_secs(15);
const CONNECTIONS_MAX: usize = 16;
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The socket on which the process waits for a daemon.
#[derive(Debug)]
pub struct ControlSocket {
    listener: std::os::unix::net::UnixListener,
    /// The socket's file, which the process cannot reach by its path.
    file: OwnedFd,
}

/// Detaches this process from the daemon, binds its control socket in `folder`, and drops all
/// privileges. Must be called before any thread is started.
pub fn prepare(folder: &Path) -> io::Result<ControlSocket> {
    // Signals to the daemon's terminal must not reach this process. The call fails only for the
    // leader of a process group, which a daemon's child never is.
    let _ = nix::unistd::setsid();
    let path = folder::socket_of(folder, std::process::id());
    let listener = folder::listen(folder, &path)
        .map_err(|error| with_context(&format!("cannot listen on {}", path.display()), &error))?;
    listener.set_nonblocking(true)?;
    let file = rustix::fs::open(&path, OFlags::PATH | OFlags::CLOEXEC, Mode::empty())?;
    privileges::drop_all().map_err(|error| with_context("cannot drop privileges", &error))?;
    Ok(ControlSocket { listener, file })
}

fn with_context(what: &str, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{what}: {error}"))
}

/// Serves until the process has been retired and its connections have ended, or until its control
/// socket is deleted.
pub async fn serve(socket: ControlSocket) -> io::Result<()> {
    let listener = UnixListener::from_std(socket.listener)?;
    let server = Server {
        proxy: Proxy::new(),
        identity: std::env::var(IDENTITY_VARIABLE).unwrap_or_default(),
        listeners: Mutex::default(),
        serving: TaskTracker::new(),
        retiring: CancellationToken::new(),
        configured: watch::Sender::new(0),
        draining: watch::Sender::default(),
        readiness: watch::Sender::default(),
        has_daemon: watch::Sender::new(false),
    };
    tokio::select! {
        () = server.accept(listener) => {}
        () = server.track_draining() => {}
        () = server.check_without_daemon() => {}
        () = comparison::run(&server.readiness) => {}
        () = server.wait_until_retired() => {}
        () = wait_until_deleted(&socket.file) => {
            tracing::warn!("the proxy's control socket was deleted; exiting");
        }
    }
    Ok(())
}

/// Waits until `file` is deleted. No daemon can find the process after that, and it would keep the
/// ports from its replacement.
async fn wait_until_deleted(file: &OwnedFd) {
    while !fstat(file).is_ok_and(|stat| stat.st_nlink == 0) {
        sleep(SOCKET_CHECK_INTERVAL).await;
    }
}

struct Server {
    proxy: Proxy,
    identity: String,
    /// Locked for the whole of a reconfiguration, so that two cannot interleave.
    listeners: Mutex<Vec<Listener>>,
    /// One task per listener, which ends with its last connection.
    serving: TaskTracker,
    retiring: CancellationToken,
    /// The serial number of the configuration in effect.
    configured: watch::Sender<u64>,
    /// All of the activity but `waiting`.
    draining: watch::Sender<Activity>,
    readiness: watch::Sender<readiness::Status>,
    /// Whether any control connection is open.
    has_daemon: watch::Sender<bool>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    Http,
    Https,
    Readiness,
}

/// A socket on which connections are accepted until this is dropped.
struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    purpose: Purpose,
    _stop: DropGuard,
}

impl Server {
    /// Serves the daemon's connections in this task, so that they do not queue behind requests.
    async fn accept(&self, listener: UnixListener) {
        let mut connections = FuturesUnordered::new();
        loop {
            let has_daemon = !connections.is_empty();
            self.has_daemon
                .send_if_modified(|known| std::mem::replace(known, has_daemon) != has_daemon);
            tokio::select! {
                Some(()) = connections.next() => {}
                accepted = listener.accept(), if connections.len() < CONNECTIONS_MAX => {
                    match accepted {
                        Ok((stream, _)) => connections.push(self.serve_connection(stream)),
                        Err(_) => sleep(ACCEPT_PAUSE).await,
                    }
                }
            }
        }
    }

    async fn serve_connection(&self, mut stream: UnixStream) {
        loop {
            match self.handle_request(&mut stream).await {
                Ok(()) => {}
                Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                    return tracing::error!(%error, "cannot read a message from the daemon");
                }
                Err(error) => return tracing::debug!(%error, "a control connection has ended"),
            }
        }
    }

    async fn handle_request(&self, stream: &mut UnixStream) -> io::Result<()> {
        let (request, sockets) = receive::<Request>(stream, REQUEST_BYTES_MAX).await?;
        let response = match request {
            Request::Hello => return self.send_hello(stream).await,
            Request::Configure(config) => self.configure(config, sockets).await?,
            Request::Watch(known) => Response::Activity(self.next_activity(&known).await),
            Request::Stats => Response::Stats(self.proxy.stats()),
            Request::Retire => {
                let mut listeners = self.listeners.lock().await;
                listeners.clear();
                self.retiring.cancel();
                Response::Retiring
            }
        };
        send(stream, &response, &[]).await
    }

    async fn send_hello(&self, stream: &mut UnixStream) -> io::Result<()> {
        let listeners = self.listeners.lock().await;
        let sockets: Vec<_> = listeners.iter().map(|it| &it.socket).collect();
        let hello = Response::Hello {
            identity: self.identity.clone(),
            is_retiring: self.retiring.is_cancelled(),
            config_version: crate::config::VERSION,
        };
        send(stream, &hello, &sockets).await
    }

    async fn configure(
        &self,
        config: Arc<Config>,
        sockets: Vec<TcpListener>,
    ) -> io::Result<Response> {
        let mut listeners = self.listeners.lock().await;
        let proxy = self.proxy.clone();
        let https_port = config.https_port;
        let readiness = config.readiness.clone();
        let ready_port = config.ready_port();
        let purpose_of = move |port| match port {
            _ if Some(port) == ready_port => Purpose::Readiness,
            _ if port == https_port => Purpose::Https,
            _ => Purpose::Http,
        };
        // Seeding, and loading many keys, take long enough to delay requests and the heartbeat.
        let apply = move || {
            seed_random_generator();
            proxy.configure(Arc::unwrap_or_clone(config))
        };
        let mut problems = tokio::task::spawn_blocking(apply).await?;
        self.readiness.send_modify(|status| {
            // A port that is about to close keeps its last answer.
            match readiness {
                Some(readiness) => status.settings = readiness,
                None => status.settings.port = 0,
            }
            status.is_daemon_stopped = false;
            status.has_failed_check = false;
        });
        let mut unwanted = std::mem::take(&mut *listeners);
        for socket in sockets
            .into_iter()
            .filter(|_| !self.retiring.is_cancelled())
        {
            match self.listen(socket, purpose_of, &mut unwanted) {
                Ok(listener) => listeners.push(listener),
                Err(error) => problems.push(format!("cannot accept connections: {error}")),
            }
        }
        self.configured.send_modify(|serial| *serial += 1);
        let serial = *self.configured.borrow();
        Ok(Response::Configured { serial, problems })
    }

    /// Starts accepting on `socket`, or takes its listener out of `known` if it already does.
    fn listen(
        &self,
        socket: TcpListener,
        purpose_of: impl Fn(u16) -> Purpose,
        known: &mut Vec<Listener>,
    ) -> io::Result<Listener> {
        let address = socket.local_addr()?;
        let purpose = purpose_of(address.port());
        let is_same = |it: &Listener| (it.address, it.purpose) == (address, purpose);
        if let Some(position) = known.iter().position(is_same) {
            return Ok(known.swap_remove(position));
        }
        let accepting = tokio::net::TcpListener::from_std(socket.try_clone()?)?;
        let proxy = self.proxy.clone();
        let stop = CancellationToken::new();
        let guard = stop.clone().drop_guard();
        let status = self.readiness.subscribe();
        self.serving.spawn(async move {
            match purpose {
                Purpose::Http => proxy.serve(accepting, false, stop).await,
                Purpose::Https => proxy.serve(accepting, true, stop).await,
                Purpose::Readiness => readiness::serve(accepting, status, stop).await,
            }
        });
        Ok(Listener {
            socket,
            address,
            purpose,
            _stop: guard,
        })
    }

    async fn next_activity(&self, known: &Activity) -> Activity {
        let mut draining = self.draining.subscribe();
        let mut waiting = self.proxy.waiting();
        let current = || Activity {
            waiting: self.proxy.waiting().borrow().clone(),
            ..self.draining.borrow().clone()
        };
        waiting.mark_unchanged();
        if current() == *known {
            tokio::select! {
                Ok(()) = draining.changed() => {}
                Ok(()) = waiting.changed() => {}
                () = sleep(HEARTBEAT) => {}
            }
        }
        current()
    }

    async fn track_draining(&self) {
        let mut configured = self.configured.subscribe();
        loop {
            let serial = *configured.borrow_and_update();
            let (tasks, changed) = self.proxy.endpoints().draining();
            self.draining.send_modify(|activity| {
                if tasks.is_empty() {
                    activity.drained = serial;
                }
                activity.listed = serial;
                activity.draining = tasks;
            });
            tokio::select! {
                Ok(()) = configured.changed() => {}
                () = changed => {}
            }
        }
    }

    /// Takes over the score once the daemon is absent. The next daemon's configuration ends that.
    async fn check_without_daemon(&self) {
        let mut has_daemon = self.has_daemon.subscribe();
        while has_daemon.wait_for(|it| !it).await.is_ok() {
            let undelivered = self.proxy.undelivered_requests();
            let check = async {
                sleep(DAEMON_ABSENT_AFTER).await;
                let resolver = self.readiness.borrow().settings.resolver;
                loop {
                    let mut has_failed = self.proxy.undelivered_requests() != undelivered;
                    if let Some(resolver) = resolver {
                        has_failed |= comparison::is_gone(resolver).await;
                    }
                    self.readiness.send_modify(|status| {
                        status.is_daemon_stopped = true;
                        status.has_failed_check = has_failed;
                    });
                    sleep(HEARTBEAT).await;
                }
            };
            tokio::select! {
                () = check => {}
                _ = has_daemon.wait_for(|it| *it) => {}
            }
        }
    }

    async fn wait_until_retired(&self) {
        self.retiring.cancelled().await;
        self.serving.close();
        tracing::info!("the proxy accepts no more connections, and exits when its last one ends");
        if timeout(RETIRE_TIMEOUT, self.serving.wait()).await.is_err() {
            tracing::warn!("closing the connections that are still open");
        }
    }
}
