//! A long-lived stream of framed messages, for sessions, logs and replication.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use quinn::{ReadError, RecvStream, SendStream, VarInt, WriteError};
use thiserror::Error;
use tokio::time::timeout;

use super::connection::{Connection, ConnectionLost};
use super::frame::{self, TooLarge};

/// A send fails if the peer accepts no data for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(10);

const MAX_READ_BYTES: usize = 64 << 10;

/// Stream error code for a frame that is too large.
const TOO_LARGE: VarInt = VarInt::from_u32(1);

/// Both directions of a stream.
#[derive(Debug)]
pub struct FramedStream {
    sender: FramedSender,
    receiver: FramedReceiver,
}

/// The sending half of a framed stream. If a `send` is cancelled and the sender is then dropped
/// without `finish`, the peer may receive a partial frame and report [`FrameError::Torn`].
pub struct FramedSender {
    stream: SendStream,
    max_frame: usize,
    /// Parts of frames that have not been passed to the transport yet.
    pending: VecDeque<Bytes>,
    /// Keeps the connection open as long as the stream is in use.
    connection: Connection,
}

pub struct FramedReceiver {
    stream: RecvStream,
    max_frame: usize,
    buffer: BytesMut,
    connection: Connection,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FrameError {
    #[error("frame of {got} bytes exceeds the limit of {allowed}")]
    TooLarge { got: usize, allowed: usize },
    #[error("the stream ended in the middle of a frame")]
    Torn,
    #[error("the peer closed the stream with code {code}")]
    EndedByPeer { code: u64 },
    #[error("the peer read no data for {STALL_TIMEOUT:?}")]
    Stalled,
    #[error("connection lost")]
    Lost(#[from] ConnectionLost),
}

impl FramedStream {
    pub(crate) fn new(
        connection: Connection,
        send: SendStream,
        receive: RecvStream,
        max_frame: usize,
    ) -> Self {
        Self {
            sender: FramedSender {
                stream: send,
                max_frame,
                pending: VecDeque::new(),
                connection: connection.clone(),
            },
            receiver: FramedReceiver {
                stream: receive,
                max_frame,
                buffer: BytesMut::new(),
                connection,
            },
        }
    }

    pub fn connection(&self) -> &Connection {
        &self.sender.connection
    }

    /// See [`FramedSender::send`].
    pub async fn send(&mut self, frame: Bytes) -> Result<(), FrameError> {
        self.sender.send(frame).await
    }

    /// See [`FramedReceiver::recv`].
    pub async fn recv(&mut self) -> Result<Option<Bytes>, FrameError> {
        self.receiver.recv().await
    }

    /// Splits the stream, so that each direction can have its own task.
    pub fn split(self) -> (FramedSender, FramedReceiver) {
        (self.sender, self.receiver)
    }
}

impl FramedSender {
    /// Sends a frame and returns once the transport has accepted it, waiting under backpressure. If
    /// the future is dropped, the next `send` completes the frame.
    pub async fn send(&mut self, frame: Bytes) -> Result<(), FrameError> {
        let too_large = FrameError::TooLarge {
            got: frame.len(),
            allowed: self.max_frame,
        };
        if frame.len() > self.max_frame {
            return Err(too_large);
        }
        let header = frame::header(frame.len()).ok_or(too_large)?;
        self.pending.push_back(header);
        self.pending.push_back(frame);
        self.flush().await
    }

    /// Sends any data left over from a cancelled `send`, and closes the sending direction.
    pub async fn finish(mut self) -> Result<(), FrameError> {
        self.flush().await?;
        // This fails only if the peer has already closed the stream.
        let _ = self.stream.finish();
        Ok(())
    }

    async fn flush(&mut self) -> Result<(), FrameError> {
        while !self.pending.is_empty() {
            let chunks = self.pending.make_contiguous();
            let written = timeout(STALL_TIMEOUT, self.stream.write_chunks(chunks))
                .await
                .map_err(|_| FrameError::Stalled)??;
            self.pending.drain(..written.chunks);
        }
        Ok(())
    }
}

impl FramedReceiver {
    /// Sets the maximum size of incoming frames, where it differs from that of outgoing ones.
    pub const fn set_max_frame(&mut self, max_frame: usize) {
        self.max_frame = max_frame;
    }

    /// Receives the next frame, or `None` if the peer closed the stream between frames.
    /// Cancel-safe.
    pub async fn recv(&mut self) -> Result<Option<Bytes>, FrameError> {
        loop {
            if let Some(frame) = self.take_frame()? {
                return Ok(Some(frame));
            }
            match self.stream.read_chunk(MAX_READ_BYTES, true).await? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk.bytes),
                None if self.buffer.is_empty() => return Ok(None),
                None => return Err(FrameError::Torn),
            }
        }
    }

    pub fn connection(&self) -> &Connection {
        &self.connection
    }

    fn take_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        frame::take(&mut self.buffer, self.max_frame).map_err(|TooLarge { got }| {
            // This fails only if the stream is already closed.
            let _ = self.stream.stop(TOO_LARGE);
            FrameError::TooLarge {
                got,
                allowed: self.max_frame,
            }
        })
    }
}

impl fmt::Debug for FramedSender {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FramedSender")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}

impl fmt::Debug for FramedReceiver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FramedReceiver")
            .field("connection", &self.connection)
            .finish_non_exhaustive()
    }
}

impl From<WriteError> for FrameError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::Stopped(code) => Self::EndedByPeer {
                code: code.into_inner(),
            },
            WriteError::ConnectionLost(error) => Self::Lost(error.into()),
            WriteError::ClosedStream | WriteError::ZeroRttRejected => {
                Self::Lost(ConnectionLost::Here)
            }
        }
    }
}

impl From<ReadError> for FrameError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Reset(code) => Self::EndedByPeer {
                code: code.into_inner(),
            },
            ReadError::ConnectionLost(error) => Self::Lost(error.into()),
            ReadError::ClosedStream
            | ReadError::IllegalOrderedRead
            | ReadError::ZeroRttRejected => Self::Lost(ConnectionLost::Here),
        }
    }
}
