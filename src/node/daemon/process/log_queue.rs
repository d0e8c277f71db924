//! A bounded queue of log lines, written by a thread of its own. A reader of standard error that is
//! slow, stuck or gone then costs lines of the log, and never delays a request.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tracing_subscriber::fmt::MakeWriter;

const QUEUED_BYTES_MAX: usize = 1 << 20;
/// How long an exiting process waits for its last lines to be written.
const FLUSH_DEADLINE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default)]
pub(crate) struct LogQueue(Arc<(Mutex<Queued>, Condvar)>);

#[derive(Debug, Default)]
struct Queued {
    lines: VecDeque<Vec<u8>>,
    /// Includes the line that is being written.
    bytes: usize,
    /// Number of lines that were dropped and not reported yet.
    dropped: u64,
}

/// Waits for the queue to empty when it is dropped.
#[derive(Debug)]
pub(crate) struct FlushGuard(LogQueue);

impl LogQueue {
    /// Starts the thread that writes to `output`.
    pub(crate) fn start(output: impl Write + Send + 'static) -> io::Result<(Self, FlushGuard)> {
        let queue = Self::default();
        let reader = queue.clone();
        let thread = std::thread::Builder::new().name("log".to_owned());
        thread.spawn(move || reader.write_to(output))?;
        Ok((queue.clone(), FlushGuard(queue)))
    }

    fn write_to(&self, mut output: impl Write) {
        let changed = &self.0.1;
        loop {
            let waited = changed.wait_while(self.lock(), |queued| queued.lines.is_empty());
            let line = waited
                .unwrap_or_else(PoisonError::into_inner)
                .lines
                .pop_front();
            let line = line.unwrap_or_default();
            // Each line is written by itself, so that it does not mix with the daemon's lines. A
            // failure cannot be reported anywhere.
            let _ = output.write_all(&line);
            let mut queued = self.lock();
            queued.bytes -= line.len();
            if queued.bytes == 0 {
                let dropped = std::mem::take(&mut queued.dropped);
                drop(queued);
                changed.notify_all();
                if dropped > 0 {
                    tracing::warn!(
                        dropped,
                        "dropped log lines, because they are read too slowly"
                    );
                }
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, Queued> {
        self.0.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The subscriber writes each event with a single call.
impl Write for &LogQueue {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let mut queued = self.lock();
        if queued.bytes + line.len() > QUEUED_BYTES_MAX {
            queued.dropped += 1;
        } else {
            queued.bytes += line.len();
            queued.lines.push_back(line.to_vec());
            // The thread waits only while the queue is empty.
            if queued.lines.len() == 1 {
                self.0.1.notify_all();
            }
        }
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl<'a> MakeWriter<'a> for LogQueue {
    type Writer = &'a Self;

    fn make_writer(&'a self) -> &'a Self {
        self
    }
}

impl Drop for FlushGuard {
    fn drop(&mut self) {
        let Self(queue) = self;
        let changed = &queue.0.1;
        drop(changed.wait_timeout_while(queue.lock(), FLUSH_DEADLINE, |it| it.bytes > 0));
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;

    #[test]
    fn stuck_or_closed_output_does_not_block_logging() {
        let (mut reader, writer) = io::pipe().unwrap();
        let (queue, _flush) = LogQueue::start(writer).unwrap();
        (&queue).write_all(b"first\n").unwrap();
        for _ in 0..4 * QUEUED_BYTES_MAX / 1024 {
            (&queue).write_all(&[b'x'; 1024]).unwrap();
        }
        assert!(queue.lock().bytes <= QUEUED_BYTES_MAX);
        let mut first = [0; 6];
        reader.read_exact(&mut first).unwrap();
        assert_eq!(&first, b"first\n");
        drop(reader);
        let deadline = Duration::from_secs(60);
        let emptied = queue
            .0
            .1
            .wait_timeout_while(queue.lock(), deadline, |it| it.bytes > 0);
        assert_eq!(emptied.unwrap().0.bytes, 0);
    }
}
