//! Runs the blocking code of the `volume` crate on async streams, with cancellation.

use std::io;

use swarmr_io::framing::unless_stalled;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;

/// Lets a blocking thread wait for futures until its work is cancelled.
#[derive(Clone)]
pub(super) struct Waiter {
    runtime: Handle,
    cancel: CancellationToken,
}

/// Runs `work` on a blocking thread. If the returned future is dropped, the thread's calls to
/// `Waiter::wait` fail from then on.
pub(super) async fn run<T: Send + 'static>(
    work: impl FnOnce(Waiter) -> swarmr_volume::Result<T> + Send + 'static,
) -> swarmr_volume::Result<T> {
    let waiter = Waiter {
        runtime: Handle::current(),
        cancel: CancellationToken::new(),
    };
    let _cancel_on_drop = waiter.cancel.clone().drop_guard();
    let joined = tokio::task::spawn_blocking(move || work(waiter)).await;
    joined.unwrap_or_else(|error| Err(swarmr_volume::Error::Stream(io::Error::other(error))))
}

impl Waiter {
    pub(super) fn wait<T>(&self, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
        let waited = self.runtime.block_on(self.cancel.run_until_cancelled(work));
        waited.unwrap_or_else(|| Err(cancelled()))
    }

    /// Fails once the work is cancelled.
    pub(super) fn check(&self) -> io::Result<()> {
        if self.cancel.is_cancelled() {
            return Err(cancelled());
        }
        Ok(())
    }

    pub(super) fn stream<S>(&self, stream: S) -> BlockingStream<S> {
        BlockingStream {
            stream,
            waiter: self.clone(),
        }
    }
}

pub(super) fn cancelled() -> io::Error {
    io::Error::other("cancelled")
}

pub(super) struct BlockingStream<S> {
    stream: S,
    waiter: Waiter,
}

impl<S: AsyncRead + Unpin> io::Read for BlockingStream<S> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.waiter.wait(unless_stalled(self.stream.read(bytes)))
    }
}

impl<S: AsyncWrite + Unpin> io::Write for BlockingStream<S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.waiter.wait(unless_stalled(self.stream.write(bytes)))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.waiter.wait(unless_stalled(self.stream.flush()))
    }
}
