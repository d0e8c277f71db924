//! The transport to a daemon's socket on another host, through the user's own `ssh`.
//!
//! A client logs in once, before its first request. `ssh` runs `swarmr ssh-relay` on the host, and
//! `relay` carries all connections over that one command. `login` falls back to ssh's forwarding on a
//! host whose swarmr has no relay. `failover` tries the cluster's other managers.

mod address;
mod directory;
mod failover;
mod login;
mod relay;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use swarmr_io::pipe::Pipe;
use tokio::net::TcpStream;
use tokio::sync::Mutex;

pub use self::address::{SshAddress, SshAddressError};
pub use self::directory::socket_directory;
pub use self::failover::SshManager;
use self::login::{Channel, LoginError, Session};
pub use self::relay::serve_relay;

/// The pause after a failed login. Hosts lock out clients that fail several times in quick succession.
const RETRY_DELAY: Duration = Duration::from_secs(10);

/// The login that all copies of a client share.
#[derive(Debug)]
pub(crate) struct Ssh {
    pub(crate) address: SshAddress,
    others: Vec<SshManager>,
    /// The host of the last login: 0 for `address`, and from 1 on for `others`.
    position: AtomicUsize,
    show: fn(&str),
    state: Mutex<State>,
}

#[derive(Debug)]
enum State {
    New,
    LoggedIn(Box<Session>),
    Failed { error: Arc<LoginError>, at: Instant },
}

impl Ssh {
    pub(crate) fn new(address: SshAddress, show: fn(&str)) -> Self {
        Self {
            address,
            others: Vec::new(),
            position: AtomicUsize::new(0),
            show,
            state: Mutex::new(State::New),
        }
    }

    /// Returns a new login, which tries `others` if this one's daemon does not respond.
    pub(crate) fn with_fallbacks(&self, others: Vec<SshManager>) -> Self {
        Self {
            others,
            ..Self::new(self.address.clone(), self.show)
        }
    }

    pub(crate) fn uses_fallback(&self) -> bool {
        self.position.load(Ordering::Relaxed) != 0
    }

    pub(crate) fn reached_address(&self) -> &SshAddress {
        match self.position.load(Ordering::Relaxed) {
            0 => &self.address,
            position => &self.others[position - 1].address,
        }
    }

    pub(crate) async fn is_logged_in(&self) -> bool {
        match &mut *self.state.lock().await {
            State::LoggedIn(session) => session.is_open(),
            State::New | State::Failed { .. } => false,
        }
    }

    /// Logs in, unless a session is open.
    pub(crate) async fn log_in(&self) -> io::Result<()> {
        self.channel().await.map(drop)
    }

    pub(crate) async fn connect_to_daemon(&self) -> io::Result<Pipe> {
        let connected = self.channel().await?.connect_to_daemon().await;
        connected.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionRefused => io::Error::other(format!(
                "nothing is listening on {} there; start the daemon, or add its socket's path to the address",
                self.address.socket()
            )),
            _ => error,
        })
    }

    /// Connects from the host, because this computer may reach only its SSH port.
    pub(crate) async fn connect_to_port(&self, address: IpAddr, port: u16) -> io::Result<Pipe> {
        let target = SocketAddr::new(address, port);
        let stream = match self.channel().await? {
            Channel::Relay(relay) => return relay.connect(&target.to_string()).await,
            // Without a relay, the connection has to come from here.
            Channel::Forwarded(_) if address.is_loopback() => {
                TcpStream::connect((self.address.host(), port)).await?
            }
            Channel::Forwarded(_) => TcpStream::connect(target).await?,
        };
        Ok(Box::new(stream))
    }

    async fn channel(&self) -> io::Result<Channel> {
        let mut state = self.state.lock().await;
        match &mut *state {
            State::LoggedIn(session) => {
                if session.is_open() {
                    return Ok(session.channel.clone());
                }
            }
            State::Failed { error, at } if at.elapsed() < RETRY_DELAY => {
                return Err(io::Error::other(Arc::clone(error)));
            }
            State::New | State::Failed { .. } => {}
        }
        // Boxed, so that the future of every request does not grow by this one.
        match Box::pin(failover::log_in(&self.address, &self.others, self.show)).await {
            Ok((session, position)) => {
                self.position.store(position, Ordering::Relaxed);
                let channel = session.channel.clone();
                *state = State::LoggedIn(Box::new(session));
                Ok(channel)
            }
            Err(error) => {
                let error = Arc::new(error);
                *state = State::Failed {
                    error: Arc::clone(&error),
                    at: Instant::now(),
                };
                Err(io::Error::other(error))
            }
        }
    }
}
