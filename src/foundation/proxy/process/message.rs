//! The messages on the control socket: a length, JSON, and any sockets as `SCM_RIGHTS`.
//!
//! A new daemon talks to the previous release's process during an upgrade. New fields therefore
//! need defaults, and no variant may be renamed.

use std::collections::BTreeSet;
use std::io::{self};
use std::net::TcpListener;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use swarmr_os::subprocess::{receive_with_descriptors, send_with_descriptors};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, Interest};
use tokio::net::UnixStream;

use crate::{Config, Stats};

pub(super) const REQUEST_BYTES_MAX: u32 = 256 << 20;
/// Lower than the limit on requests, because the daemon does not trust the process.
pub(super) const RESPONSE_BYTES_MAX: u32 = 32 << 20;
const LENGTH_BYTES: usize = 4;

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    Hello,
    /// Comes with all the sockets to listen on. A retiring process ignores those.
    Configure(Arc<Config>),
    /// Is answered as soon as the activity differs from this one, or else after a second.
    Watch(Activity),
    Stats,
    /// Stop accepting, and exit once the open connections have ended.
    Retire,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    /// Comes with the sockets that the process listens on.
    Hello {
        identity: String,
        is_retiring: bool,
        /// The newest version of the configuration that the process understands.
        #[serde(default)]
        config_version: u32,
    },
    Configured {
        /// Counts the configurations that this process has received.
        serial: u64,
        problems: Vec<String>,
    },
    Activity(Activity),
    Stats(Stats),
    Retiring,
}

/// The facts that the daemon must learn without delay.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Activity {
    /// No request is in flight to a backend that was removed by the configuration with this serial
    /// number, or by an earlier one.
    pub(super) drained: u64,
    /// Of the backends that the configurations up to this serial number have removed, only the tasks in
    /// `draining` have requests in flight. 0 from a process of an earlier release.
    pub(super) listed: u64,
    pub(super) draining: BTreeSet<String>,
    /// The services for which requests are held until they have a backend.
    pub(super) waiting: BTreeSet<String>,
}

pub(super) async fn send(
    stream: &mut UnixStream,
    message: &impl Serialize,
    sockets: &[&TcpListener],
) -> io::Result<()> {
    let mut frame = vec![0; LENGTH_BYTES];
    serde_json::to_writer(&mut frame, message)?;
    let length = u32::try_from(frame.len() - LENGTH_BYTES).map_err(io::Error::other)?;
    frame[..LENGTH_BYTES].copy_from_slice(&length.to_be_bytes());
    let descriptors: Vec<BorrowedFd<'_>> = sockets.iter().map(|it| it.as_fd()).collect();
    let send_start = || send_with_descriptors(&*stream, &frame, &descriptors);
    let sent = stream.async_io(Interest::WRITABLE, send_start).await?;
    stream.write_all(&frame[sent..]).await
}

/// Reads one message of at most `limit` bytes, and the sockets that come with it.
pub(super) async fn receive<T: DeserializeOwned>(
    stream: &mut UnixStream,
    limit: u32,
) -> io::Result<(T, Vec<TcpListener>)> {
    let mut header = [0; LENGTH_BYTES];
    let mut sockets = Vec::new();
    // The sockets are attached to the first byte.
    let receive_start = || receive_with_descriptors(&*stream, &mut header, &mut sockets);
    let filled = stream.async_io(Interest::READABLE, receive_start).await?;
    stream.read_exact(&mut header[filled..]).await?;
    let length = u32::from_be_bytes(header);
    if length > limit {
        let why = format!("a message of {length} bytes exceeds the limit of {limit}");
        return Err(io::Error::new(io::ErrorKind::InvalidData, why));
    }
    let mut body = vec![0; length as usize];
    stream.read_exact(&mut body).await?;
    // serde's own message could quote a private key.
    let message = serde_json::from_slice(&body).map_err(|error| {
        let why = format!("unreadable message at byte {}", error.column());
        io::Error::new(io::ErrorKind::InvalidData, why)
    })?;
    Ok((
        message,
        sockets.into_iter().map(TcpListener::from).collect(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sockets_arrive_with_their_own_message() {
        let (mut near, mut far) = UnixStream::pair().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        // Larger than the socket's buffer, so that it is written in parts.
        let long = "x".repeat(4 << 20);
        let sending = async {
            send(&mut near, &"first", &[]).await.unwrap();
            send(&mut near, &long, &[&listener]).await.unwrap();
            send(&mut near, &"last", &[]).await.unwrap();
        };
        let receiving = async {
            let mut received = Vec::new();
            for _ in 0..3 {
                let (text, sockets) = receive::<String>(&mut far, u32::MAX).await.unwrap();
                let addresses = sockets.iter().map(|it| it.local_addr().unwrap());
                received.push((text.len(), addresses.collect::<Vec<_>>()));
            }
            received
        };
        let ((), received) = tokio::join!(sending, receiving);
        let address = listener.local_addr().unwrap();
        let expected = [(5, vec![]), (long.len(), vec![address]), (4, vec![])];
        assert_eq!(received, expected);
    }

    #[tokio::test]
    async fn bad_messages_are_refused_without_being_quoted() {
        for (limit, expected) in [(5, "exceeds the limit of 5"), (99, "unreadable message")] {
            let (mut near, mut far) = UnixStream::pair().unwrap();
            send(&mut near, &"private key", &[]).await.unwrap();
            let error = receive::<Request>(&mut far, limit).await.unwrap_err();
            let text = error.to_string();
            assert!(text.contains(expected) && !text.contains("key"), "{text}");
        }
    }
}
