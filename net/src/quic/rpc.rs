//! Remote calls: one framed request and one framed response. A stream carries one call at a time,
//! so no call waits for another. A client that leaves the stream open may use it for its next call.

use std::future::Future;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::FutureExt as _;
use parking_lot::Mutex;
use quinn::{ReadError, RecvStream, SendStream, VarInt, WriteError};
use thiserror::Error;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::connection::{Connection, ConnectionLost, Peer};
use super::dial::DialError;
use super::frame::{self, TooLarge};

/// Deadline for the client to send a request, and to read the response.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_READ_BYTES: usize = 64 << 10;

/// Maximum number of open streams that a connection keeps between calls. Each counts against the
/// server's limit of concurrent calls.
const MAX_IDLE_STREAMS: usize = 4;

/// Stream error codes, which are part of the protocol.
const TOO_LARGE: VarInt = VarInt::from_u32(1);
const UNREADABLE: VarInt = VarInt::from_u32(2);

/// A call failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum CallError {
    /// Nothing was sent, so the call can be retried immediately.
    #[error("the connection was lost before the request was sent")]
    NotSent(#[source] ConnectionLost),
    /// The request may or may not have been carried out.
    #[error("the connection was lost while waiting for the response")]
    Lost(#[source] ConnectionLost),
    /// The request may or may not have been carried out.
    #[error("no response within {within:?}")]
    Timeout { within: Duration },
    #[error("request of {got} bytes exceeds the peer's limit")]
    RequestTooLarge { got: usize },
    #[error("response of {got} bytes exceeds the limit of {allowed}")]
    AnswerTooLarge { got: usize, allowed: usize },
    /// The peer's handler failed. The request may have been carried out.
    #[error("the other node aborted the request without sending a response")]
    GivenUp,
    /// Dialling failed, so nothing was sent. Only [`super::Pool::call`] returns this error.
    #[error("there is no connection to the node")]
    NoConnection(#[source] DialError),
}

/// What becomes of a stream after a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stream {
    Finished,
    KeptOpen,
}

/// The streams of a connection that wait for another call.
#[derive(Debug, Default)]
pub(super) struct IdleStreams(Mutex<Vec<(SendStream, RecvStream)>>);

/// A request or a response.
struct Message {
    bytes: Bytes,
    stream: Stream,
}

impl IdleStreams {
    fn take(&self) -> Option<(SendStream, RecvStream)> {
        self.0.lock().pop()
    }

    fn keep(&self, send: SendStream, receive: RecvStream) {
        let mut idle = self.0.lock();
        if idle.len() < MAX_IDLE_STREAMS {
            idle.push((send, receive));
        }
    }
}

impl CallError {
    /// Returns whether the request was certainly not executed.
    pub fn was_not_carried_out(&self) -> bool {
        matches!(
            self,
            Self::NotSent(_) | Self::NoConnection(_) | Self::RequestTooLarge { .. }
        )
    }
}

/// Sends a request and waits for the response, for at most `deadline`. A response of more than
/// `max_response` bytes is refused without being read.
pub async fn call(
    connection: &Connection,
    request: Bytes,
    deadline: Duration,
    max_response: usize,
) -> Result<Bytes, CallError> {
    let stream = Stream::Finished;
    call_with(connection, request, stream, deadline, max_response).await
}

/// Like [`call`]. With [`Stream::KeptOpen`], the request may be carried out twice.
pub(super) async fn call_with(
    connection: &Connection,
    request: Bytes,
    stream: Stream,
    deadline: Duration,
    max_response: usize,
) -> Result<Bytes, CallError> {
    let response = async {
        if stream == Stream::KeptOpen
            && let Some((send, receive)) = connection.idle_streams().take()
        {
            let bytes = request.clone();
            let request = Message { bytes, stream };
            match send_request(connection, send, receive, request, max_response).await {
                // A server of an older release ends a stream after one call, and its notice may
                // have been late.
                Err(CallError::GivenUp) => {}
                outcome => return outcome,
            }
        }
        let (send, receive) = connection.open_bi().await.map_err(CallError::NotSent)?;
        let bytes = request;
        let request = Message { bytes, stream };
        send_request(connection, send, receive, request, max_response).await
    };
    timeout(deadline, response)
        .await
        .unwrap_or(Err(CallError::Timeout { within: deadline }))
}

/// Serves calls until the connection closes, and returns the reason.
///
/// At most `limit_concurrent` handlers run at once, and further calls wait. Requests of more than
/// `max_request` bytes are refused without being read. Running handlers are dropped when this
/// returns or is dropped.
pub async fn serve_calls<H, F>(
    connection: Connection,
    limit_concurrent: usize,
    max_request: usize,
    handler: H,
) -> ConnectionLost
where
    H: Fn(Arc<Peer>, Bytes) -> F + Send + Sync + 'static,
    F: Future<Output = Bytes> + Send + 'static,
{
    let handler = Arc::new(handler);
    let permits = Arc::new(Semaphore::new(limit_concurrent.max(1)));
    let mut running = JoinSet::new();
    loop {
        let permit = tokio::select! {
            permit = Arc::clone(&permits).acquire_owned() => permit,
            lost = connection.closed() => return lost,
        };
        let permit = permit.expect("the semaphore is never closed");
        while running.try_join_next().is_some() {}
        let (send, receive) = match connection.accept_bi().await {
            Ok(stream) => stream,
            Err(lost) => return lost,
        };
        let handler = Arc::clone(&handler);
        let peer = Arc::clone(connection.peer());
        running.spawn(async move {
            let handler = move |request| handler(Arc::clone(&peer), request);
            handle_calls(send, receive, max_request, handler).await;
            drop(permit);
        });
    }
}

async fn send_request(
    connection: &Connection,
    mut send: SendStream,
    mut receive: RecvStream,
    request: Message,
    max_response: usize,
) -> Result<Bytes, CallError> {
    let got = request.bytes.len();
    let may_keep = request.stream == Stream::KeptOpen;
    let lost = || connection.lost().unwrap_or(ConnectionLost::Here);
    match write(&mut send, request).await {
        Ok(()) => {}
        // A server may respond or refuse before it has read everything. Its response is on the
        // other half of the stream.
        Err(TransferError::Stopped) => {}
        Err(TransferError::TooLarge { .. }) => return Err(CallError::RequestTooLarge { got }),
        Err(_) => return Err(CallError::Lost(lost())),
    }
    let response = read(&mut receive, BytesMut::new(), max_response)
        .await
        .map_err(|error| match error {
            TransferError::TooLarge { got } => CallError::AnswerTooLarge {
                got,
                allowed: max_response,
            },
            TransferError::Reset(TOO_LARGE) => CallError::RequestTooLarge { got },
            TransferError::Lost => CallError::Lost(lost()),
            TransferError::Reset(_) | TransferError::Stopped | TransferError::Truncated => {
                CallError::GivenUp
            }
        })?;
    if may_keep && response.stream == Stream::KeptOpen {
        connection.idle_streams().keep(send, receive);
    }
    Ok(response.bytes)
}

/// Answers the calls on one stream, until the client finishes it.
async fn handle_calls<F>(
    mut send: SendStream,
    mut receive: RecvStream,
    max_request: usize,
    handler: impl Fn(Bytes) -> F,
) where
    F: Future<Output = Bytes>,
{
    let mut start = BytesMut::new();
    loop {
        let request = timeout(TRANSFER_TIMEOUT, read(&mut receive, start, max_request)).await;
        let Message { bytes, stream } = match request {
            Ok(Ok(request)) => request,
            Ok(Err(TransferError::TooLarge { .. })) => return refuse(send, receive, TOO_LARGE),
            Ok(Err(_)) | Err(_) => return refuse(send, receive, UNREADABLE),
        };
        let bytes = handler(bytes).await;
        let response = Message { bytes, stream };
        // A failure means that the client has gone, so there is no one to report it to.
        let written = timeout(TRANSFER_TIMEOUT, write(&mut send, response)).await;
        if stream == Stream::Finished || !matches!(written, Ok(Ok(()))) {
            return;
        }
        // The wait for the next call has no deadline. It ends with the connection.
        start = match receive.read_chunk(MAX_READ_BYTES, true).await {
            Ok(Some(chunk)) => BytesMut::from(&chunk.bytes[..]),
            Ok(None) | Err(_) => return,
        };
    }
}

/// Aborts both halves of a stream. That fails only if the peer has already closed them.
fn refuse(mut send: SendStream, mut receive: RecvStream, code: VarInt) {
    let _ = send.reset(code);
    let _ = receive.stop(code);
}

/// The ways in which transferring a message can fail.
#[derive(Debug, PartialEq, Eq)]
enum TransferError {
    TooLarge {
        got: usize,
    },
    /// The stream ended within a message.
    Truncated,
    Reset(VarInt),
    Stopped,
    Lost,
}

async fn write(stream: &mut SendStream, message: Message) -> Result<(), TransferError> {
    let got = message.bytes.len();
    let header = frame::header(got).ok_or(TransferError::TooLarge { got })?;
    stream
        .write_all_chunks(&mut [header, message.bytes])
        .await
        .map_err(|error| match error {
            WriteError::Stopped(_) => TransferError::Stopped,
            _ => TransferError::Lost,
        })?;
    if message.stream == Stream::Finished {
        // This fails only if the peer has stopped the stream meanwhile.
        let _ = stream.finish();
    }
    Ok(())
}

/// Reads a message, of which `buffer` holds the beginning.
async fn read(
    stream: &mut RecvStream,
    mut buffer: BytesMut,
    max: usize,
) -> Result<Message, TransferError> {
    loop {
        let whole = frame::take(&mut buffer, max);
        if let Some(bytes) = whole.map_err(|TooLarge { got }| TransferError::TooLarge { got })? {
            // Read the end of the stream, which usually arrives with the message. Otherwise
            // dropping the stream would send STOP_SENDING, in an extra packet that needs an
            // acknowledgement.
            let more = stream.read_chunk(1, true).now_or_never();
            let stream = if more.is_none() && buffer.is_empty() {
                Stream::KeptOpen
            } else {
                Stream::Finished
            };
            return Ok(Message { bytes, stream });
        }
        let chunk = stream
            .read_chunk(MAX_READ_BYTES, true)
            .await
            .map_err(|error| match error {
                ReadError::Reset(code) => TransferError::Reset(code),
                _ => TransferError::Lost,
            })?
            .ok_or(TransferError::Truncated)?;
        buffer.extend_from_slice(&chunk.bytes);
    }
}
