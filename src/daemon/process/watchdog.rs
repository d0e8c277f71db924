//! The keep-alive messages for systemd's watchdog, which restarts a daemon whose runtimes are stuck.

use sd_notify::NotifyState;
use tokio::runtime::Handle;

/// How many messages are sent per watchdog timeout.
const MESSAGES_PER_TIMEOUT: u32 = 4;

/// Sends the messages for as long as both the calling runtime and `api` run their tasks. Returns at once
/// if no watchdog is configured.
pub(crate) async fn run(api: Handle) {
    let Some(timeout) = sd_notify::watchdog_enabled() else {
        return;
    };
    while api.spawn(async {}).await.is_ok() {
        if let Err(error) = sd_notify::notify(&[NotifyState::Watchdog]) {
            tracing::warn!(%error, "cannot notify systemd's watchdog");
        }
        tokio::time::sleep(timeout / MESSAGES_PER_TIMEOUT).await;
    }
}
