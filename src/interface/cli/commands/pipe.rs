//! Channels that carry a tar archive between an async connection and a thread that does file I/O.

use std::io::{self, BufWriter, Read, Write};

use bytes::Bytes;
use futures::{Stream, stream};
use swarmr_io::pipe::ChannelReader;
use tokio::sync::mpsc::{Sender, channel};

/// Capacity of a channel, in chunks.
const CHANNEL_CAPACITY: usize = 4;
const CHUNK_BYTES: usize = 1 << 18;

/// Returns a sender and a blocking reader of what it sends. Dropping the sender signals EOF.
pub(super) fn reader() -> (Sender<Bytes>, impl Read + Send + 'static) {
    let (sender, receiver) = channel(CHANNEL_CAPACITY);
    (sender, ChannelReader::new(receiver))
}

/// Returns a blocking writer and a stream that yields its output in large chunks.
pub(super) fn writer() -> (
    Writer,
    impl Stream<Item = io::Result<Bytes>> + Send + 'static,
) {
    let (sender, mut receiver) = channel(CHANNEL_CAPACITY);
    let chunks = stream::poll_fn(move |context| receiver.poll_recv(context));
    (Writer(sender), chunks)
}

/// The blocking end of the channel that a tar archive is written to.
pub(super) struct Writer(Sender<io::Result<Bytes>>);

impl Writer {
    /// Runs `write` to produce the archive. If it fails, the stream yields an error, so that a
    /// truncated archive is not mistaken for a complete one.
    pub(super) fn run(
        self,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut buffered = BufWriter::with_capacity(CHUNK_BYTES, ChunkWriter(&self.0));
        let written = write(&mut buffered).and_then(|()| buffered.flush());
        if written.is_err() {
            let broken = Err(io::ErrorKind::BrokenPipe.into());
            // The receiver may already be gone.
            drop(self.0.blocking_send(broken));
        }
        written
    }
}

struct ChunkWriter<'a>(&'a Sender<io::Result<Bytes>>);

impl Write for ChunkWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = Ok(Bytes::copy_from_slice(bytes));
        let sent = self.0.blocking_send(chunk);
        sent.map_err(|_| io::Error::from(io::ErrorKind::BrokenPipe))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
