//! The client's transports: a Unix socket, TLS to a remote manager, SSH to another host, or an in-process pipe.

use std::path::Path;
use std::sync::Arc;

use swarmr_io::pipe::Pipe;
use swarmr_net_core::tls::TlsClient;
use tokio::net::{TcpStream, UnixStream};

use crate::managers::Managers;
use crate::ssh::{Ssh, SshAddress, SshManager};
use crate::{Client, ClientError};

/// Credentials for mutual TLS with remote managers. All fields are PEM.
pub struct Identity {
    pub ca: Vec<u8>,
    pub certificate: Vec<u8>,
    pub key: Vec<u8>,
}

impl std::fmt::Debug for Identity {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Identity").finish_non_exhaustive()
    }
}

/// Opens connections for a client that runs inside the daemon that it calls.
pub trait Connector: std::fmt::Debug + Send + Sync {
    fn open(&self) -> Pipe;
}

/// The transport to the server.
#[derive(Debug, Clone)]
pub(crate) enum Transport {
    Socket,
    Manager(Managers),
    Ssh(Arc<Ssh>),
    InProcess(Arc<dyn Connector>),
}

impl Client {
    /// Creates a client of a remote manager. The error names the part of `identity` that is
    /// unusable.
    pub fn remote(
        host: &str,
        port: u16,
        identity: &Identity,
        request_id: &str,
    ) -> Result<Self, String> {
        let tls_client = TlsClient::from_pem(&identity.ca, &identity.certificate, &identity.key);
        let tls_client = tls_client.map_err(|error| error.to_string())?;
        let address = format!("tcp://{host}:{port}");
        Ok(Self {
            transport: Transport::Manager(Managers::new(host, port, tls_client)),
            ..Self::new(Path::new(&address), request_id)
        })
    }

    /// Adds the hosts and ports of other managers, which a remote client uses if its own fails.
    #[must_use]
    pub fn with_fallbacks(mut self, addresses: impl IntoIterator<Item = (String, u16)>) -> Self {
        if let Transport::Manager(managers) = &mut self.transport {
            managers.addresses.extend(addresses);
        }
        self
    }

    /// Creates a client that runs `ssh` when it sends its first request. `show` receives ssh's messages.
    pub fn over_ssh(address: SshAddress, show: fn(&str), request_id: &str) -> Self {
        let name = address.to_string();
        Self {
            transport: Transport::Ssh(Arc::new(Ssh::new(address, show))),
            ..Self::new(Path::new(&name), request_id)
        }
    }

    /// Like [`Self::with_fallbacks`], for a client over SSH that has not logged in yet.
    #[must_use]
    pub fn with_ssh_fallbacks(mut self, managers: Vec<SshManager>) -> Self {
        if let Transport::Ssh(ssh) = &mut self.transport {
            *ssh = Arc::new(ssh.with_fallbacks(managers));
        }
        self
    }

    /// Returns whether the client last reached another manager than its own.
    pub fn uses_fallback(&self) -> bool {
        match &self.transport {
            Transport::Manager(managers) => managers.uses_fallback(),
            Transport::Ssh(ssh) => ssh.uses_fallback(),
            Transport::Socket | Transport::InProcess(_) => false,
        }
    }

    /// Returns whether the client has reached another host, so that a request needs no new login.
    pub async fn has_connected(&self) -> bool {
        match &self.transport {
            Transport::Manager(managers) => managers.has_connected(),
            Transport::Ssh(ssh) => ssh.is_logged_in().await,
            Transport::Socket | Transport::InProcess(_) => false,
        }
    }

    pub fn ssh_address(&self) -> Option<&SshAddress> {
        match &self.transport {
            Transport::Ssh(ssh) => Some(&ssh.address),
            _ => None,
        }
    }

    /// Like [`Self::ssh_address`], but that of the other manager if one has answered instead.
    pub fn reached_ssh_address(&self) -> Option<&SshAddress> {
        match &self.transport {
            Transport::Ssh(ssh) => Some(ssh.reached_address()),
            _ => None,
        }
    }

    /// Returns whether the client authenticates to a manager with a certificate.
    pub const fn uses_certificate(&self) -> bool {
        matches!(self.transport, Transport::Manager(_))
    }

    /// Creates an in-process client of this daemon.
    pub fn within(connector: Arc<dyn Connector>, request_id: &str) -> Self {
        Self {
            transport: Transport::InProcess(connector),
            ..Self::new(Path::new("this manager"), request_id)
        }
    }

    /// Returns the ID of the process that listens on the socket.
    pub async fn server_pid(&self) -> Option<i32> {
        let stream = self.connect_to_socket().await.ok()?;
        stream.peer_cred().ok()?.pid()
    }

    /// Logs in if the transport is SSH. This precedes a request's deadline, because ssh may prompt the
    /// user, and because a write has certainly not happened if it fails.
    pub(crate) async fn log_in(&self) -> Result<(), ClientError> {
        match &self.transport {
            Transport::Ssh(ssh) => ssh.log_in().await.map_err(|it| self.broken(false, it)),
            _ => Ok(()),
        }
    }

    /// Opens a TCP connection to a node. Over SSH, it comes from the daemon's host.
    pub async fn connect_to_port(&self, host: &str, port: u16) -> std::io::Result<Pipe> {
        if let Transport::Ssh(ssh) = &self.transport {
            let address = host.parse().map_err(std::io::Error::other)?;
            return ssh.connect_to_port(address, port).await;
        }
        Ok(Box::new(TcpStream::connect((host, port)).await?))
    }

    pub async fn connect(&self) -> Result<Pipe, ClientError> {
        let managers = match &self.transport {
            Transport::Socket => return Ok(Box::new(self.connect_to_socket().await?)),
            Transport::InProcess(connector) => return Ok(connector.open()),
            Transport::Ssh(ssh) => return self.connect_over_ssh(ssh).await,
            Transport::Manager(managers) => managers,
        };
        let connected = managers.connect().await;
        connected.map_err(|source| self.broken(false, source))
    }

    async fn connect_over_ssh(&self, ssh: &Ssh) -> Result<Pipe, ClientError> {
        let connected = ssh.connect_to_daemon().await;
        connected.map_err(|source| match source.kind() {
            std::io::ErrorKind::PermissionDenied => ClientError::NoPermission {
                socket: self.socket.clone(),
            },
            _ => self.broken(false, source),
        })
    }

    async fn connect_to_socket(&self) -> Result<UnixStream, ClientError> {
        UnixStream::connect(&self.socket).await.map_err(|source| {
            let socket = self.socket.clone();
            match source.kind() {
                std::io::ErrorKind::NotFound | std::io::ErrorKind::ConnectionRefused => {
                    ClientError::NotRunning { socket }
                }
                std::io::ErrorKind::PermissionDenied => ClientError::NoPermission { socket },
                _ => ClientError::Broken {
                    socket,
                    may_have_happened: false,
                    source,
                },
            }
        })
    }
}
