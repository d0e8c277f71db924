//! Relays the requests of `RUN --mount=type=ssh` to the client's agents.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::{StreamExt as _, stream};
use swarmr_api_types::build::{
    BuildEvent, BuildSecret, MAX_SSH_MESSAGE_BYTES, SshReply, SshRequest,
};
use swarmr_io::protobuf::{Message, bytes_field};
use tokio::sync::{Mutex, mpsc};
use tokio::time::timeout;
use tokio_util::codec::{Decoder as _, Encoder as _, LengthDelimitedCodec};

use super::EventSender;
use super::grpc::{CallError, Messages, Outgoing};

/// Longer than the client waits for its agent.
const REPLY_DEADLINE: Duration = Duration::from_secs(90);

pub(super) struct SshRelay {
    events: EventSender,
    /// Locked during an exchange, so that there is one at a time.
    replies: Mutex<mpsc::Receiver<SshReply>>,
}

impl SshRelay {
    pub(super) fn new(events: EventSender, replies: mpsc::Receiver<SshReply>) -> Arc<Self> {
        let replies = Mutex::new(replies);
        Arc::new(Self { events, replies })
    }

    /// Serves one connection to an agent's socket.
    pub(super) fn serve(self: Arc<Self>, agent: String, chunks: Messages) -> Outgoing {
        let connection = Connection {
            relay: self,
            agent,
            chunks,
            buffer: BytesMut::new(),
        };
        let replies = stream::try_unfold(connection, |mut connection| async move {
            let reply = connection.next_reply().await?;
            Ok(reply.map(|reply| (bytes_field(1, &reply), connection)))
        });
        replies.boxed()
    }

    async fn exchange(&self, agent: &str, message: &[u8]) -> Option<Vec<u8>> {
        let mut replies = self.replies.lock().await;
        let id = rand::random();
        let request = SshRequest {
            id,
            agent: agent.to_owned(),
            message: BuildSecret::new(message),
        };
        self.events.send(BuildEvent::SshRequest(request)).await;
        loop {
            // Others are for connections that have closed.
            let reply = replies.recv().await?;
            if reply.id == id {
                return reply.message.expose();
            }
        }
    }
}

struct Connection {
    relay: Arc<SshRelay>,
    agent: String,
    chunks: Messages,
    buffer: BytesMut,
}

impl Connection {
    async fn next_reply(&mut self) -> Result<Option<BytesMut>, CallError> {
        let mut codec = LengthDelimitedCodec::new();
        codec.set_max_frame_length(MAX_SSH_MESSAGE_BYTES);
        let request = loop {
            if let Some(request) = codec.decode(&mut self.buffer)? {
                break request;
            }
            let Some(chunk) = self.chunks.next().await? else {
                return Ok(None);
            };
            let chunk = Message::decode(&chunk).ok_or(CallError::Malformed)?;
            self.buffer.extend(chunk.bytes(1).unwrap_or_default());
        };
        let reply = timeout(REPLY_DEADLINE, self.relay.exchange(&self.agent, &request)).await;
        let silent = || CallError::Failed("the client's SSH agent did not reply".to_owned());
        let reply = reply.ok().flatten().ok_or_else(silent)?;
        let mut framed = BytesMut::new();
        codec.encode(Bytes::from(reply), &mut framed)?;
        Ok(Some(framed))
    }
}
