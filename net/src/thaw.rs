//! Resumes the containers that the daemon has frozen for a snapshot, in case the daemon dies or
//! hangs before it does so itself.

use std::path::PathBuf;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use swarmr_os::freezer::Freezer;
use tokio_util::task::AbortOnDropHandle;

/// The containers that are about to be frozen, and the limit of their pause.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct DesiredThaw {
    /// The control files of their cgroups' freezers.
    pub freezers: Vec<PathBuf>,
    /// Counted from when the data plane receives this.
    pub after_millis: u32,
}

/// Thaws the containers when their time is up, unless the handle is dropped first.
pub(crate) fn schedule(desired: DesiredThaw) -> AbortOnDropHandle<()> {
    AbortOnDropHandle::new(tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(desired.after_millis.into())).await;
        for freezer in desired.freezers.into_iter().map(Freezer) {
            let path = freezer.0.display();
            match freezer.thaw() {
                Ok(()) => {
                    tracing::warn!(%path, "a snapshot's pause is overdue: resumed a container")
                }
                Err(error) => tracing::error!(%path, %error, "cannot resume a container"),
            }
        }
    }))
}
