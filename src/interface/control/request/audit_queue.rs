//! Commits the audit records for which no request waits, in batches.

use std::sync::Arc;
use std::time::Duration;

use swarmr_protocol::status::{ProposeError, Unavailable};
use swarmr_state::{Op, State};
use tokio::sync::mpsc;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::daemon::Control;

/// Maximum length of a text in a record.
const MAX_CHARACTERS: usize = 300;
/// The time between two batches.
const PAUSE: Duration = Duration::from_secs(1);
/// Retry delay while there is no quorum.
const RETRY: Duration = Duration::from_secs(5);

pub(super) fn shortened(text: &str) -> String {
    text.chars().take(MAX_CHARACTERS).collect()
}

/// Returns whether an error is transient. A node that is no longer a manager must give up, or it
/// could commit the records to another cluster later.
const fn is_transient(error: &ProposeError) -> bool {
    matches!(
        error,
        ProposeError::Unknown(_) | ProposeError::Unavailable(Unavailable::NoQuorum(_))
    )
}

/// Commits queued records, at most `batch_size` in one `operation`, until the server shuts down.
pub(crate) async fn commit<T>(
    mut records: mpsc::Receiver<T>,
    batch_size: usize,
    operation: fn(Vec<T>, &State) -> Op,
    control: Arc<dyn Control>,
    shutdown: CancellationToken,
) {
    let committing = async {
        let mut batch = Vec::new();
        while records.recv_many(&mut batch, batch_size).await > 0 {
            let op = operation(std::mem::take(&mut batch), &control.local_state());
            // Each record has an operation ID, so a retry does not store it twice.
            while let Err(error) = control.propose(op.clone(), None).await {
                tracing::debug!(%error, "failed to add records to the audit log");
                if !is_transient(&error) {
                    break;
                }
                sleep(RETRY).await;
            }
            sleep(PAUSE).await;
        }
    };
    tokio::select! {
        () = shutdown.cancelled() => {}
        () = committing => {}
    }
}
