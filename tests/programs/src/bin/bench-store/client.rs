//! A client for each of the stores. All use the same loop over persistent connections, and differ
//! only in the encoding of a write.

use std::net::SocketAddr;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use testhosts::{config_body, http};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};

use crate::grpc::Grpc;

/// Buffer size for a response, which is far smaller.
const RESPONSE_BYTES: usize = 4 << 10;
/// The value written to etcd, the same as the content of a Docker config.
const PAYLOAD: [u8; 256] = [0; 256];

/// The endpoint at which a manager accepts writes.
#[derive(Debug, Clone)]
pub(crate) enum Connection {
    /// Docker's API.
    Docker(PathBuf),
    Etcd(SocketAddr),
}

/// A connection.
pub(crate) enum Client {
    Docker {
        stream: UnixStream,
        response: Vec<u8>,
    },
    Etcd(Grpc<TcpStream>),
}

impl Client {
    pub(crate) async fn connect(endpoint: &Connection) -> Result<Self> {
        match endpoint {
            Connection::Docker(socket) => {
                let connected = UnixStream::connect(socket).await;
                let stream =
                    connected.with_context(|| format!("connect to {}", socket.display()))?;
                let response = Vec::with_capacity(RESPONSE_BYTES);
                Ok(Self::Docker { stream, response })
            }
            Connection::Etcd(address) => {
                let connected = TcpStream::connect(address).await;
                let stream = connected.with_context(|| format!("connect to {address}"))?;
                stream.set_nodelay(true)?;
                let calls = Grpc::begin(stream, "/etcdserverpb.KV/Put").await?;
                Ok(Self::Etcd(calls))
            }
        }
    }

    /// Writes a new object with this name, and returns once it is durable.
    pub(crate) async fn write(&mut self, name: &str) -> Result<()> {
        match self {
            Self::Docker { stream, response } => {
                let path = http::Api::path("/configs/create");
                let body = config_body(name);
                let mut request =
                    http::head("POST", &path, "docker", "application/json", body.len());
                request.extend_from_slice(&body);
                stream.write_all(&request).await?;
                response.clear();
                while !http::is_complete(response) {
                    let read = stream.read_buf(response).await?;
                    ensure!(read > 0, "the connection was closed without an answer");
                }
                let is_created = response.starts_with(b"HTTP/1.1 201 ");
                ensure!(is_created, "{}", String::from_utf8_lossy(response));
                Ok(())
            }
            Self::Etcd(calls) => calls.call(&put_request(name)).await,
        }
    }
}

/// Encodes etcd's `PutRequest` as protobuf: a key and a value, each with a tag, a length and the
/// bytes.
fn put_request(key: &str) -> Vec<u8> {
    let mut message = vec![0x0a, key.len() as u8];
    message.extend_from_slice(key.as_bytes());
    // 256 as a two-byte varint.
    message.extend_from_slice(&[0x12, 0x80, 0x02]);
    message.extend_from_slice(&PAYLOAD);
    message
}
