//! Tasks without which a process is useless. If one of them panics, the process exits, so that
//! whatever supervises it starts a working one.

use std::panic::AssertUnwindSafe;

use futures::FutureExt as _;
use tokio_util::task::TaskTracker;

/// `EX_SOFTWARE` of `sysexits.h`.
const INTERNAL_ERROR: i32 = 70;

/// Runs `work`, and ends the process if it panics.
pub async fn exit_on_panic<T>(work: impl Future<Output = T>) -> T {
    let result = AssertUnwindSafe(work).catch_unwind().await;
    result.unwrap_or_else(|_| exit_after_panic())
}

#[expect(
    clippy::disallowed_methods,
    reason = "an orderly stop could wait for the task that has panicked"
)]
pub(crate) fn exit_after_panic() -> ! {
    // The log has a queue, which an exit does not flush. The panic itself is already printed.
    eprintln!("swarmr: exiting after an internal error, in order to be restarted");
    std::process::exit(INTERNAL_ERROR)
}

pub trait SpawnCritical {
    /// Spawns a long-lived task with [`exit_on_panic`].
    fn spawn_critical(&self, work: impl Future<Output: Send + 'static> + Send + 'static);
}

impl SpawnCritical for TaskTracker {
    fn spawn_critical(&self, work: impl Future<Output: Send + 'static> + Send + 'static) {
        // Boxed, so that the wrapper does not hold a large future twice.
        self.spawn(exit_on_panic(Box::pin(work)));
    }
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    const CHILD: &str = "SWARMR_TEST_CRITICAL_CHILD";

    #[tokio::test]
    async fn a_panic_in_a_critical_task_ends_the_process() {
        if std::env::var_os(CHILD).is_some() {
            let tracker = TaskTracker::new();
            tracker.spawn_critical(async { panic!("a bug") });
            tracker.close();
            return tracker.wait().await;
        }
        let child = Command::new(std::env::current_exe().unwrap())
            .arg("a_panic_in_a_critical_task_ends_the_process")
            .env(CHILD, "1")
            .output();
        assert_eq!(child.unwrap().status.code(), Some(INTERNAL_ERROR));
    }
}
