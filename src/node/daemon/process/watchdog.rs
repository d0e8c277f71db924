//! systemd's watchdog, which restarts a daemon whose runtimes are stuck.
//!
//! The daemon turns the watchdog on itself. With `WatchdogSec` in the unit, systemd would keep killing
//! an earlier release after a rollback, because those send no messages.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::runtime::Handle;

/// Applies unless the unit sets `WatchdogSec`.
const DEFAULT_TIMEOUT_MICROS: u32 = 120_000_000;
/// How many messages are sent per watchdog timeout.
const MESSAGES_PER_TIMEOUT: u32 = 4;

/// Sends keep-alive messages for as long as both the calling runtime and `api` run their tasks. Returns
/// at once if systemd does not supervise this process.
pub(crate) async fn run(api: Handle) {
    let Some(timeout) = sd_notify::watchdog_enabled().or_else(enable) else {
        return;
    };
    while api.spawn(async {}).await.is_ok() {
        notify(NotifyState::Watchdog);
        tokio::time::sleep(timeout / MESSAGES_PER_TIMEOUT).await;
    }
}

/// Turns the watchdog on and returns its timeout.
fn enable() -> Option<Duration> {
    // A daemon that another service has started inherits that service's socket.
    let main_pid: u32 = std::env::var("SYSTEMD_EXEC_PID").ok()?.parse().ok()?;
    if main_pid != std::process::id() {
        return None;
    }
    notify(NotifyState::WatchdogUsec(DEFAULT_TIMEOUT_MICROS));
    Some(Duration::from_micros(DEFAULT_TIMEOUT_MICROS.into()))
}

fn notify(state: NotifyState<'_>) {
    if let Err(error) = sd_notify::notify(&[state]) {
        tracing::warn!(%error, "cannot notify systemd's watchdog");
    }
}
