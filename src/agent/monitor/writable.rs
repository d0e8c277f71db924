//! Reports a disk that has turned read-only, fails or hangs.

use std::fs::OpenOptions;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::libc::{EIO, EROFS, EUCLEAN, O_TMPFILE};
use swarmr_net::tick;
use swarmr_state::objects::node::NodeDescription;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use crate::node::activity::record_attempt;

const ACTIVITY: &str = "writing to its disk";
const CHECK_INTERVAL: Duration = Duration::from_secs(16);
const DEADLINE: Duration = Duration::from_secs(20);

pub(super) async fn run(
    directories: watch::Receiver<Vec<PathBuf>>,
    description: &watch::Sender<NodeDescription>,
) {
    let mut reported = None;
    loop {
        tick::sleep(CHECK_INTERVAL).await;
        let directories = directories.borrow().clone();
        let mut error = None;
        for directory in directories {
            let hung = format!("{}: no answer for {DEADLINE:?}", directory.display());
            let mut probe = spawn_blocking(move || write_error(&directory));
            let result = match timeout(DEADLINE, &mut probe).await {
                Ok(result) => result,
                Err(_) => {
                    record_attempt(description, ACTIVITY, Some(&hung));
                    // Another probe would only block another thread.
                    probe.await
                }
            };
            error = error.or(result.ok().flatten());
        }
        if error != reported {
            // Only the first error is kept otherwise, and its disk may have been repaired.
            record_attempt(description, ACTIVITY, None);
        }
        record_attempt(description, ACTIVITY, error.as_deref());
        reported = error;
    }
}

/// Creates a file without a name. The mount's flags would not do, because a file system that has shut
/// down after an error can still be listed as writable. Performs blocking I/O.
fn write_error(directory: &Path) -> Option<String> {
    let created = OpenOptions::new()
        .write(true)
        .custom_flags(O_TMPFILE)
        .open(directory);
    let error = created.err()?;
    // A full disk has its own report, and the engine's directory may be out of the daemon's reach.
    matches!(error.raw_os_error(), Some(EROFS | EIO | EUCLEAN))
        .then(|| format!("{}: {error}", directory.display()))
}
