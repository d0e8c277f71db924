//! The channel protocol of `exec` and `attach`, relayed to and from an engine's stream. The first
//! byte of a message is its channel.

use std::io;

use bytes::Bytes;
use serde::Deserialize;
use serde_json::json;
use swarmr_io::pipe::Duplex;
use swarmr_kube_model::Status;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::sync::mpsc::{Receiver, Sender};

use super::link::{CHUNK_BYTES, Link, in_channel};

pub(super) const STDIN: u8 = 0;
pub(super) const STDOUT: u8 = 1;
pub(super) const STDERR: u8 = 2;
pub(super) const STATUS: u8 = 3;
pub(super) const RESIZE: u8 = 4;
/// Its message names a channel that the client has closed.
pub(super) const CLOSE: u8 = 255;
/// Ctrl-D twice, which ends a shell even after an incomplete line.
const EOF_KEYS: &[u8] = b"\x04\x04";

/// The streams that a client has requested.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Streams {
    pub(super) stdin: bool,
    pub(super) stdout: bool,
    pub(super) stderr: bool,
    pub(super) tty: bool,
    /// Whether to end the input if the client disconnects. An engine keeps the terminal open.
    pub(super) ends_shell: bool,
    pub(super) status_format: StatusFormat,
}

/// The way in which the end of a process is reported.
#[derive(Debug, Clone, Copy, Default)]
pub(super) enum StatusFormat {
    #[default]
    Json,
    /// Before version 4 of the protocol: the message of a failure, and nothing after a success.
    Text,
}

pub(super) trait Process {
    async fn resize(&self, columns: u16, lines: u16);

    /// Returns the exit code, after the output has ended.
    async fn exit_code(&self) -> Result<i64, Status>;
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct TerminalSize {
    width: u16,
    height: u16,
}

/// Relays until the process has ended and its status is sent, or until the client has left.
pub(super) async fn relay(
    link: Link,
    engine: Result<impl Duplex, Status>,
    streams: Streams,
    process: &impl Process,
) {
    let Link { input, output } = link;
    let exit = match engine.map(split) {
        Err(error) => Err(error),
        Ok((from_engine, to_engine)) => {
            let receive = async {
                match forward_output(from_engine, &output, streams).await {
                    Ok(()) => process.exit_code().await,
                    // The input may still be on its way.
                    Err(_) if output.is_closed() => std::future::pending().await,
                    Err(error) => {
                        let message = format!("the connection to the container broke: {error}");
                        Err(Status::new(500, "InternalError", message))
                    }
                }
            };
            tokio::select! {
                exit = receive => exit,
                () = forward_input(input, to_engine, streams, process) => return,
            }
        }
    };
    if let Some(status) = streams.status_format.encode(exit) {
        // The client may have left.
        drop(output.send(in_channel(STATUS, status.as_bytes())).await);
    }
}

impl StatusFormat {
    pub(super) fn encode(self, exit: Result<i64, Status>) -> Option<String> {
        let failure = |code: i64| format!("command terminated with non-zero exit code: {code}");
        Some(match (self, exit) {
            (Self::Text, Ok(0)) => return None,
            (Self::Text, Ok(code)) => failure(code),
            (Self::Text, Err(error)) => error.message,
            (Self::Json, Ok(0)) => json!({"metadata": {}, "status": "Success"}).to_string(),
            (Self::Json, Ok(code)) => json!({
                "metadata": {},
                "status": "Failure",
                "message": failure(code),
                "reason": "NonZeroExitCode",
                "details": {"causes": [{"reason": "ExitCode", "message": code.to_string()}]},
            })
            .to_string(),
            (Self::Json, Err(error)) => error.to_json().to_string(),
        })
    }
}

/// Returns when the client has left.
async fn forward_input(
    mut input: Receiver<Bytes>,
    mut engine: impl AsyncWrite + Unpin,
    streams: Streams,
    process: &impl Process,
) {
    // A process may exit without reading all its input, and its output must still arrive.
    let mut is_open = streams.stdin;
    while let Some(message) = input.recv().await {
        match &message[..] {
            [STDIN, data @ ..] if is_open => {
                is_open = engine.write_all(data).await.is_ok() && engine.flush().await.is_ok();
            }
            // A terminal has no end of input, and the engine would end the output instead.
            [CLOSE, STDIN] if is_open && !streams.tty => {
                is_open = false;
                drop(engine.shutdown().await);
            }
            [RESIZE, sizes @ ..] if streams.tty => {
                let sizes = serde_json::Deserializer::from_slice(sizes).into_iter::<TerminalSize>();
                let size = sizes.map_while(Result::ok).last();
                if let Some(size) = size {
                    process.resize(size.width, size.height).await;
                }
            }
            _ => {}
        }
    }
    if is_open && streams.ends_shell {
        drop(engine.write_all(EOF_KEYS).await);
    }
}

async fn forward_output(
    mut engine: impl AsyncRead + Unpin,
    output: &Sender<Bytes>,
    streams: Streams,
) -> io::Result<()> {
    // An empty message tells the client that the process is connected.
    let first = match (streams.stdout, streams.stderr) {
        (true, _) => STDOUT,
        (false, true) => STDERR,
        (false, false) => STATUS,
    };
    send(output, first, &[]).await?;
    if streams.tty {
        let channel = streams.stdout.then_some(STDOUT);
        return copy(&mut engine, output, channel).await.map(drop);
    }
    // Without a terminal, each piece has a header with its stream and its length.
    let mut header = [0; 8];
    while read_some(&mut engine, &mut header[..1]).await? > 0 {
        engine.read_exact(&mut header[1..]).await?;
        let [stream, _, _, _, length @ ..] = header;
        let channel = match stream {
            STDIN | STDOUT => streams.stdout.then_some(STDOUT),
            _ => streams.stderr.then_some(STDERR),
        };
        let length = u64::from(u32::from_be_bytes(length));
        if copy(&mut (&mut engine).take(length), output, channel).await? < length {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(())
}

/// Copies to a channel, or discards without one. Returns the number of bytes.
async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    output: &Sender<Bytes>,
    channel: Option<u8>,
) -> io::Result<u64> {
    let mut buffer = vec![0; CHUNK_BYTES];
    let mut total = 0;
    loop {
        let length = read_some(from, &mut buffer).await?;
        if length == 0 {
            return Ok(total);
        }
        total += length as u64;
        if let Some(channel) = channel {
            send(output, channel, &buffer[..length]).await?;
        }
    }
}

/// An engine that closes with unread input resets the connection, after all its output.
async fn read_some(from: &mut (impl AsyncRead + Unpin), buffer: &mut [u8]) -> io::Result<usize> {
    match from.read(buffer).await {
        Err(error) if error.kind() == io::ErrorKind::ConnectionReset => Ok(0),
        read => read,
    }
}

async fn send(output: &Sender<Bytes>, channel: u8, data: &[u8]) -> io::Result<()> {
    let sent = output.send(in_channel(channel, data)).await;
    sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use serde_json::Value;
    use tokio::io::{DuplexStream, duplex};

    use super::*;

    #[derive(Default)]
    struct FakeProcess {
        code: i64,
        size: Cell<(u16, u16)>,
    }

    impl Process for FakeProcess {
        async fn resize(&self, columns: u16, lines: u16) {
            self.size.set((columns, lines));
        }

        async fn exit_code(&self) -> Result<i64, Status> {
            Ok(self.code)
        }
    }

    const PIPES: Streams = Streams {
        stdin: true,
        stdout: true,
        stderr: false,
        tty: false,
        ends_shell: false,
        status_format: StatusFormat::Json,
    };

    /// Sends the messages, and returns what arrives in each channel.
    async fn run(
        streams: Streams,
        process: &FakeProcess,
        messages: Vec<Bytes>,
        engine: impl AsyncFnOnce(DuplexStream),
    ) -> [Vec<u8>; 4] {
        let (near, far) = duplex(100);
        let (session, client) = Link::pair();
        let Link { mut input, output } = client;
        let mut channels = [const { Vec::new() }; 4];
        tokio::join!(
            relay(session, Ok(near), streams, process),
            engine(far),
            async {
                for message in messages {
                    drop(output.send(message).await);
                }
            },
            async {
                while let Some(message) = input.recv().await {
                    channels[usize::from(message[0])].extend_from_slice(&message[1..]);
                }
            },
        );
        channels
    }

    fn framed(stream: u8, data: &[u8]) -> Vec<u8> {
        let length = u32::try_from(data.len()).unwrap().to_be_bytes();
        [&[stream, 0, 0, 0][..], &length[..], data].concat()
    }

    fn status(channels: &[Vec<u8>; 4]) -> Value {
        serde_json::from_slice(&channels[3]).unwrap()
    }

    #[tokio::test]
    async fn output_and_the_exit_code_arrive_after_the_input_is_closed() {
        let data: Vec<u8> = (0..=255).cycle().take(100_000).collect();
        let mut messages = Vec::from_iter(data.chunks(999).map(|it| in_channel(STDIN, it)));
        messages.push(in_channel(CLOSE, &[STDIN]));
        let process = FakeProcess {
            code: 3,
            ..FakeProcess::default()
        };
        let channels = run(
            PIPES,
            &process,
            messages,
            async |mut engine: DuplexStream| {
                let mut input = Vec::new();
                engine.read_to_end(&mut input).await.unwrap();
                let output = [framed(2, b"not requested"), framed(1, &input)].concat();
                engine.write_all(&output).await.unwrap();
            },
        );
        let channels = channels.await;
        assert!(channels[1] == data && channels[2].is_empty());
        assert_eq!(status(&channels)["reason"], "NonZeroExitCode");
        assert_eq!(status(&channels)["details"]["causes"][0]["message"], "3");
    }

    #[tokio::test]
    async fn unread_input_is_no_error_but_truncated_output_is() {
        for (length, expected) in [(12, "Success"), (11, "Failure"), (3, "Failure")] {
            let messages = vec![in_channel(STDIN, &[0; 500]); 20];
            let process = FakeProcess::default();
            let channels = run(
                PIPES,
                &process,
                messages,
                async |mut engine: DuplexStream| {
                    let output = framed(1, b"done");
                    engine.write_all(&output[..length]).await.unwrap();
                },
            );
            assert_eq!(status(&channels.await)["status"], expected);
        }
    }

    #[tokio::test]
    async fn old_protocols_report_only_a_failure_and_as_text() {
        let streams = Streams {
            status_format: StatusFormat::Text,
            ..PIPES
        };
        for (code, expected) in [
            (0, ""),
            (3, "command terminated with non-zero exit code: 3"),
        ] {
            let process = FakeProcess {
                code,
                ..FakeProcess::default()
            };
            let channels = run(streams, &process, Vec::new(), async |_: DuplexStream| {}).await;
            assert_eq!(channels[3], expected.as_bytes());
        }
    }

    #[tokio::test]
    async fn a_terminal_is_resized_and_has_no_headers() {
        let messages = vec![
            in_channel(RESIZE, b"{\"Width\":80,\"Height\":24}\n"),
            in_channel(RESIZE, b"nonsense"),
            Bytes::new(),
            in_channel(STDIN, b"x"),
        ];
        let streams = Streams { tty: true, ..PIPES };
        let process = FakeProcess::default();
        let channels = run(
            streams,
            &process,
            messages,
            async |mut engine: DuplexStream| {
                let key = engine.read_u8().await.unwrap();
                engine.write_u8(key).await.unwrap();
            },
        );
        assert_eq!(channels.await[1], b"x");
        assert_eq!(process.size.get(), (80, 24));
    }
}
