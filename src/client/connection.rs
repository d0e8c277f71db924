//! The client's transports: a Unix socket, TLS to a remote manager, or an in-process pipe.

use std::path::Path;
use std::sync::Arc;

use swarmr_io::pipe::Pipe;
use swarmr_net::tls::TlsClient;
use tokio::net::UnixStream;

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
    Manager(Manager),
    InProcess(Arc<dyn Connector>),
}

/// A remote manager.
#[derive(Debug, Clone)]
pub(crate) struct Manager {
    host: String,
    port: u16,
    tls_client: TlsClient,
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
        let manager = Manager {
            host: host.to_owned(),
            port,
            tls_client: tls_client.map_err(|error| error.to_string())?,
        };
        let address = format!("tcp://{host}:{port}");
        Ok(Self {
            transport: Transport::Manager(manager),
            ..Self::new(Path::new(&address), request_id)
        })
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

    pub async fn connect(&self) -> Result<Pipe, ClientError> {
        let manager = match &self.transport {
            Transport::Socket => return Ok(Box::new(self.connect_to_socket().await?)),
            Transport::InProcess(connector) => return Ok(connector.open()),
            Transport::Manager(manager) => manager,
        };
        let connected = manager.tls_client.call(&manager.host, manager.port).await;
        let stream = connected.map_err(|source| ClientError::Broken {
            socket: self.socket.clone(),
            may_have_happened: false,
            source,
        })?;
        Ok(Box::new(stream))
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
