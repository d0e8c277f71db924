//! Port forwarding over SPDY. For each connection, the client opens a stream for the error and then
//! one for the data, with the same request ID.
//!
//! Kubernetes' clients implement no flow control. A pod that does not read therefore holds up all
//! connections of the request, which keeps the queues bounded.

use std::collections::BTreeMap;

use bytes::Bytes;
use swarmr_kube_model::Status;
use tokio::sync::mpsc::{self, Sender};
use tokio::task::{AbortHandle, JoinSet};

use super::{CONNECTIONS_MAX, Connect, forward_connection, parse_port};
use crate::pods::link::{Link, QUEUE};
use crate::pods::spdy::{self, Decoder, Encoder, Frame, ProtocolError};

struct Session {
    output: Sender<Bytes>,
    connect: Connect,
    encoder: Encoder,
    /// The error streams that have no data stream yet, by request ID.
    unpaired: BTreeMap<String, u32>,
    /// By the ID of the data stream.
    connections: BTreeMap<u32, Connection>,
    running: JoinSet<(u32, Result<(), Status>)>,
}

struct Connection {
    error_stream: u32,
    /// `None` once the client has closed its side.
    input: Option<Sender<Bytes>>,
    task: AbortHandle,
}

/// Returns when the client has left, or has broken the protocol.
pub(super) async fn serve(link: Link, connect: Connect) {
    let Link { mut input, output } = link;
    let mut decoder = Decoder::new();
    let mut session = Session {
        output,
        connect,
        encoder: Encoder::default(),
        unpaired: BTreeMap::new(),
        connections: BTreeMap::new(),
        running: JoinSet::new(),
    };
    loop {
        tokio::select! {
            bytes = input.recv() => {
                let Some(bytes) = bytes else { return };
                decoder.add(&bytes);
                if let Err(error) = session.receive(&mut decoder).await {
                    tracing::debug!(%error, "closing a port forwarding");
                    return session.send(spdy::protocol_error()).await;
                }
            }
            Some(ended) = session.running.join_next() => {
                if let Ok((stream, result)) = ended {
                    let error = result.err().map(|status| status.message);
                    session.close(stream, &error.unwrap_or_default()).await;
                }
            }
        }
    }
}

impl Session {
    async fn receive(&mut self, decoder: &mut Decoder) -> Result<(), ProtocolError> {
        while let Some(frame) = decoder.next_frame()? {
            match frame {
                Frame::Open { stream, headers } => {
                    if self.open(stream, &headers).await.is_none() {
                        self.send(spdy::refusal(stream)).await;
                    }
                }
                Frame::Data {
                    stream,
                    data,
                    is_last,
                } => self.deliver(stream, data, is_last).await,
                Frame::Reset { stream } => {
                    self.unpaired.retain(|_, it| *it != stream);
                    self.close(stream, "").await;
                }
                Frame::Ping(id) => self.send(spdy::ping(id)).await,
                Frame::Other => {}
            }
        }
        Ok(())
    }

    /// Accepts a stream, or returns `None`.
    async fn open(&mut self, stream: u32, headers: &BTreeMap<String, String>) -> Option<()> {
        let header = |name: &str| headers.get(name).map_or("", String::as_str);
        let port = parse_port(header("port")).ok()?;
        let request = header("requestid");
        let error_stream = match header("streamtype") {
            "error" if self.unpaired.len() + self.connections.len() < CONNECTIONS_MAX => {
                self.unpaired.insert(request.to_owned(), stream);
                None
            }
            "data" if !self.connections.contains_key(&stream) => {
                Some(self.unpaired.remove(request)?)
            }
            _ => return None,
        };
        let reply = self.encoder.reply(stream);
        self.send(reply).await;
        if let Some(error_stream) = error_stream {
            let (input, queued) = mpsc::channel(QUEUE);
            let wrap = move |data: &[u8]| spdy::data(stream, data, false);
            let forwarding =
                forward_connection((self.connect)(port), queued, self.output.clone(), wrap);
            let connection = Connection {
                error_stream,
                input: Some(input),
                task: self
                    .running
                    .spawn(async move { (stream, forwarding.await) }),
            };
            self.connections.insert(stream, connection);
        }
        Some(())
    }

    async fn deliver(&mut self, stream: u32, data: Bytes, is_last: bool) {
        let Some(connection) = self.connections.get_mut(&stream) else {
            return;
        };
        if let Some(input) = connection.input.as_ref().filter(|_| !data.is_empty()) {
            // The pod may have closed the connection.
            drop(input.send(data).await);
        }
        connection.input.take_if(|_| is_last);
    }

    /// Ends both streams of a connection. The client waits for that even after its own reset.
    async fn close(&mut self, stream: u32, error: &str) {
        if let Some(connection) = self.connections.remove(&stream) {
            connection.task.abort();
            if !error.is_empty() {
                self.send(spdy::data(connection.error_stream, error.as_bytes(), false))
                    .await;
            }
            for stream in [stream, connection.error_stream] {
                self.send(spdy::data(stream, &[], true)).await;
            }
        }
    }

    async fn send(&self, frame: Bytes) {
        // If the client has left, the input ends too.
        drop(self.output.send(frame).await);
    }
}
