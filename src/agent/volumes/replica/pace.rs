//! Spreads the transfer of a periodic round over time, so that the tasks keep their processors and
//! disks. The holder reads slowly, and flow control holds the source back.

use std::io::{self, Read, Write};
use std::thread;
use std::time::{Duration, Instant};

/// A slower transfer would disturb the tasks no less, and only make the replica older.
const BYTES_PER_SECOND_MIN: f64 = 8.0 * 1024.0 * 1024.0;
/// The part of a schedule before its first byte, in which the tasks catch up after their pause.
const REST: f64 = 0.1;
/// The source gives up on a stream that stalls for minutes.
const REST_MAX: Duration = Duration::from_secs(10);
const STEP: Duration = Duration::from_millis(10);

/// When each byte of a transfer is due.
#[derive(Debug, Clone, Copy)]
pub(super) struct Schedule {
    bytes: u64,
    length: Duration,
}

impl Schedule {
    pub(super) fn new(bytes: u64, time_left: Duration) -> Self {
        let slowest = Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND_MIN);
        Self {
            bytes,
            length: time_left.min(slowest),
        }
    }

    fn is_ahead(self, received: u64, elapsed: Duration) -> bool {
        if received >= self.bytes {
            return false;
        }
        let share = received as f64 / self.bytes as f64;
        let rest = self.length.mul_f64(REST).min(REST_MAX);
        elapsed + STEP <= rest + self.length.saturating_sub(rest).mul_f64(share)
    }
}

/// A blocking stream whose reads wait while they are ahead of a schedule, unless they are urgent.
pub(super) struct PacedStream<'a, S> {
    stream: S,
    schedule: Schedule,
    is_urgent: &'a dyn Fn() -> bool,
    began: Instant,
    received: u64,
}

impl<'a, S> PacedStream<'a, S> {
    pub(super) fn new(stream: S, schedule: Schedule, is_urgent: &'a dyn Fn() -> bool) -> Self {
        Self {
            stream,
            schedule,
            is_urgent,
            began: Instant::now(),
            received: 0,
        }
    }
}

impl<S: Read> Read for PacedStream<'_, S> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        while self.schedule.is_ahead(self.received, self.began.elapsed()) && !(self.is_urgent)() {
            thread::sleep(STEP);
        }
        let count = self.stream.read(bytes)?;
        self.received += count as u64;
        Ok(count)
    }
}

impl<S: Write> Write for PacedStream<'_, S> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stream.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    const GIB: u64 = 1 << 30;
    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn schedule_rests_first_and_ends_in_time() {
        let schedule = Schedule::new(GIB, 20 * SECOND);
        assert!(schedule.is_ahead(0, SECOND));
        assert!(!schedule.is_ahead(0, 2 * SECOND));
        assert!(schedule.is_ahead(GIB / 2, 10 * SECOND));
        assert!(!schedule.is_ahead(GIB / 2, 11 * SECOND));
        assert!(!schedule.is_ahead(GIB - 1, 20 * SECOND));
        assert!(!schedule.is_ahead(2 * GIB, 20 * SECOND));
    }

    #[test]
    fn small_unknown_and_late_transfers_never_wait() {
        for (bytes, seconds) in [(8192, 60), (0, 60), (u64::MAX, 0)] {
            let schedule = Schedule::new(bytes, Duration::from_secs(seconds));
            assert!(!schedule.is_ahead(bytes / 2, Duration::ZERO));
        }
    }

    #[test]
    fn urgency_ends_a_wait() {
        let checks = Cell::new(0);
        let is_urgent = || checks.replace(checks.get() + 1) == 2;
        let schedule = Schedule::new(100 * GIB, 600 * SECOND);
        let mut stream = PacedStream::new(io::repeat(1), schedule, &is_urgent);
        stream.read_exact(&mut [0; 4]).unwrap();
        assert_eq!(checks.get(), 3);
        assert_eq!(stream.received, 4);
    }
}
