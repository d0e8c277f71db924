//! `exec` and `attach` over SPDY, translated to the channels of [`super::streams`]. The client opens
//! one stream for each channel, and the process starts once they are all open.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use swarmr_kube_model::Status;
use tokio::sync::mpsc::{Receiver, Sender};
use tokio::sync::watch;
use tokio::time::timeout;

use super::link::{Link, in_channel, keepalive};
use super::spdy::{self, Decoder, Encoder, Frame, ProtocolError};
use super::streams::{CLOSE, RESIZE, STATUS, STDERR, STDIN, STDOUT, StatusFormat};

/// How long a client may take to open its streams.
const OPEN_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum length of an incomplete terminal size.
const SIZE_BYTES_MAX: usize = 256;

/// The IDs of the open streams, by channel.
type StreamIds = BTreeMap<u8, u32>;

/// The direction from the client.
struct Input {
    to_client: Sender<Bytes>,
    to_session: Sender<Bytes>,
    encoder: Encoder,
    ids: watch::Sender<StreamIds>,
    /// The start of a terminal size, because frames are delivered in pieces.
    partial_size: Vec<u8>,
}

/// Runs `session` once `count` streams are open. As in Kubernetes, their types need not be the
/// requested ones: many programs request a terminal, and open stderr instead of the resize stream.
pub(super) async fn serve<F: Future<Output = ()>>(
    client: Link,
    count: usize,
    status_format: StatusFormat,
    session: impl FnOnce(Link) -> F,
) {
    let (near, far) = Link::pair();
    let (ids_sender, ids) = watch::channel(StreamIds::new());
    let input = Input {
        to_client: client.output.clone(),
        to_session: far.output,
        encoder: Encoder::default(),
        ids: ids_sender,
        partial_size: Vec::new(),
    };
    let mut opened = ids.clone();
    let work = async {
        let all_open = async { opened.wait_for(|ids| ids.len() >= count).await.is_ok() };
        if timeout(OPEN_TIMEOUT, all_open).await == Ok(true) {
            // Go's client takes an empty status for a success, also if the connection has broken.
            // A space is no valid JSON until the status follows it.
            if matches!(status_format, StatusFormat::Json) {
                drop(near.output.send(in_channel(STATUS, b" ")).await);
            }
            return session(near).await;
        }
        let message = format!(
            "the client did not open its {count} streams: \
             stdin, stdout, stderr and tty in the query must match the streams that it opens"
        );
        let status = status_format.encode(Err(Status::bad_request(message)));
        let status = in_channel(STATUS, status.unwrap_or_default().as_bytes());
        // The client may have left.
        drop(near.output.send(status).await);
        drop(near);
    };
    let run = async { tokio::join!(work, send_output(far.input, &client.output, &ids)) };
    let receive = async {
        input.run(client.input).await;
        // The session still delivers the input that is queued.
        std::future::pending::<()>().await;
    };
    tokio::select! {
        _ = run => {}
        () = receive => {}
    }
}

/// Returns when the session has ended and all streams are closed, or when the client has left.
async fn send_output(
    mut from_session: Receiver<Bytes>,
    to_client: &Sender<Bytes>,
    ids: &watch::Receiver<StreamIds>,
) -> Option<()> {
    let frame = |channel: u8, data: &[u8]| {
        let stream = ids.borrow().get(&channel).copied();
        stream.map(|it| spdy::data(it, data, false))
    };
    let mut keepalive = keepalive();
    loop {
        let next = tokio::select! {
            message = from_session.recv() => match message.as_deref() {
                None => break,
                Some([] | [_]) => None,
                Some([channel, data @ ..]) => frame(*channel, data),
            },
            // Not a ping, because a client that is blocked on its input could not answer, and would
            // stop reading.
            _ = keepalive.tick() => frame(STATUS, &[]),
        };
        if let Some(next) = next {
            to_client.send(next).await.ok()?;
        }
    }
    let streams = Vec::from_iter(ids.borrow().values().copied());
    for stream in streams {
        to_client.send(spdy::data(stream, &[], true)).await.ok()?;
    }
    Some(())
}

impl Input {
    /// Returns when the client has left, or has broken the protocol.
    async fn run(mut self, mut from_client: Receiver<Bytes>) {
        let mut decoder = Decoder::new();
        while let Some(bytes) = from_client.recv().await {
            decoder.add(&bytes);
            if let Err(error) = self.receive(&mut decoder).await {
                tracing::debug!(%error, "closing the streams of a command");
                return self.reply(spdy::protocol_error()).await;
            }
        }
    }

    async fn receive(&mut self, decoder: &mut Decoder) -> Result<(), ProtocolError> {
        while let Some(frame) = decoder.next_frame()? {
            match frame {
                Frame::Open { stream, headers } => {
                    let kind = headers.get("streamtype").map_or("", String::as_str);
                    self.open(stream, kind).await;
                }
                Frame::Data {
                    stream,
                    data,
                    is_last,
                } => self.deliver(stream, &data, is_last).await,
                Frame::Reset { stream } => self.deliver(stream, &[], true).await,
                Frame::Ping(id) => self.reply(spdy::ping(id)).await,
                Frame::Other => {}
            }
        }
        Ok(())
    }

    async fn open(&mut self, stream: u32, kind: &str) {
        let channel = match kind {
            "stdin" => Some(STDIN),
            "stdout" => Some(STDOUT),
            "stderr" => Some(STDERR),
            "error" => Some(STATUS),
            "resize" => Some(RESIZE),
            _ => None,
        };
        let Some(channel) = channel.filter(|it| !self.ids.borrow().contains_key(it)) else {
            return self.reply(spdy::refusal(stream)).await;
        };
        // The reply must precede the stream's first data.
        let reply = self.encoder.reply(stream);
        self.reply(reply).await;
        self.ids.send_modify(|ids| {
            ids.insert(channel, stream);
        });
    }

    async fn deliver(&mut self, stream: u32, data: &[u8], is_last: bool) {
        if self.carries(stream, STDIN) {
            self.forward(STDIN, data).await;
            if is_last {
                self.forward(CLOSE, &[STDIN]).await;
            }
        } else if self.carries(stream, RESIZE) {
            self.partial_size.extend(data);
            let end = self.partial_size.iter().rposition(|it| *it == b'}');
            let sizes = Vec::from_iter(self.partial_size.drain(..end.map_or(0, |at| at + 1)));
            self.partial_size.truncate(SIZE_BYTES_MAX);
            self.forward(RESIZE, &sizes).await;
        }
    }

    fn carries(&self, stream: u32, channel: u8) -> bool {
        self.ids.borrow().get(&channel) == Some(&stream)
    }

    async fn forward(&self, channel: u8, data: &[u8]) {
        if !data.is_empty() {
            // Input for a session that has ended is discarded.
            drop(self.to_session.send(in_channel(channel, data)).await);
        }
    }

    async fn reply(&self, frame: Bytes) {
        // If the client has left, the input ends too.
        drop(self.to_client.send(frame).await);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;
    use crate::pods::spdy::test_client::{ACCEPTED, Client};

    /// Opens these streams, with the IDs 1, 3 and so on. The session's link arrives once it starts.
    async fn start(count: usize, kinds: &[&str]) -> (Client, oneshot::Receiver<Link>) {
        let (link, server) = Link::pair();
        let (started, session) = oneshot::channel();
        let hand_over = |link| async move { drop(started.send(link)) };
        tokio::spawn(serve(server, count, StatusFormat::Text, hand_over));
        let mut client = Client::new(link);
        for (&kind, stream) in kinds.iter().zip((1..).step_by(2)) {
            assert_eq!(client.open(stream, &["streamType", kind]).await, ACCEPTED);
        }
        (client, session)
    }

    #[tokio::test]
    async fn each_channel_goes_to_its_stream_and_all_streams_end_with_the_session() {
        let (mut client, session) = start(3, &["error", "stdout", "stderr"]).await;
        let session = session.await.unwrap();
        for (channel, text) in [(STDOUT, ""), (STDOUT, "a"), (STDERR, "b"), (STATUS, "c")] {
            let message = in_channel(channel, text.as_bytes());
            session.output.send(message).await.unwrap();
        }
        drop(session);
        client
            .expect(&[(3, "a", false), (5, "b", false), (1, "c", false)])
            .await;
        client
            .expect(&[(3, "", true), (5, "", true), (1, "", true)])
            .await;
        assert_eq!(client.next().await, None);
    }

    #[tokio::test]
    async fn a_session_that_is_cut_off_leaves_an_incomplete_status() {
        let (link, server) = Link::pair();
        tokio::spawn(serve(server, 1, StatusFormat::Json, |_| async {}));
        let mut client = Client::new(link);
        assert_eq!(client.open(1, &["streamType", "error"]).await, ACCEPTED);
        client.expect(&[(1, " ", false), (1, "", true)]).await;
    }

    #[tokio::test]
    async fn the_end_or_reset_of_stdin_closes_its_channel() {
        for end in [spdy::data(3, &[], true), spdy::refusal(3)] {
            let (client, session) = start(2, &["error", "stdin"]).await;
            client.send(spdy::data(1, &[], true)).await;
            client.send(spdy::data(3, b"in", false)).await;
            client.send(end).await;
            let mut session = session.await.unwrap();
            assert_eq!(session.input.recv().await.unwrap(), "\0in");
            assert_eq!(session.input.recv().await.unwrap(), [CLOSE, STDIN][..]);
        }
    }

    #[tokio::test]
    async fn a_split_terminal_size_arrives_whole() {
        let (client, session) = start(2, &["error", "resize"]).await;
        client.send(spdy::data(3, br#"{"Width":8"#, false)).await;
        client
            .send(spdy::data(3, br#"0,"Height":24}"#, false))
            .await;
        let message = session.await.unwrap().input.recv().await.unwrap();
        assert_eq!(message, in_channel(RESIZE, br#"{"Width":80,"Height":24}"#));
    }

    #[tokio::test]
    async fn unknown_and_repeated_streams_are_refused() {
        let (mut client, _session) = start(2, &["error"]).await;
        for (stream, kind) in [(3, "error"), (5, "data")] {
            let response = client.open(stream, &["streamtype", kind]).await;
            assert_eq!(response, Some(Frame::Reset { stream }));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_missing_stream_is_reported_and_nothing_runs() {
        let (mut client, session) = start(3, &["error", "stdout"]).await;
        let mut error = Vec::new();
        while let Some(frame) = client.next().await {
            if let Frame::Data {
                stream: 1, data, ..
            } = frame
            {
                error.extend(data);
            }
        }
        assert!(error.starts_with(b"the client did not open its 3 streams"));
        assert!(session.await.is_err());
    }
}
