//! Polling until a condition holds.

use std::ops::RangeInclusive;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

/// Bounds of the polling interval, which is a tenth of the elapsed time, so that polling does not
/// keep a busy machine busy.
const PAUSE: RangeInclusive<Duration> = Duration::from_millis(20)..=Duration::from_millis(250);

/// Polls until `check` succeeds and returns its result.
///
/// Fails with `what` and the last error once `deadline` has passed.
pub fn eventually<T>(
    what: &str,
    deadline: Duration,
    check: impl FnMut() -> Result<T>,
) -> Result<T> {
    poll_until(what, deadline, PAUSE, check)
}

/// Like [`eventually`], for a check that starts a process. It always uses the longest interval, because
/// the process competes for the CPU with what it waits for.
pub fn eventually_by_command<T>(
    what: &str,
    deadline: Duration,
    check: impl FnMut() -> Result<T>,
) -> Result<T> {
    poll_until(what, deadline, *PAUSE.end()..=*PAUSE.end(), check)
}

/// Like [`eventually`], for virtual machines. Emulated ones take minutes for what normally takes
/// seconds, and each poll takes much of their CPU.
pub fn eventually_on_vm<T>(what: &str, check: impl FnMut() -> Result<T>) -> Result<T> {
    let pause = Duration::from_secs(1)..=Duration::from_secs(3);
    poll_until(what, Duration::from_secs(900), pause, check)
}

fn poll_until<T>(
    what: &str,
    deadline: Duration,
    pause: RangeInclusive<Duration>,
    mut check: impl FnMut() -> Result<T>,
) -> Result<T> {
    let begin = Instant::now();
    loop {
        match check() {
            Ok(found) => return Ok(found),
            Err(error) if begin.elapsed() >= deadline => {
                return Err(anyhow!("{what}: not within {deadline:?}; last: {error:#}"));
            }
            Err(_) => thread::sleep((begin.elapsed() / 10).clamp(*pause.start(), *pause.end())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn eventually_returns_first_success() {
        let mut attempts = 0;
        let found = eventually("third look", Duration::from_secs(60), || {
            attempts += 1;
            if attempts == 3 {
                Ok(attempts)
            } else {
                Err(anyhow!("only {attempts}"))
            }
        });
        assert_eq!(found.unwrap(), 3);
    }

    #[test]
    fn timeout_reports_the_last_observation() {
        let error = eventually("the moon", Duration::ZERO, || {
            Err::<(), _>(anyhow!("clouds"))
        });
        let text = format!("{:#}", error.unwrap_err());
        assert!(
            text.contains("the moon") && text.contains("clouds"),
            "{text}"
        );
    }
}
